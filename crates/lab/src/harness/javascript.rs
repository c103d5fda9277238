//! Installs a JavaScript client with the packages of its lock file.

use {
    super::{LIMIT, process},
    std::{
        fs,
        path::{Path, PathBuf},
        process::Command,
    },
    tandem_env::exit::Failure,
};

/// A folder with scripts and their `node_modules`.
pub struct JavaScript {
    folder: PathBuf,
}

impl JavaScript {
    /// Copies the files of the folders `sources` into `folder`, and runs `npm ci` there.
    pub fn install(folder: &Path, sources: &[PathBuf]) -> Result<Self, Failure> {
        fs::create_dir_all(folder).map_err(Failure::failed)?;
        for source in sources {
            for file in fs::read_dir(source).map_err(Failure::failed)?.flatten().filter(|it| it.path().is_file()) {
                fs::copy(file.path(), folder.join(file.file_name())).map_err(Failure::failed)?;
            }
        }
        let mut install = Command::new("npm");
        install.args(["ci", "--ignore-scripts", "--silent"]).current_dir(folder);
        process::output(install, 2 * LIMIT).map(|_| Self { folder: folder.to_owned() })
    }

    /// Returns the command that runs one of the scripts with Node.js.
    pub fn command(&self, script: &str) -> Command {
        let mut command = Command::new("node");
        command.arg(script).current_dir(&self.folder);
        command
    }
}
