//! A test indexer that proves the Yellowstone gRPC stream complete. It applies the streamed account updates to a
//! genesis or snapshot, and recomputes each block's lattice hash and bank hash from the stream alone.

use {
    futures_util::StreamExt,
    sha2::{Digest, Sha256},
    solana_account::{Account, AccountSharedData},
    std::{
        collections::{BTreeMap, HashMap},
        sync::{Arc, Mutex, MutexGuard},
        thread::{self, JoinHandle},
        time::{Duration, Instant},
    },
    tandem_accounts::{Accounts, LtHash, account_element},
    tandem_bank::Bank,
    tandem_env::exit::Failure,
    tandem_lab::harness::Cluster,
    tandem_types::{Hash, Pubkey, Slot},
    tokio::sync::oneshot,
    yellowstone_grpc_client::{GeyserGrpcClient, ReconnectEvent},
    yellowstone_grpc_proto::prelude::{subscribe_update::UpdateOneof, *},
};

pub struct Mirror {
    seen: Arc<Mutex<MirroredChain>>,
    stop: oneshot::Sender<()>,
    thread: JoinHandle<()>,
}

#[derive(Default)]
pub struct MirroredChain {
    /// The finalized blocks that were rebuilt from the gRPC stream.
    pub blocks: BTreeMap<Slot, MirroredBlock>,
    pub cleared_banks: usize,
    /// The number of frozen banks that another bank of the same slot has replaced.
    pub replaced_banks: usize,
    /// The gRPC client's outages, each from its last update before a disconnect to the next finalized block.
    pub pauses: Vec<Duration>,
}

#[derive(Default)]
pub struct MirroredBlock {
    pub writes: Vec<SubscribeUpdateAccountInfo>,
    pub transactions: Vec<SubscribeUpdateTransactionInfo>,
    pub meta: Option<SubscribeUpdateBlockMeta>,
    pub bank_hash: Hash,
    footer: Option<SubscribeUpdateBlockFooter>,
    entries: u64,
}

struct State {
    accounts: HashMap<Pubkey, AccountSharedData>,
    lattice: LtHash,
    last: (Slot, Hash),
    banks: HashMap<u64, MirroredBlock>,
}

pub fn one<T>(filter: T) -> HashMap<String, T> {
    [("filter".to_owned(), filter)].into()
}

impl Mirror {
    /// Subscribes to the gRPC stream from slot 1 on. The Yellowstone client reconnects with its default settings.
    pub fn start(cluster: &Cluster, port: u16, commitment: CommitmentLevel) -> Result<Self, Failure> {
        let bank = tandem_block_processor::genesis_bank(&cluster.genesis()?, Accounts::new())?;
        Self::start_after(&bank, port, commitment)
    }

    /// Subscribes to the gRPC stream from the slot after `bank`, and applies the updates to that bank's accounts.
    pub fn start_after(bank: &Bank, port: u16, commitment: CommitmentLevel) -> Result<Self, Failure> {
        let (accounts, lattice, banks) = (HashMap::new(), LtHash::identity(), HashMap::new());
        let mut state = State { accounts, lattice, last: (bank.slot(), bank.hash()), banks };
        bank.scan_accounts(|_, _| true).into_iter().for_each(|(key, account)| state.store(key, account));
        let request = SubscribeRequest {
            accounts: one(Default::default()),
            transactions: one(Default::default()),
            slots: one(SubscribeRequestFilterSlots { filter_by_commitment: None, interslot_updates: Some(true) }),
            entry: one(SubscribeRequestFilterEntry { include_update_parent: Some(true) }),
            blocks_meta: one(Default::default()),
            block_footer: one(SubscribeRequestFilterBlockFooter { include_certificates: Some(true) }),
            commitment: Some(commitment as i32),
            from_slot: Some(bank.slot() + 1),
            ..Default::default()
        };
        let (seen, (stop, stopped)) = (Arc::<Mutex<MirroredChain>>::default(), oneshot::channel());
        let shared = seen.clone();
        let follow = async move {
            let builder = GeyserGrpcClient::build_from_shared(format!("http://127.0.0.1:{port}")).unwrap();
            let mut client = builder.max_decoding_message_size(64 << 20).connect().await.unwrap();
            let (_requests, stream) = client.subscribe_with_reconnect(Some(request)).await.unwrap();
            let (mut stream, mut heard_at, mut paused_at) = (stream.take_until(stopped), Instant::now(), None);
            while let Some(event) = stream.next().await {
                let (seen, before) = (&mut *shared.lock().unwrap(), state.last.0);
                match event.unwrap() {
                    ReconnectEvent::Update(update) => state.take(update.update_oneof.unwrap(), seen),
                    ReconnectEvent::Disconnected(_) => paused_at = paused_at.or(Some(heard_at)),
                }
                seen.pauses.extend(paused_at.take_if(|_| state.last.0 > before).map(|at| at.elapsed()));
                heard_at = Instant::now();
            }
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        Ok(Self { seen, stop, thread: thread::spawn(move || runtime.block_on(follow)) })
    }

    /// Returns the chain that was rebuilt from the gRPC stream so far. Panics if the stream has ended or was wrong.
    pub fn seen(&self) -> MutexGuard<'_, MirroredChain> {
        assert!(!self.thread.is_finished(), "the mirror has failed");
        self.seen.lock().unwrap()
    }

    /// Waits until the gRPC stream finalizes `slot`, and compares the rebuilt bank hashes with node `judge`'s log.
    pub fn finish(self, cluster: &mut Cluster, judge: &str, slot: Slot) -> Result<MirroredChain, Failure> {
        cluster.until("the stream reaches the slot", |_| Ok(self.seen().blocks.range(slot..).next().map(|_| ())))?;
        self.stop.send(()).unwrap();
        self.thread.join().unwrap();
        let (seen, hashes) = (std::mem::take(&mut *self.seen.lock().unwrap()), cluster.node(judge).bank_hashes());
        for (slot, block) in seen.blocks.range(..slot) {
            assert_eq!(Some(&block.bank_hash), hashes.get(slot), "slot {slot}");
        }
        Ok(seen)
    }
}

impl State {
    fn take(&mut self, update: UpdateOneof, seen: &mut MirroredChain) {
        // A bank that was never created, or that is cleared, dead or finalized, must get no update.
        let banks = &mut self.banks;
        match update {
            UpdateOneof::Slot(slot) => match slot.status() {
                SlotStatus::SlotCreatedBank => {
                    let others =
                        banks.extract_if(|_, bank| bank.meta.as_ref().is_some_and(|meta| meta.slot == slot.slot));
                    seen.replaced_banks += others.count();
                    banks.insert(slot.bank_id(), MirroredBlock::default());
                }
                SlotStatus::SlotDead => drop(banks.remove(&slot.bank_id())),
                SlotStatus::SlotFinalized => {
                    let block = banks.remove(&slot.bank_id()).unwrap();
                    // A reconnect sends the last block again, from the other machine.
                    if slot.slot > self.last.0 {
                        seen.blocks.insert(slot.slot, self.apply(block));
                    } else {
                        assert_eq!(summarize(block.writes), seen.blocks[&slot.slot].writes, "slot {}", slot.slot);
                    }
                }
                _ => {}
            },
            UpdateOneof::EntryUpdateParent(marker) => {
                banks.remove(&marker.cleared_bank_id).unwrap();
                seen.cleared_banks += 1;
            }
            UpdateOneof::Account(it) => banks.get_mut(&it.bank_id()).unwrap().writes.extend(it.account),
            UpdateOneof::Transaction(it) => banks.get_mut(&it.bank_id).unwrap().transactions.extend(it.transaction),
            UpdateOneof::Entry(it) => banks.get_mut(&it.bank_id).unwrap().entries += 1,
            UpdateOneof::BlockFooter(it) => banks.get_mut(&it.bank_id).unwrap().footer = Some(it.clone()),
            UpdateOneof::BlockMeta(it) => banks.get_mut(&it.bank_id).unwrap().meta = Some(it.clone()),
            _ping => {}
        }
    }

    fn apply(&mut self, mut block: MirroredBlock) -> MirroredBlock {
        let meta = block.meta.as_ref().unwrap();
        assert_eq!(meta.parent_slot, self.last.0, "a finalized block before slot {} is missing", meta.slot);
        assert!(block.transactions.iter().map(|it| it.index).eq(0..meta.executed_transaction_count));
        assert_eq!(block.entries, meta.entries_count);
        // Only the last write of each account is kept, without the large data of sysvars.
        let mut last = BTreeMap::<Vec<u8>, SubscribeUpdateAccountInfo>::new();
        for write in std::mem::take(&mut block.writes) {
            let (key, owner) = (write.pubkey[..].try_into().unwrap(), write.owner[..].try_into().unwrap());
            let SubscribeUpdateAccountInfo { lamports, executable, rent_epoch, write_version, .. } = write;
            self.store(key, Account { lamports, data: write.data.clone(), owner, executable, rent_epoch }.into());
            assert!(last.insert(write.pubkey.clone(), write).is_none_or(|old| old.write_version < write_version));
        }
        block.writes = summarize(last.into_values());
        let signatures: usize =
            block.transactions.iter().map(|it| it.transaction.as_ref().unwrap().signatures.len()).sum();
        let blockhash: Hash = meta.blockhash.parse().unwrap();
        let first = Sha256::digest([self.last.1.as_ref(), &signatures.to_le_bytes(), blockhash.as_ref()].concat());
        block.bank_hash = Hash::new_from_array(Sha256::digest([&first[..], &self.lattice.to_bytes()].concat()).into());
        assert!(block.footer.as_ref().is_none_or(|it| it.bank_hash == block.bank_hash.as_ref()), "slot {}", meta.slot);
        self.last = (meta.slot, block.bank_hash);
        block
    }

    fn store(&mut self, key: Pubkey, account: AccountSharedData) {
        self.lattice.mix_in(&account_element(&key, &account));
        self.accounts.insert(key, account).inspect(|old| self.lattice.mix_out(&account_element(&key, old)));
    }
}

fn summarize(writes: impl IntoIterator<Item = SubscribeUpdateAccountInfo>) -> Vec<SubscribeUpdateAccountInfo> {
    let without_data = |write| SubscribeUpdateAccountInfo { data: Vec::new(), ..write };
    let mut writes = Vec::from_iter(writes.into_iter().map(without_data));
    writes.sort_by(|first, second| first.pubkey.cmp(&second.pubkey));
    writes
}
