//! The tasks of the subscriptions: what each tells, and when (rpc_subscriptions.rs).

use {
    super::{
        feed::{Feed, Tip, Told},
        wanted::{Mentioned, Wanted, WantedBlock},
    },
    crate::{context::Context, encode, methods::accounts},
    solana_account::ReadableAccount,
    solana_account_decoder::UiAccountEncoding,
    solana_commitment_config::CommitmentConfig,
    solana_rpc_client_types::{
        filter::RpcFilterType,
        response::{
            ProcessedSignatureResult, ReceivedSignatureResult, Response, RpcBlockUpdate, RpcBlockUpdateError,
            RpcKeyedAccount, RpcLogsResponse, RpcResponseContext, RpcSignatureResult, RpcVote, SlotInfo,
            SlotTransactionStats, SlotUpdate,
        },
    },
    solana_sdk_ids::vote,
    solana_transaction_status::{BlockEncodingOptions, EncodeError},
    std::{
        collections::BTreeSet,
        sync::Arc,
        time::{SystemTime, UNIX_EPOCH},
    },
    tandem_bank::Bank,
    tandem_chain::{ChainEvent, TransactionRecord},
    tandem_types::{Pubkey, Signature, Slot},
};

/// Tells of what is wanted until nobody listens any more, or all is said.
pub async fn serve(wanted: &Wanted, feed: Feed) -> Option<()> {
    match wanted {
        Wanted::Account { key, encoding, commitment } => account(key, *encoding, *commitment, feed).await,
        Wanted::Program { program, filters, encoding, commitment } => {
            let wanted = Accounts { program: *program, filters: filters.clone(), encoding: *encoding };
            accounts_of(Arc::new(wanted), *commitment, feed).await
        }
        Wanted::Logs { of, commitment } => logs(*of, *commitment, feed).await,
        Wanted::Signature { signature, commitment, .. } => told_of(signature, *commitment, feed).await,
        Wanted::Block(wanted) => blocks(wanted, feed).await,
        Wanted::Slot => slots(feed).await,
        Wanted::SlotsUpdates => slots_updates(feed).await,
        Wanted::Root => roots(feed).await,
        Wanted::Vote => votes(feed).await,
    }
}

/// Unlike answers, notifications do not name a version.
fn of_slot<T>(slot: Slot, value: T) -> Response<T> {
    Response { context: RpcResponseContext { slot, api_version: None }, value }
}

/// One notification, at once if it can be, and the end: clients count on that and do not unsubscribe.
async fn told_of(signature: &Signature, commitment: CommitmentConfig, mut feed: Feed) -> Option<()> {
    loop {
        let tip = feed.context().bank(Some(CommitmentConfig::processed()));
        let status = feed.context().status(&tip, signature);
        if let Some(status) = status.filter(|status| status.satisfies_commitment(commitment)) {
            let result =
                RpcSignatureResult::ProcessedSignature(ProcessedSignatureResult { err: status.err.map(Into::into) });
            return feed.end(of_slot(feed.context().bank(Some(commitment)).slot(), result)).await;
        }
        if let Some(slot) = feed.wake_or_arrival(signature).await? {
            let result = RpcSignatureResult::ReceivedSignature(ReceivedSignatureResult::ReceivedSignature);
            feed.send(of_slot(slot, result)).await?;
        }
    }
}

/// Told is every write, even one that changed nothing, and the return to an older state on another fork
/// (filter_account_result).
async fn account(
    key: &Pubkey,
    encoding: UiAccountEncoding,
    commitment: CommitmentConfig,
    mut feed: Feed,
) -> Option<()> {
    let first = feed.start(commitment);
    let mut tip = Tip::of(&first);
    let mut known: Slot = first.account_with_slot(key).map_or(0, |(_, slot)| slot);
    drop(first);
    loop {
        for bank in feed.banks(commitment, &mut tip).await? {
            let (account, slot) = bank.account_with_slot(key).unwrap_or_default();
            if slot != known {
                known = slot;
                let shown = accounts::show(&bank, key, &account, encoding, None);
                feed.send(of_slot(bank.slot(), shown)).await?;
            }
        }
    }
}

struct Accounts {
    program: Pubkey,
    filters: Vec<RpcFilterType>,
    encoding: UiAccountEncoding,
}

async fn accounts_of(wanted: Arc<Accounts>, commitment: CommitmentConfig, mut feed: Feed) -> Option<()> {
    let first = feed.start(commitment);
    let (mut tip, mut told) = (Tip::of(&first), Told::up_to(first.slot()));
    drop(first);
    loop {
        let bank = feed.tip(commitment, &mut tip).await?;
        for slot in told.news(feed.context(), &bank) {
            let (context, bank, wanted) = (feed.context().clone(), ancestor(&bank, slot), wanted.clone());
            // Thousands of accounts may have been written.
            let written = tokio::task::spawn_blocking(move || wanted.written(&context, &bank, slot));
            feed.send_all(written.await.ok()?.into_iter().map(|keyed| of_slot(slot, keyed))).await?;
        }
    }
}

impl Accounts {
    /// Those that the block of `slot` wrote, as `bank` has them: that block's own or a later one.
    fn written(&self, context: &Context, bank: &Bank, slot: Slot) -> Vec<RpcKeyedAccount> {
        let mut keys: BTreeSet<Pubkey> = bank.written_accounts().into_iter().collect();
        // A rooted bank does not say what it wrote. Its transactions do, and the rest is known.
        keys.extend(bank.own_accounts());
        if vote::check_id(&self.program) {
            keys.extend(bank.vote_accounts().iter().map(|(vote_account, ..)| *vote_account));
        }
        let block = context.history.recent(slot);
        keys.extend(block.iter().flat_map(|block| &block.transactions).flat_map(|record| record.accounts().copied()));
        keys.into_iter()
            .filter_map(|key| {
                let (account, written) = bank.account_with_slot(&key)?;
                let is_wanted = written == slot
                    && *account.owner() == self.program
                    && self.filters.iter().all(|filter| accounts::matches(filter, &account));
                let shown = || accounts::show(bank, &key, &account, self.encoding, None);
                is_wanted.then(|| RpcKeyedAccount { pubkey: key.to_string(), account: shown() })
            })
            .collect()
    }
}

/// The block of `slot` if it is still in memory, else the tip.
fn ancestor(tip: &Arc<Bank>, slot: Slot) -> Arc<Bank> {
    let mut next = Some(tip.clone());
    while let Some(bank) = next.filter(|bank| bank.slot() >= slot) {
        if bank.slot() == slot {
            return bank;
        }
        next = bank.parent();
    }
    tip.clone()
}

async fn logs(of: Mentioned, commitment: CommitmentConfig, mut feed: Feed) -> Option<()> {
    let is_wanted = |record: &TransactionRecord| match of {
        Mentioned::Anybody { with_votes } => with_votes || !record.info.is_simple_vote,
        Mentioned::Account(key) => record.names(&key),
    };
    let first = feed.start(commitment);
    let (mut tip, mut told) = (Tip::of(&first), Told::up_to(first.slot()));
    drop(first);
    loop {
        let bank = feed.tip(commitment, &mut tip).await?;
        for slot in told.news(feed.context(), &bank) {
            let Some(block) = feed.context().history.recent(slot) else { continue };
            let logs = block.transactions.iter().filter(|record| is_wanted(record)).map(
                |TransactionRecord { info, .. }| {
                    let response = RpcLogsResponse {
                        signature: info.signature.to_string(),
                        err: info.status.clone().err().map(Into::into),
                        logs: info.logs.clone().unwrap_or_default(),
                    };
                    of_slot(slot, response)
                },
            );
            feed.send_all(logs).await?;
        }
    }
}

async fn blocks(wanted: &WantedBlock, mut feed: Feed) -> Option<()> {
    let is_wanted = |record: &TransactionRecord| wanted.mentioned.is_none_or(|key| record.names(&key));
    let first = feed.start(wanted.commitment);
    let (mut tip, mut told) = (Tip::of(&first), Told::up_to(first.slot()));
    drop(first);
    loop {
        let bank = feed.tip(wanted.commitment, &mut tip).await?;
        for slot in told.news(feed.context(), &bank) {
            let Some(block) = feed.context().history.recent(slot) else { continue };
            if wanted.mentioned.is_some() && !block.transactions.iter().any(is_wanted) {
                continue;
            }
            let options = BlockEncodingOptions {
                transaction_details: wanted.details,
                show_rewards: wanted.with_rewards,
                max_supported_transaction_version: wanted.version_max,
            };
            let encoded = encode::block(&block, is_wanted).encode_with_options(wanted.encoding, options);
            let update = match encoded {
                Ok(block) => RpcBlockUpdate { slot, block: Some(block), err: None },
                Err(EncodeError::UnsupportedTransactionVersion(version)) => {
                    let err = Some(RpcBlockUpdateError::UnsupportedTransactionVersion(version));
                    RpcBlockUpdate { slot, block: None, err }
                }
            };
            feed.send(of_slot(slot, update)).await?;
        }
    }
}

async fn slots(mut feed: Feed) -> Option<()> {
    loop {
        if let ChainEvent::Created { slot, parent, root } = feed.next().await? {
            feed.send(SlotInfo { slot, parent, root }).await?;
        }
    }
}

async fn roots(mut feed: Feed) -> Option<()> {
    loop {
        if let ChainEvent::Rooted(slot) = feed.next().await? {
            feed.send(slot).await?;
        }
    }
}

async fn votes(mut feed: Feed) -> Option<()> {
    loop {
        let vote = feed.vote().await?;
        feed.send(RpcVote {
            vote_pubkey: vote.vote_account.to_string(),
            slots: vote.slots.clone(),
            hash: vote.hash.to_string(),
            timestamp: vote.timestamp,
            signature: vote.signature.to_string(),
        })
        .await?;
    }
}

async fn slots_updates(mut feed: Feed) -> Option<()> {
    loop {
        let event = feed.next().await?;
        if let Some(update) = slot_update(&event, feed.context()) {
            feed.send(update).await?;
        }
    }
}

fn slot_update(event: &ChainEvent, context: &Context) -> Option<SlotUpdate> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let timestamp = u64::try_from(now.as_millis()).unwrap_or(u64::MAX);
    Some(match event {
        ChainEvent::FirstShred(slot) => SlotUpdate::FirstShredReceived { slot: *slot, timestamp },
        ChainEvent::Complete(slot) => SlotUpdate::Completed { slot: *slot, timestamp },
        ChainEvent::Created { slot, parent, .. } => SlotUpdate::CreatedBank { slot: *slot, parent: *parent, timestamp },
        ChainEvent::Frozen(bank) => {
            SlotUpdate::Frozen { slot: bank.slot(), timestamp, stats: stats(context, bank.slot()) }
        }
        ChainEvent::Confirmed(bank) => SlotUpdate::OptimisticConfirmation { slot: bank.slot(), timestamp },
        ChainEvent::Rooted(slot) => SlotUpdate::Root { slot: *slot, timestamp },
        ChainEvent::Dead { slot, reason } => SlotUpdate::Dead { slot: *slot, timestamp, err: reason.clone() },
        ChainEvent::Processed(_) => return None,
    })
}

/// Of the transactions that are recorded. Entries are not.
fn stats(context: &Context, slot: Slot) -> SlotTransactionStats {
    let block = context.history.recent(slot);
    let records = || block.iter().flat_map(|block| &block.transactions);
    SlotTransactionStats {
        num_transaction_entries: 0,
        // Agave counts failed ones here too: they paid.
        num_successful_transactions: records().count() as u64,
        num_failed_transactions: records().filter(|record| record.info.status.is_err()).count() as u64,
        max_transactions_per_entry: 0,
    }
}
