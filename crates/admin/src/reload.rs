//! The admin methods behind `validator reload`, which compares a running validator with its configuration file.

use {
    super::methods::{AdminContext, AdminError, Reply},
    jsonrpsee::{RpcModule, core::RegisterMethodError},
    serde::{Deserialize, Serialize},
    std::{collections::BTreeMap, fmt},
    tandem_env::exit::Status,
};

/// The values of each flag that was given. `Debug` leaves the values out, because some are tokens.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct FlagValues(pub BTreeMap<String, Vec<String>>);

/// The configuration that a validator uses at the moment.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RunningConfig {
    /// Holds the flags as they were at the start.
    pub flags: FlagValues,
    pub authorized_voters: Vec<String>,
    /// Is `None` if this validator cannot change its endpoints while it runs.
    pub etcd_endpoints: Option<Vec<String>>,
}

/// The differences between a running validator and its configuration file.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ConfigChanges {
    /// Lists the keys that `validator reload` applies.
    pub reloadable: Vec<String>,
    /// Lists the keys that take effect only at a restart.
    pub restart: Vec<String>,
    /// Lists the authorized voters that are loaded, and that a restart would lose.
    pub unsaved_voters: Vec<String>,
}

impl fmt::Debug for FlagValues {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_list().entries(self.0.keys()).finish()
    }
}

pub(super) fn register(module: &mut RpcModule<AdminContext>) -> Result<(), RegisterMethodError> {
    module.register_method("tandemRunningConfig", |_, context, _| -> Reply<RunningConfig> {
        Ok(RunningConfig {
            flags: context.flags.clone(),
            authorized_voters: context.voters.list().iter().map(ToString::to_string).collect(),
            etcd_endpoints: context.failover.as_ref().map(|desk| desk.kv.endpoints()),
        })
    })?;
    module.register_blocking_method("tandemSetEtcdEndpoints", |params, context, _| -> Reply<()> {
        let refuse = |reason: String| AdminError { status: Status::Refused as u8, reason, remedy: None };
        let desk = context.failover.as_ref().ok_or_else(|| refuse("this validator does not use etcd".to_owned()))?;
        desk.kv.set_endpoints(&params.one::<Vec<String>>()?).map_err(|error| refuse(error.to_string()))?;
        tracing::info!("the etcd endpoints are now {}", desk.kv.endpoints().join(","));
        Ok(())
    })?;
    Ok(())
}
