//! Dispatches JSON-RPC calls by method name, inline or on a blocking thread.

use {
    crate::{
        context::Context,
        error::{self, Reply, consistent_read},
        protocol::{Answer, CallHandler, Params},
        responses::ResponseMemory,
        scans::{self, Scan},
    },
    serde::Serialize,
    std::{collections::HashMap, sync::Arc},
};

pub struct MethodTable {
    context: Arc<Context>,
    methods: HashMap<&'static str, Method>,
    responses: ResponseMemory,
}

type Run = dyn Fn(Params, &Context) -> Reply<Work<Answer>> + Send + Sync;

type RunScan = dyn Fn(Params, &Context, &Scan<'_>) -> Reply<Answer> + Send + Sync;

#[derive(Clone)]
enum Method {
    Plain { run: Arc<Run>, takes_long: bool },
    Scan(Arc<RunScan>),
}

/// The result of a method whose cost depends on its parameters: a value, or work for a blocking thread.
pub enum Work<T> {
    Done(T),
    Long(Box<DeferredWork<T>>),
}

type DeferredWork<T> = dyn FnOnce(&Context) -> Reply<T> + Send;

impl<T> Work<T> {
    /// Calls `run` at once if `bytes`, the size of the data to encode, is small, and otherwise on a blocking thread.
    pub fn of(bytes: usize, context: &Context, run: impl FnOnce(&Context) -> Reply<T> + Send + 'static) -> Reply<Self> {
        if bytes <= QUICK_BYTES_MAX { run(context).map(Self::Done) } else { Ok(Self::Long(Box::new(run))) }
    }
}

impl MethodTable {
    /// Returns an empty table whose methods will read `context`.
    pub fn new(context: Arc<Context>) -> Self {
        let responses = ResponseMemory::new(RESPONSE_BYTES_MAX).with_overflow(&context.scans.responses);
        Self { context, methods: HashMap::new(), responses }
    }

    /// Adds a cheap method, which runs inline on the async runtime.
    pub fn quick<T: Serialize + 'static>(
        &mut self,
        name: &'static str,
        run: impl Fn(Params, &Context) -> Reply<T> + Send + Sync + 'static,
    ) {
        self.add(name, move |params, context| run(params, context).map(Work::Done), false);
    }

    /// Adds a method that decides for each call whether it needs a blocking thread.
    pub fn sized<T: Serialize + 'static>(
        &mut self,
        name: &'static str,
        run: impl Fn(Params, &Context) -> Reply<Work<T>> + Send + Sync + 'static,
    ) {
        self.add(name, run, false);
    }

    /// Adds an RPC method that runs on a blocking thread, as it reads the disk, simulates, or encodes much data.
    pub fn slow<T: Serialize + 'static>(
        &mut self,
        name: &'static str,
        run: impl Fn(Params, &Context) -> Reply<T> + Send + Sync + 'static,
    ) {
        self.add(name, move |params, context| run(params, context).map(Work::Done), true);
    }

    /// Adds a method that may scan all accounts. A call queues behind other scans unless a secondary index narrows it
    /// to a few accounts, and is cancelled when its client disconnects.
    pub fn scan<T: Serialize + 'static>(
        &mut self,
        name: &'static str,
        run: impl Fn(Params, &Context, &Scan<'_>) -> Reply<T> + Send + Sync + 'static,
    ) {
        let memory = self.context.scans.responses.clone();
        self.insert(
            name,
            Method::Scan(Arc::new(move |params, context, scan| Answer::with(&run(params, context, scan)?, &memory))),
        );
    }

    /// Returns a table with only the methods that agave answers without `--full-rpc-api`.
    pub fn minimal(&self) -> Self {
        Self {
            context: self.context.clone(),
            methods: MINIMAL_METHODS.iter().map(|name| (*name, self.methods[name].clone())).collect(),
            responses: self.responses.clone(),
        }
    }

    fn add<T: Serialize + 'static>(
        &mut self,
        name: &'static str,
        run: impl Fn(Params, &Context) -> Reply<Work<T>> + Send + Sync + 'static,
        takes_long: bool,
    ) {
        let memory = self.responses.clone();
        let run = move |params, context: &Context| {
            Ok(match run(params, context)? {
                Work::Done(found) => Work::Done(Answer::with(&found, &memory)?),
                Work::Long(rest) => {
                    let memory = memory.clone();
                    Work::Long(Box::new(move |context| Answer::with(&rest(context)?, &memory)))
                }
            })
        };
        self.insert(name, Method::Plain { run: Arc::new(run), takes_long });
    }

    fn insert(&mut self, name: &'static str, method: Method) {
        let known = self.methods.insert(name, method);
        assert!(known.is_none(), "{name} is there twice");
    }
}

impl CallHandler for &MethodTable {
    async fn call(&mut self, method: &str, params: Params) -> Reply<Answer> {
        let (run, takes_long) = match self.methods.get(method).ok_or_else(error::no_method)? {
            Method::Plain { run, takes_long } => (run, takes_long),
            Method::Scan(run) => {
                let run = run.clone();
                return scans::run(self.context.clone(), move |context, scan| run(params.clone(), context, scan)).await;
            }
        };
        let work = if *takes_long {
            let run = run.clone();
            Work::Long(Box::new(move |context: &Context| match run(params, context)? {
                Work::Done(answer) => Ok(answer),
                Work::Long(rest) => rest(context),
            }))
        } else {
            consistent_read(|| run(params, &self.context))?
        };
        match work {
            Work::Done(answer) => Ok(answer),
            Work::Long(rest) => {
                let context = self.context.clone();
                let answered = tokio::task::spawn_blocking(move || consistent_read(|| rest(&context)));
                answered.await.unwrap_or_else(|_panicked| Err(error::internal("Internal error")))
            }
        }
    }
}

/// The methods of agave's `rpc_minimal` (rpc/src/rpc.rs).
const MINIMAL_METHODS: [&str; 12] = [
    "getBalance",
    "getBlockHeight",
    "getEpochInfo",
    "getGenesisHash",
    "getHealth",
    "getHighestSnapshotSlot",
    "getIdentity",
    "getLeaderSchedule",
    "getSlot",
    "getTransactionCount",
    "getVersion",
    "getVoteAccounts",
];
const RESPONSE_BYTES_MAX: usize = 128 << 20;
/// The most account data that an RPC call encodes on the async runtime. Up to this size, a thread switch costs more.
const QUICK_BYTES_MAX: usize = 16 << 10;
