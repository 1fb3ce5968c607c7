//! What the engine tells of itself, for a language's own logger. Nothing is told before somebody listens.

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

/// The levels, by the names that loggers have for them, the gravest first.
const LEVELS: [(&str, Level); 4] =
    [("error", Level::ERROR), ("warn", Level::WARN), ("info", Level::INFO), ("debug", Level::DEBUG)];

/// What is told.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Line {
    /// How grave it is: `error`, `warn`, `info` or `debug`.
    pub level: &'static str,
    /// The log target: `cursus_consumer::brokers`, `group`, `reading`, `outage` or `stalled`. These names are stable.
    pub target: &'static str,
    /// What has happened, and whose it is.
    pub text: String,
}

impl Line {
    /// Whether the line is shown even if no logger is configured: no broker is usable, or an unacknowledged record blocks commits.
    pub fn is_shown_by_default(&self) -> bool {
        self.level == "warn" && matches!(self.target, "cursus_consumer::outage" | "cursus_consumer::stalled")
    }
}

type Tell = Arc<dyn Fn(Line) + Send + Sync>;

#[derive(Clone)]
struct Listener {
    id: u64,
    level: Level,
    tell: Tell,
}

/// No lock guards this: what is logged while another thread forks would leave it held in the child for ever.
static LISTENERS: ArcSwapOption<Vec<Listener>> = ArcSwapOption::const_empty();

fn change(change: impl Fn(&mut Vec<Listener>)) {
    LISTENERS.rcu(|before| {
        let mut listeners = before.as_deref().cloned().unwrap_or_default();
        change(&mut listeners);
        Some(Arc::new(listeners))
    });
}

/// Somebody who listens, until this is dropped.
#[derive(Debug)]
pub struct Listening(u64);

impl Drop for Listening {
    fn drop(&mut self) {
        change(|listeners| listeners.retain(|listener| listener.id != self.0));
    }
}

/// From now on `tell` is called with whatever is at least as grave as `level`, on any thread. It returns at once, and calls nothing of
/// this crate.
///
/// Errors: [`ErrorKind::InvalidArgument`] for another level than `error`, `warn`, `info` and `debug`.
pub fn listen(level: &str, tell: impl Fn(Line) + Send + Sync + 'static) -> Result<Listening> {
    let Some((_, level)) = LEVELS.iter().find(|(name, _)| *name == level) else {
        let names: Vec<_> = LEVELS.iter().map(|(name, _)| *name).collect();
        let message = format!("level={level:?} is not accepted: it is one of {}", names.join(", "));
        return Err(Error::new(ErrorKind::InvalidArgument, message));
    };
    static INSTALLED: Once = Once::new();
    INSTALLED.call_once(|| {
        // It fails where the process has one already, which hears of all this by itself.
        let _ = tracing::subscriber::set_global_default(Registry::default().with(Lines));
    });
    static LAST: AtomicU64 = AtomicU64::new(0);
    let id = LAST.fetch_add(1, Ordering::Relaxed);
    let listener = Listener { id, level: *level, tell: Arc::new(tell) };
    change(|listeners| listeners.push(listener.clone()));
    Ok(Listening(id))
}

fn is_heard(level: &Level) -> bool {
    LISTENERS.load().as_deref().is_some_and(|all| all.iter().any(|listener| *level <= listener.level))
}

/// Detects that this thread's thread-local values are being destroyed. The registry of spans panics if it is used after that, which
/// the destructor of a C++ global could cause. Such a thread logs without spans.
struct ThreadExit;

thread_local! {
    static IS_EXITING: Cell<bool> = const { Cell::new(false) };
}

impl ThreadExit {
    /// Call this after using the registry: thread-local values are destroyed in the reverse order of their creation.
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

/// Makes a line of each event.
struct Lines;

/// What a span says of itself, as text.
struct Said(String);

impl<S: Subscriber + for<'a> LookupSpan<'a>> Layer<S> for Lines {
    fn register_callsite(&self, metadata: &'static Metadata<'static>) -> Interest {
        // Who listens changes, and the events here are rare.
        let is_ours = metadata.target().starts_with("cursus_consumer");
        if is_ours { Interest::sometimes() } else { Interest::never() }
    }

    fn enabled(&self, metadata: &Metadata<'_>, _: Context<'_, S>) -> bool {
        is_heard(metadata.level()) && !(metadata.is_span() && IS_EXITING.get())
    }

    fn on_new_span(&self, attributes: &Attributes<'_>, id: &Id, context: Context<'_, S>) {
        ThreadExit::watch();
        let mut text = Text::default();
        attributes.record(&mut text);
        if let Some(span) = context.span(id) {
            span.extensions_mut().insert(Said(text.fields));
        }
    }

    fn on_event(&self, event: &Event<'_>, context: Context<'_, S>) {
        let mut text = Text::default();
        event.record(&mut text);
        let Text { mut message, fields } = text;
        message.push_str(&fields);
        let scope = if IS_EXITING.get() { None } else { context.event_scope(event) };
        ThreadExit::watch();
        for span in scope.into_iter().flatten() {
            if let Some(Said(said)) = span.extensions().get() {
                message.push_str(said);
            }
        }
        let (level, target) = (event.metadata().level(), event.metadata().target());
        let name = LEVELS.iter().find(|(_, known)| known == level).map_or("debug", |(name, _)| name);
        let line = Line { level: name, target, text: message };
        let listeners = LISTENERS.load_full();
        for listener in listeners.iter().flat_map(|all| all.iter()).filter(|listener| *level <= listener.level) {
            (listener.tell)(line.clone());
        }
    }
}

/// `message name=value name=value`
#[derive(Default)]
struct Text {
    message: String,
    fields: String,
}

impl Visit for Text {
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

    use super::*;

    #[test]
    fn who_listens_hears_what_is_grave_enough_with_whose_it_is_until_it_goes() {
        let (send, heard) = channel();
        let listening = listen("info", move |line| send.send(line).unwrap()).unwrap();
        let span = tracing::info_span!(target: "cursus_consumer", "consumer", topic = %"t", group = Some("g"));
        let say = || {
            span.in_scope(|| {
                tracing::warn!(target: "cursus_consumer::brokers", why = "no answer", "failing");
                tracing::debug!(target: "cursus_consumer::brokers", "too fine");
                tracing::error!(target: "somebody_else", "not ours");
            });
        };
        say();
        assert_eq!(
            heard.try_iter().collect::<Vec<_>>(),
            [Line {
                level: "warn",
                target: "cursus_consumer::brokers",
                text: "failing why=no answer topic=t group=g".to_owned()
            }]
        );
        drop(listening);
        say();
        assert!(heard.recv().is_err(), "it was let go of");
        let error = listen("loud", |_| ()).unwrap_err();
        assert!(error.to_string().contains("error, warn, info, debug"), "{error}");
    }
}
