//! The admin methods behind `validator reload`, which compares a running validator with its configuration file.

use {
    crate::{
        context::AdminContext,
        error::{AdminError, Reply},
    },
    jsonrpsee::{RpcModule, core::RegisterMethodError},
    serde::{Deserialize, Serialize},
    std::{collections::BTreeMap, fmt},
    tandem_env::exit::Status,
    tandem_types::Pubkey,
};

/// A callback that replaces the values of `--allow-unknown-feature` and `--feature` in the running node.
pub type SetFeatures = Box<dyn Fn(&[Pubkey], &[String]) -> Result<(), String> + Send + Sync>;

/// The values of each command-line flag that was given. `Debug` omits them, because some are secret tokens.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct FlagValues(pub BTreeMap<String, Vec<String>>);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RunningConfig {
    /// The command-line flags with which the validator was started.
    pub flags: FlagValues,
    pub authorized_voters: Vec<String>,
    /// The etcd endpoints in use, or `None` if this validator cannot change them while it runs.
    pub etcd_endpoints: Option<Vec<String>>,
    /// The current `--feature` and `--allow-unknown-feature` values, or `None` if they cannot be reloaded.
    #[serde(default)]
    pub feature_settings: Option<Vec<String>>,
}

/// The differences between a running validator and its configuration file.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ConfigChanges {
    /// The changed configuration keys that `validator reload` can apply.
    pub reloadable: Vec<String>,
    /// The changed configuration keys that take effect only at a restart.
    pub restart: Vec<String>,
    /// The authorized voters that are loaded but missing from the configuration, so that a restart would lose them.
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
            etcd_endpoints: context.failover.as_ref().map(|inspector| inspector.kv.endpoints()),
            feature_settings: context.status.load().feature_settings.clone(),
        })
    })?;
    module.register_blocking_method("tandemSetFeatures", |params, context, _| -> Reply<()> {
        let settings: Vec<String> = params.one()?;
        let allowed = Vec::from_iter(settings.iter().filter_map(|id| id.parse().ok()));
        let bindings = Vec::from_iter(settings.into_iter().filter(|text| text.parse::<Pubkey>().is_err()));
        Ok((context.set_features)(&allowed, &bindings).map_err(refuse)?)
    })?;
    module.register_blocking_method("tandemSetEtcdEndpoints", |params, context, _| -> Reply<()> {
        let inspector =
            context.failover.as_ref().ok_or_else(|| refuse("this validator does not use etcd".to_owned()))?;
        inspector.kv.set_endpoints(&params.one::<Vec<String>>()?).map_err(|error| refuse(error.to_string()))?;
        tracing::info!("the etcd endpoints are now {}", inspector.kv.endpoints().join(","));
        Ok(())
    })?;
    Ok(())
}

fn refuse(reason: String) -> AdminError {
    AdminError { status: Status::Refused as u8, reason, remedy: None }
}
