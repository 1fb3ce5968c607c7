//! Who carries a command out, when and where, and what comes of it.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use cursus_wire::command::Isolation;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::quote::quote;
use crate::shared::Shared;
use crate::state::layout::Layout;
use crate::state::log::Slices;
use crate::state::topics::Shelf;
use crate::state::{At, Endpoint, State};

/// Why a command isn't carried out.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Refused {
    /// What is said behind `ERROR: `.
    pub(super) text: String,
    /// A paused broker whose answer is awaited before that is said.
    pub(super) awaits: Option<usize>,
}

impl Refused {
    /// The same as a part of another text.
    pub(super) fn within(self, text: impl FnOnce(&str) -> String) -> Self {
        Self { text: text(&self.text), ..self }
    }

    /// The same as the reason of an error.
    pub(super) fn because(self, code: &str) -> Self {
        self.within(|reason| format!("{code} reason={}", quote(reason)))
    }
}

/// Whatever else says why. The broker's texts are its displays.
impl<T: fmt::Display> From<T> for Refused {
    fn from(why: T) -> Self {
        Self { text: why.to_string(), awaits: None }
    }
}

/// The reply's text, or why there is none.
pub(crate) type Said = Result<String, Refused>;

/// What to do once a request was carried out.
#[derive(Debug)]
pub(crate) enum Answer {
    Text(String),
    /// Reply with a text and close the connection.
    Last(String),
    /// Reply with a batch: its head, and the records behind it.
    Records(BytesMut, Slices),
    /// The connection belongs to a stream from here on.
    Stream(StreamRequest),
    /// Send each of these in order; nothing if the list is empty.
    Several(Vec<Answer>),
    /// Close the connection without a reply.
    Hangup,
}

/// A stream that was accepted.
#[derive(Debug)]
pub(crate) struct StreamRequest {
    pub(crate) topic: String,
    pub(crate) partition: u32,
    pub(crate) group: String,
    pub(crate) shelf: Arc<Shelf>,
    pub(crate) start: u64,
    pub(crate) batch: u32,
    pub(crate) isolation: Isolation,
}

impl From<Said> for Answer {
    fn from(said: Said) -> Self {
        Self::Text(said.unwrap_or_else(|Refused { text, .. }| format!("ERROR: {text}")))
    }
}

/// What the broker remembers of a connection.
#[derive(Debug, Default)]
pub(crate) struct Session {
    /// The cursors of CONSUME, by topic and partition, and on Wire v2 also by group, member and generation.
    pub(super) cursors: BTreeMap<String, u64>,
    /// Whether errors carry class and retryable.
    pub(crate) structured: bool,
    /// Who speaks on it, once that is proved.
    pub(crate) principal: Option<String>,
}

/// Where a client should have gone instead with this group; nothing where it is right here.
pub(super) fn check_coordinator(state: &State, at: At, group: &str) -> Result<(), String> {
    if !state.is_cluster() {
        return Ok(());
    }
    // Of a classic group it says that there is none, once it knows the other brokers.
    if state.is_starting(at) || state.is_recovering(at) && state.subscriptions.has(group) {
        return Err("coordinator_not_available".to_owned());
    }
    let coordinator = state.coordinator(group);
    if coordinator == at.broker {
        return Ok(());
    }
    let Endpoint { host, port } = state.endpoint(coordinator);
    Err(format!("NOT_COORDINATOR host={host} port={port}"))
}

/// Whether a command about this group and topic is right here: one group, one topic.
pub(super) fn check_group(state: &State, at: At, group: &str, topic: &str) -> Result<(), Refused> {
    check_coordinator(state, at, group)?;
    if state.is_recovering(at) {
        return Err(format!("group_not_found group={group}").into());
    }
    Ok(state.groups.check_topic(group, topic)?)
}

/// Who carries a request out that may have to wait.
pub(crate) struct Context<'a> {
    pub(crate) shared: &'a Arc<Shared>,
    pub(crate) broker: usize,
    /// The broker is about to stop: don't wait for anything any more.
    pub(crate) drain: &'a CancellationToken,
}

impl Context<'_> {
    pub(crate) fn layout(&self) -> Layout {
        Layout::of(&self.shared.options)
    }

    pub(super) fn at(&self) -> At {
        At { broker: self.broker, now: self.shared.clock.now() }
    }

    /// Carries something out. Where that needs a paused broker it waits for it, for as long as the others do until they
    /// replace one.
    pub(super) async fn carry_out<T>(
        &self,
        mut act: impl FnMut(&mut State, At) -> Result<T, Refused>,
    ) -> Result<T, Refused> {
        let until = self.shared.clock.now() + self.shared.options.leader_election;
        loop {
            // First the mark, then the look: a change in between is seen at the next turn.
            let mut changes = self.shared.watch();
            let done = self.shared.change(|state| act(state, self.at()));
            let Err(Refused { awaits: Some(broker), .. }) = done else { return done };
            let resumed = async {
                while self.shared.read(|state| state.is_paused(broker)) {
                    // The sender lives as long as `self`.
                    let _ = changes.changed().await;
                }
            };
            tokio::select! {
                biased;
                () = self.drain.cancelled() => return done,
                () = resumed => {}
                () = self.shared.clock.sleep_until(until) => return done,
            }
        }
    }

    /// Waits; not while the broker stops. Whether it did.
    pub(super) async fn pause(&self, duration: Duration) -> bool {
        self.pause_until(self.shared.clock.now() + duration).await
    }

    pub(super) async fn pause_until(&self, when: Instant) -> bool {
        tokio::select! {
            biased;
            () = self.drain.cancelled() => false,
            () = self.shared.clock.sleep_until(when) => true,
        }
    }

    /// Looks every 100 ms, at most `times` times, until a topic is there, as writers do.
    pub(super) async fn await_topic(&self, topic: &str, times: u32) -> Result<(), String> {
        for round in 0..=times {
            if self.shared.read(|state| state.topic(topic, self.at()).is_some()) {
                return Ok(());
            }
            if round == times || !self.pause(Duration::from_millis(100)).await {
                break;
            }
        }
        Err(format!("topic_not_found topic={topic}"))
    }
}
