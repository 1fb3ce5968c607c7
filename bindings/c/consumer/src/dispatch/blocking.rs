//! Blocking waits on an application thread.

use std::pin::pin;

use cursus_bindings_common::future::blocking::block_until;
use cursus_bindings_common::timeout::Deadline;
use futures_util::future::{Either, select};

use super::logging;

/// Blocks on a future until the deadline. Queued log messages are passed to the log callback during the wait, because
/// they may explain why the call is stalled.
pub(crate) fn wait<F: Future<Output: Send> + Send>(future: F, deadline: Deadline) -> Option<F::Output> {
    let Some(log) = logging::current() else { return block_until(future, deadline) };
    let mut future = pin!(future);
    loop {
        let arrived = pin!(log.arrived());
        log.flush();
        match block_until(select(future.as_mut(), arrived), deadline)? {
            Either::Left((output, _)) => return Some(output),
            Either::Right(_) => {}
        }
    }
}
