//! Parses JSON-RPC 2.0 requests and writes their responses. It matches agave's jsonrpc-core 18 (io.rs,
//! types/request.rs) in which requests count as notifications, and in which error responses have a null id.

use {
    crate::{
        error::{self, Reply},
        responses::{PIECE_BYTES, ResponseMemory, ResponseText},
    },
    serde::{Deserialize, Serialize},
    serde_json::{Map, Value},
    std::future::Future,
};

pub trait CallHandler {
    fn call(&mut self, method: &str, params: Params) -> impl Future<Output = Reply<Answer>> + Send;
}

/// The JSON text of a successful response, which still lacks its trailing `id`.
pub struct Answer(ResponseText);

impl Answer {
    /// Writes `result` as JSON. Fails if `memory` has no room for it.
    pub fn with(result: &impl Serialize, memory: &ResponseMemory) -> Reply<Self> {
        let mut text = ResponseText::from(Vec::with_capacity(ANSWER_BYTES));
        text.push(br#"{"jsonrpc":"2.0","result":"#);
        serde_json::to_writer(text.writer(memory), result).map_err(error::internal)?;
        Ok(Self(text))
    }
}

/// The unanswered calls of a JSON-RPC request. A batch is answered in parts, each after the client has read the
/// previous one, because 50 kB of calls can ask for gigabytes.
pub struct Calls {
    left: std::vec::IntoIter<RequestItem>,
    is_batch: bool,
    has_answered: bool,
}

impl Calls {
    /// Parses a request.
    pub fn parse(text: &str) -> Self {
        // Nearly every request has only well-formed calls, and trying all forms takes three times as long.
        let (calls, is_batch) = if let Ok(call) = serde_json::from_str(text) {
            (vec![RequestItem::Call(call)], false)
        } else if let Ok(calls) = serde_json::from_str::<Vec<Call>>(text) {
            (calls.into_iter().map(RequestItem::Call).collect(), true)
        } else {
            match serde_json::from_str(text) {
                Ok(Request::One(item)) => (vec![item], false),
                Ok(Request::Several(all)) => (all, true),
                Err(_) => (vec![RequestItem::Unreadable], false),
            }
        };
        Self { left: calls.into_iter(), is_batch, has_answered: false }
    }

    /// Returns whether the last part of the response was returned.
    pub fn is_done(&self) -> bool {
        self.left.len() == 0
    }

    /// Returns whether any call of the request has produced a response yet. JSON-RPC notifications (no `id`) never do.
    pub fn has_answered(&self) -> bool {
        self.has_answered
    }

    /// Answers calls until their responses fill one output buffer, and returns that part of the response.
    pub async fn next_part(&mut self, callee: &mut (impl CallHandler + Send)) -> ResponseText {
        let mut part = ResponseText::default();
        while part.size() < PIECE_BYTES
            && let Some(item) = self.left.next()
        {
            let Some(answer) = answer_one(item, callee).await else { continue };
            let is_first = !std::mem::replace(&mut self.has_answered, true);
            if !self.is_batch {
                return answer;
            }
            part.push(if is_first { b"[" } else { b"," });
            part.append(answer);
        }
        if self.is_done() && self.has_answered {
            part.push(b"]");
        }
        part
    }
}

/// Returns the whole response to a request whose methods have short results, or `None` if it needs no response.
pub async fn answer(text: &str, callee: &mut (impl CallHandler + Send)) -> Option<Vec<u8>> {
    let (mut calls, mut whole) = (Calls::parse(text), Vec::new());
    while !calls.is_done() {
        calls.next_part(callee).await.into_pieces().for_each(|piece| whole.extend_from_slice(&piece));
    }
    calls.has_answered().then_some(whole)
}

async fn answer_one(item: RequestItem, callee: &mut (impl CallHandler + Send)) -> Option<ResponseText> {
    match item {
        RequestItem::Unreadable => Some(refusal(Some(Version::V2), &error::unreadable(), &Id::Null)),
        RequestItem::Call(Call { jsonrpc: None, id, .. }) => {
            Some(refusal(None, &error::refused("Unsupported JSON-RPC protocol version"), &id))
        }
        RequestItem::Call(Call { jsonrpc: Some(version), method, params, id }) => {
            Some(match callee.call(&method, params).await {
                Ok(Answer(begun)) => ended(begun, &id),
                Err(error) => refusal(Some(version), &error, &id),
            })
        }
        // No method of agave accepts a notification.
        RequestItem::Notification(_) => None,
        RequestItem::Neither { id } => Some(refusal(Some(Version::V2), &error::refused("Invalid request"), &id)),
    }
}

fn refusal(jsonrpc: Option<Version>, error: &error::Error, id: &Id) -> ResponseText {
    let jsonrpc = jsonrpc.map_or("", |Version::V2| r#""jsonrpc":"2.0","#);
    let mut text = ResponseText::from(format!(r#"{{{jsonrpc}"error":"#).into_bytes());
    append(&mut text, error);
    ended(text, id)
}

fn ended(mut text: ResponseText, id: &Id) -> ResponseText {
    text.push(br#","id":"#);
    append(&mut text, id);
    text.push(b"}");
    text
}

fn append(text: &mut ResponseText, value: &impl Serialize) {
    text.push(&serde_json::to_vec(value).expect("invariant: numbers and texts can be written"));
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Request {
    One(RequestItem),
    Several(Vec<RequestItem>),
}

#[derive(Deserialize)]
#[serde(untagged)]
enum RequestItem {
    Call(Call),
    Notification(#[expect(dead_code, reason = "only its form matters")] Notification),
    Neither {
        #[serde(default)]
        id: Id,
    },
    #[serde(skip)]
    Unreadable,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Call {
    jsonrpc: Option<Version>,
    method: String,
    #[serde(default)]
    params: Params,
    id: Id,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
#[expect(dead_code, reason = "only its form matters")]
struct Notification {
    jsonrpc: Option<Version>,
    method: String,
    #[serde(default)]
    params: Params,
}

#[derive(Clone, Copy, Deserialize)]
enum Version {
    #[serde(rename = "2.0")]
    V2,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(untagged, try_from = "Value")]
enum Id {
    Number(u64),
    Text(String),
    #[default]
    Null,
}

impl TryFrom<Value> for Id {
    type Error = &'static str;

    fn try_from(item: Value) -> Result<Self, Self::Error> {
        match item {
            Value::Null => Ok(Self::Null),
            Value::String(text) => Ok(Self::Text(text)),
            item => item.as_u64().map(Self::Number).ok_or("a call is named by a text or a whole number"),
        }
    }
}

/// The parameters of a JSON-RPC call. Do not rename the variants, because their names appear in errors sent to clients.
#[derive(Clone, Default, Debug, Deserialize)]
#[serde(try_from = "Value")]
pub enum Params {
    Array(Vec<Value>),
    Map(Map<String, Value>),
    #[default]
    None,
}

impl TryFrom<Value> for Params {
    type Error = &'static str;

    fn try_from(item: Value) -> Result<Self, Self::Error> {
        match item {
            Value::Array(given) => Ok(Self::Array(given)),
            Value::Object(given) => Ok(Self::Map(given)),
            Value::Null => Ok(Self::None),
            Value::Bool(_) | Value::Number(_) | Value::String(_) => Err("parameters are an array or an object"),
        }
    }
}

/// The initial capacity of a response buffer, which spares most responses a reallocation.
const ANSWER_BYTES: usize = 512;

#[cfg(test)]
mod tests {
    use super::*;

    /// A handler that returns each call's method and parameters.
    struct Echo;

    impl CallHandler for Echo {
        async fn call(&mut self, method: &str, params: Params) -> Reply<Answer> {
            Answer::with(&format!("{method} {params:?}"), &ResponseMemory::new(0))
        }
    }

    fn answer(text: &str) -> String {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        String::from_utf8(runtime.block_on(super::answer(text, &mut Echo)).unwrap_or_default()).unwrap()
    }

    fn refused(code: i32, message: &str, id: &str) -> String {
        format!(r#"{{"jsonrpc":"2.0","error":{{"code":{code},"message":"{message}"}},"id":{id}}}"#)
    }

    #[test]
    fn calls_are_answered_under_their_name() {
        for (id, params, shown) in [
            ("7", "[]", "Array([])"),
            ("\"x\"", "null", "None"),
            ("null", "{}", "Map({})"),
            ("0", "[1]", "Array([Number(1)])"),
        ] {
            let text = format!(r#"{{"jsonrpc":"2.0","id":{id},"method":"m","params":{params}}}"#);
            assert_eq!(answer(&text), format!(r#"{{"jsonrpc":"2.0","result":"m {shown}","id":{id}}}"#));
        }
    }

    /// Malformed JSON-RPC requests get the same error responses as were recorded from agave-validator.
    #[test]
    fn what_is_no_call_gets_the_error_clients_know() {
        let invalid = |id| refused(-32600, "Invalid request", id);
        let unreadable = refused(-32700, "Parse error", "null");
        for (text, expected) in [
            ("", unreadable.clone()),
            ("{", unreadable.clone()),
            ("5", unreadable.clone()),
            ("[5]", unreadable.clone()),
            (r#"{"jsonrpc":"2.0","id":1.5,"method":"m"}"#, unreadable.clone()),
            (r#"{"jsonrpc":"2.0","id":-1,"method":"m"}"#, unreadable.clone()),
            (r#"[{"jsonrpc":"2.0","id":1,"method":"m"},5]"#, unreadable),
            ("{}", invalid("null")),
            (r#"{"jsonrpc":"1.0","id":1,"method":"m"}"#, invalid("1")),
            (r#"{"jsonrpc":"2.0","id":1,"method":"m","params":5}"#, invalid("1")),
            (r#"{"jsonrpc":"2.0","id":1,"method":"m","more":5}"#, invalid("1")),
            (
                r#"{"id":1,"method":"m"}"#,
                r#"{"error":{"code":-32600,"message":"Unsupported JSON-RPC protocol version"},"id":1}"#.to_owned(),
            ),
        ] {
            assert_eq!(answer(text), expected, "{text}");
        }
    }

    #[test]
    fn nobody_answers_notifications() {
        let notification = r#"{"jsonrpc":"2.0","method":"m"}"#;
        assert_eq!([answer(notification), answer("[]")], ["", ""]);
        assert_eq!(answer(&format!("[{notification},{notification}]")), "");
        let mixed = format!(r#"[{notification},{{"jsonrpc":"2.0","id":1,"method":"m"}}]"#);
        assert_eq!(answer(&mixed), r#"[{"jsonrpc":"2.0","result":"m None","id":1}]"#);
    }

    #[test]
    fn several_calls_have_their_answers_in_one_text() {
        let call = |id| format!(r#"{{"jsonrpc":"2.0","id":{id},"method":"m"}}"#);
        let answered = |id| format!(r#"{{"jsonrpc":"2.0","result":"m None","id":{id}}}"#);
        assert_eq!(answer(&format!("[{},{}]", call(1), call(2))), format!("[{},{}]", answered(1), answered(2)));
    }
}
