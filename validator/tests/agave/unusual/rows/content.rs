//! The test cases that change a block's entries, transactions or footer.

use {
    super::{Edit, Table, Verdict::*},
    crate::unusual::draft::{Draft, tick},
    solana_instruction::Instruction,
    tandem_bls::{Vote, bitmap},
    tandem_entry::{FinalCertificate, Footer},
    tandem_lab::peer::blocks::transfer,
    tandem_types::{Hash, Keypair, Pubkey, Signature},
};

pub(super) fn ticks(table: &mut Table) {
    table.add(Valid, "one tick, and one hash in each entry", Edit::None);
    table.content(Form, "an entry of two hashes", |draft| draft.entries[0].num_hashes = 2);
    table.content(Form, "an entry of no hash", |draft| draft.entries[0].num_hashes = 0);
    table.content(Form, "a tick among the entries", |draft| draft.entries.insert(0, tick()));
    table.content(Form, "no tick", |draft| draft.ticks.clear());
    table.components(Form, "the tick before the footer", |parts, _| parts.swap(2, 3));
    table.components(Form, "a marker after the tick", |parts, _| parts.push(parts[2].clone()));
}

pub(super) fn entry_chain(table: &mut Table) {
    table.content(Valid, "an entry of 300 transfers from one account", |draft| {
        draft.add((0..300).map(|_| draft.transfer()).collect());
    });
    table.content(Form, "a wrong hash in an entry", |draft| draft.entries[0].hash = Hash::new_unique());
    table.content(Form, "a wrong hash in the tick", |draft| draft.ticks[0].hash = Hash::new_unique());
}

pub(super) fn footer_time(table: &mut Table) {
    table.content(Valid, "a nanosecond after the parent", |draft| draft.footer.time_ns = draft.parent.time_ns + 1);
    table.content(Form, "the parent's time", |draft| draft.footer.time_ns = draft.parent.time_ns);
    table.content(Valid, "the latest time", |draft| draft.footer.time_ns = draft.bank.nearest_time(u64::MAX));
    table.content(Form, "a nanosecond too late", |draft| draft.footer.time_ns = draft.bank.nearest_time(u64::MAX) + 1);
    table.content(State, "a time that is no i64", |draft| draft.footer.time_ns = u64::MAX);
}

pub(super) fn footer_certificates(table: &mut Table) {
    table.content(Valid, "no certificate", |draft| draft.footer.finalized = None);
    table.content(Valid, "a reward for 8 slots ago", |draft| _ = draft.reward_skip(8));
    table.content(Form, "a reward for 7 slots ago", |draft| _ = draft.reward_skip(7));
    table.content(Form, "a reward for 9 slots ago", |draft| _ = draft.reward_skip(9));
    table.content(Valid, "rewards for Skip and for an unknown block", |draft| {
        draft.reward_skip(8);
        draft.reward_notarize(8);
    });
    table.content(Form, "rewards for two slots", |draft| {
        draft.reward_skip(8);
        draft.reward_notarize(9);
    });
    table.content(Form, "a reward with another vote's signature", |draft| {
        draft.reward_skip(8).signature = draft.sign(Vote::Skip { slot: 1 }, 1).signature;
    });
    table.content(Form, "a reward for nobody, signed by the point at infinity", |draft| {
        let votes = draft.reward_skip(8);
        (votes.signers, votes.signature) = (bitmap(&[], &[]), [0; 96]);
        votes.signature[0] = 0xC0;
    });
    table.content(Valid, "a bitmap with as many bits as validators", |draft| draft.reward_skip(8).signers[1] = 3);
    table.content(State, "a bitmap with one bit more", |draft| draft.reward_skip(8).signers[1] = 4);
    table.content(State, "a bitmap with a spare byte", |draft| draft.reward_skip(8).signers.push(0));
    table.content(State, "a bitmap in base 3", |draft| draft.reward_skip(8).signers[0] = 1);
    table.content(Valid, "a finalization in two rounds", |draft| {
        finalization(draft, |draft, notarize, it| {
            (it.votes, it.notarized) = (draft.sign(Vote::Finalize { slot: it.slot }, 2), Some(draft.sign(notarize, 2)));
        });
    });
    table.content(Form, "a fast finalization with too little stake", |draft| {
        finalization(draft, |draft, notarize, it| it.votes = draft.sign(notarize, 1));
    });
    table.content(Form, "Notarize votes in the place of Finalize votes", |draft| {
        finalization(draft, |draft, notarize, it| it.notarized = Some(draft.sign(notarize, 2)));
    });
}

fn finalization(draft: &mut Draft<'_>, edit: fn(&Draft<'_>, Vote, &mut FinalCertificate)) {
    let mut finalized = draft.footer.finalized.take().unwrap();
    edit(draft, Vote::Notarize { slot: finalized.slot, block: finalized.block }, &mut finalized);
    draft.footer.finalized = Some(finalized);
}

pub(super) fn cost_limits(table: &mut Table) {
    fn fill_account(draft: &mut Draft<'_>, excess: u64) {
        draft.spend_up_to(draft.builder.payer, draft.bank.block_limits().account_cost + excess);
    }
    table.content(Valid, "the limit of an account", |draft| fill_account(draft, 0));
    table.content(Form, "one unit above the limit of an account", |draft| fill_account(draft, 1));
    table.content(Valid, "the limit of the block", |draft| draft.spread_up_to(draft.bank.block_limits().block_cost));
    table.content(Form, "one unit above the limit of the block", |draft| {
        draft.spread_up_to(draft.bank.block_limits().block_cost + 1)
    });
    table.content(Valid, "the limit of allocations", |draft| draft.allocate(draft.bank.block_limits().allocated_bytes));
    table.content(Form, "one byte above the limit of allocations", |draft| {
        draft.allocate(draft.bank.block_limits().allocated_bytes + 1)
    });
}

pub(super) fn transaction(table: &mut Table) {
    /// Adds a legacy transaction of `bytes` that calls a missing program. All but 170 bytes are instruction data.
    fn call_nothing(draft: &mut Draft<'_>, bytes: usize) {
        let instruction = Instruction::new_with_bytes(Pubkey::new_unique(), &vec![0; bytes - 170], Vec::new());
        draft.call(draft.builder.payer, &[instruction]);
    }
    table.content(State, "a wrong signature", |draft| {
        draft.entries[0].transactions[0].signatures[0] = Signature::from([1; 64])
    });
    table.content(State, "a spare signature", |draft| {
        draft.entries[0].transactions[0].signatures.extend_from_within(..)
    });
    table.content(State, "one transaction in two entries", |draft| draft.add(draft.entries[0].transactions.clone()));
    table.content(State, "one transaction twice in an entry", |draft| draft.add(vec![draft.transfer(); 2]));
    table.content(State, "an unknown blockhash", |draft| {
        draft.add(vec![transfer(draft.builder.payer, Hash::new_from_array([7; 32]))])
    });
    table.content(Valid, "a fee payer that does not exist", |draft| draft.call(&Keypair::new(), &[]));
    table.content(Valid, "no instruction", |draft| draft.call(draft.builder.payer, &[]));
    table.content(Valid, "1,232 bytes for a program that does not exist", |draft| call_nothing(draft, 1_232));
    table.content(State, "1,233 bytes", |draft| call_nothing(draft, 1_233));
    table.content(Valid, "a vote transaction of Tower BFT", |draft| {
        let program = Pubkey::from_str_const("Vote111111111111111111111111111111111111111");
        draft.call(draft.builder.payer, &[Instruction::new_with_bytes(program, &14u32.to_le_bytes(), Vec::new())]);
    });
}

pub(super) fn bank_hash(table: &mut Table) {
    table.add(Valid, "the right hash", Edit::None);
    table.components(State, "the parent's hash", |parts, draft| {
        parts[2] = Footer { bank_hash: draft.parent.bank.hash(), ..draft.footer.clone() }.to_component();
    });
    table.components(State, "a hash of zeros", |parts, draft| {
        parts[2] = Footer { bank_hash: Hash::default(), ..draft.footer.clone() }.to_component();
    });
}
