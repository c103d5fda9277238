//! Prepares failover for an identity: its etcd watch and, with `--failover auto`, its keypair.

use {
    crate::{
        config::Config,
        stages::role::{SharedStore, WatchIdentity},
        startup::store::Store,
        topology::RoleInput,
    },
    std::sync::Arc,
    tandem_admin::store_inspector::SharedIdentity,
    tandem_env::{BlockingSender, exit::Failure},
    tandem_fence::Keys,
    tandem_identity::Keyring,
    tandem_monitor::owner::AutoConfig,
    tandem_types::{Hash, InstanceId, Pubkey},
};

/// Puts the identity's keypair into the keyring for `--failover auto`, since no operator supplies it at the takeover.
/// Fails if it is missing. Holding the keypair does not permit signing.
pub fn take_key(config: &Config, identity: Option<Pubkey>, keyring: &Keyring) -> Result<(), Failure> {
    if config.auto.is_none() {
        return Ok(());
    }
    // If the vote account does not exist yet, the check runs once it names an identity.
    let Some(identity) = identity else { return Ok(()) };
    if keyring.identity() == Some(identity) {
        return Ok(());
    }
    let Some(key) = config.keys.authorized_voters.iter().find(|key| key.pubkey() == identity) else {
        return Err(Failure::refused(format!(
            "--failover auto, but the keypair of identity {identity} is not on this machine: it could not promote itself"
        ))
        .remedy("name that keypair file with --authorized-voter, or leave --failover auto out"));
    };
    keyring.hold_identity(key.clone());
    Ok(())
}

/// Returns the callback that sets up the etcd watch and the keypair whenever the pair's identity is learned or changes.
pub fn identity_watcher(
    config: &Config,
    store: &Store,
    genesis_hash: Hash,
    instance: InstanceId,
    (keyring, pair_identity): (Arc<Keyring>, SharedIdentity),
    role: BlockingSender<RoleInput>,
) -> WatchIdentity {
    let (host, auto) = (config.roles.host.clone(), config.auto);
    let store = store.clone();
    let own = config.keys.identity.pubkey();
    Box::new(move |identity| {
        if identity == own && keyring.standby() == own && keyring.identity() != Some(own) {
            tracing::error!(
                "the vote account now names this node's --identity {own}, but the node started as a secondary: run \
                 `validator set-identity` with that keypair, or restart it"
            );
        }
        pair_identity.store(Some(Arc::new(identity)));
        store.watch(&genesis_hash, &identity, role.clone())?;
        if auto.is_some() && !keyring.select_identity(&identity) {
            tracing::error!(
                "--failover auto, but the keypair of identity {identity} is not on this machine: it cannot promote itself; name that \
                 keypair file with --authorized-voter"
            );
        }
        let Store::Etcd { kv, .. } = &store else { return Ok(None) };
        Ok(Some(SharedStore {
            kv: kv.clone(),
            keys: Keys::new(&genesis_hash, &identity),
            instance,
            host: host.clone(),
            config: auto.map(AutoConfig::of_priority),
        }))
    })
}
