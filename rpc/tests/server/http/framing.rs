//! Tests how the RPC server handles the different shapes of a JSON-RPC request, and the CORS headers for browsers.

use super::*;

#[test]
fn requests_of_every_form_are_answered() {
    let node = Node::start();
    let ask = |body: &str| {
        let (status, text) = node.post(body);
        assert_eq!(status, 200, "{text}");
        serde_json::from_str::<Value>(&text).unwrap()
    };
    assert_eq!(
        ask(r#"{"jsonrpc":"2.0","id":"a","method":"getSlot"}"#),
        json!({ "jsonrpc": "2.0", "id": "a", "result": 0 })
    );
    assert_eq!(ask(r#"{"jsonrpc":"2.0","id":null,"method":"getSlot","params":null}"#)["result"], 0);
    let batch =
        ask(r#"[{"jsonrpc":"2.0","id":1,"method":"getSlot"},{"jsonrpc":"2.0","id":2,"method":"getNothing"},{}]"#);
    let codes: Vec<&Value> = batch.as_array().unwrap().iter().map(|reply| &reply["error"]["code"]).collect();
    assert_eq!(codes, [&Value::Null, &json!(-32601), &json!(-32600)]);
    assert_eq!(node.post(r#"{"jsonrpc":"2.0","method":"getSlot"}"#), (200, String::new()), "a notification");
    assert_eq!(ask(r#"{"jsonrpc":"2.0","id":1,"method":"getNothing"}"#)["error"]["message"], "Method not found");
    assert_eq!(ask("{")["error"]["code"], -32700);
    let message = |params: &str| {
        ask(&format!(r#"{{"jsonrpc":"2.0","id":1,"method":"getBalance","params":{params}}}"#))["error"].take()
    };
    assert_eq!(message("[]")["message"], "`params` should have at least 1 argument(s)");
    assert_eq!(message("[5]")["message"], "Invalid params: invalid type: integer `5`, expected a string.");
    assert_eq!(message(r#"["x"]"#)["message"], "Invalid param: WrongSize");
    assert_eq!(message("{}")["code"], -32602);
    assert_eq!(node.post(&" ".repeat(60 * 1024)).0, 413);
}

#[test]
fn browsers_may_ask_from_anywhere() {
    let node = Node::start();
    let request = agent().post(format!("http://{}/", node.address)).header("content-type", "application/json");
    let reply =
        request.header("origin", "http://wallet.example").send(r#"{"jsonrpc":"2.0","id":1,"method":"getSlot"}"#);
    assert_eq!(reply.unwrap().headers()["access-control-allow-origin"], "*");
}
