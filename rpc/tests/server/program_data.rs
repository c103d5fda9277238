//! Tests how the RPC server shows loader v3's ProgramData accounts in the `jsonParsed` encoding.

use {
    crate::node::{Node, SOL, key},
    base64::{Engine, prelude::BASE64_STANDARD},
    serde_json::json,
    solana_account::Account,
    solana_sdk_ids::bpf_loader_upgradeable,
};

#[test]
fn the_code_of_a_program_is_shown_without_its_removed_authority() {
    // The tag, the slot, whether there is an authority, the place of the authority, and the code.
    let data = |has_authority: u8| [&[3, 0, 0, 0][..], &[0; 8], &[has_authority], &[9; 32], b"code"].concat();
    let cases = [(80, data(0), "code"), (81, data(1), "code"), (82, data(0)[..20].to_vec(), "")];
    let node = Node::start_alpenglow(|genesis| {
        for (address, data, _) in cases.clone() {
            let account = Account { lamports: SOL, data, owner: bpf_loader_upgradeable::id(), ..Account::default() };
            genesis.accounts.insert(key(address), account);
        }
    });
    for (address, data, code) in cases {
        let shown = node.result("getAccountInfo", json!([key(address).to_string(), { "encoding": "jsonParsed" }]));
        let shown = &shown["value"];
        assert_eq!(shown["data"]["parsed"]["info"]["data"][0], BASE64_STANDARD.encode(code), "{shown}");
        assert_eq!([&shown["space"], &shown["data"]["space"]], [data.len(); 2]);
    }
}
