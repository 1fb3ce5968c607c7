//! `cursus_monitoring_server_t`.

use std::ffi::CString;

use cursus_bindings_common::MonitoringServer;
use cursus_c_pointers::{Array, Count, Out, Required as _, Text, text};

use crate::consumer::cursus_consumer_t;
use crate::values::errors::{cursus_error_t, ffi_result, or_on_panic};

/// An HTTP server for health checks and metrics. It serves until it is closed or freed.
pub struct cursus_monitoring_server_t {
    server: MonitoringServer,
    address: CString,
}

/// Serve /livez, /readyz, /metrics, /stats and a status page at / for `count` consumers, in the background. The caller
/// must free the server.
///
/// `address` is "host:port", such as "127.0.0.1:8000", or "0.0.0.0:8000" for every interface. Port 0 selects a free
/// port. A consumer may be freed before the server, and then counts as closed. A forked child does not keep the port.
/// If a server of this process has the address, and all its consumers have closed, this call closes that server.
///
/// Fails with `CURSUS_ERR_INVALID_ARGUMENT` if the address is invalid or taken, or if `count` is 0. On failure,
/// `*server` is NULL.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_serve_monitoring<'a>(
    consumers: Array<'a, Option<&cursus_consumer_t>>,
    count: Count<'a>,
    address: Text<'_>,
    server: Out<'_, Option<Box<cursus_monitoring_server_t>>>,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| {
        let output = server.cleared("server")?;
        let mut clients = Vec::new();
        for (i, consumer) in consumers.required(count, "consumers")?.iter().enumerate() {
            clients.push(consumer.required(&format!("consumers[{i}]"))?.client());
        }
        let server = MonitoringServer::start(&clients, address.required("address")?)?;
        let address = text(server.address());
        output.put(Some(Box::new(cursus_monitoring_server_t { server, address })));
        Ok(())
    })
}

/// Return the server's "host:port", with the real port after port 0. The string is valid until `server` is freed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_monitoring_server_address(server: Option<&cursus_monitoring_server_t>) -> Text<'_> {
    server.map_or(Text::NULL, |server| Text::new(&server.address))
}

/// Stop serving, and block briefly until the port is free. This is idempotent and thread-safe. It does nothing for
/// NULL and in a forked child.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_monitoring_server_close(server: Option<&cursus_monitoring_server_t>) {
    let Some(server) = server else { return };
    or_on_panic((), || server.server.close());
}

/// Close and free a server. NULL is allowed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_monitoring_server_free(server: Option<Box<cursus_monitoring_server_t>>) {
    cursus_monitoring_server_close(server.as_deref());
    or_on_panic((), || drop(server));
}
