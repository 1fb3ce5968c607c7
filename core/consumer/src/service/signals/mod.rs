//! Stops consumers on SIGINT and SIGTERM, for Rust programs. The other languages use their own runtimes' signal handling.

#[cfg_attr(unix, path = "unix.rs")]
#[cfg_attr(windows, path = "windows.rs")]
mod platform;

use std::mem;
use std::sync::{Mutex, MutexGuard, PoisonError};

use tokio::time::{Duration, Instant};

use super::own_thread;
use crate::consumer::weak::WeakConsumer;
use crate::{Consumer, Error, ErrorKind, Result, State};
use platform::Signals;

/// Signals within this time of the first count as the same one. A terminal signals the whole process group, and a parent
/// process may forward the signal too.
const REPEAT_WINDOW: Duration = Duration::from_secs(1);

static REGISTRY: Mutex<Registry> = Mutex::new(Registry { is_listening: false, waiting: Vec::new() });

#[derive(Clone, Copy, PartialEq, Eq)]
enum Signal {
    Interrupt,
    Terminate,
}

struct Registry {
    is_listening: bool,
    /// The consumers that the next signal stops.
    waiting: Vec<Registration>,
}

struct Registration {
    consumer: WeakConsumer,
    timeout: Option<Duration>,
}

impl Registration {
    fn open_consumer(&self) -> Option<Consumer> {
        self.consumer.upgrade().filter(|consumer| consumer.state() != State::Closed)
    }
}

impl Consumer {
    /// Makes SIGINT and SIGTERM [`stop`](Self::stop) this consumer with `timeout`. On Windows, the console's events do.
    /// It needs the Cargo feature `signals`, and does not keep the consumer alive. A second call replaces the timeout.
    ///
    /// Signals within a second of the first count as the same one. A later SIGINT ends the process, even if its runtime
    /// is blocked, and a later SIGTERM leaves the stop alone. Once these consumers are closed, both end the process.
    ///
    /// Rust's signal libraries cannot remove a handler, so this call imitates the default action. If other code handles
    /// these signals too, call `stop` from that code instead:
    ///
    /// - Its handlers still receive every signal.
    /// - They keep the process from ending only on Linux, and only if they were installed before the first call of this
    ///   method. The same holds for an ignored signal.
    /// - A child that is forked without `exec` ignores both signals until it resets them.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::Internal`] if the process has run out of threads or files.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(consumer: cursus_consumer::Consumer) -> cursus_consumer::Result<()> {
    /// consumer.stop_on_signals(None)?;
    /// let mut records = consumer.records();
    /// while let Some(record) = records.next().await? {
    ///     println!("{}", record.offset());
    /// }
    /// # Ok(()) }
    /// ```
    pub fn stop_on_signals(&self, timeout: Option<Duration>) -> Result<()> {
        let mut registry = lock_registry();
        if !registry.is_listening {
            start_listening()?;
            registry.is_listening = true;
        }
        registry.waiting.retain(|other| other.consumer.is_alive() && !other.consumer.refers_to(self));
        registry.waiting.push(Registration { consumer: self.downgrade(), timeout });
        Ok(())
    }
}

fn lock_registry() -> MutexGuard<'static, Registry> {
    REGISTRY.lock().unwrap_or_else(PoisonError::into_inner)
}

fn start_listening() -> Result<()> {
    if let Err(error) = own_thread::spawn("cursus-signals", || Signals::install().map(listen)) {
        let message = format!("cannot listen for signals: {error}. Raise the process's limits on threads and files");
        return Err(Error::new(ErrorKind::Internal, message));
    }
    Ok(())
}

async fn listen(mut signals: Signals) {
    let mut stopping: Vec<Registration> = Vec::new();
    let mut stopped_at = None;
    loop {
        let signal = signals.next().await;
        let waiting = mem::take(&mut lock_registry().waiting);
        for registration in waiting {
            if let Some(consumer) = registration.open_consumer() {
                consumer.stop(registration.timeout);
                stopping.push(registration);
                stopped_at = Some(Instant::now());
            }
        }
        if stopped_at.is_some_and(|time| time.elapsed() < REPEAT_WINDOW) {
            continue;
        }

        stopping.retain(|registration| registration.open_consumer().is_some());
        if signal == Signal::Interrupt || stopping.is_empty() {
            signals.act_as_before(signal);
        }
    }
}
