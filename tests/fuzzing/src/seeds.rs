//! Writes the seed corpus to a folder.
#![allow(clippy::print_stderr)]

use std::{env, fs, io, path::PathBuf};

fn main() -> io::Result<()> {
    let folder = PathBuf::from(env::args_os().nth(1).ok_or_else(|| io::Error::other("usage: seeds FOLDER"))?);
    fs::create_dir_all(&folder)?;
    for (i, bytes) in cursus_fuzzing::recorded().iter().enumerate() {
        fs::write(folder.join(format!("recorded-{i}")), bytes)?;
    }
    Ok(())
}
