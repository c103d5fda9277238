use {super::*, proptest::prelude::*, tandem_types::AGAVE_RELEASE};

fn encode(info: &ContactInfo) -> Vec<u8> {
    let mut out = Writer::default();
    info.write(&mut out);
    out.0
}

fn decode(bytes: &[u8]) -> Result<ContactInfo, Reject> {
    let mut input = Reader::new(bytes, "contact info");
    let info = ContactInfo::read(&mut input)?;
    input.finish()?;
    Ok(info)
}

fn localhost(port: u16) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], port))
}

#[test]
fn layout() {
    let version = Version {
        major: 4,
        minor: 2,
        patch: 300,
        commit: 0x0403_0201,
        feature_set: 0x0807_0605,
        client: 84,
        prerelease: Prerelease::Stable,
    };
    let mut info = ContactInfo::new(Pubkey::new_from_array([9; 32]), 0x1122_3344, 0xabcd, version);
    info.wallclock = UnixMillis(300);
    info.set_socket(SocketTag::Tvu, localhost(8003)).unwrap();
    info.set_socket(SocketTag::Gossip, localhost(8001)).unwrap();
    info.set_socket(SocketTag::TpuQuic, SocketAddr::from(([10, 0, 0, 2], 8001))).unwrap();
    let mut expected = vec![9; 32];
    expected.extend([0xac, 0x02]); // wallclock 300
    expected.extend([0x44, 0x33, 0x22, 0x11, 0, 0, 0, 0]); // outset
    expected.extend([0xcd, 0xab]); // shred version
    expected.extend([4, 2, 0xac, 0x02, 1, 2, 3, 4, 5, 6, 7, 8, 84]); // version
    expected.extend([2, 0, 0, 0, 0, 127, 0, 0, 1, 0, 0, 0, 0, 10, 0, 0, 2]); // addresses
    expected.extend([3, 0, 0, 0xc1, 0x3e, 8, 1, 0, 10, 0, 2]); // sockets: 8001, 8001+0, 8001+2
    expected.push(0); // extensions
    assert_eq!(encode(&info), expected);
    let parsed = decode(&expected).unwrap();
    assert_eq!(parsed, info);
    assert_eq!(parsed.socket(SocketTag::TpuQuic), Some(SocketAddr::from(([10, 0, 0, 2], 8001))));
    assert_eq!(parsed.socket(SocketTag::Tvu), Some(localhost(8003)));
    assert_eq!(parsed.socket(SocketTag::Rpc), None);
    assert!(parsed.is_full_peer());
}

#[test]
fn a_release_has_a_name() {
    assert_eq!(Version::of_release(AGAVE_RELEASE).unwrap().to_string(), AGAVE_RELEASE);
    for wrong in ["", "4.4", "4.4.0.1", "4.4.x", "4.4.0-", "4.4.0-nightly.1", "4.16384.0"] {
        assert_eq!(Version::of_release(wrong), None, "{wrong}");
    }
}

#[test]
fn sockets_can_be_replaced() {
    let mut info = ContactInfo::new(Pubkey::default(), 1, 1, Version::default());
    info.set_socket(SocketTag::Gossip, localhost(8001)).unwrap();
    info.set_socket(SocketTag::Gossip, SocketAddr::from(([10, 0, 0, 1], 9000))).unwrap();
    assert_eq!(info.addrs.len(), 1, "the unused address is gone");
    assert_eq!(info.set_socket(SocketTag::Rpc, localhost(0)), Err(Reject::OutOfBounds("socket address")));
    assert!(info.set_socket(SocketTag::Rpc, "[::1]:80".parse().unwrap()).is_err());
    assert_eq!(decode(&encode(&info)).unwrap(), info);
}

#[test]
fn sockets_can_be_left_out() {
    let mut info = ContactInfo::new(Pubkey::default(), 1, 1, Version::default());
    let (near, far) = (localhost(8001), SocketAddr::from(([8, 8, 8, 8], 8000)));
    info.set_socket(SocketTag::Gossip, far).unwrap();
    info.set_socket(SocketTag::Tvu, near).unwrap();
    info.keep_sockets(|addr| *addr != near);
    assert_eq!((info.gossip(), info.socket(SocketTag::Tvu), info.addrs.len()), (Some(far), None, 1));
}

/// Decoding rejects a contact info with inconsistent addresses or sockets (agave's contact_info.rs:sanitize_entries).
#[test]
fn contradictions_are_refused() {
    let mut info = ContactInfo::new(Pubkey::default(), 1, 1, Version::default());
    let entry = |key, addr_index, port_offset| SocketEntry { key, addr_index, port_offset };
    let addr = |last| IpAddr::from([10, 0, 0, last]);
    for (addrs, sockets) in [
        (vec![addr(1), addr(1)], vec![entry(0, 0, 1), entry(1, 1, 1)]), // an address twice
        (vec![addr(1), addr(2)], vec![entry(0, 0, 1)]),                 // an unused address
        (vec![addr(1)], vec![entry(0, 1, 1)]),                          // no such address
        (vec![addr(1)], vec![entry(3, 0, 1), entry(3, 0, 1)]),          // a key twice
        (vec![addr(1)], vec![entry(0, 0, 65_000), entry(1, 0, 65_000)]), // port above 65,535
    ] {
        (info.addrs, info.sockets) = (addrs, sockets);
        assert!(decode(&encode(&info)).is_err(), "{info:?}");
    }
    (info.addrs, info.sockets) = (vec!["::1".parse().unwrap()], vec![entry(0, 0, 1)]);
    assert!(decode(&encode(&info)).is_err(), "IPv6");
}

/// The contact info with the later `outset` wins, even if its wallclock is older (cluster_info.rs:check_duplicate).
#[test]
fn later_instance_overrides() {
    let old = ContactInfo::new(Pubkey::default(), 5_000, 1, Version::default());
    let mut new = ContactInfo::new(Pubkey::default(), 5_001, 1, Version::default());
    new.wallclock = UnixMillis(0);
    assert_eq!(new.overrides(&old), Some(true));
    assert_eq!(old.overrides(&new), Some(false));
    assert_eq!(old.overrides(&old), None);
}

proptest! {
    #[test]
    fn round_trip(
        sockets in proptest::collection::vec((0u8..14, any::<[u8; 4]>(), any::<u16>()), 0..20),
        wallclock in 0..WALLCLOCK_MAX, outset: u64, minor in 0u16..16_384, patch: u16, kind in 0..4,
    ) {
        let prerelease = [Prerelease::Stable, Prerelease::ReleaseCandidate(patch), Prerelease::Beta(patch),
            Prerelease::Alpha(patch)][kind as usize];
        let patch = if kind == 0 { patch } else { 0 };
        let version = Version { major: 1, minor, patch, commit: 1, feature_set: 2, client: 3, prerelease };
        let named = Version { commit: 0, feature_set: 0, client: 0, ..version.clone() };
        prop_assert_eq!(Version::of_release(&version.to_string()), Some(named));
        let mut info = ContactInfo::new(Pubkey::new_unique(), outset, 7, version);
        info.wallclock = UnixMillis(wallclock);
        for (key, ip, port) in sockets {
            let tag = TAGS[usize::from(key)];
            let addr = SocketAddr::from((ip, port));
            if info.set_socket(tag, addr).is_ok() {
                prop_assert_eq!(info.socket(tag), Some(addr));
            }
        }
        prop_assert_eq!(decode(&encode(&info)), Ok(info));
    }
}

const TAGS: [SocketTag; 14] = [
    SocketTag::Gossip,
    SocketTag::ServeRepairQuic,
    SocketTag::Rpc,
    SocketTag::RpcPubsub,
    SocketTag::ServeRepair,
    SocketTag::Tpu,
    SocketTag::TpuForwards,
    SocketTag::TpuForwardsQuic,
    SocketTag::TpuQuic,
    SocketTag::TpuVote,
    SocketTag::Tvu,
    SocketTag::TvuQuic,
    SocketTag::TpuVoteQuic,
    SocketTag::Alpenglow,
];
