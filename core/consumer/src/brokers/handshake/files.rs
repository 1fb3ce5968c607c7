//! Files that settings name: read again and again, while somebody may be replacing them.

use std::fs::File;
use std::io::Read;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::timeout;
use zeroize::Zeroizing;

use crate::error::{Error, ErrorKind};
use crate::settings::Settings;

/// How long one is waited for, which may come over the network itself. A connection has other things to do as well.
const SLOW: Duration = Duration::from_secs(3);

/// The error about a file that a setting names.
pub(super) fn wrong(settings: &Settings, name: &'static str, path: &str, why: &str) -> Error {
    Error::new(ErrorKind::InvalidSetting, format!("{}{path} can't be used: {why}", settings.spelled(name)))
}

/// Reads files beside everything else, one set at a time: a thread that never comes back is enough.
#[derive(Default)]
pub(super) struct Reading {
    turn: Arc<tokio::sync::Mutex<()>>,
    /// What the log was told last. It hears of each thing once, and not with every connection.
    told: Mutex<String>,
}

impl Reading {
    /// What `read` returns, or what is wrong, within [`SLOW`].
    pub(super) async fn run<T: Send + 'static>(
        &self,
        read: impl FnOnce() -> Result<T, Error> + Send + 'static,
    ) -> Result<T, String> {
        let turn = Arc::clone(&self.turn);
        let reading = async {
            let turn = turn.lock_owned().await;
            let read = move || {
                let _turn = turn;
                read()
            };
            tokio::task::spawn_blocking(read).await.map_err(|error| error.to_string())
        };
        let read = timeout(SLOW, reading).await.map_err(|_| "files take too long to read".to_owned())??;
        if read.is_ok() {
            self.told().clear();
        }
        read.map_err(|error| error.to_string())
    }

    fn told(&self) -> MutexGuard<'_, String> {
        self.told.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn tell(&self, what: &str) {
        let mut told = self.told();
        if *told != what {
            tracing::warn!(target: "cursus_consumer::brokers", "{what}");
            what.clone_into(&mut told);
        }
    }
}

/// What a file holds. It may be a secret.
pub(super) type Held = Zeroizing<Vec<u8>>;

/// What a file holds, or why it can't be used.
pub(super) fn read(path: &str, most: u64) -> Result<Held, String> {
    // Opening what another program writes to would wait for that, for ever.
    let about = std::fs::metadata(path).map_err(|error| error.to_string())?;
    if !about.is_file() {
        return Err("it is no file".to_owned());
    }
    let mut held = Held::new(Vec::with_capacity(about.len().min(most) as usize + 1));
    File::open(path).and_then(|file| file.take(most + 1).read_to_end(&mut held)).map_err(|error| error.to_string())?;
    if held.len() as u64 > most {
        return Err(format!("it has more than {most} bytes"));
    }
    if held.starts_with(b"\xff\xfe") || held.starts_with(b"\xfe\xff") {
        return Err("it is encoded as UTF-16: save it as UTF-8".to_owned());
    }
    Ok(normalize_lines(&held))
}

/// Removes byte order marks and the whitespace around each line, and separates PEM blocks that were concatenated without a
/// line end. The PEM parser silently skips a block whose marker does not start its line.
fn normalize_lines(mut text: &[u8]) -> Held {
    // The buffers never grow, which would leave copies of a secret in freed memory.
    let mut separated = Held::new(Vec::with_capacity(2 * text.len()));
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
    Held::new(lines.join(&b'\n'))
}
