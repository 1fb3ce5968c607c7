//! Prints the library's default warnings like the command's own messages.

use std::fmt::{Debug, Write};
use std::pin::pin;

use tokio::sync::mpsc;
use tracing::{Event, Level, Subscriber, field::Field};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};
use tracing_subscriber::{Registry, filter::Targets};

use super::report;
use crate::arguments::Action;

const MAX_QUEUED: usize = 1000;

/// A queue of messages. The engine's threads must not write them, because a full pipe would stop the heartbeats.
pub(crate) struct Log(mpsc::Receiver<String>);

impl Log {
    pub(crate) fn install(action: &Action) -> Self {
        let targets = Targets::new()
            .with_target("cursus_consumer::stalled", Level::WARN)
            .with_target("cursus_consumer::handlers", Level::WARN);
        let targets = match action {
            // `Progress` reports outages sooner than the library, and also reports the recovery.
            Action::Print | Action::DeadLetters => targets.with_target("cursus_consumer::end", Level::INFO),
            _ => targets.with_target("cursus_consumer::outage", Level::WARN),
        };
        let (sender, receiver) = mpsc::channel(MAX_QUEUED);
        // This fails if the host has a subscriber, which then gets the messages.
        let _ = tracing::subscriber::set_global_default(Registry::default().with(QueueLayer(sender)).with(targets));
        Self(receiver)
    }

    /// Awaits `work`, and prints the messages that are logged until it ends.
    pub(crate) async fn report_during<T>(&mut self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        let result = loop {
            tokio::select! {
                Some(message) = self.0.recv() => report(&message),
                result = &mut work => break result,
            }
        };
        while let Ok(message) = self.0.try_recv() {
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
