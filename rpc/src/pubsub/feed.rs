//! Feeds the slot, root and vote subscriptions. They take no parameters, so all clients of each kind share one task.

use {
    super::{Channel, RpcSubscriptions, subscription_params::SubscriptionParams},
    crate::context::Context,
    serde::Serialize,
    solana_rpc_client_types::response::{RpcVote, SlotInfo, SlotTransactionStats, SlotUpdate},
    std::{
        sync::Arc,
        time::{SystemTime, UNIX_EPOCH},
    },
    tandem_chain::{ChainEvent, ObservedVote},
    tandem_types::Slot,
    tokio::sync::broadcast::{Receiver, error::RecvError},
};

/// Starts the task that feeds a slot, root or vote subscription with every event sent after this call.
pub fn start(hub: RpcSubscriptions, channel: Arc<Channel>) {
    let context = &hub.0.context;
    let events = || context.events.subscribe();
    match channel.wanted {
        SubscriptionParams::Vote => tokio::spawn(serve(hub.clone(), channel, context.votes.subscribe(), vote)),
        SubscriptionParams::Root => tokio::spawn(serve(hub.clone(), channel, events(), root)),
        SubscriptionParams::Slot => tokio::spawn(serve(hub.clone(), channel, events(), slot)),
        _ => tokio::spawn(serve(hub.clone(), channel, events(), slot_update)),
    };
}

async fn serve<E: Clone, T: Serialize + Send>(
    hub: RpcSubscriptions,
    channel: Arc<Channel>,
    mut events: Receiver<E>,
    convert: fn(&E, &Context) -> Option<T>,
) {
    loop {
        let event = tokio::select! {
            () = channel.deserted() => return,
            event = events.recv() => event,
        };
        match event.map(|event| convert(&event, &hub.0.context)) {
            Ok(Some(notification)) => hub.publish_in_parallel(&channel, notification).await,
            Ok(None) => {}
            // No node sees all votes, so a subscriber cannot count on that.
            Err(RecvError::Lagged(_)) if channel.wanted == SubscriptionParams::Vote => {}
            Err(RecvError::Lagged(_) | RecvError::Closed) => return hub.disconnect(&channel),
        }
    }
}

fn slot(event: &ChainEvent, _: &Context) -> Option<SlotInfo> {
    let ChainEvent::Created { slot, parent, root } = *event else { return None };
    Some(SlotInfo { slot, parent, root })
}

fn root(event: &ChainEvent, _: &Context) -> Option<Slot> {
    let ChainEvent::Rooted(slot) = *event else { return None };
    Some(slot)
}

fn vote(vote: &Arc<ObservedVote>, _: &Context) -> Option<RpcVote> {
    Some(RpcVote {
        vote_pubkey: vote.vote_account.to_string(),
        slots: vote.slots.clone(),
        hash: vote.hash.to_string(),
        timestamp: vote.timestamp,
        signature: vote.signature.to_string(),
    })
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

/// Returns a slot's transaction counts. The entry counts are zero, because the history stores no entries.
fn stats(context: &Context, slot: Slot) -> SlotTransactionStats {
    let block = context.history.recent(slot);
    let records = || block.iter().flat_map(|block| &block.transactions);
    SlotTransactionStats {
        num_transaction_entries: 0,
        // agave counts failed transactions here too, because they paid their fees.
        num_successful_transactions: records().count() as u64,
        num_failed_transactions: records().filter(|record| record.info.status.is_err()).count() as u64,
        max_transactions_per_entry: 0,
    }
}
