//! The settings of the vote store.

use {
    crate::args::{StoreArgs, TowerStorageKind},
    std::path::Path,
    tandem_env::exit::{Failure, Status},
    tandem_etcd::{EtcdKv, EtcdOptions},
    tandem_node::config::TowerStorage,
};

/// Validates the vote store's flags and certificate files, without connecting to etcd.
pub fn tower_storage(ledger: &Path, args: &StoreArgs) -> Result<TowerStorage, Failure> {
    match args.tower_storage {
        TowerStorageKind::File => {
            if let Some(flag) = etcd_flag(args) {
                // Silently using a file store when the operator means etcd would leave the pair unfenced.
                return Err(Failure::usage(format!("{flag} is given, but the vote store is a local folder"))
                    .remedy("add --tower-storage etcd, or leave the --etcd flags out"));
            }
            Ok(TowerStorage::File { dir: args.tower.clone().unwrap_or_else(|| ledger.join("tower-store")) })
        }
        TowerStorageKind::Etcd => {
            let options = EtcdOptions {
                cacert_file: args.etcd_cacert_file.clone(),
                cert_file: args.etcd_cert_file.clone(),
                key_file: args.etcd_key_file.clone(),
                domain_name: args.etcd_domain_name.clone(),
                leader_follows_owner: args.etcd_leader_follows_owner,
                ..EtcdOptions::new(args.etcd_endpoint.clone())
            };
            // This only validates the TLS files. The node opens its own client.
            EtcdKv::open(options.clone()).map_err(|error| Failure::caused(Status::Usage, &error))?;
            Ok(TowerStorage::Etcd { options, mirror_agave_keys: args.etcd_mirror_agave_keys })
        }
    }
}

fn etcd_flag(args: &StoreArgs) -> Option<&'static str> {
    let flags = [
        ("--etcd-endpoint", !args.etcd_endpoint.is_empty()),
        ("--etcd-cacert-file", args.etcd_cacert_file.is_some()),
        ("--etcd-cert-file", args.etcd_cert_file.is_some()),
        ("--etcd-key-file", args.etcd_key_file.is_some()),
        ("--etcd-domain-name", args.etcd_domain_name.is_some()),
        ("--etcd-mirror-agave-keys", args.etcd_mirror_agave_keys),
        ("--etcd-leader-follows-owner", args.etcd_leader_follows_owner),
    ];
    flags.into_iter().find(|(_, given)| *given).map(|(flag, _)| flag)
}
