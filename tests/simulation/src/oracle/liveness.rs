//! Liveness: detects partitions that stall although a member could process them.

use std::collections::BTreeMap;
use std::time::Duration;

use cursus_consumer::State;
use tokio::time::Instant;

use super::{Oracle, OracleState};
use crate::plan::{Action, Plan};
use crate::topics::index_of;

/// The longest acceptable stall.
const MAX_STALL: Duration = Duration::from_secs(20);

/// Extra time per injected error, for the retry backoff.
const PAUSE: Duration = Duration::from_secs(3);

pub(super) struct Liveness {
    /// When the current faults end.
    faulty_until: Instant,
    /// When each partition was last caught up, or its owner last made progress.
    moved: BTreeMap<usize, Instant>,
    longest: Duration,
    most: Duration,
    /// How long a dead member keeps its partitions.
    session_timeout: Duration,
    /// When the group last had a dead member.
    last_stale_member: Option<Instant>,
    /// When the group lost its coordinator. Members do not expire without one.
    uncoordinated: Option<Instant>,
}

impl Liveness {
    pub(super) fn new(plan: &Plan) -> Self {
        let failures = plan.steps.iter().map(|step| match step.what {
            Action::Fail { times, .. }
            | Action::FailReply { times, .. }
            | Action::LoseReply { times, .. }
            | Action::Corrupt { times, .. } => times as u32,
            _ => 0,
        });
        Self {
            faulty_until: Instant::now(),
            moved: BTreeMap::new(),
            longest: Duration::ZERO,
            most: MAX_STALL + PAUSE * failures.sum::<u32>(),
            session_timeout: plan.session_timeout(),
            last_stale_member: None,
            uncoordinated: None,
        }
    }
}

impl Oracle {
    /// Records a fault that lasts until the given time.
    pub(crate) fn faulty_until(&self, until: Instant) {
        let mut facts = self.facts();
        facts.quiet.faulty_until = facts.quiet.faulty_until.max(until);
    }

    /// The longest stall so far.
    pub(crate) fn longest_stall(&self) -> Duration {
        self.facts().quiet.longest
    }

    /// Checks for stalls. Call it every second.
    pub(crate) fn listen(&self, is_coordinated: bool, has_stale_member: bool) {
        self.look(|facts| {
            if has_stale_member {
                facts.quiet.last_stale_member = Some(Instant::now());
            }
            facts.listen(is_coordinated);
        });
    }
}

impl OracleState {
    fn listen(&mut self, is_coordinated: bool) {
        self.check("healthy members make progress");
        let (now, mut works) = (Instant::now(), false);
        self.quiet.uncoordinated = (!is_coordinated).then(|| self.quiet.uncoordinated.unwrap_or(now));
        // Dead members keep their partitions until one session after the coordinator returns, so unassigned members must wait. A
        // member of an incremental group has an empty assignment while it waits to join.
        let waits = self.members.values().any(|watched| {
            watched.unassigned.is_some() || self.is_incremental() && watched.state == State::Rebalancing
        });
        if self.quiet.uncoordinated.is_some_and(|since| waits || self.quiet.faulty_until > since) {
            self.quiet.faulty_until = self.quiet.faulty_until.max(now);
        }
        for watched in self.members.values_mut() {
            works |= matches!(watched.state, State::New | State::Running | State::Rebalancing);
            // A member that is busy with one partition may delay its others.
            if std::mem::take(&mut watched.worked)
                && let Some(consumer) = watched.consumer.upgrade()
            {
                let held = consumer.assignment().into_iter().map(|held| (index_of(&held) as usize, now));
                self.quiet.moved.extend(held);
            }
        }
        for (partition, log) in self.logs.iter().enumerate() {
            let moved = self.quiet.moved.entry(partition).or_insert(now);
            if !works || log.is_processed() {
                *moved = now;
            }
            let since = (*moved).max(self.quiet.faulty_until);
            let silence = now.saturating_duration_since(since);
            self.quiet.longest = self.quiet.longest.max(silence);
            let is_kept = self.quiet.last_stale_member.is_some_and(|last| last >= since);
            if silence > self.quiet.most + if is_kept { self.quiet.session_timeout } else { Duration::ZERO } {
                let why = format!("partition {partition} {log}, and has stalled for {silence:?}");
                return self.fail(format_args!("{why}, with no fault active"));
            }
        }
    }
}
