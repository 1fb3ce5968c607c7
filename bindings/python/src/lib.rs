//! The module `cursus_consumer._native`: the classes that Python applications use, as they are. The package around it adds
//! what is plain Python: exceptions, enums, dataclasses and types.
//!
//! Everything that waits on a thread does so in [`runtime::wait`], and what an event loop waits for is in [`asking`]. Everything that can
//! fail becomes an exception in [`errors`].
#![forbid(unsafe_code)]

mod arguments;
mod arrow;
mod asking;
mod batch;
mod blocking;
mod callbacks;
mod calling;
mod commits;
mod consumer;
mod deserializers;
mod detail_columns;
#[cfg(feature = "testing")]
mod embedded;
mod errors;
mod group;
mod logs;
mod partition;
mod reading;
mod record;
mod runtime;
mod settings;
mod statistics;
#[cfg(feature = "testing")]
mod writer;

/// The native part of cursus_consumer. Import from `cursus_consumer` instead.
#[pyo3::pymodule]
mod _native {
    use pyo3::prelude::*;
    use pyo3::types::{PyMapping, PySequence};

    #[pymodule_export]
    use crate::arrow::Columns;
    #[pymodule_export]
    use crate::asking::{Asking, Awaited, Steps, Telling};
    #[pymodule_export]
    use crate::batch::{Batch, BatchIterator, unpack_batch};
    #[pymodule_export]
    use crate::blocking::Consumer;
    #[pymodule_export]
    use crate::calling::end;
    #[pymodule_export]
    use crate::commits::PendingCommit;
    #[pymodule_export]
    use crate::consumer::BaseConsumer;
    #[cfg(feature = "testing")]
    #[pymodule_export]
    use crate::embedded::{EmbeddedCluster, Hold};
    #[pymodule_export]
    use crate::errors::{error_table, raise_error};
    #[pymodule_export]
    use crate::logs::end_logs;
    #[pymodule_export]
    use crate::partition::TopicPartition;
    #[pymodule_export]
    use crate::reading::{Batches, Records};
    #[pymodule_export]
    use crate::record::{Record, unpack_record};
    #[pymodule_export]
    use crate::settings::{read_setting, setting_names};
    #[pymodule_export]
    use crate::statistics::statistic_names;
    #[cfg(feature = "testing")]
    #[pymodule_export]
    use crate::writer::{Transaction, TransactionalWriter};

    #[pymodule_init]
    fn init(module: &Bound<'_, PyModule>) -> PyResult<()> {
        module.add("__version__", env!("CARGO_PKG_VERSION"))?;
        crate::runtime::prepare(module.py())?;
        crate::calling::prepare();
        // Those that an application registers later run before it.
        module.py().import("atexit")?.call_method1("register", (module.getattr("_end")?,))?;
        // It is looked up once, behind a lock that a fork could inherit: here nobody else is at it yet.
        module.py().get_type::<PyMapping>();
        PySequence::register::<Batch>(module.py())
    }
}
