//! `cursus_health_t`.

use std::ffi::CString;

use cursus_c_pointers::{Out, Required as _, Text, text};

use crate::consumer::cursus_consumer_t;
use crate::dispatch::logging;
use crate::values::errors::{cursus_error_t, ffi_result};

/// A snapshot of a consumer's liveness and readiness. The caller must free it.
pub struct cursus_health_t {
    live: bool,
    ready: bool,
    reason: Option<CString>,
}

/// Check the consumer's health. Sends no request, and also works after close. The caller must free the result.
///
/// While every thread of a run is in an abandoned call, this also delivers the queued messages to the log callback.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_health(
    consumer: Option<&cursus_consumer_t>,
    health: Out<'_, Option<Box<cursus_health_t>>>,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| {
        let health = health.cleared("health")?;
        let consumer = consumer.required("consumer")?.client().consumer()?;
        let report = consumer.health();
        if consumer.driver().is_out_of_threads()
            && let Some(log) = logging::current()
        {
            log.flush();
        }
        let reason = report.reason.as_deref().map(text);
        health.put(Some(Box::new(cursus_health_t { live: report.live, ready: report.ready, reason })));
        Ok(())
    })
}

/// Return whether the consumer is live. It is not after a fatal error or close, or while the application has neither
/// polled nor finished a handler call for longer than `max_poll_interval_ms`.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_health_live(health: Option<&cursus_health_t>) -> bool {
    health.is_some_and(|health| health.live)
}

/// Return true if the consumer is live, has had its first assignment, is not stopping, and can use its brokers.
/// Return false while a record has waited for its handler or acknowledgement for longer than "max_poll_interval_ms".
#[unsafe(no_mangle)]
pub extern "C" fn cursus_health_ready(health: Option<&cursus_health_t>) -> bool {
    health.is_some_and(|health| health.ready)
}

/// Return why the consumer is not ready, or NULL if it is ready. The string is valid until the snapshot is freed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_health_reason(health: Option<&cursus_health_t>) -> Text<'_> {
    health.and_then(|health| health.reason.as_deref()).map_or(Text::NULL, Text::new)
}

/// Free a health snapshot. NULL is allowed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_health_free(health: Option<Box<cursus_health_t>>) {
    drop(health);
}
