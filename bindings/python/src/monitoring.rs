//! `serve_monitoring`: the HTTP server for health checks and metrics.

use cursus_bindings_common::MonitoringServer as CommonServer;
use pyo3::exceptions::PyTypeError;
use pyo3::prelude::*;
use pyo3::types::PyTuple;

use crate::consumer::BaseConsumer;
use crate::interop::interpreter::type_name;
use crate::interop::runtime::detached;

/// Serve the health checks and metrics of one consumer or several over HTTP, on an address such as `0.0.0.0:8000`.
///
/// `/livez` and `/readyz` return 200 if every consumer is live or ready, and otherwise 503 with the reasons. `/metrics`
/// has the Prometheus text, `/stats` the statistics and health as JSON, and `/` a status page.
///
/// The server needs neither the GIL nor an event loop, and keeps neither the process nor a consumer alive. It serves
/// until you close it, even if you discard the result. Once all its consumers have closed, a new server of this process
/// may take its address. A forked child does not keep its port.
///
/// Raises `InvalidArgumentError` if the address is invalid, its port is taken, or there is no consumer.
#[pyfunction]
pub(crate) fn serve_monitoring(consumers: &Bound<'_, PyAny>, address: &Bound<'_, PyAny>) -> PyResult<MonitoringServer> {
    let py = consumers.py();
    let consumers = consumer_list(consumers)?;
    let Ok(address) = address.extract::<String>() else {
        let message = format!("address must be a str such as \"127.0.0.1:8000\", not {}", type_name(address));
        return Err(PyTypeError::new_err(message));
    };
    let clients: Vec<_> = consumers.iter().map(|consumer| consumer.get().client()).collect();
    let server = detached(py, || CommonServer::start(&clients, &address))?;
    Ok(MonitoringServer(server))
}

fn consumer_list<'py>(value: &Bound<'py, PyAny>) -> PyResult<Vec<Bound<'py, BaseConsumer>>> {
    // Check for a consumer first, because iterating over one would read its records.
    if let Ok(consumer) = value.cast::<BaseConsumer>() {
        return Ok(vec![consumer.clone()]);
    }
    let mut consumers = Vec::new();
    for item in value.try_iter().map_err(|_| not_a_consumer(value))? {
        let item = item?;
        let consumer = item.cast::<BaseConsumer>().map_err(|_| not_a_consumer(&item))?;
        consumers.push(consumer.clone());
    }
    Ok(consumers)
}

fn not_a_consumer(value: &Bound<'_, PyAny>) -> PyErr {
    PyTypeError::new_err(format!("consumers must be a consumer or a list of consumers, not {}", type_name(value)))
}

/// The HTTP server that `serve_monitoring` returns. Leaving `with` closes it, but garbage collection does not.
#[pyclass(frozen, module = "cursus_consumer")]
pub(crate) struct MonitoringServer(CommonServer);

#[pymethods]
impl MonitoringServer {
    /// The address as `host:port`, with the port that the system chose for port 0. Also available after close.
    #[getter]
    fn address(&self) -> &str {
        self.0.address()
    }

    /// Stop serving and free the port. Does nothing if the server is closed already, or in a forked child.
    fn close(&self, py: Python<'_>) {
        py.detach(|| self.0.close());
    }

    fn __enter__(slf: Py<Self>) -> Py<Self> {
        slf
    }

    #[pyo3(signature = (*_exception), text_signature = "($self, *exception)")]
    fn __exit__(&self, py: Python<'_>, _exception: &Bound<'_, PyTuple>) {
        self.close(py);
    }

    fn __repr__(&self) -> String {
        format!("<MonitoringServer on {}>", self.address())
    }
}
