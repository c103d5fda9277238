//! Generates shell completions and man pages.

use {
    crate::args::Cli,
    clap::CommandFactory,
    clap_complete::Shell,
    std::{fs, io, path::Path},
    tandem_env::exit::Failure,
};

/// Prints the completion script for a shell.
pub fn completions(shell: Shell) {
    clap_complete::generate(shell, &mut Cli::command(), "validator", &mut io::stdout().lock());
}

/// Writes the man page `validator.1`, and one page for each command.
pub fn manual(folder: &Path) -> Result<(), Failure> {
    let failed = |error: io::Error| Failure::failed(format!("{}: {error}", folder.display()));
    fs::create_dir_all(folder).map_err(failed)?;
    clap_mangen::generate_to(Cli::command(), folder).map_err(failed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_command_has_its_page() {
        let folder = tempfile::tempdir().unwrap();
        manual(folder.path()).unwrap();
        for page in
            ["validator.1", "validator-failover-plan.1", "validator-pair-init.1", "validator-vote-history-show.1"]
        {
            let text = fs::read_to_string(folder.path().join(page)).expect(page);
            assert!(text.contains(".TH"), "{page}");
        }
    }
}
