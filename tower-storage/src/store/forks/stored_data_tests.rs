//! Tests opening the vote stores and `LastSeen` files of release 5d4af12, which keyed hard forks by slot alone.

use {
    super::tests::{BEFORE, RESTARTED},
    crate::{
        FileKv, FileKvReader,
        store::{
            tests::claim,
            vote_tests::{A, refused},
            *,
        },
        testing::{FakeClock, SharedKv, TestSigner, open, vote_account},
    },
    sha2::{Digest, Sha256},
    std::time::Duration,
    tandem_bls::Vote::{Notarize, Skip},
    tandem_fence::tower::TowerSigner,
};

const INSTANCE: &str = "01010101010101010101010101010101";
const REVISION: u64 = 9;

/// Returns the vote store entries of a validator that voted Skip for slot 30, and for 22 after a hard fork at 20.
fn restarted_pair() -> Vec<(String, String)> {
    let (cluster, identity, account) = (Hash::default(), TestSigner::new().identity(), vote_account());
    let own = |name: &str| format!("/tandem/v1/{cluster}/{identity}/{name}");
    let shared = |name: &str| format!("/tandem/v1/{cluster}/account/{account}{name}");
    let owner = format!(
        r#"{{"term":2,"instance":"{INSTANCE}","host":"alpha","version":"0.1.0","standby_identity":"","slot_at_claim":20,"released":true,"lease":null,"preference":"primary","claimed_at":1,"nonce":7,"vote_account":"{account}"}}"#
    );
    let chains = format!(
        r#"{{"shape":2,"identity":"{identity}","term":2,"instance":"{INSTANCE}","nonce":7,"forks":[null,20]}}"#
    );
    vec![
        (own("owner"), owner),
        (own("window"), r#"{"term":1,"watermark":29,"nonce":3}"#.into()),
        (own("window@20"), r#"{"term":2,"watermark":21,"nonce":8}"#.into()),
        (shared(""), chains),
        (shared("/ballots/head"), r#"{"shape":1,"term":1,"nonce":4,"closed":19,"newest":30}"#.into()),
        (shared("/ballots/window/00000000000000000007"), r#"{"30":["skip"]}"#.into()),
        (shared("/ballots@20/head"), r#"{"shape":1,"term":2,"nonce":9,"closed":20,"newest":22}"#.into()),
        (shared("/ballots@20/window/00000000000000000005"), r#"{"22":["skip"]}"#.into()),
    ]
}

/// Returns a key-value store with the contents of [`restarted_pair`].
pub(super) fn stored_by_5d4af12() -> SharedKv {
    let kv = SharedKv::new();
    let entries = restarted_pair().into_iter().map(|(key, value)| (key, (value.into_bytes(), REVISION)));
    let mut shared = kv.0.lock().unwrap();
    shared.memory.entries = entries.collect();
    shared.memory.revision = REVISION;
    drop(shared);
    kv
}

fn assert_both_chains_bind(open: impl Fn(u8) -> VoteStore) {
    for (node, chain, slot, watermark) in [(2, RESTARTED, 22, 21), (3, BEFORE, 30, 29), (4, RESTARTED, 22, 21)] {
        let mut store = open(node).in_chain(chain);
        assert_eq!(claim(&mut store).window.map(|window| window.watermark), Some(watermark));
        assert_eq!(store.open_history(0).unwrap().votes, [Skip { slot }]);
        refused(&mut store, &[Notarize { slot, block: A }]);
    }
}

#[test]
fn an_etcd_store_of_5d4af12_opens_with_both_chains() {
    let kv = stored_by_5d4af12();
    assert_eq!(open(&kv, 9).read().unwrap().last_vote(), Some(22));
    assert_both_chains_bind(|node| open(&kv, node));
}

#[test]
fn a_file_store_of_5d4af12_opens_with_both_chains() {
    let mut entries = restarted_pair();
    entries.sort();
    let length = |length: usize| u32::try_from(length).unwrap().to_le_bytes();
    let revision = REVISION.to_le_bytes();
    let mut bytes = [b"TNDMTWR1".as_slice(), &77u64.to_le_bytes(), &revision, &length(entries.len())].concat();
    for (key, value) in &entries {
        bytes.extend(
            [&length(key.len())[..], key.as_bytes(), &revision, &length(value.len()), value.as_bytes()].concat(),
        );
    }
    let digest = Sha256::digest(&bytes);
    bytes.extend_from_slice(&digest);
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("tower-store"), bytes).unwrap();

    let open = |kv: Box<dyn Kv>, node: u8| {
        let opening = VoteStoreConfig {
            genesis_hash: Hash::default(),
            identity: TestSigner::new().identity(),
            vote_account: Some(vote_account()),
            instance: InstanceId([node; 16]),
            limits: Limits { call_deadline: Duration::from_secs(5), write_timeout: Duration::from_secs(5) },
        };
        VoteStore::open(kv, Box::new(FakeClock::default()), opening)
    };
    assert_eq!(open(Box::new(FileKvReader::new(folder.path())), 9).read().unwrap().last_vote(), Some(22));
    assert_both_chains_bind(|node| open(Box::new(FileKv::open(folder.path()).unwrap()), node));
}

#[test]
fn a_known_file_of_5d4af12_still_detects_lost_votes_in_its_chain() {
    for (newest_vote, is_trusted) in [(22, true), (23, false)] {
        let text = format!(
            r#"{{"store_id":null,"revision":9,"term":2,"newest_vote":{newest_vote},"highest_watermark":21,"quarantine":null,"accepted":null,"fork":20}}"#
        );
        let known = LastSeen::decode(text.as_bytes()).unwrap();
        assert_eq!(known.encode(), text.as_bytes(), "5d4af12 reads what this version writes");
        let mut store = open(&stored_by_5d4af12(), 2).in_chain(RESTARTED);
        store.remember(&known);
        assert_eq!(store.read().is_ok(), is_trusted);
    }
}
