//! `cursus_consumer.testing.TransactionalWriter`, which writes records and group offsets atomically.

use std::pin::Pin;
use std::time::Duration;

use cursus_bindings_common::testing::{send_offsets, transaction_offsets};
use cursus_bindings_common::{ForkGuard, Timeout, runtime as process};
use cursus_consumer::{Error, ErrorKind};
use cursus_embedded::{GroupMetadata, TransactionalWriter as Core, WriterError};
use pyo3::exceptions::{PyException, PyTypeError};
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyString, PyTuple};
use tokio::sync::Mutex;

use crate::convert::arguments::{Seconds, Unsigned};
use crate::convert::partition;
use crate::interop::errors::{OrRaise, cluster_exception, exception, invalid_argument};
use crate::interop::interpreter::type_name;
use crate::interop::runtime::{enter, wait_forever};

/// The default time for which each call of the writer retries transient errors.
const DEFAULT_TIMEOUT: Seconds = Seconds(Timeout::from_duration(Duration::from_secs(30)));

type WriterFuture<'a, T> = Pin<Box<dyn Future<Output = Result<T, WriterError>> + Send + 'a>>;

/// A producer for tests and examples that writes records and group offsets in atomic transactions.
///
/// It works with embedded and real brokers, given as `host:port`. A writer runs one transaction at a time, and only
/// `send` may be called concurrently. A newer writer with the same transactional id fences this one, which then raises
/// `FencedError`. Each call retries transient errors for up to `timeout` seconds.
///
/// If a call is interrupted, for example by Ctrl-C, the transaction can only be aborted.
#[pyclass(frozen, weakref, module = "cursus_consumer.testing")]
pub(crate) struct TransactionalWriter(ForkGuard<Mutex<Core>>);

impl TransactionalWriter {
    fn call<T: Send>(&self, py: Python<'_>, run: impl FnOnce(&mut Core) -> WriterFuture<'_, T>) -> PyResult<T> {
        let Ok(mut core) = self.0.get().or_raise(py)?.try_lock() else {
            let message = "another thread is using this writer: serialize the calls or use one writer per thread";
            return Err(exception(py, &Error::new(ErrorKind::InvalidState, message)));
        };
        wait_forever(py, run(&mut core))?.map_err(|error| cluster_exception(py, error.into()))
    }
}

#[pymethods]
impl TransactionalWriter {
    #[new]
    #[pyo3(
        signature = (brokers, transactional_id, *, timeout=DEFAULT_TIMEOUT),
        text_signature = "(brokers, transactional_id, *, timeout=30.0)"
    )]
    fn new(py: Python<'_>, brokers: &Bound<'_, PyAny>, transactional_id: &str, timeout: Seconds) -> PyResult<Self> {
        let brokers: Vec<String> = match brokers.cast::<PyString>() {
            Ok(text) => text.to_cow()?.split(',').map(|broker| broker.trim().to_owned()).collect(),
            Err(_) => brokers.extract()?,
        };
        enter(py, process::handle)?;
        let core = Core::new(&brokers, transactional_id).map_err(|error| cluster_exception(py, error.into()))?;
        Ok(Self(ForkGuard::new(Mutex::new(core.with_timeout(timeout.0.or_forever())))))
    }

    /// Begin a transaction. Raises `FencedError` if a newer writer has the same transactional id.
    fn begin(&self, py: Python<'_>) -> PyResult<()> {
        self.call(py, |core| Box::pin(core.begin()))
    }

    /// Add a record to the transaction and return its partition.
    ///
    /// Without `partition`, a record with a key is partitioned by its hash, and others round-robin. The value must be
    /// text without leading or trailing whitespace. The key must not contain whitespace. For binary data, use `send`.
    #[pyo3(signature = (topic, value, *, key=None, partition=None))]
    fn publish(
        &self,
        py: Python<'_>,
        topic: &str,
        value: &Bound<'_, PyAny>,
        key: Option<&Bound<'_, PyAny>>,
        partition: Option<Unsigned<u32>>,
    ) -> PyResult<u32> {
        let value = text("value", value)?;
        let key = key.map(|key| text("key", key)).transpose()?.unwrap_or_default();
        let topic = topic.to_owned();
        let partition = partition.map(|partition| partition.0);
        self.call(py, |core| Box::pin(async move { core.publish(&topic, &key, &value, partition).await }))
    }

    /// Write one record immediately, outside any transaction, and return its partition.
    ///
    /// The key and value can be any bytes. Concurrent calls wait for each other. The record may be written twice if a
    /// response is lost.
    #[pyo3(signature = (topic, value, *, key=None, partition=None))]
    fn send(
        &self,
        py: Python<'_>,
        topic: &str,
        value: &Bound<'_, PyAny>,
        key: Option<&Bound<'_, PyAny>>,
        partition: Option<Unsigned<u32>>,
    ) -> PyResult<u32> {
        let value = bytes("value", value)?;
        let key = key.map(|key| bytes("key", key)).transpose()?.unwrap_or_default();
        let partition = partition.map(|partition| partition.0);

        let core = self.0.get().or_raise(py)?;
        let sent = wait_forever(py, async { core.lock().await.send(topic, key, value, partition).await })?;
        sent.map_err(|error| cluster_exception(py, error.into()))
    }

    /// Add a group's offsets to the transaction: the next offset to read from each partition.
    ///
    /// `metadata` identifies the member by `group`, `topic`, `member` and `generation`. Raises `BrokerResponseError` if
    /// that member does not own the partitions. Abort the transaction in that case.
    fn send_offsets(&self, py: Python<'_>, metadata: &Bound<'_, PyAny>, offsets: &Bound<'_, PyAny>) -> PyResult<()> {
        let ownership: Option<String> = match metadata.getattr_opt("ownership")? {
            Some(text) => text.extract()?,
            None => None,
        };
        let metadata = GroupMetadata {
            group: metadata.getattr("group")?.extract()?,
            topic: metadata.getattr("topic")?.extract()?,
            member: metadata.getattr("member")?.extract()?,
            generation: metadata.getattr("generation")?.extract::<Unsigned<u64>>()?.0,
            ownership,
        };

        let Ok(Some(offsets)) = partition::offsets(offsets) else {
            let name = type_name(offsets);
            return Err(PyTypeError::new_err(format!("offsets must be a mapping from partitions to ints, not {name}")));
        };
        let offsets = transaction_offsets(&metadata, offsets).or_raise(py)?;
        self.call(py, |core| Box::pin(send_offsets(core, offsets)))
    }

    /// Commit the transaction.
    ///
    /// Raises `BrokerResponseError` if the broker rejects it: nothing was written, and you can abort. Raises
    /// `CommitOutcomeUnknownError` if no response arrived: call `commit` again to find out the result.
    fn commit(&self, py: Python<'_>) -> PyResult<()> {
        self.call(py, |core| Box::pin(core.commit()))
    }

    /// Abort the transaction, discarding its records and offsets.
    fn abort(&self, py: Python<'_>) -> PyResult<()> {
        self.call(py, |core| Box::pin(core.abort()))
    }

    /// Return a context manager that begins a transaction, commits it on exit, and aborts it on an exception.
    ///
    /// A rejected commit also aborts it. After `CommitOutcomeUnknownError` it is not aborted: call `commit` again.
    fn transaction(slf: Py<Self>) -> Transaction {
        Transaction(slf)
    }

    fn __repr__(&self) -> String {
        match self.0.get() {
            Ok(slot) => match slot.try_lock() {
                Ok(core) => format!("<TransactionalWriter {}>", core.transactional_id()),
                Err(_) => "<TransactionalWriter in a call>".to_owned(),
            },
            Err(_) => "<TransactionalWriter of another process>".to_owned(),
        }
    }
}

fn bytes<'a>(what: &str, value: &'a Bound<'_, PyAny>) -> PyResult<&'a [u8]> {
    if let Ok(text) = value.cast::<PyString>() {
        return Ok(text.to_str()?.as_bytes());
    }
    let Ok(bytes) = value.cast::<PyBytes>() else {
        return Err(PyTypeError::new_err(format!("the {what} must be str or bytes, not {}", type_name(value))));
    };
    Ok(bytes.as_bytes())
}

/// Converts a key or value to text, which the transaction commands require.
fn text(what: &str, value: &Bound<'_, PyAny>) -> PyResult<String> {
    String::from_utf8(bytes(what, value)?.to_vec()).map_err(|error| {
        invalid_argument(
            value.py(),
            format!("the {what} of a transactional record must be UTF-8 ({error}): use send() for binary data"),
        )
    })
}

/// A context manager that commits a transaction on exit and aborts it on an exception.
#[pyclass(frozen, module = "cursus_consumer.testing")]
pub(crate) struct Transaction(Py<TransactionalWriter>);

#[pymethods]
impl Transaction {
    /// Add a record: see `TransactionalWriter.publish`.
    #[pyo3(signature = (topic, value, *, key=None, partition=None))]
    fn publish(
        &self,
        py: Python<'_>,
        topic: &str,
        value: &Bound<'_, PyAny>,
        key: Option<&Bound<'_, PyAny>>,
        partition: Option<Unsigned<u32>>,
    ) -> PyResult<u32> {
        self.0.get().publish(py, topic, value, key, partition)
    }

    /// Add a group's offsets: see `TransactionalWriter.send_offsets`.
    fn send_offsets(&self, py: Python<'_>, metadata: &Bound<'_, PyAny>, offsets: &Bound<'_, PyAny>) -> PyResult<()> {
        self.0.get().send_offsets(py, metadata, offsets)
    }

    fn __enter__(slf: Bound<'_, Self>) -> PyResult<Bound<'_, Self>> {
        slf.get().0.get().begin(slf.py())?;
        Ok(slf)
    }

    #[pyo3(signature = (*exception), text_signature = "($self, *exception)")]
    fn __exit__(&self, py: Python<'_>, exception: &Bound<'_, PyTuple>) -> PyResult<()> {
        let writer = self.0.get();
        let ended = exception.get_item(0).is_ok_and(|class| class.is_none());
        let committed = if ended { writer.commit(py) } else { Ok(()) };
        if ended && committed.is_ok() {
            return Ok(());
        }

        match writer.abort(py) {
            // Report the error of the commit or the `with` block instead of the failed abort. The next transaction
            // discards whatever the abort left behind.
            Err(error) if error.is_instance_of::<PyException>(py) => committed,
            Ok(()) => committed,
            Err(interrupt) => Err(interrupt),
        }
    }
}
