//! `validator authorized-voter`: changes the vote signing keys of a running validator.

use {
    super::keypair_from, crate::args::AuthorizedVoterCommand, serde_json::json, std::path::Path,
    tandem_admin::client::AdminClient, tandem_env::exit::Failure, tandem_status::NodeStatus,
};

/// Adds one authorized voter, or removes all, through the admin socket.
pub fn authorized_voter(ledger: &Path, command: &AuthorizedVoterCommand) -> Result<(), Failure> {
    match command {
        AuthorizedVoterCommand::Add { keypair } => {
            let keypair = keypair_from(keypair.as_ref())?;
            println!("Adding authorized voter: {}", keypair.pubkey());
            AdminClient::connect(ledger)?.call_with_key_file("addAuthorizedVoterFromBytes", &keypair, &[])
        }
        AuthorizedVoterCommand::RemoveAll => {
            let mut client = AdminClient::connect(ledger)?;
            client.call::<()>("removeAllAuthorizedVoters", json!([]))?;
            let status: NodeStatus = client.call("tandemStatus", json!([]))?;
            if let Some(follows) = what_follows(&status) {
                println!("{follows}");
            }
            Ok(())
        }
    }
}

/// Returns a warning that removing its authorized voters will make this node step down, if it is the voting one.
fn what_follows(status: &NodeStatus) -> Option<String> {
    let term = status.term?;
    Some(format!(
        "This validator owns the identity (term {term}), and can no longer sign votes. It gives up the identity \
         after 8 unsigned votes. Add a voter with `validator authorized-voter add` before that, or hand over with \
         `set-identity` on the other machine"
    ))
}

#[cfg(test)]
mod tests {
    use {super::*, tandem_identity::Keyring, tandem_types::Keypair};

    #[test]
    fn an_owner_is_told_what_follows_and_a_standby_is_not() {
        let standby = NodeStatus::starting(&Keyring::new(Keypair::new()));
        assert_eq!(what_follows(&standby), None);
        let owner = NodeStatus { term: Some(4), ..standby };
        let text = what_follows(&owner).expect("it is told");
        assert!(
            ["term 4", "8 unsigned votes", "authorized-voter add"].iter().all(|part| text.contains(part)),
            "{text}"
        );
    }
}
