//! Reads the token and PEM files that settings refer to.

use std::{ffi::OsStr, fs::File, io::Read, path::Path};

use cursus_wire::name::Secret;
use encoding_rs::UTF_8;
use zeroize::Zeroizing;

use super::Settings;
use crate::error::{Error, ErrorKind, Result};

const MAX_TOKEN_FILE: u64 = 8 << 10;

/// The usual extensions of certificate and key files. No encoding of a key ends with one.
const EXTENSIONS: [&str; 6] = ["cer", "cert", "crt", "der", "key", "pem"];

/// Returns the error for a setting, `name`, that refers to a file that cannot be used.
///
/// The user may have given a key or token instead of its path. Unless the value is clearly a path, the message therefore
/// shows only the nearest parent directory that exists.
pub(super) fn file_error(settings: &Settings, name: &'static str, path: &str, reason: &str) -> Error {
    // A token is any text, so it may end like a file's name.
    let looks_like_path = name != "auth_token_file" && has_known_extension(path);
    let is_shown = Path::new(path).symlink_metadata().is_ok() || looks_like_path;
    let name = settings.spelled(name);
    let path = Path::new(path);
    let message = if is_shown {
        format!("{name}={path:?} can't be used: {reason}")
    } else {
        let folder = path.ancestors().skip(1).find(|folder| folder.is_dir()).unwrap_or(Path::new("/"));
        format!(
            "{name} in {folder:?} can't be used: {reason}. Check that it is the path of a file, and not its contents. \
             The value is not shown, because it may be a secret"
        )
    };
    Error::new(ErrorKind::InvalidSetting, message)
}

fn has_known_extension(path: &str) -> bool {
    let is_known = |extension: &OsStr| EXTENSIONS.iter().any(|known| extension.eq_ignore_ascii_case(known));
    Path::new(path).extension().is_some_and(is_known)
}

pub(crate) fn incomplete_credentials(settings: &Settings) -> Error {
    let principal = settings.spelled("principal");
    let token = settings.spelled("auth_token");
    let file = settings.spelled("auth_token_file");
    let message =
        format!("incomplete or conflicting credentials: set {principal} and exactly one of {token} and {file}");
    Error::new(ErrorKind::InvalidSetting, message)
}

/// Reads a token file, ignoring surrounding whitespace.
pub(crate) fn read_token(settings: &Settings, path: &str) -> Result<Secret> {
    let file_error = |reason: &str| file_error(settings, "auth_token_file", path, reason);
    let contents = read(path, MAX_TOKEN_FILE).map_err(|reason| file_error(&reason))?;
    let (text, _, is_malformed) = UTF_8.decode(&contents);
    let text = Zeroizing::new(text.into_owned());
    if is_malformed {
        return Err(file_error("it isn't UTF-8 text"));
    }
    Secret::new("the token in it", text.trim()).map_err(|problem| file_error(&problem.to_string()))
}

/// The contents of a file, wiped on drop because they may be secret.
pub(super) type Contents = Zeroizing<Vec<u8>>;

/// Reads a PEM file of at most `limit` bytes. The comments between its blocks may have any encoding.
pub(super) fn read_pem(path: &str, limit: u64) -> Result<Contents, String> {
    let contents = read(path, limit)?;
    let (text, ..) = UTF_8.decode(&contents);
    let text = Zeroizing::new(text.into_owned());
    Ok(normalize_lines(text.as_bytes()))
}

/// Reads a regular file of at most `limit` bytes.
fn read(path: &str, limit: u64) -> Result<Contents, String> {
    // Check the file type before opening, because opening a named pipe would block indefinitely.
    let metadata = std::fs::metadata(path).map_err(|error| error.to_string())?;
    if !metadata.is_file() {
        return Err("it is not a regular file".to_owned());
    }

    let mut contents = Contents::new(Vec::with_capacity(metadata.len().min(limit) as usize + 1));
    let file = File::open(path).map_err(|error| error.to_string())?;
    file.take(limit + 1).read_to_end(&mut contents).map_err(|error| error.to_string())?;
    if contents.len() as u64 > limit {
        return Err(format!("it has more than {limit} bytes"));
    }
    Ok(contents)
}

/// Removes byte order marks and the whitespace around each line, and separates PEM blocks that were concatenated without a
/// line end. The PEM parser silently skips a block whose marker does not start its line.
fn normalize_lines(mut text: &[u8]) -> Contents {
    // Allocate enough up front, because a reallocation would leave a copy of the secret in freed memory.
    let mut separated = Contents::new(Vec::with_capacity(2 * text.len()));
    while let Some((byte, rest)) = text.split_first() {
        if let Some(rest) = text.strip_prefix("\u{feff}".as_bytes()) {
            text = rest;
            continue;
        }
        if text.starts_with(b"-----BEGIN ") && separated.ends_with(b"-----") {
            separated.push(b'\n');
        }
        separated.push(*byte);
        text = rest;
    }

    let lines: Vec<_> = separated.split(|byte| b"\r\n".contains(byte)).map(<[u8]>::trim_ascii).collect();
    Contents::new(lines.join(&b'\n'))
}
