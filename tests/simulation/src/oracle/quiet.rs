//! How long a partition's records wait though somebody could process them.

use std::collections::BTreeMap;
use std::time::Duration;

use cursus_consumer::State;
use tokio::time::Instant;

use super::{Facts, Oracle};
use crate::plan::{Plan, What};

/// How long that may be.
const SILENCE: Duration = Duration::from_secs(20);

/// How much longer for each request that is told to fail: members pause before they ask again, and who asks when isn't known.
const PAUSE: Duration = Duration::from_secs(3);

pub(super) struct Quiet {
    /// Until when harm is done.
    harmed: Instant,
    /// When a partition had nothing to process last, or its member was at work.
    moved: BTreeMap<usize, Instant>,
    longest: Duration,
    most: Duration,
    /// How long members that are gone keep what they had.
    session_timeout: Duration,
    /// When the group had such a member last.
    haunted: Option<Instant>,
    /// Since when the group has no coordinator, without whom nobody expires.
    uncoordinated: Option<Instant>,
}

impl Quiet {
    pub(super) fn new(plan: &Plan) -> Self {
        let failures = plan.steps.iter().map(|step| match step.what {
            What::Fail { times, .. }
            | What::FailReply { times, .. }
            | What::LoseReply { times, .. }
            | What::Corrupt { times, .. } => times as u32,
            _ => 0,
        });
        Self {
            harmed: Instant::now(),
            moved: BTreeMap::new(),
            longest: Duration::ZERO,
            most: SILENCE + PAUSE * failures.sum::<u32>(),
            session_timeout: plan.session_timeout(),
            haunted: None,
            uncoordinated: None,
        }
    }
}

impl Oracle {
    /// Harm is done, and lasts until then.
    pub(crate) fn harmed(&self, until: Instant) {
        let mut facts = self.facts();
        facts.quiet.harmed = facts.quiet.harmed.max(until);
    }

    /// The longest time for which records waited though somebody could have processed them.
    pub(crate) fn longest_silence(&self) -> Duration {
        self.facts().quiet.longest
    }

    /// Looks whether members work that can. To be called every second.
    pub(crate) fn listen(&self, is_coordinated: bool, is_haunted: bool) {
        self.look(|facts| {
            if is_haunted {
                facts.quiet.haunted = Some(Instant::now());
            }
            facts.listen(is_coordinated);
        });
    }
}

impl Facts {
    fn listen(&mut self, is_coordinated: bool) {
        self.check("members that can work do");
        let (now, mut works) = (Instant::now(), false);
        self.quiet.uncoordinated = (!is_coordinated).then(|| self.quiet.uncoordinated.unwrap_or(now));
        // Who went meanwhile keeps what it had until a session after the coordinator's return, and who has nothing gets nothing.
        // A member of a subscription group has an empty assignment while it waits to join.
        let waits = self
            .members
            .values()
            .any(|watched| watched.unassigned.is_some() || self.subscription && watched.state == State::Rebalancing);
        if self.quiet.uncoordinated.is_some_and(|since| waits || self.quiet.harmed > since) {
            self.quiet.harmed = self.quiet.harmed.max(now);
        }
        for watched in self.members.values_mut() {
            works |= matches!(watched.state, State::New | State::Running | State::Rebalancing);
            // Whoever is at one partition has no time for its others.
            if std::mem::take(&mut watched.worked)
                && let Some(consumer) = watched.consumer.upgrade()
            {
                let held = consumer.assignment().into_iter().map(|held| (held.partition as usize, now));
                self.quiet.moved.extend(held);
            }
        }
        for (partition, log) in self.logs.iter().enumerate() {
            let moved = self.quiet.moved.entry(partition).or_insert(now);
            if !works || log.is_processed() {
                *moved = now;
            }
            let since = (*moved).max(self.quiet.harmed);
            let silence = now.saturating_duration_since(since);
            self.quiet.longest = self.quiet.longest.max(silence);
            let is_kept = self.quiet.haunted.is_some_and(|last| last >= since);
            if silence > self.quiet.most + if is_kept { self.quiet.session_timeout } else { Duration::ZERO } {
                let why = format!("partition {partition} {log}, and nothing has moved there for {silence:?}");
                return self.fail(format_args!("{why}, while nothing was in the way"));
            }
        }
    }
}
