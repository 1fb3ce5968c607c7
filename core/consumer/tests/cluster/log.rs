//! Lets a test read the log.

use std::sync::Arc;

use tempfile::NamedTempFile;
use tracing::{Dispatch, subscriber::DefaultGuard};

/// Captures what this thread logs.
pub(crate) struct Log {
    file: NamedTempFile,
    _guards: (Dispatch, DefaultGuard),
}

impl Log {
    pub(crate) fn capture() -> Self {
        // With only one subscriber, `tracing` disables a message permanently if another test's thread reaches it first.
        let second = Dispatch::new(tracing_subscriber::registry());
        let file = NamedTempFile::new().unwrap();
        let subscriber = tracing_subscriber::fmt().with_writer(Arc::new(file.reopen().unwrap())).finish();
        Self { file, _guards: (second, tracing::subscriber::set_default(subscriber)) }
    }

    pub(crate) fn count(&self, text: &str) -> usize {
        std::fs::read_to_string(&self.file).unwrap().matches(text).count()
    }
}
