//! Captures the warnings that an application sees without configuring its logging, and the hints about reading.

use std::cell::RefCell;
use std::fmt::Debug;
use std::sync::Once;

use tracing::{Event, Level, Metadata, field::Field};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};
use tracing_subscriber::registry::Registry;

thread_local! {
    /// A scene runs on one thread.
    static LINES: RefCell<Vec<String>> = RefCell::default();
    static HINTS: RefCell<Vec<String>> = RefCell::default();
    static HANDLER_LINES: RefCell<Vec<String>> = RefCell::default();
}

pub(crate) struct Warnings;

impl Warnings {
    pub(crate) fn capture() -> Self {
        static INSTALL: Once = Once::new();
        INSTALL.call_once(|| {
            tracing::subscriber::set_global_default(Registry::default().with(Self)).unwrap();
            // Another scene may have reached a warning just before the subscriber took effect, which disables it.
            tracing::callsite::rebuild_interest_cache();
        });
        LINES.take();
        HINTS.take();
        HANDLER_LINES.take();
        Self
    }

    pub(crate) fn containing(&self, text: &str) -> Vec<String> {
        LINES.with_borrow(|lines| lines.iter().filter(|line| line.contains(text)).cloned().collect())
    }

    /// The informational messages of `cursus_consumer::reading` that contain this text.
    pub(crate) fn hints_containing(&self, text: &str) -> Vec<String> {
        HINTS.with_borrow(|lines| lines.iter().filter(|line| line.contains(text)).cloned().collect())
    }

    /// The warnings of `cursus_consumer::handlers` that contain this text. The other methods leave those out.
    pub(crate) fn of_handlers(&self, text: &str) -> Vec<String> {
        HANDLER_LINES.with_borrow(|lines| lines.iter().filter(|line| line.contains(text)).cloned().collect())
    }

    /// Checks that there is exactly one warning, and that it has all these parts.
    #[track_caller]
    pub(crate) fn assert_one(&self, parts: &[&str]) {
        let lines = self.containing("");
        assert!(lines.len() == 1 && parts.iter().all(|part| lines[0].contains(part)), "{lines:?}");
    }

    #[track_caller]
    pub(crate) fn assert_none(&self) {
        assert_eq!(self.containing(""), Vec::<String>::new());
    }
}

impl Layer<Registry> for Warnings {
    fn enabled(&self, metadata: &Metadata<'_>, _: Context<'_, Registry>) -> bool {
        matches!(
            (*metadata.level(), metadata.target()),
            (Level::WARN, "cursus_consumer::stalled" | "cursus_consumer::outage" | "cursus_consumer::handlers")
                | (Level::INFO, "cursus_consumer::reading")
        )
    }

    fn on_event(&self, event: &Event<'_>, _: Context<'_, Registry>) {
        let captured = match event.metadata().target() {
            "cursus_consumer::reading" => &HINTS,
            "cursus_consumer::handlers" => &HANDLER_LINES,
            _ => &LINES,
        };
        event.record(&mut |_: &Field, value: &dyn Debug| {
            captured.with_borrow_mut(|lines| lines.push(format!("{value:?}")));
        });
    }
}
