use {
    super::*,
    crate::{
        test_accounts::{key, v5_data},
        vote_account::{VoteAccount, VoteAccountError},
    },
    proptest::prelude::*,
    solana_account::{ReadableAccount, WritableAccount},
    solana_vote_interface::{
        authorized_voters::AuthorizedVoters,
        state::{LandedVote as SdkVote, Lockout, VoteState1_14_11, VoteStateV3, VoteStateV4, VoteStateVersions},
    },
};

fn v4(bls: bool, root: Option<Slot>) -> VoteStateV4 {
    let mut authorized_voters = AuthorizedVoters::new(3, key(30));
    authorized_voters.insert(5, key(50));
    VoteStateV4 {
        node_pubkey: key(1),
        authorized_withdrawer: key(2),
        inflation_rewards_collector: key(3),
        block_revenue_collector: key(4),
        inflation_rewards_commission_bps: 1_234,
        block_revenue_commission_bps: 77,
        pending_delegator_rewards: 99,
        bls_pubkey_compressed: bls.then_some([7; 48]),
        votes: (0..31)
            .map(|slot| SdkVote {
                latency: slot as u8,
                lockout: Lockout::new_with_confirmation_count(100 + slot, 31 - slot as u32),
            })
            .collect(),
        root_slot: root,
        authorized_voters,
        epoch_credits: (0..64).map(|epoch| (epoch, epoch * 10 + 10, epoch * 10)).collect(),
        last_timestamp: BlockTimestamp { slot: 130, timestamp: -5 },
    }
}

fn v3(root: Option<Slot>) -> VoteStateV3 {
    let v4 = v4(false, root);
    VoteStateV3 {
        node_pubkey: v4.node_pubkey,
        authorized_withdrawer: v4.authorized_withdrawer,
        commission: 200,
        votes: v4.votes,
        root_slot: root,
        authorized_voters: v4.authorized_voters,
        epoch_credits: v4.epoch_credits,
        last_timestamp: v4.last_timestamp,
        ..VoteStateV3::default()
    }
}

fn check_shared_fields(state: &VoteState, root: Option<Slot>, latencies: bool) {
    assert_eq!((state.node, state.authorized_withdrawer, state.root), (key(1), key(2), root));
    let votes: Vec<_> = (0..31)
        .map(|slot| LandedVote {
            slot: 100 + slot,
            confirmation_count: 31 - slot as u32,
            latency: if latencies { slot as u8 } else { 0 },
        })
        .collect();
    assert_eq!(state.votes, votes);
    assert_eq!(state.last_voted_slot(), Some(130));
    assert_eq!(state.credits(), 640);
    assert_eq!(state.epoch_credits[63], EpochCredits { epoch: 63, credits: 640, previous: 630 });
    assert_eq!(state.last_timestamp, BlockTimestamp { slot: 130, timestamp: -5 });
}

#[test]
fn v4_as_the_sdk_writes_it() {
    for bls in [false, true] {
        for root in [None, Some(42)] {
            let bytes = bincode::serialize(&VoteStateVersions::new_v4(v4(bls, root))).unwrap();
            let state = VoteState::parse(&bytes).unwrap();
            check_shared_fields(&state, root, true);
            assert_eq!(state.version, VoteStateVersion::V4);
            assert_eq!(state.bls_pubkey, bls.then_some([7; 48]));
            assert_eq!(state.inflation_rewards_collector, Some(key(3)));
            assert_eq!(state.block_revenue_collector, Some(key(4)));
            assert_eq!((state.inflation_rewards_commission_bps, state.block_revenue_commission_bps), (1_234, 77));
            assert_eq!((state.commission_percent(), state.pending_delegator_rewards), (12, 99));
            for cut in 0..bytes.len() {
                assert_eq!(VoteState::parse(&bytes[..cut]), Err(VoteLayoutError::TooShort), "cut at {cut}");
            }
        }
    }
}

#[test]
fn v3_and_1_14_11_as_the_sdk_writes_them() {
    for root in [None, Some(42)] {
        let bytes = bincode::serialize(&VoteStateVersions::V3(Box::new(v3(root)))).unwrap();
        let state = VoteState::parse(&bytes).unwrap();
        check_shared_fields(&state, root, true);
        assert_eq!(state.version, VoteStateVersion::V3);
        assert_eq!((state.inflation_rewards_commission_bps, state.commission_percent()), (20_000, 200));
        assert_eq!((state.bls_pubkey, state.inflation_rewards_collector), (None, None));

        let old = VoteStateVersions::V1_14_11(Box::new(VoteState1_14_11::from(v3(root))));
        let state = VoteState::parse(&bincode::serialize(&old).unwrap()).unwrap();
        check_shared_fields(&state, root, false);
        assert_eq!(state.version, VoteStateVersion::V1_14_11);
    }
}

/// The SDK has dropped the 0.23.5 vote state layout, so this test encodes it as vote_state_0_23_5.rs did.
#[test]
fn v0_23_5_by_hand() {
    let mut bytes = 0_u32.to_le_bytes().to_vec();
    bytes.extend(key(1).to_bytes());
    bytes.extend(key(9).to_bytes());
    bytes.extend(6_u64.to_le_bytes());
    bytes.extend(vec![0; 32 * 56 + 8]);
    bytes.extend(key(2).to_bytes());
    bytes.push(10);
    bytes.extend(1_u64.to_le_bytes());
    bytes.extend(17_u64.to_le_bytes());
    bytes.extend(3_u32.to_le_bytes());
    bytes.push(1);
    bytes.extend(16_u64.to_le_bytes());
    bytes.extend(0_u64.to_le_bytes());
    bytes.extend(17_u64.to_le_bytes());
    bytes.extend(1_600_000_000_i64.to_le_bytes());
    let state = VoteState::parse(&bytes).unwrap();
    assert_eq!(state.votes, [LandedVote { slot: 17, confirmation_count: 3, latency: 0 }]);
    assert_eq!((state.node, state.authorized_withdrawer, state.root), (key(1), key(2), Some(16)));
    assert_eq!((state.authorized_voter(5), state.authorized_voter(6)), (None, Some(&key(9))));
    assert_eq!((state.commission_percent(), state.credits()), (10, 0));
    assert_eq!(VoteState::parse(&bytes[..bytes.len() - 1]), Err(VoteLayoutError::TooShort));
}

#[test]
fn v5_by_hand() {
    let account = v5_data();
    let state = VoteState::parse(account.data()).unwrap();
    let sum = |epoch, credits, previous| EpochCredits { epoch, credits, previous };
    let wanted = VoteState {
        version: VoteStateVersion::V5,
        node: key(1),
        authorized_withdrawer: key(2),
        inflation_rewards_collector: Some(key(3)),
        block_revenue_collector: Some(key(4)),
        inflation_rewards_commission_bps: 1_234,
        block_revenue_commission_bps: 77,
        pending_delegator_rewards: 99,
        bls_pubkey: Some([7; 48]),
        votes: vec![LandedVote { slot: 130, confirmation_count: 1, latency: 0 }],
        root: Some(98),
        authorized_voters: vec![(3, key(30)), (5, key(50))],
        epoch_credits: vec![sum(6, 40, 10), sum(7, 70, 40)],
        last_timestamp: BlockTimestamp { slot: 129, timestamp: 1_790_000_000 },
    };
    assert_eq!(state, wanted);
    let older = VoteAccount::parse(&account).unwrap().to_v4().unwrap();
    assert_eq!(VoteState::parse(older.data()).unwrap(), VoteState { version: VoteStateVersion::V4, ..wanted });

    // All ones in these fields mean no vote and no root.
    let mut new = account.data().to_vec();
    new[288..304].fill(255);
    let state = VoteState::parse(&new).unwrap();
    assert_eq!((state.last_voted_slot(), state.root), (None, None));
}

#[test]
fn a_damaged_v5_is_no_vote_account() {
    let good = v5_data();
    assert!(VoteAccount::parse(&good).is_ok());
    for (at, byte, what) in [
        (134, 0, "a place that is not on the earth's surface"),
        (135, 127, "a place that is not on the earth's surface"),
        (152, 0, "something where zeros belong"),
        (152, 1, "something where zeros belong"),
        (152, 3, "commissions out of order"),
        (152, 5, "a longer list than it has room for"),
        (159, 255, "a longer list than it has room for"),
        (184, 1, "something where zeros belong"),
        (198, 1, "something where zeros belong"),
        (208, 7, "commissions out of order"),
        (304, 5, "a longer list than it has room for"),
        (352, 3, "voters out of order"),
        (400, 1, "something where zeros belong"),
        (308, 6, "a longer list than it has room for"),
        (308, 1, "something where zeros belong"),
        (512, 41, "sums of lamports that do not follow one another"),
        (591, 1, "something where zeros belong"),
        (608, 0, "a rank"),
        (617, 0, "a rank"),
        (618, 1, "something where zeros belong"),
        (950, 1, "something where zeros belong"),
    ] {
        let mut bad = good.clone();
        bad.data_as_mut_slice()[at] = byte;
        let error = VoteAccountError::Layout(VoteLayoutError::InvalidV5(what));
        assert_eq!(VoteAccount::parse(&bad).unwrap_err(), error, "{byte} at {at}");
    }
    let none = |at: usize| {
        let mut bad = good.clone();
        let data = bad.data_as_mut_slice();
        data[at..at + 4].fill(0);
        data[160..240].fill(0);
        VoteAccount::parse(&bad).unwrap_err()
    };
    assert_eq!(none(152), VoteAccountError::Layout(VoteLayoutError::InvalidV5("no commission")));
    for bytes in [4, 950, 952, 3762] {
        let mut data = good.data().to_vec();
        data.resize(bytes, 0);
        let mut bad = good.clone();
        bad.set_data_from_slice(&data);
        assert!(VoteAccount::parse(&bad).is_err(), "{bytes} bytes");
    }
    // An account of V5's size with another version's tag is not a vote account.
    let mut fourth = good.clone();
    fourth.data_as_mut_slice()[0] = 3;
    assert_eq!(VoteAccount::parse(&fourth).unwrap_err(), VoteAccountError::Uninitialized);
}

/// A V5 vote account is valid only if its validator's location is near the earth's surface, as SIMD-0674 defines it.
#[test]
fn a_place_is_on_the_earth() {
    let is_place = |place: [i32; 3]| {
        let mut account = v5_data();
        let bytes: Vec<u8> = place.iter().flat_map(|metres| metres.to_le_bytes()).collect();
        account.data_as_mut_slice()[132..144].copy_from_slice(&bytes);
        VoteAccount::parse(&account).is_ok()
    };
    for place in [
        [1_333_729, -4_654_333, 4_138_065],
        [-3_955_214, 3_355_452, 3_699_409],
        [6_378_138, 0, 0],
        [4_875_666, 4_113_547, 2],
        [4_846_432, 4_144_873, 4],
    ] {
        assert!(is_place(place), "{place:?}");
    }
    for place in [
        [6_378_139, 0, 0],
        [4_719_095, 4_292_264, 7],
        [4_554_754, 4_463_417, 19],
        [0, 0, 0],
        [i32::MIN, i32::MIN, i32::MIN],
    ] {
        assert!(!is_place(place), "{place:?}");
    }
}

#[test]
fn authorized_voter_is_carried_forward() {
    let state = VoteState::parse(&bincode::serialize(&VoteStateVersions::new_v4(v4(true, None))).unwrap()).unwrap();
    assert_eq!(state.authorized_voter(2), None);
    assert_eq!(state.authorized_voter(3), Some(&key(30)));
    assert_eq!(state.authorized_voter(4), Some(&key(30)));
    assert_eq!(state.authorized_voter(5), Some(&key(50)));
    assert_eq!(state.authorized_voter(u64::MAX), Some(&key(50)));
}

#[test]
fn nonsense_is_named() {
    assert_eq!(VoteState::parse(&[5, 0, 0, 0]), Err(VoteLayoutError::UnknownVersion(5)));
    let mut bytes = bincode::serialize(&VoteStateVersions::new_v4(VoteStateV4::default())).unwrap();
    let bls_tag = 4 + 4 * 32 + 2 + 2 + 8;
    bytes[bls_tag] = 2;
    assert_eq!(VoteState::parse(&bytes), Err(VoteLayoutError::BadOption(2)));
    bytes[bls_tag] = 0;
    bytes[bls_tag + 2] = 1;
    assert_eq!(VoteState::parse(&bytes), Err(VoteLayoutError::ListTooLong(256)));
}

proptest! {
    #[test]
    fn garbage_never_panics(tag in 0_u8..5, mut bytes in prop::collection::vec(prop_oneof![Just(0_u8), Just(1), any::<u8>()], 4..4000)) {
        bytes[..4].copy_from_slice(&[tag, 0, 0, 0]);
        let _ = VoteState::parse(&bytes);
    }
}
