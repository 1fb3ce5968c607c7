//! Stops consumers on SIGINT and SIGTERM, for Rust programs. The other languages use their own runtimes' signal handling.

#[cfg_attr(unix, path = "unix.rs")]
#[cfg_attr(windows, path = "windows.rs")]
mod platform;

use cursus_nonpoison::Mutex;
use tokio::time::{Duration, Instant};

use super::own_thread;
use crate::consumer::weak::WeakConsumer;
use crate::{Consumer, Error, ErrorKind, Result, State, StopSignal};
use platform::Signals;

static REGISTRY: Mutex<Registry> =
    Mutex::new(Registry { is_listening: false, registrations: Vec::new(), stopped_at: None });

struct Registry {
    is_listening: bool,
    registrations: Vec<Registration>,
    /// When a signal last stopped a consumer.
    stopped_at: Option<Instant>,
}

impl Registry {
    /// Registers a consumer, or replaces its timeout. Returns the registration.
    fn add(&mut self, consumer: &Consumer, timeout: Option<Duration>) -> Registration {
        self.remove_closed();
        if self.registrations.is_empty() {
            // If the application's Tokio handled signals first, the listener may have cleared this before it was set.
            platform::forget_arrival();
        }
        // The signal that is stopping the other consumers was meant for the whole program.
        let signal = self.registrations.iter().find_map(|other| other.signal);
        let known = self.registrations.iter_mut().find(|other| other.consumer.refers_to(consumer));
        if let Some(known) = known {
            if known.signal.is_none() {
                known.timeout = timeout;
            }
            return known.clone();
        }
        let registration = Registration { consumer: consumer.downgrade(), timeout, signal };
        self.registrations.push(registration.clone());
        registration
    }

    /// Gives the signal to the open consumers that have had none. Returns the registrations of all open consumers.
    fn mark_signalled(&mut self, signal: StopSignal) -> Vec<Registration> {
        self.remove_closed();
        for registration in &mut self.registrations {
            if registration.signal.is_none() {
                registration.signal = Some(signal);
                self.stopped_at = Some(Instant::now());
            }
        }
        self.registrations.clone()
    }

    /// Whether a signal that has no consumer left to stop must still not end the process.
    fn ignores(&self, signal: StopSignal) -> bool {
        let is_repeat = self.stopped_at.is_some_and(|time| time.elapsed() < StopSignal::REPEAT_WINDOW);
        is_repeat || (signal == StopSignal::Terminate && !self.registrations.is_empty())
    }

    fn remove_closed(&mut self) {
        self.registrations.retain(|registration| registration.open_consumer().is_some());
    }
}

#[derive(Clone)]
struct Registration {
    consumer: WeakConsumer,
    timeout: Option<Duration>,
    signal: Option<StopSignal>,
}

impl Registration {
    fn open_consumer(&self) -> Option<Consumer> {
        self.consumer.upgrade().filter(|consumer| consumer.state() != State::Closed)
    }

    /// Repeating this has no effect. It logs, so the registry must not be locked.
    fn stop_if_signalled(&self) {
        let Some(signal) = self.signal else { return };
        let Some(consumer) = self.consumer.upgrade() else { return };
        consumer.driver().note_stop_signal(signal);
        consumer.stop(self.timeout);
    }
}

impl Consumer {
    /// Makes SIGINT and SIGTERM [`stop`](Self::stop) this consumer with `timeout`. On Windows, the console's events do.
    /// It needs the Cargo feature `signals`, and does not keep the consumer alive. A second call replaces the timeout.
    ///
    /// Signals within a second of the first count as the same one. A later SIGINT ends the process, even if its runtime
    /// is blocked, and a later SIGTERM leaves the stop alone. Once these consumers are closed, both end the process.
    ///
    /// If a signal has stopped another consumer that is still open, this one stops at once.
    /// [`stop_signal`](Self::stop_signal) names the signal.
    ///
    /// Rust's signal libraries cannot remove a handler, so this call imitates the default action. If other code handles
    /// these signals too, call `stop` from that code instead:
    ///
    /// - Its handlers still receive every signal.
    /// - They keep the process from ending only on Linux, and only if they were installed before the first call of this
    ///   method. The same holds for an ignored signal.
    /// - A child that is forked without `exec` ignores both signals until it resets them.
    ///
    /// # Child processes
    ///
    /// A signal for the whole process group also ends the child processes of your handlers. Those calls fail after the
    /// [stop](Self::stop), so their records are redelivered, unless you make that error permanent. A run with neither a
    /// dead-letter topic nor a failure callback then fails.
    ///
    /// In a run without retries, such a record becomes a dead letter if its call fails before the consumer learns of
    /// the signal. With this method that is rare, except on Windows or under a supervisor that signals the children
    /// first.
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
    ///     consumer.ack(&record)?;
    /// }
    /// # Ok(()) }
    /// ```
    pub fn stop_on_signals(&self, timeout: Option<Duration>) -> Result<()> {
        let mut registry = REGISTRY.lock();
        if !registry.is_listening {
            start_listening()?;
            registry.is_listening = true;
        }
        let registration = registry.add(self, timeout);
        self.shared().before_failure.get_or_init(|| stop_if_signal_arrived);
        drop(registry);

        registration.stop_if_signalled();
        Ok(())
    }
}

fn start_listening() -> Result<()> {
    if let Err(error) = own_thread::spawn("cursus-signals", || Signals::install().map(listen)) {
        let message = format!("cannot listen for signals: {error}. Raise the process's limits on threads and files");
        return Err(Error::new(ErrorKind::Internal, message));
    }
    Ok(())
}

async fn listen(mut signals: Signals) {
    loop {
        let signal = signals.next().await;
        stop_consumers(signal);
        platform::forget_arrival();
        let is_ignored = REGISTRY.lock().ignores(signal);
        if !is_ignored {
            signals.act_as_before(signal);
        }
    }
}

/// Acts on a signal ahead of the listener. One that was sent to the whole process group has also ended the handlers'
/// child processes, and the run must not give up their records.
fn stop_if_signal_arrived() {
    if let Some(signal) = platform::arrived_signal() {
        stop_consumers(signal);
    }
}

fn stop_consumers(signal: StopSignal) {
    let registrations = REGISTRY.lock().mark_signalled(signal);
    for registration in &registrations {
        registration.stop_if_signalled();
    }
}
