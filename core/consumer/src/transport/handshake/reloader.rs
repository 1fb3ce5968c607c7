//! Rereads certificate and token files without blocking the engine.

use std::sync::Arc;

use cursus_nonpoison::Mutex;
use tokio::time::{Duration, timeout};

use crate::error::Error;
use crate::logging;

/// The time limit for reading the files, which may be on a slow network file system.
const READ_TIMEOUT: Duration = Duration::from_secs(3);

/// Runs one blocking read at a time, so that a hung file system blocks at most one thread.
#[derive(Default)]
pub(super) struct FileReloader {
    lock: Arc<tokio::sync::Mutex<()>>,
    /// The last warning that was logged, kept so that it is not repeated for every connection.
    last_warning: Mutex<String>,
}

impl FileReloader {
    /// Runs `read` on a blocking thread, with a timeout.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        read: impl FnOnce() -> Result<T, Error> + Send + 'static,
    ) -> Result<T, String> {
        let lock = Arc::clone(&self.lock);
        let reading = async {
            let lock = lock.lock_owned().await;
            let read = move || {
                let _guard = lock;
                read()
            };
            tokio::task::spawn_blocking(read).await.map_err(|error| error.to_string())
        };

        let Ok(joined) = timeout(READ_TIMEOUT, reading).await else {
            return Err("timed out reading the certificate or token files".to_owned());
        };
        let read = joined?;
        if read.is_ok() {
            self.last_warning.lock().clear();
        }
        read.map_err(|error| error.to_string())
    }

    pub(super) fn warn_once(&self, message: &str) {
        let previous = std::mem::replace(&mut *self.last_warning.lock(), message.to_owned());
        if previous != message {
            logging::warn!(target: "cursus_consumer::brokers", "{message}");
        }
    }
}
