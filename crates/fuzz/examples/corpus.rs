//! Writes each fuzz target's seed inputs and past failing inputs to `FOLDER/TARGET`. Usage: corpus FOLDER

use std::{env, fs, io, path::PathBuf};

fn main() -> io::Result<()> {
    let corpus = PathBuf::from(env::args_os().nth(1).ok_or_else(|| io::Error::other("usage: corpus FOLDER"))?);
    for target in tandem_fuzz::targets::ALL {
        let folder = corpus.join(target.name);
        fs::create_dir_all(&folder)?;
        for (index, input) in (target.seeds)().into_iter().chain(target.findings()).enumerate() {
            fs::write(folder.join(format!("seed-{index}")), input)?;
        }
    }
    Ok(())
}
