//! Forwards the engine's `tracing` events to a language's logger. Nothing is logged until a listener is registered.

use std::cell::Cell;
use std::fmt::{Debug, Write as _};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Once};

use arc_swap::ArcSwapOption;
use cursus_consumer::{Error, ErrorKind, Result};
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id};
use tracing::subscriber::Interest;
use tracing::{Event, Level, Metadata, Subscriber};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt as _};
use tracing_subscriber::registry::{LookupSpan, Registry};

/// The level names, most severe first.
const LEVELS: [(&str, Level); 4] =
    [("error", Level::ERROR), ("warn", Level::WARN), ("info", Level::INFO), ("debug", Level::DEBUG)];

/// A formatted log message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogMessage {
    /// The severity: `error`, `warn`, `info` or `debug`.
    pub level: &'static str,
    /// The log target: `cursus_consumer::` followed by `brokers`, `group`, `reading`, `handlers`, `outage` or `stalled`. These
    /// names are stable.
    pub target: &'static str,
    /// The message, followed by its fields and those of the enclosing spans.
    pub text: String,
    /// Whether the message reports one failed call of a handler or failure callback, unlike a summary, for example.
    pub is_failed_call: bool,
}

impl LogMessage {
    /// Returns true for the warnings that are shown even if the application has configured no logger: those about
    /// handlers, broker outages, and stalled or unfinished work.
    pub fn is_shown_by_default(&self) -> bool {
        const TARGETS: [&str; 3] = ["cursus_consumer::outage", "cursus_consumer::stalled", "cursus_consumer::handlers"];
        self.level == "warn" && TARGETS.contains(&self.target)
    }
}

type Callback = Arc<dyn Fn(LogMessage) + Send + Sync>;

#[derive(Clone)]
struct Listener {
    id: u64,
    level: Level,
    callback: Callback,
}

/// The registered log listeners. Access is lock-free, because a lock held by another thread during a fork would stay
/// locked in the child.
static LISTENERS: ArcSwapOption<Vec<Listener>> = ArcSwapOption::const_empty();

fn update_listeners(update: impl Fn(&mut Vec<Listener>)) {
    LISTENERS.rcu(|before| {
        let mut listeners = before.as_deref().cloned().unwrap_or_default();
        update(&mut listeners);
        Some(Arc::new(listeners))
    });
}

/// Unregisters a log listener when dropped.
#[derive(Debug)]
pub struct ListenerGuard(u64);

impl Drop for ListenerGuard {
    fn drop(&mut self) {
        update_listeners(|listeners| listeners.retain(|listener| listener.id != self.0));
    }
}

/// Calls `callback` for every message at `level` or above, on any thread. The callback must not block or call into this
/// crate.
///
/// # Errors
///
/// [`ErrorKind::InvalidArgument`] unless `level` is `error`, `warn`, `info` or `debug`.
pub fn listen(level: &str, callback: impl Fn(LogMessage) + Send + Sync + 'static) -> Result<ListenerGuard> {
    let Some((_, level)) = LEVELS.iter().find(|(name, _)| *name == level) else {
        let names: Vec<_> = LEVELS.iter().map(|(name, _)| *name).collect();
        let message = format!("invalid log level {level:?}: use one of {}", names.join(", "));
        return Err(Error::new(ErrorKind::InvalidArgument, message));
    };

    static INSTALLED: Once = Once::new();
    INSTALLED.call_once(|| {
        // This fails if the process already has a subscriber, which then receives the events instead.
        let _ = tracing::subscriber::set_global_default(Registry::default().with(ForwardingLayer));
    });

    static NEXT_ID: AtomicU64 = AtomicU64::new(0);
    let id = NEXT_ID.fetch_add(1, Ordering::Relaxed);
    let listener = Listener { id, level: *level, callback: Arc::new(callback) };
    update_listeners(|listeners| listeners.push(listener.clone()));
    Ok(ListenerGuard(id))
}

fn is_enabled(level: &Level) -> bool {
    LISTENERS.load().as_deref().is_some_and(|all| all.iter().any(|listener| *level <= listener.level))
}

/// Detects that this thread's thread-local values are being destroyed. `tracing_subscriber`'s span registry panics if
/// it is used after that, for example when the destructor of a C++ global closes a consumer. Such a thread therefore
/// logs without spans.
struct ThreadExit;

thread_local! {
    static IS_EXITING: Cell<bool> = const { Cell::new(false) };
}

impl ThreadExit {
    /// Creates this thread's `ThreadExit`, whose destructor sets `IS_EXITING`. Call this after using the span registry:
    /// thread-local values are destroyed in the reverse order of their creation, so the flag is then set before the
    /// registry's values are gone.
    fn watch() {
        thread_local!(static GUARD: ThreadExit = const { ThreadExit });
        let _ = GUARD.try_with(|_| ());
    }
}

impl Drop for ThreadExit {
    fn drop(&mut self) {
        IS_EXITING.set(true);
    }
}

/// The layer that formats each event and passes it to the listeners.
struct ForwardingLayer;

/// The formatted fields of a span.
struct SpanFields(String);

impl<S: Subscriber + for<'a> LookupSpan<'a>> Layer<S> for ForwardingLayer {
    fn register_callsite(&self, metadata: &'static Metadata<'static>) -> Interest {
        // Make `tracing` call `enabled` for each event instead of caching the answer, because listeners change at run
        // time. Events are rare, so this costs little.
        let is_ours = metadata.target().starts_with("cursus_consumer");
        if is_ours { Interest::sometimes() } else { Interest::never() }
    }

    fn enabled(&self, metadata: &Metadata<'_>, _: Context<'_, S>) -> bool {
        is_enabled(metadata.level()) && !(metadata.is_span() && IS_EXITING.get())
    }

    fn on_new_span(&self, attributes: &Attributes<'_>, id: &Id, context: Context<'_, S>) {
        ThreadExit::watch();
        let mut text = Formatter::default();
        attributes.record(&mut text);
        if let Some(span) = context.span(id) {
            span.extensions_mut().insert(SpanFields(text.fields));
        }
    }

    fn on_event(&self, event: &Event<'_>, context: Context<'_, S>) {
        let mut text = Formatter::default();
        event.record(&mut text);
        let Formatter { mut message, fields } = text;
        message.push_str(&fields);

        let scope = if IS_EXITING.get() { None } else { context.event_scope(event) };
        ThreadExit::watch();
        if let Some(scope) = scope {
            for span in scope {
                if let Some(SpanFields(fields)) = span.extensions().get() {
                    message.push_str(fields);
                }
            }
        }

        let level = event.metadata().level();
        let target = event.metadata().target();
        let name = LEVELS.iter().find(|(_, known)| known == level).map_or("debug", |(name, _)| name);
        // The engine declares this field without a value, so the text does not show it.
        let is_failed_call = event.metadata().fields().field("failed_call").is_some();
        let line = LogMessage { level: name, target, text: message, is_failed_call };

        let Some(listeners) = LISTENERS.load_full() else { return };
        for listener in listeners.iter().filter(|listener| *level <= listener.level) {
            (listener.callback)(line.clone());
        }
    }
}

/// Formats an event as `message name=value name=value`.
#[derive(Default)]
struct Formatter {
    message: String,
    fields: String,
}

impl Visit for Formatter {
    fn record_str(&mut self, field: &Field, value: &str) {
        self.record_debug(field, &format_args!("{value}"));
    }

    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        let _ = match field.name() {
            "message" => write!(self.message, "{value:?}"),
            name => write!(self.fields, " {name}={value:?}"),
        };
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::channel;
    use std::thread;

    use super::*;

    #[test]
    fn listener_receives_messages_at_its_level_with_span_fields_until_dropped() {
        let (send, received) = channel();
        // A listener also receives what the consumers of other tests log, so keep only this thread's messages.
        let test_thread = thread::current().id();
        let forward = move |line| {
            if thread::current().id() == test_thread {
                send.send(line).unwrap();
            }
        };
        let listening = listen("info", forward).unwrap();
        let span = tracing::info_span!(target: "cursus_consumer", "consumer", topic = %"t", group = Some("g"));
        let log = || {
            span.in_scope(|| {
                tracing::warn!(target: "cursus_consumer::brokers", why = "no answer", "failing");
                tracing::debug!(target: "cursus_consumer::brokers", "too fine");
                tracing::error!(target: "somebody_else", "not ours");
            });
        };
        log();
        assert_eq!(
            received.try_iter().collect::<Vec<_>>(),
            [LogMessage {
                level: "warn",
                target: "cursus_consumer::brokers",
                text: "failing why=no answer topic=t group=g".to_owned(),
                is_failed_call: false,
            }]
        );
        drop(listening);
        log();
        assert!(received.recv().is_err(), "the listener was dropped");
        let error = listen("loud", |_| ()).unwrap_err();
        assert!(error.to_string().contains("error, warn, info, debug"), "{error}");
    }
}
