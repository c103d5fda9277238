//! The test cases that change a block's shreds, or the bytes and the order of its components.

use {
    super::{Edit, Table, Verdict::*},
    crate::unusual::{draft::Draft, sets::*},
    tandem_entry::{Header, UpdateParent},
    tandem_shred::SET_DATA_BYTES,
    tandem_types::{BlockId, Hash},
};

pub(super) fn fec_set(table: &mut Table) {
    table.in_first_epoch = Some(false);
    table.sets(Strict, "wrong parity in a coding shred that is not sent", |sets| {
        sets[1].after_coding = |it| it[40][500] ^= 1
    });
    table.sets(Strict, "another slot in a coding shred that is not sent", |sets| {
        sets[1].after_coding = |it| it[40][AT_SLOT] ^= 1
    });
    table.sets(Strict, "data after a shred that is not full", |sets| sets[1].data[1] = sets[1].data[0].split_off(9));
    table.sets(Strict, "a batch goes on after a set that is not full", |sets| {
        sets.insert(1, RawFecSet { flags: 0, ..sets[1].clone() });
        sets[2].data[0] = sets[1].data[0].split_off(9);
    });
    table.sets(Strict, "two chained roots in one set", |sets| {
        sets[1].after_coding = |it| *it[5].last_mut().unwrap() ^= 1
    });
    table.sets(Valid, "only coding shreds are sent", |sets| sets.iter_mut().for_each(|set| set.sent = 32..64));
    table.sets(Valid, "the last set is not resigned", |sets| sets[3].is_resigned = false);
    table.sets(Valid, "every set is resigned", |sets| sets.iter_mut().for_each(|set| set.is_resigned = true));
    table.sets(Valid, "padding that is not zero", |sets| sets[1].before_coding = |it| it[9][500] = 7);
    table.sets(Valid, "reference ticks that fall", |sets| sets[0].before_coding = |it| it[0][AT_FLAGS] |= 63);
    table.sets(Valid, "a coding shred beyond the last set", |sets| {
        sets.push(RawFecSet { sent: 40..41, ..sets[1].clone() })
    });
    table.sets(Incomplete, "a data shred beyond the last set", |sets| {
        sets.push(RawFecSet { sent: 0..1, ..sets[1].clone() })
    });
    table.sets(Incomplete, "a batch ends inside a set", |sets| {
        sets[1].before_coding = |it| it[0][AT_FLAGS] |= DATA_COMPLETE
    });
    table.sets(Incomplete, "the slot ends inside a set", |sets| {
        sets[3].before_coding = |it| it[0][AT_FLAGS] |= LAST_IN_SLOT;
        sets[3].sent = 0..1;
    });
    table.sets(Incomplete, "the slot ends but its batch does not", |sets| sets[3].flags ^= DATA_COMPLETE);
    table.sets(Incomplete, "a data size below the header's", |sets| sets[1].before_coding = |it| it[9][AT_SIZE] = 87);
    table.sets(Incomplete, "a recovered shred has another version", |sets| {
        sets[1].before_coding = |it| it[9][AT_VERSION] ^= 1;
        sets[1].sent = 32..64;
    });
    table.sets(Incomplete, "a set has a stranger's signature", |sets| sets[1].is_signed_by_leader = false);
}

pub(super) fn chained_merkle_root(table: &mut Table) {
    let zeros = |sets: &mut Vec<RawFecSet>| sets.iter_mut().for_each(|set| set.chained_root = Some(Hash::default()));
    table.in_first_epoch = Some(true);
    table.sets(Form, "zeros in every set, in the first epoch", zeros);
    table.in_first_epoch = Some(false);
    table.sets(Valid, "zeros in every set, in a later epoch", zeros);
}

pub(super) fn shred_count(table: &mut Table) {
    fn room(draft: &Draft<'_>) -> usize {
        (draft.bank.slot_params().data_shreds_max as usize / 32 - 3) * SET_DATA_BYTES
    }
    table.in_first_epoch = Some(false);
    table.components(Valid, "as many shreds as the limit", |parts, draft| parts[1].resize(room(draft), 0));
    table.components(Form, "one set more than the limit", |parts, draft| parts[1].resize(room(draft) + 1, 0));
}

pub(super) fn proof_length(table: &mut Table) {
    table.in_first_epoch = Some(true);
    table.sets(Valid, "7 nodes, in the first epoch", |sets| sets[1].proof_nodes = 7);
    table.in_first_epoch = Some(false);
    table.sets(Form, "7 nodes in every set, in a later epoch", |sets| {
        sets.iter_mut().for_each(|set| set.proof_nodes = 7)
    });
    table.sets(Form, "5 nodes, in a later epoch", |sets| sets[1].proof_nodes = 5);
}

pub(super) fn shred_parent(table: &mut Table) {
    table.add(Valid, "all sets name one parent", Edit::None);
    table.sets(Form, "one set names an older parent", |sets| sets[1].parent_offset += 1);
    table.sets(Incomplete, "one set names its own slot", |sets| sets[1].parent_offset = 0);
}

pub(super) fn parent_block_id(table: &mut Table) {
    table.sets(Valid, "the first set is not chained to the parent", |sets| sets[0].chained_root = Some(UNKNOWN.0));
    table.components(Incomplete, "the header names an unknown block", |parts, draft| parts[0] = unknown_header(draft));
}

pub(super) fn header_position(table: &mut Table) {
    table.components(Valid, "bytes after the header fill a second shred", |parts, _| parts[0].resize(1_500, 1));
    table.sets(Form, "the header is in the second shred", |sets| sets[0].data.swap(0, 1));
    table.sets(Form, "the header's last byte is in the second shred", |sets| {
        sets[0].data[1] = Vec::from_iter(sets[0].data[0].pop());
    });
}

pub(super) fn component_order(table: &mut Table) {
    table.components(Valid, "a second footer follows in the same batch", |parts, _| parts[2].extend_from_within(..));
    table.components(Form, "two headers", |parts, _| parts.insert(1, parts[0].clone()));
    table.components(Form, "two footers", |parts, _| parts.insert(2, parts[2].clone()));
    table.components(Form, "entries after the footer", |parts, _| parts.swap(1, 2));
    table.content(Form, "two ticks after the footer", |draft| draft.ticks.extend_from_within(..));
    table.content(Form, "a tick of two hashes after the footer", |draft| draft.ticks[0].num_hashes = 2);
    table.content(Form, "a tick of no hash after the footer", |draft| draft.ticks[0].num_hashes = 0);
    table.components(Form, "a genesis certificate", |parts, _| {
        parts.insert(1, [&[0; 8][..], &[1, 0, 3, 240, 0], &[0; 240]].concat());
    });
    table.components(Form, "a header after UpdateParent", |parts, draft| {
        parts.splice(..0, [unknown_header(draft), marker(draft)]);
    });
}

/// Adds the UpdateParent test cases. `long/update_parent.rs` has 18 more, each in three orders of arrival.
pub(super) fn update_parent(table: &mut Table) {
    table.components(Valid, "the marker replaces an unknown parent", |parts, draft| {
        parts.splice(..1, [unknown_header(draft), marker(draft)]);
    });
    table.components(Form, "the marker repeats the header", |parts, draft| parts.insert(1, marker(draft)));
}

pub(super) fn encoding(table: &mut Table) {
    table.components(Valid, "bytes after every component", |parts, _| {
        parts.iter_mut().for_each(|part| part.extend([9; 50]))
    });
    table.components(State, "the entries lack their last byte", |parts, _| _ = parts[1].pop());
    table.components(State, "a huge entry count", |parts, _| parts[1][7] = 1);
    table.components(State, "a batch of no entries", |parts, _| parts.insert(1, vec![0; 8]));
    table.sets(State, "a batch of no bytes", |sets| {
        sets.insert(1, RawFecSet { data: vec![Vec::new(); 32], ..sets[1].clone() })
    });
    table.components(State, "a marker of version 2", |parts, _| parts[2][8] = 2);
    table.components(State, "a footer of version 2", |parts, _| parts[2][13] = 2);
    table.components(State, "a marker of an unknown kind", |parts, _| {
        parts.insert(1, [&[0; 8][..], &[1, 0, 9, 1, 0, 1]].concat())
    });
    table.components(State, "a footer that claims one byte less", |parts, _| parts[2][11] -= 1);
    table.components(State, "a footer with a spare byte inside", |parts, _| {
        parts[2][11] += 1;
        parts[2].push(0);
    });
    table.components(State, "an option tag of 2 in the footer", |parts, _| *parts[2].last_mut().unwrap() = 2);
}

pub(super) fn header_and_footer(table: &mut Table) {
    table.content(Valid, "a user agent of 255 bytes that are no text", |draft| draft.footer.agent = vec![0xFF; 255]);
    table.components(State, "no header", |parts, _| _ = parts.remove(0));
    table.components(State, "entries before the header", |parts, _| parts.swap(0, 1));
    table.components(State, "neither footer nor tick", |parts, _| parts.truncate(2));
}

pub(super) fn parent_slot(table: &mut Table) {
    table.add(Valid, "the header and the shreds name one slot", Edit::None);
    table.components(State, "the header names the grandparent", |parts, draft| {
        parts[0] = Header { parent: draft.parent.parent.slot, parent_id: draft.parent.parent.id }.to_component();
    });
    table.components(State, "the header names the block's own slot", |parts, draft| {
        parts[0] = Header { parent: draft.bank.slot(), parent_id: draft.parent.block.id }.to_component();
    });
}

fn unknown_header(draft: &Draft<'_>) -> Vec<u8> {
    Header { parent: draft.parent.block.slot, parent_id: UNKNOWN }.to_component()
}

fn marker(draft: &Draft<'_>) -> Vec<u8> {
    UpdateParent { parent: draft.parent.block.slot, parent_id: draft.parent.block.id }.to_component()
}

const UNKNOWN: BlockId = BlockId(Hash::new_from_array([7; 32]));
