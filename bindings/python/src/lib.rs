//! The extension module `cursus_consumer._native`. The Python package re-exports its classes and adds exceptions,
//! enums, dataclasses and type hints.
//!
//! Each of these folders imports only those after it: [`consumer`], [`handlers`], [`state`], [`records`], [`convert`]
//! and [`interop`]. Blocking calls wait in [`interop::runtime::wait`].
#![deny(unsafe_code)]

mod command;
mod consumer;
mod convert;
mod handlers;
mod interop;
mod monitoring;
mod records;
mod signals;
mod state;
#[cfg(feature = "testing")]
mod testing;

/// The native part of cursus_consumer. Import from `cursus_consumer` instead.
#[pyo3::pymodule]
mod _native {
    use pyo3::prelude::*;
    use pyo3::types::{PyMapping, PySequence};

    #[cfg(unix)]
    #[pymodule_export]
    use crate::interop::async_result::CompletionPipe;
    #[cfg(windows)]
    #[pymodule_export]
    use crate::interop::async_result::next_completed;
    #[cfg(feature = "testing")]
    #[pymodule_export]
    use crate::testing::{EmbeddedCluster, Hold, Transaction, TransactionalWriter};
    #[pymodule_export]
    use crate::{
        command::run_command,
        consumer::{AsyncCalls, BaseConsumer, Batches, Consumer, PendingCommit, Records},
        consumer::{CancelJob, End, Poller, RebalanceEvent, YieldToLoop},
        convert::partition::TopicPartition,
        convert::settings::{is_secret, read_file, read_setting, read_variable, setting_names},
        convert::statistics::statistic_names,
        handlers::{
            Job, Output, Runner, announce_crashes, exit_with_parent, kill_descendants, kill_with_descendants,
            redact_for_span, unpack_output,
        },
        interop::async_result::AsyncResult,
        interop::errors::{error_table, raise_error},
        interop::logging::stop_logging,
        interop::stacks::thread_stacks,
        monitoring::{MonitoringServer, serve_monitoring},
        records::{Batch, BatchIterator, Columns, Record, unpack_batch, unpack_record},
        signals::{forget_signal, signal_repeat_window, watch_signal},
        state::{PlaceRequest, stop_watching},
    };

    #[pymodule_init]
    fn init(module: &Bound<'_, PyModule>) -> PyResult<()> {
        module.add("__version__", env!("CARGO_PKG_VERSION"))?;
        crate::interop::runtime::prepare(module.py())?;
        crate::records::prepare(module)?;
        crate::handlers::UNPACK_OUTPUT.set(module.getattr("_unpack_output")?);
        let _ = crate::convert::arguments::CONSUMER_TYPE.set(module.py().get_type::<BaseConsumer>().unbind());
        // PyO3 caches this type under a lock. Initialize it now, so that a fork cannot inherit the lock while it is
        // held.
        module.py().get_type::<PyMapping>();
        PySequence::register::<Batch>(module.py())
    }
}
