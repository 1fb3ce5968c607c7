//! Turns SIGINT and SIGTERM, or the console's events, into exit statuses.

use std::io;

use cursus_consumer::StopSignal;
use futures_util::stream::{self, BoxStream, StreamExt};
use tokio::sync::oneshot;
use tokio::time::{Duration, Instant, timeout, timeout_at};

use crate::Signals;

const INTERRUPTED: u8 = 128 + 2;
/// A close takes less time than this, so the command must be blocked on standard error.
const EXIT_TIMEOUT: Duration = Duration::from_secs(15);

/// Returns the exit status of the first signal. A second signal ends the process at once.
pub(crate) fn listen(signals: Signals) -> io::Result<oneshot::Receiver<u8>> {
    let mut statuses = statuses(signals)?;
    let (sender, receiver) = oneshot::channel();
    tokio::spawn(async move {
        let Some(first) = statuses.next().await else { return };
        let _ = sender.send(first);
        let end_of_repeats = Instant::now() + StopSignal::REPEAT_WINDOW;
        while let Ok(Some(_)) = timeout_at(end_of_repeats, statuses.next()).await {}
        let second = timeout(EXIT_TIMEOUT, statuses.next()).await.unwrap_or_default();
        // Unlike `process::exit`, this runs none of the host's exit handlers, which expect the main thread.
        signal_hook::low_level::exit(second.unwrap_or(first).into());
    });
    Ok(receiver)
}

#[cfg(unix)]
fn statuses(signals: Signals) -> io::Result<BoxStream<'static, u8>> {
    use tokio::signal::unix::{SignalKind, signal};

    const TERMINATED: u8 = 128 + 15;

    let mut terminate = signal(SignalKind::terminate())?;
    let terminations = stream::poll_fn(move |cx| terminate.poll_recv(cx)).map(|()| TERMINATED);
    if matches!(signals, Signals::TerminationOnly) {
        return Ok(terminations.boxed());
    }
    let mut interrupt = signal(SignalKind::interrupt())?;
    let interrupts = stream::poll_fn(move |cx| interrupt.poll_recv(cx)).map(|()| INTERRUPTED);
    Ok(stream::select(terminations, interrupts).boxed())
}

#[cfg(windows)]
fn statuses(_signals: Signals) -> io::Result<BoxStream<'static, u8>> {
    let mut ctrl_c = tokio::signal::windows::ctrl_c()?;
    let mut ctrl_break = tokio::signal::windows::ctrl_break()?;
    let interrupts = stream::poll_fn(move |cx| ctrl_c.poll_recv(cx));
    let breaks = stream::poll_fn(move |cx| ctrl_break.poll_recv(cx));
    Ok(stream::select(interrupts, breaks).map(|()| INTERRUPTED).boxed())
}
