//! The extension module `cursus_consumer._native`. The Python package re-exports its classes and adds exceptions,
//! enums, dataclasses and type hints.
//!
//! Blocking calls wait in [`runtime::wait`], and their asyncio forms are in [`asyncio`]. [`errors`] converts errors to
//! exceptions.
#![deny(unsafe_code)]

mod admin;
mod arguments;
mod arrow;
mod async_result;
mod asyncio;
mod batch;
mod blocking;
mod callbacks;
mod commits;
mod consumer;
mod deserializers;
mod detail_columns;
mod details;
#[cfg(feature = "testing")]
mod embedded;
mod errors;
mod failure;
mod gil_lock;
mod group;
mod interpreter;
mod iterators;
mod job;
mod lazy;
mod lease;
mod logging;
mod monitoring;
mod partition;
mod poller;
mod record;
mod record_pool;
mod run_options;
mod runner;
mod runtime;
mod settings;
mod shared;
mod statistics;
mod time_slice;
#[cfg(feature = "testing")]
mod writer;

/// The native part of cursus_consumer. Import from `cursus_consumer` instead.
#[pyo3::pymodule]
mod _native {
    use pyo3::prelude::*;
    use pyo3::types::{PyMapping, PySequence};

    #[cfg(unix)]
    #[pymodule_export]
    use crate::async_result::CompletionPipe;
    #[cfg(windows)]
    #[pymodule_export]
    use crate::async_result::next_completed;
    #[cfg(feature = "testing")]
    #[pymodule_export]
    use crate::embedded::{EmbeddedCluster, Hold};
    #[cfg(feature = "testing")]
    #[pymodule_export]
    use crate::writer::{Transaction, TransactionalWriter};
    #[pymodule_export]
    use crate::{
        admin::Admin,
        arrow::Columns,
        async_result::AsyncResult,
        asyncio::AsyncCalls,
        batch::{Batch, BatchIterator, unpack_batch},
        blocking::Consumer,
        commits::PendingCommit,
        consumer::BaseConsumer,
        errors::{error_table, raise_error},
        interpreter::shutdown,
        iterators::{Batches, Records},
        job::Job,
        logging::stop_logging,
        partition::TopicPartition,
        poller::{Poller, RebalanceEvent},
        record::{Record, unpack_record},
        runner::Runner,
        settings::{read_setting, read_variable, setting_names},
        statistics::statistic_names,
    };

    #[pymodule_init]
    fn init(module: &Bound<'_, PyModule>) -> PyResult<()> {
        module.add("__version__", env!("CARGO_PKG_VERSION"))?;
        crate::runtime::prepare(module.py())?;
        crate::interpreter::prepare();
        let _ = crate::arguments::CONSUMER_TYPE.set(module.py().get_type::<BaseConsumer>().unbind());
        // `atexit` handlers run in reverse order of registration, so those that the application registers after this
        // import run before `_shutdown`.
        module.py().import("atexit")?.call_method1("register", (module.getattr("_shutdown")?,))?;
        // PyO3 caches this type under a lock. Initialize it now, so that a fork cannot inherit the lock while it is
        // held.
        module.py().get_type::<PyMapping>();
        PySequence::register::<Batch>(module.py())
    }
}
