//! Decides whether this node is its failover pair's primary or secondary, its initial key, and its failover settings.

#[cfg(test)]
mod tests;

use {
    crate::{
        config::{Config, TowerStorage},
        stages::role::CAUGHT_UP_SLOTS_MAX,
    },
    std::time::Duration,
    tandem_bank::Bank,
    tandem_env::exit::Failure,
    tandem_identity::Keyring,
    tandem_role::config as role_config,
    tandem_types::{Keypair, Pubkey},
};

/// This node's configured role in the pair, and the identity that the pair shares.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Role {
    pub configured: role_config::ConfiguredRole,
    /// The staked identity. It is a primary's own key, and a secondary learns it from the vote account.
    pub identity: Option<Pubkey>,
}

/// Decides whether this node is the primary or the secondary, from the flags and the vote account in the first bank.
/// That bank may be old: the vote account may be created later, or may have changed its identity since.
pub fn role_of(config: &Config, genesis: &Bank) -> Role {
    let secondary = |identity| Role { configured: role_config::ConfiguredRole::Secondary, identity };
    let Some(vote_account) = config.vote_account.filter(|_| config.voting) else { return secondary(None) };
    let named = genesis.vote_accounts().get(&vote_account).map(|account| *account.node());
    let own = config.keys.identity.pubkey();
    // The spare of agave's failover guide has an unstaked identity, and the staked one as an authorized voter.
    let is_spare = config.keys.authorized_voters.iter().any(|voter| Some(voter.pubkey()) == named);
    if (config.check_vote_account && !is_spare) || named == Some(own) {
        if named.is_none() {
            tracing::warn!(
                "vote account {vote_account} does not exist in the genesis: this node stands by until a root has it; if it should be \
                 there, check --vote-account and the genesis"
            );
        }
        return Role { configured: role_config::ConfiguredRole::Primary, identity: Some(own) };
    }
    if let Some(staked) = named.filter(|_| config.check_vote_account) {
        tracing::info!("this node is a secondary: the vote account's identity {staked} is an --authorized-voter here");
    }
    secondary(named)
}

/// Builds the keyring. With etcd, a primary starts under a throwaway key, so that two machines never gossip as one
/// identity. With a file vote store it gossips as its identity at once, like agave, because Turbine shreds routed
/// through a staked node that is absent from gossip are lost, and a new cluster would have to repair them.
pub fn keyring_of(config: &Config, role: Role) -> Result<Keyring, Failure> {
    let keyring = match role.configured {
        role_config::ConfiguredRole::Primary => {
            let keyring = Keyring::new(Keypair::new());
            let identity = keyring.hold_identity(config.keys.identity.clone());
            if matches!(config.tower_storage, TowerStorage::File { .. }) && config.keys.identity.is_loaded() {
                keyring.gossip_as_identity(&identity).map_err(Failure::refused)?;
            }
            keyring
        }
        role_config::ConfiguredRole::Secondary => Keyring::new(config.keys.identity.clone()),
    };
    for voter in &config.keys.authorized_voters {
        keyring.add_voter(voter.clone());
    }
    Ok(keyring)
}

/// Returns the settings of the role state machine, which decides when this node votes or stands by.
pub fn role_config_of(config: &Config, role: Role) -> role_config::Config {
    role_config::Config {
        role: role.configured,
        host: config.roles.host.clone(),
        failback: config.roles.failback,
        on_restart: config.roles.on_restart,
        on_identity_loss: config.roles.on_identity_loss,
        on_store_loss: config.roles.on_store_loss,
        is_self_restart: crate::services::stranded::is_unasked_restart(),
        exit_timeout: config.roles.exit_timeout,
        require_tower: config.roles.require_tower,
        adopt_chain_tower: config.roles.adopt_chain_tower || config.roles.is_history_optional,
        store_is_exclusive: matches!(config.tower_storage, TowerStorage::File { .. }),
        store_timeout: config.roles.write_timeout,
        intent_deadline: config.roles.intent_deadline,
        caught_up_slots_max: CAUGHT_UP_SLOTS_MAX,
        replay_deadline: Duration::from_secs(2),
        takeover_deadline: Duration::from_secs(30),
        chain_tower_hold_slots: role_config::CHAIN_TOWER_HOLD_SLOTS,
        listen_slots: role_config::LISTEN_SLOTS,
        standby_poll: Duration::from_secs(1),
        release_poll: Duration::from_millis(25),
    }
}
