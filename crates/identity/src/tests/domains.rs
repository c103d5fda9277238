//! Tests that a signature which the identity makes for one kind of message is not valid for any other kind.

use {
    super::*,
    solana_message::VersionedMessage,
    tandem_types::Signature,
    tandem_wire::{
        NodeMessage,
        contact_info::{ContactInfo, Version},
        crds::{CrdsData, CrdsValue},
        gossip::{Protocol, PruneData},
        ping::Pong,
        repair::{RepairRequest, RequestHeader, RequestKind},
    },
};

#[test]
fn no_kind_of_signed_bytes_parses_as_another_kind() {
    let identity = key(IDENTITY).pubkey();
    for chosen in (0..=u8::MAX).map(|byte| Pubkey::new_from_array([byte; 32])).chain([identity]) {
        for (kind, bytes) in signed_bytes(chosen) {
            assert_eq!(kinds_of(&bytes), [kind], "a peer chooses {chosen}");
        }
    }
}

/// Returns the bytes that the identity signs for each kind of message, with `chosen` in fields that peers control.
fn signed_bytes(chosen: Pubkey) -> Vec<(&'static str, Vec<u8>)> {
    let (keyring, identity, now) = (Arc::new(keyring()), key(IDENTITY).pubkey(), UnixMillis(1_800_000_000_000));
    let permit = keyring.unlock(Term(1));
    let vote = keyring.vote_keys().sign_tower_vote(recorded(&mut store(1), 5, false), &permit, &identity).unwrap();
    let (login, _) = keyring.engine_keys().sign_login(&identity, &permit, &chosen.to_string()).unwrap();
    let bam_login = [BAM_PREFIX, chosen.to_string().as_bytes()].concat();
    let signature = keyring.engine_keys().sign_bam_login(&identity, &permit, &chosen.to_string()).unwrap();
    assert!(verify_signature(&signature, &identity, &bam_login));
    let mut all = vec![
        ("transaction", vote.transaction().message.serialize()),
        ("handshake", tls()),
        ("login", login.into_bytes()),
        ("BAM login", bam_login),
        ("vote file", tower_of(identity).signable_bytes()),
    ];
    let mut keep = |kind, message: &NodeMessage<'_>| {
        assert_eq!(message.payload().signed_bytes(), Ok(message.to_vec()), "the signer derives a {kind}");
        all.push((kind, message.to_vec()));
        Signature::default()
    };
    let ping = Ping::signed(identity, [7; 8], |message| keep("ping", message));
    // A pong is as long as a Merkle root. The peer chooses only what is hashed behind the prefix of pongs.
    let pong = Pong::answering(&Ping { token: chosen.to_bytes(), ..ping }, identity, |message| keep("hash", message));
    assert_ne!(pong.hash.to_bytes(), chosen.to_bytes());
    for count in [0, 1, 32] {
        PruneData::signed(identity, vec![chosen; count], chosen, now, |message| keep("prune", message));
    }
    let contact = CrdsData::ContactInfo(ContactInfo::new(identity, 1, 1, Version::default()));
    CrdsValue::signed(contact, |message| keep("gossip value", message));
    let (slot, block) = (9, BlockId(Hash::new_from_array(chosen.to_bytes())));
    for kind in [
        RequestKind::Orphan { slot },
        RequestKind::AncestorHashes { slot },
        RequestKind::WindowIndex { slot, shred_index: 0 },
        RequestKind::HighestWindowIndex { slot, shred_index: 0 },
        RequestKind::ParentAndFecSetCount { slot, block },
        RequestKind::FecSetRoot { slot, block, fec_set_index: 0 },
        RequestKind::WindowIndexForBlockId { slot, shred_index: 0, block },
    ] {
        let header = RequestHeader { sender: identity, recipient: chosen, timestamp: now, nonce: 0 };
        RepairRequest::ask(header, kind, |message| keep("repair request", message));
    }
    all
}

/// Returns each kind of signed message (transaction, ping, login, ...) that a receiver could parse `bytes` as.
fn kinds_of(bytes: &[u8]) -> Vec<&'static str> {
    let (identity, signature) = (key(IDENTITY).pubkey(), key(IDENTITY).sign_message(bytes));
    let (name, signature) = (identity.as_ref(), signature.as_ref());
    let push = [&2_u32.to_le_bytes(), name, &1_u64.to_le_bytes(), signature, bytes].concat();
    let message = bincode::deserialize::<VersionedMessage>(bytes);
    let is_ping = bytes[8..] == [0; 24];
    let kinds = [
        ("transaction", message.is_ok_and(|it| it.sanitize().is_ok() && it.static_account_keys().contains(&identity))),
        ("handshake", bytes.starts_with(&[b' '; 64])),
        ("login", bytes.starts_with(format!("{identity}-").as_bytes())),
        ("BAM login", bytes.starts_with(BAM_PREFIX)),
        // agave's tower and vote history files begin with the identity, as a prune without its prefix does.
        ("vote file", bytes.starts_with(name)),
        ("ping", is_ping),
        ("hash", bytes.len() == 32 && !is_ping),
        ("prune", bytes[8..].starts_with(b"\xffSOLANA_PRUNE_DATA")),
        ("gossip value", matches!(Protocol::decode(&push), Ok(Protocol::PushMessage(_, values)) if values[0].verify())),
        (
            "repair request",
            RepairRequest::decode(&[&bytes[..4], signature, &bytes[4..]].concat()).is_ok_and(|it| it.verify()),
        ),
    ];
    kinds.into_iter().filter_map(|(kind, fits)| fits.then_some(kind)).collect()
}

const BAM_PREFIX: &[u8] = b"X_OFF_CHAIN_JITO_BAM_V1\0";
