use {
    super::*,
    crate::{codec::encode_entries, testing::transfer},
    proptest::prelude::*,
};

fn marker(kind: u8, data: &[u8]) -> Vec<u8> {
    let mut bytes = vec![0, 0, 0, 0, 0, 0, 0, 0, 1, 0, kind];
    bytes.extend((data.len() as u16).to_le_bytes());
    bytes.extend(data);
    bytes
}

fn header() -> Vec<u8> {
    marker(1, &[&[1][..], &4_u64.to_le_bytes(), &[9; 32]].concat())
}

/// Returns a serialized footer with a slow finalization certificate and both reward certificates.
fn footer() -> Vec<u8> {
    let aggregate = |length: &[u8]| [&[5; 96][..], length, &[0, 1, 0, 1]].concat();
    let parts = [
        vec![1],
        vec![8; 32],
        77_u64.to_le_bytes().to_vec(),
        b"\x05agave".to_vec(),
        vec![1],
        3_u64.to_le_bytes().to_vec(),
        vec![6; 32],
        aggregate(&[4, 0]),
        vec![1],
        aggregate(&[4, 0]),
        vec![1],
        2_u64.to_le_bytes().to_vec(),
        aggregate(&[4]),
        vec![1],
        2_u64.to_le_bytes().to_vec(),
        vec![7; 32],
        aggregate(&[4]),
    ];
    marker(0, &parts.concat())
}

fn batch(transactions: &[u8]) -> Vec<u8> {
    let entry = |n: &u8| Entry::after(&Hash::default(), 1, vec![transfer(*n)]);
    encode_entries(&transactions.iter().map(entry).collect::<Vec<_>>()).unwrap()
}

fn tick() -> Vec<u8> {
    encode_entries(&[Entry::after(&Hash::default(), 1, Vec::new())]).unwrap()
}

fn read(components: &[Vec<u8>]) -> Result<(Vec<BlockComponent>, bool), BlockComponentError> {
    let mut reader = BlockComponentReader::default();
    let parts = components.iter().map(|component| reader.read(component)).collect::<Result<_, _>>()?;
    Ok((parts, reader.last_read == LastRead::Tick))
}

#[test]
fn a_block_is_header_entries_footer_tick() {
    let (parts, is_at_end) = read(&[header(), batch(&[1, 2]), batch(&[3]), footer(), tick()]).unwrap();
    assert!(is_at_end);
    let votes = Aggregate { signature: [5; 96], signers: vec![0, 1, 0, 1] };
    let paid = RewardCertificate { slot: 2, votes: votes.clone() };
    let finalized = FinalCertificate {
        slot: 3,
        block: BlockId(Hash::new_from_array([6; 32])),
        votes: votes.clone(),
        notarized: Some(votes),
    };
    let expected = Footer {
        bank_hash: Hash::new_from_array([8; 32]),
        time_ns: 77,
        agent: b"agave".to_vec(),
        finalized: Some(finalized),
        skipped: Some(paid.clone()),
        notarized: Some((BlockId(Hash::new_from_array([7; 32])), paid)),
    };
    let first = Header { parent: 4, parent_id: BlockId(Hash::new_from_array([9; 32])) };
    assert_eq!((first.to_component(), expected.to_component()), (header(), footer()));
    assert_eq!(parts[0], BlockComponent::Header(first));
    assert!(
        matches!(&parts[1..3], [BlockComponent::Entries(two), BlockComponent::Entries(one)] if (two.len(), one.len()) == (2, 1))
    );
    assert_eq!(parts[3], BlockComponent::Footer(Box::new(expected)));
    assert!(read(&[header(), footer(), tick()]).unwrap().1, "nobody has to send anything");
    assert!(!read(&[header(), footer()]).unwrap().1);
    assert!(Footer::find(&footer()).is_some() && Footer::find(&header()).is_none());
}

#[test]
fn any_other_order_is_dead() {
    use BlockComponentError::*;
    for (components, error) in [
        (vec![batch(&[1])], NoHeader),
        (vec![footer()], NoHeader),
        (vec![tick()], NoHeader),
        (vec![header(), header()], Order),
        (vec![header(), footer(), footer()], Order),
        (vec![header(), footer(), batch(&[1])], Order),
        (vec![header(), footer(), tick(), tick()], Order),
        (vec![header(), marker(2, &[1; 41])], MisplacedUpdateParent),
        (vec![marker(2, &[1; 41])], NoHeader),
        (vec![header(), marker(2, &[1; 40])], Marker),
        (vec![header(), marker(2, &[2; 41])], Marker),
        (vec![header(), marker(3, &[1; 41])], Order),
        (vec![header(), tick()], Hashes),
        (vec![header(), vec![0; 8]], Component(DecodeError::Aborted)),
        (vec![marker(1, &[1; 42])], Marker),
        (vec![marker(1, &[1; 40])], Marker),
        (vec![marker(9, &[1; 41])], Marker),
    ] {
        assert_eq!(read(&components), Err(error), "{error:?}");
    }
}

#[test]
fn an_update_parent_marker_takes_the_place_of_the_header() {
    let bytes = marker(2, &[&[1][..], &3_u64.to_le_bytes(), &[7; 32]].concat());
    let expected = UpdateParent { parent: 3, parent_id: BlockId(Hash::new_from_array([7; 32])) };
    assert_eq!((expected.to_component(), bytes.len()), (bytes.clone(), 54));
    let (start, found) = BlockComponentReader::at_update_parent(&bytes).unwrap();
    assert_eq!(found, expected);
    let mut reader = start;
    [batch(&[1]), footer(), tick()].iter().for_each(|component| drop(reader.read(component).unwrap()));
    assert!(reader.last_read == LastRead::Tick);
    assert_eq!({ start }.read(&header()), Err(BlockComponentError::Order));
    assert_eq!({ start }.read(&bytes), Err(BlockComponentError::MisplacedUpdateParent));
    assert_eq!(BlockComponentReader::at_update_parent(&header()), Err(BlockComponentError::Marker));
}

proptest! {
    #[test]
    fn damaged_markers_never_panic(at in 8_usize..500, value in any::<u8>(), cut in 0_usize..500) {
        let mut bytes = footer();
        let length = bytes.len();
        bytes[at % (length - 8) + 8] = value;
        bytes.truncate(length - cut % (length - 8));
        let _ = read(&[header(), bytes, tick()]);
    }
}
