//! Finds the subscriptions that a block concerns, and writes their notifications.

use {
    super::{
        Channel, RpcSubscriptions,
        router::Kind,
        subscription_params::{BlockParams, LogsFilter, SubscriptionParams},
    },
    crate::{encode, methods::accounts},
    solana_account::{AccountSharedData, ReadableAccount},
    solana_commitment_config::CommitmentConfig,
    solana_rpc_client_types::response::{
        ProcessedSignatureResult, ReceivedSignatureResult, Response, RpcBlockUpdate, RpcBlockUpdateError,
        RpcKeyedAccount, RpcLogsResponse, RpcResponseContext, RpcSignatureResult,
    },
    solana_transaction_status::{BlockEncodingOptions, EncodeError},
    std::{
        collections::{BTreeMap, HashMap},
        sync::Arc,
    },
    tandem_bank::Bank,
    tandem_chain::{BlockRecord, ReceivedSignatures, TransactionRecord},
    tandem_types::{Pubkey, Signature, Slot},
};

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Key {
    All,
    Address(Pubkey),
    Signature(Signature),
}

impl Key {
    fn of(wanted: &SubscriptionParams) -> Self {
        match *wanted {
            SubscriptionParams::Account { key, .. }
            | SubscriptionParams::Program { program: key, .. }
            | SubscriptionParams::Logs { of: LogsFilter::Account(key), .. }
            | SubscriptionParams::Block(BlockParams { mentioned: Some(key), .. }) => Self::Address(key),
            SubscriptionParams::Signature { signature, .. } => Self::Signature(signature),
            _ => Self::All,
        }
    }
}

pub struct Route {
    channel: Arc<Channel>,
    /// The slot after which the subscription began. Only later blocks cause notifications.
    after: Slot,
    /// The slot of the account's last write that the subscriber knows of, or `None` if the account does not exist.
    written_in: Option<Slot>,
}

impl Route {
    /// Creates the routing table entry of a subscription, which will be notified only of blocks after `bank`.
    pub fn new(channel: Arc<Channel>, bank: &Bank) -> Self {
        let written_in = match &channel.wanted {
            SubscriptionParams::Account { key, .. } => bank.account_with_slot(key).map(|(_, slot)| slot),
            _ => None,
        };
        Self { channel, after: bank.slot(), written_in }
    }

    fn send_account(
        &mut self,
        hub: &RpcSubscriptions,
        tip: &Bank,
        slot: Slot,
        found: Option<(AccountSharedData, Slot)>,
    ) {
        let SubscriptionParams::Account { key, encoding, .. } = &self.channel.wanted else { return };
        // As in agave, every write is sent, even one that changes nothing, unless the account stays absent.
        if found.is_some() || self.written_in.is_some() {
            self.written_in = found.as_ref().map(|(_, slot)| *slot);
            let shown = accounts::show(tip, key, &found.unwrap_or_default().0, *encoding, None);
            hub.publish(&self.channel, [of_slot(slot, shown)]);
        }
    }
}

/// The subscriptions of one kind and commitment, indexed by the address or signature they watch, and then by id.
pub struct Routes {
    hub: RpcSubscriptions,
    by_key: HashMap<Key, BTreeMap<u64, Route>>,
    /// The first slot of an abandoned fork, until account subscribers have been notified of the rollback.
    abandoned: Option<Slot>,
}

impl Routes {
    /// Creates an empty table of subscriptions.
    pub fn new(hub: RpcSubscriptions) -> Self {
        Self { hub, by_key: HashMap::new(), abandoned: None }
    }

    /// Returns true if there is no subscription.
    pub fn is_empty(&self) -> bool {
        self.by_key.is_empty()
    }

    /// Adds a subscription. A signature that has already reached its commitment is reported at once.
    pub fn add(&mut self, route: Route) {
        if !send_status(&self.hub, &route.channel) {
            self.by_key.entry(Key::of(&route.channel.wanted)).or_default().insert(route.channel.id, route);
        }
    }

    /// Removes a subscription that has no listener left.
    pub fn remove(&mut self, channel: &Channel) {
        let key = Key::of(&channel.wanted);
        if self.by_key.get_mut(&key).is_some_and(|routes| routes.remove(&channel.id).is_some() && routes.is_empty()) {
            self.by_key.remove(&key);
        }
    }

    /// Disconnects the clients that subscribed before `slot`, and would otherwise miss its notifications.
    pub fn disconnect_before(&self, slot: Slot) {
        let missed = self.by_key.values().flat_map(BTreeMap::values).filter(|route| route.after < slot);
        missed.for_each(|route| self.hub.disconnect(&route.channel));
    }

    /// Marks the already notified blocks from `slot` on as belonging to an abandoned fork.
    pub fn abandon(&mut self, slot: Slot) {
        self.abandoned = Some(slot);
        let routes = self.by_key.values_mut().flat_map(BTreeMap::values_mut);
        routes.for_each(|route| route.after = route.after.min(slot - 1));
    }

    /// After a fork switch, resends from `tip` each subscribed account whose last notification came from the old fork.
    pub fn send_rollbacks(&mut self, tip: &Bank) {
        let Some(abandoned) = self.abandoned.take() else { return };
        for route in self.by_key.values_mut().flat_map(BTreeMap::values_mut) {
            if let SubscriptionParams::Account { key, .. } = &route.channel.wanted
                && route.written_in.is_none_or(|slot| slot >= abandoned)
                && let found = tip.account_with_slot(key)
                && found.as_ref().map(|(_, slot)| *slot) != route.written_in
            {
                route.send_account(&self.hub, tip, tip.slot(), found);
            }
        }
    }

    /// Tells subscribers that their transactions are in a block that is being received.
    pub fn send_arrival(&self, arrived: &ReceivedSignatures) {
        let result = || RpcSignatureResult::ReceivedSignature(ReceivedSignatureResult::ReceivedSignature);
        for route in arrived.signatures.iter().flat_map(|signature| self.waiting(Key::Signature(*signature), Slot::MAX))
        {
            self.hub.publish(&route.channel, [of_slot(arrived.slot, result())]);
        }
    }

    /// Sends the notifications of a block, which is `tip` or its ancestor. Returns `None` if the block is gone.
    pub fn send_block(&mut self, kind: Kind, slot: Slot, tip: &Bank) -> Option<()> {
        let writes = || tip.forks().accounts().block_writes(slot);
        let record = self.hub.0.context.history.recent(slot);
        match kind {
            Kind::Account => self.send_accounts(slot, tip, &writes()?),
            Kind::Program => self.send_programs(slot, tip, &writes()?),
            Kind::Logs => self.send_logs(slot, record.as_ref()?),
            Kind::Block => self.send_whole_block(slot, record.as_ref()?),
            Kind::Signature { .. } => self.send_results(slot, record.as_ref()?),
        }
        Some(())
    }

    fn waiting(&self, key: Key, slot: Slot) -> impl Iterator<Item = &Route> {
        self.by_key.get(&key).into_iter().flat_map(BTreeMap::values).filter(move |route| route.after < slot)
    }

    /// Calls `visit` for each subscription that watches one of the keys in `items`, with that key's items in order.
    fn for_each_group<'a, T: 'a>(
        &self,
        slot: Slot,
        items: impl Iterator<Item = (Key, &'a T)>,
        visit: impl Fn(&Channel, &[&'a T]),
    ) {
        let mut groups: HashMap<Key, Vec<&T>> = HashMap::new();
        items.filter(|(key, _)| self.by_key.contains_key(key)).for_each(|(key, item)| {
            groups.entry(key).or_default().push(item);
        });
        for (key, items) in groups {
            self.waiting(key, slot).for_each(|route| visit(&route.channel, &items));
        }
    }

    fn send_accounts(&mut self, slot: Slot, tip: &Bank, writes: &[(Pubkey, AccountSharedData)]) {
        for (key, account) in writes {
            let routes = self.by_key.get_mut(&Key::Address(*key)).into_iter().flat_map(BTreeMap::values_mut);
            for route in routes.filter(|route| route.after < slot) {
                route.send_account(&self.hub, tip, slot, (account.lamports() > 0).then(|| (account.clone(), slot)));
            }
        }
    }

    fn send_programs(&self, slot: Slot, tip: &Bank, writes: &[(Pubkey, AccountSharedData)]) {
        let existing = writes.iter().filter(|(_, account)| account.lamports() > 0);
        self.for_each_group(slot, existing.map(|write| (Key::Address(*write.1.owner()), write)), |channel, writes| {
            let SubscriptionParams::Program { filters, encoding, .. } = &channel.wanted else { return };
            let wanted = writes.iter().filter(|(_, account)| filters.iter().all(|one| accounts::matches(one, account)));
            let keyed = wanted.map(|(key, account)| RpcKeyedAccount {
                pubkey: key.to_string(),
                account: accounts::show(tip, key, account, *encoding, None),
            });
            self.hub.publish(channel, keyed.map(|keyed| of_slot(slot, keyed)));
        });
    }

    fn send_logs(&self, slot: Slot, block: &BlockRecord) {
        self.for_each_group(slot, by_mention(block), |channel, records| {
            let skips_votes = matches!(
                channel.wanted,
                SubscriptionParams::Logs { of: LogsFilter::Anybody { with_votes: false }, .. }
            );
            let infos = records.iter().map(|record| &record.info).filter(|info| !(skips_votes && info.is_simple_vote));
            let logs = infos.map(|info| RpcLogsResponse {
                signature: info.signature.to_string(),
                err: info.status.clone().err().map(Into::into),
                logs: info.logs.clone().unwrap_or_default(),
            });
            self.hub.publish(channel, logs.map(|logs| of_slot(slot, logs)));
        });
    }

    fn send_whole_block(&self, slot: Slot, block: &BlockRecord) {
        let send = |channel: &Channel| {
            let SubscriptionParams::Block(wanted) = &channel.wanted else { return };
            let options = BlockEncodingOptions {
                transaction_details: wanted.details,
                show_rewards: wanted.with_rewards,
                max_supported_transaction_version: wanted.version_max,
            };
            let is_wanted = |record: &TransactionRecord| wanted.mentioned.is_none_or(|key| record.names(&key));
            let update = match encode::block(block, is_wanted).encode_with_options(wanted.encoding, options) {
                Ok(block) => RpcBlockUpdate { slot, block: Some(block), err: None },
                Err(EncodeError::UnsupportedTransactionVersion(version)) => {
                    let err = Some(RpcBlockUpdateError::UnsupportedTransactionVersion(version));
                    RpcBlockUpdate { slot, block: None, err }
                }
            };
            self.hub.publish(channel, [of_slot(slot, update)]);
        };
        self.waiting(Key::All, slot).for_each(|route| send(&route.channel));
        self.for_each_group(slot, by_mention(block).filter(|(key, _)| *key != Key::All), |channel, _| send(channel));
    }

    fn send_results(&mut self, slot: Slot, block: &BlockRecord) {
        for TransactionRecord { info, .. } in &block.transactions {
            for route in self.by_key.remove(&Key::Signature(info.signature)).unwrap_or_default().into_values() {
                let result = ProcessedSignatureResult { err: info.status.clone().err().map(Into::into) };
                self.hub.publish_last(&route.channel, of_slot(slot, RpcSignatureResult::ProcessedSignature(result)));
            }
        }
    }
}

/// Lists each transaction under `Key::All`, and under each account that it names.
fn by_mention(block: &BlockRecord) -> impl Iterator<Item = (Key, &TransactionRecord)> {
    block.transactions.iter().flat_map(|record| {
        record.accounts().map(|key| Key::Address(*key)).chain([Key::All]).map(move |key| (key, record))
    })
}

/// Ends a subscription to a transaction that has reached its commitment, and returns whether it did.
fn send_status(hub: &RpcSubscriptions, channel: &Arc<Channel>) -> bool {
    let (context, SubscriptionParams::Signature { signature, commitment, .. }) = (&hub.0.context, &channel.wanted)
    else {
        return false;
    };
    let status = context.status(&context.bank(Some(CommitmentConfig::processed())), signature);
    let Some(status) = status.filter(|status| status.satisfies_commitment(*commitment)) else { return false };
    let result = RpcSignatureResult::ProcessedSignature(ProcessedSignatureResult { err: status.err.map(Into::into) });
    hub.publish_last(channel, of_slot(context.bank(Some(*commitment)).slot(), result));
    true
}

/// Wraps a notification's value with its slot. Unlike a response, it has no `apiVersion`.
fn of_slot<T>(slot: Slot, value: T) -> Response<T> {
    Response { context: RpcResponseContext { slot, api_version: None }, value }
}
