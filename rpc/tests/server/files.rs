//! Tests the downloads of the genesis and of snapshots.

use {
    crate::node::{Node, agent},
    serde_json::json,
    std::{fs, os::unix::fs::symlink},
    tandem_types::{Hash, Slot},
    ureq::{Body, http::Response},
};

fn full(slot: Slot) -> String {
    format!("snapshot-{slot}-{}.tar.zst", Hash::new_from_array([7; 32]))
}

fn increment(base: Slot, slot: Slot) -> String {
    format!("incremental-snapshot-{base}-{slot}-{}.tar.zst", Hash::new_from_array([8; 32]))
}

/// Sends a GET request without following redirects.
fn get(node: &Node, path: &str, range: Option<&str>) -> Response<Body> {
    let request = agent().get(format!("http://{}/{path}", node.address)).config().max_redirects(0).build();
    range.into_iter().fold(request, |request, range| request.header("range", range)).call().unwrap()
}

fn header<'a>(response: &'a Response<Body>, name: &str) -> &'a str {
    response.headers().get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

#[test]
fn whoever_joins_gets_the_newest_archives_and_the_genesis() {
    let node = Node::start();
    assert_eq!(node.error("getHighestSnapshotSlot", json!([]))["code"], -32008);
    assert_eq!(get(&node, "snapshot.tar.bz2", None).status(), 404);
    assert_eq!(get(&node, "genesis.tar.bz2", None).status(), 404);

    // The file is larger than one read.
    let content: Vec<u8> = (0..1_000_000u32).flat_map(|n| n.to_le_bytes()).collect();
    let write = |name: &str| fs::write(node.folder.path().join(name), &content).unwrap();
    [full(100), full(200), increment(100, 300), increment(200, 250), "genesis.tar.bz2".to_owned()]
        .iter()
        .for_each(|name| write(name));
    assert_eq!(node.result("getHighestSnapshotSlot", json!([])), json!({ "full": 200, "incremental": 250 }));
    for (path, name) in [("snapshot.tar.bz2", full(200)), ("incremental-snapshot.tar.bz2", increment(200, 250))] {
        let response = get(&node, path, None);
        assert_eq!((response.status().as_u16(), header(&response, "location")), (303, format!("/{name}").as_str()));
    }
    for name in [&full(100), "genesis.tar.bz2"] {
        let mut response = get(&node, name, None);
        assert_eq!(header(&response, "content-length"), content.len().to_string());
        assert!(response.body_mut().with_config().limit(1 << 24).read_to_vec().unwrap() == content);
        let head = agent().head(format!("http://{}/{name}", node.address)).call().unwrap();
        assert_eq!(
            (head.status().as_u16(), header(&head, "content-length")),
            (200, content.len().to_string().as_str())
        );
    }
    let mut rest = get(&node, &full(100), Some("bytes=3000000-"));
    assert_eq!((rest.status().as_u16(), header(&rest, "content-range")), (206, "bytes 3000000-3999999/4000000"));
    assert!(rest.body_mut().read_to_vec().unwrap() == content[3_000_000..]);
    let behind = get(&node, &full(100), Some("bytes=4000000-"));
    assert_eq!((behind.status().as_u16(), header(&behind, "content-range")), (416, "bytes */4000000"));
}

#[test]
fn nothing_else_of_the_folder_can_be_had() {
    let node = Node::start();
    fs::write(node.folder.path().join("identity.json"), "[1]").unwrap();
    symlink(node.folder.path().join("identity.json"), node.folder.path().join(full(5))).unwrap();
    for path in ["identity.json", "%69dentity.json", "../identity.json", ""] {
        assert!(get(&node, path, None).status().is_client_error(), "{path}");
    }
    assert_eq!(get(&node, &full(5), None).status(), 500, "a link");
    assert_eq!(get(&node, &full(6), None).status(), 404);
}
