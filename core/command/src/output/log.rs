//! Prints the library's default warnings like the command's own messages.

use std::cell::Cell;
use std::fmt::{Debug, Write};
use std::pin::pin;

use tokio::{runtime, sync::mpsc};
use tracing::dispatcher::{self, DefaultGuard, Dispatch};
use tracing::{Event, Level, Subscriber, field::Field};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};
use tracing_subscriber::{Registry, filter::Targets};

use super::report;
use crate::arguments::Action;

const MAX_QUEUED: usize = 1000;

thread_local! {
    /// Keeps the log installed on one of the runtime's threads.
    static INSTALLED: Cell<Option<DefaultGuard>> = const { Cell::new(None) };
}

/// A queue of messages. The engine's threads must not write them, because a full pipe would stop the heartbeats.
pub(crate) struct Log {
    messages: mpsc::Receiver<String>,
    _installed: DefaultGuard,
}

impl Log {
    /// Takes the messages of this thread and of the runtime's. A package may already have set the global subscriber.
    pub(crate) fn install(action: &Action, runtime: &mut runtime::Builder) -> Self {
        let targets = Targets::new()
            .with_target("cursus_consumer::stalled", Level::WARN)
            .with_target("cursus_consumer::handlers", Level::WARN);
        let targets = match action {
            // `Progress` reports outages sooner than the library, and also reports the recovery.
            Action::Print | Action::DeadLetters => targets.with_target("cursus_consumer::end", Level::INFO),
            _ => targets.with_target("cursus_consumer::outage", Level::WARN),
        };
        let (sender, messages) = mpsc::channel(MAX_QUEUED);
        let dispatch = Dispatch::new(Registry::default().with(QueueLayer(sender)).with(targets));
        let installed = dispatcher::set_default(&dispatch);
        runtime.on_thread_start(move || INSTALLED.set(Some(dispatcher::set_default(&dispatch))));
        runtime.on_thread_stop(|| INSTALLED.set(None));
        Self { messages, _installed: installed }
    }

    /// Awaits `work`, and prints the messages that are logged until it ends.
    pub(crate) async fn report_during<T>(&mut self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        let result = loop {
            tokio::select! {
                Some(message) = self.messages.recv() => report(&message),
                result = &mut work => break result,
            }
        };
        while let Ok(message) = self.messages.try_recv() {
            report(&message);
        }
        result
    }
}

struct QueueLayer(mpsc::Sender<String>);

impl<S: Subscriber> Layer<S> for QueueLayer {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut line = String::new();
        event.record(&mut |field: &Field, value: &dyn Debug| {
            if field.name() == "message" {
                line.insert_str(0, &format!("{value:?}"));
            } else {
                let _ = write!(line, " {field}={value:?}");
            }
        });
        let _ = self.0.try_send(line);
    }
}
