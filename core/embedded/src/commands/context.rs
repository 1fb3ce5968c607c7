//! The context in which command handlers run, and their result types.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use cursus_wire::command::Isolation;
use cursus_wire::cooperative::Token;
use cursus_wire::quote;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::shared::Shared;
use crate::state::groups::Caller;
use crate::state::topics::{Layout, PartitionLog, Slices};
use crate::state::{At, Endpoint, State};

/// A command's error.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Refused {
    /// The reply text after `ERROR: `.
    pub(super) text: String,
    /// The index of a paused broker that the command needs. The command is retried if that broker resumes within the
    /// leader election time; otherwise the error is sent.
    pub(super) awaits: Option<usize>,
}

impl Refused {
    /// Rewrites the error's text with the function `text`, for example to add a prefix.
    pub(super) fn within(self, text: impl FnOnce(&str) -> String) -> Self {
        Self { text: text(&self.text), ..self }
    }

    /// Wraps the error as the `reason` of another error code.
    pub(super) fn because(self, code: &str) -> Self {
        self.within(|reason| format!("{code} reason={}", quote(reason)))
    }
}

/// Converts any value whose `Display` output is a broker error text.
impl<T: fmt::Display> From<T> for Refused {
    fn from(why: T) -> Self {
        Self { text: why.to_string(), awaits: None }
    }
}

/// The result of a command with a text reply.
pub(crate) type TextResult = Result<String, Refused>;

/// A command handler's instruction to the connection: what to do now that the request has been executed.
#[derive(Debug)]
pub(crate) enum Answer {
    Text(String),
    /// Reply with a text and close the connection.
    Last(String),
    /// Reply with a batch header and its records.
    Records(BytesMut, Slices),
    /// Dedicate the connection to a stream.
    Stream(StreamRequest),
    /// Send several replies in order, or nothing if the list is empty.
    Several(Vec<Answer>),
    /// Close the connection without a reply.
    Hangup,
}

/// The parameters of a STREAM request that the broker has accepted.
#[derive(Debug)]
pub(crate) struct StreamRequest {
    pub(crate) topic: String,
    pub(crate) partition: u32,
    pub(crate) group: String,
    pub(crate) token: Option<Token>,
    pub(crate) log_handle: Arc<PartitionLog>,
    pub(crate) start: u64,
    pub(crate) batch: u32,
    pub(crate) isolation: Isolation,
}

impl From<TextResult> for Answer {
    fn from(result: TextResult) -> Self {
        Self::Text(result.unwrap_or_else(|Refused { text, .. }| format!("ERROR: {text}")))
    }
}

/// Per-connection state.
#[derive(Debug, Default)]
pub(crate) struct Session {
    /// The offset at which this connection's next CONSUME continues, per topic and partition. On Wire v2 the key also
    /// has the group, and either the member and generation or, in a cooperative group, the ownership token.
    pub(super) cursors: BTreeMap<String, u64>,
    /// Whether the client negotiated structured errors, which have the `class=` and `retryable=` fields.
    pub(crate) structured: bool,
    /// The authenticated principal.
    pub(crate) principal: Option<String>,
}

/// Fails with a redirect unless this broker coordinates the group.
pub(super) fn check_coordinator(state: &State, at: At, group: &str) -> Result<(), String> {
    if !state.is_cluster() {
        return Ok(());
    }
    // In the first half of its recovery after a restart, a broker returns `coordinator_not_available` for every group.
    // In the second half it does so only for subscription groups; `check_group` reports other groups as not found.
    if state.is_starting(at) || (state.is_recovering(at) && state.subscriptions.has(group)) {
        return Err("coordinator_not_available".to_owned());
    }
    let coordinator = state.coordinator(group);
    if coordinator == at.broker {
        return Ok(());
    }
    let Endpoint { host, port } = state.endpoint(coordinator);
    Err(format!("NOT_COORDINATOR host={host} port={port}"))
}

/// Checks that this broker coordinates the group and that the group is bound to this topic.
pub(super) fn check_group(state: &State, at: At, group: &str, topic: &str) -> Result<(), Refused> {
    check_coordinator(state, at, group)?;
    if state.is_recovering(at) {
        return Err(format!("group_not_found group={group}").into());
    }
    Ok(state.groups.check_topic(group, topic)?)
}

/// Checks that the caller owns a partition of a topic that has passed [`check_group`]. Wire v2 names the topic in the
/// error.
pub(super) fn check_topic_owner(state: &State, caller: Caller<'_>, topic: &str, partition: u32) -> Result<(), String> {
    state.groups.check_topic_owner(caller, topic, partition).map_err(|refusal| {
        let text = refusal.to_string();
        match text.strip_prefix("NOT_OWNER ") {
            Some(fields) if state.options.is_v2() => format!("NOT_OWNER topic={topic} {fields}"),
            _ => text,
        }
    })
}

/// The broker on which a request executes.
pub(crate) struct Context<'a> {
    pub(crate) shared: &'a Arc<Shared>,
    pub(crate) broker: usize,
    /// Cancelled when the broker starts to shut down, which ends all waits.
    pub(crate) drain: &'a CancellationToken,
}

impl Context<'_> {
    pub(crate) fn layout(&self) -> Layout {
        Layout::of(&self.shared.options)
    }

    pub(super) fn at(&self) -> At {
        At { broker: self.broker, now: self.shared.clock.now() }
    }

    /// Runs a command handler on the cluster's state. If the handler fails because a broker that it needs is paused,
    /// waits up to `leader_election` for that broker to resume, and then runs the handler again.
    pub(super) async fn execute<T>(
        &self,
        mut act: impl FnMut(&mut State, At) -> Result<T, Refused>,
    ) -> Result<T, Refused> {
        let until = self.shared.clock.now() + self.shared.options.leader_election;
        loop {
            // Start watching for state changes before running the handler, so that none is missed.
            let mut changes = self.shared.watch();
            let done = self.shared.change(|state| act(state, self.at()));
            let Err(Refused { awaits: Some(broker), .. }) = done else { return done };
            let resumed = async {
                while self.shared.read(|state| state.is_paused(broker)) {
                    // This cannot fail, because `self.shared` owns the sender.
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

    /// Sleeps for `duration`. Returns false if a shutdown interrupts the sleep.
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

    /// Waits for a topic to appear, retrying `times` times at 100 ms intervals, as the broker does for publishes.
    pub(super) async fn await_topic(&self, topic: &str, times: u32) -> Result<(), String> {
        for round in 0..=times {
            if self.shared.read(|state| state.topic(topic, self.at()).is_some()) {
                return Ok(());
            }
            if round == times {
                break;
            }
            let has_waited = self.pause(Duration::from_millis(100)).await;
            if !has_waited {
                break;
            }
        }
        Err(format!("topic_not_found topic={topic}"))
    }
}
