//! What the failures of a record or batch have left behind. Only the methods here change that state.
//!
//! ```text
//! Calling -> Failed -> Calling                           a retry, a wait or a split
//!            Failed -> Exhausted -> Calling              a limit makes it wait, or it gets an extra call
//!                      Exhausted -> GivenUp              to the failure callback and the dead-letter topic
//!                                   GivenUp <-> Repeating
//!            Failed, Exhausted or GivenUp -> Ending      with checkpoints, through Confirming
//! ```

use std::sync::Arc;

use tokio::time::Instant;

use super::failed::{Failed, FailingSince};
use super::wait::Wait;
use crate::health::Reason;

/// Where an item is on its way from a failed call to a retry, a dead letter or the end of the run.
#[derive(Debug, Clone)]
pub(crate) enum Phase {
    /// The item is in a call, or waits for its next one.
    Calling,
    /// Its call has failed. An item stays here only if a stop leaves it to the partition's next owner.
    Failed(Arc<Failed>),
    /// It has no attempt left, or the guess of an outage `has_expired`. It waits for the records before it.
    Exhausted {
        failed: Arc<Failed>,
        has_expired: bool,
    },
    /// The limits have counted it, and it goes to its destination.
    GivenUp {
        failed: Arc<Failed>,
        has_expired: bool,
        callback_failure: Option<Arc<Failed>>,
    },
    /// The failure callback has reported an outage. The handler is called again, which gives the callback a new error.
    Repeating(Option<Arc<Failed>>),
    /// It ends the run, unless a load shows that its partition's checkpoint has moved.
    Confirming(Arc<Failed>),
    Ending(Arc<Failed>, Ending),
}

/// Why an item ends the run.
#[derive(Debug, Clone)]
pub(crate) enum Ending {
    NoRetryLeft,
    /// Like `NoRetryLeft`, in a run with checkpoints. No load has shown that the checkpoint has moved.
    DespiteCheckpoint,
    CallbackFailed {
        handler_cause: Reason,
    },
    /// The partition has reached this limit of consecutive failures.
    Limit(u32),
}

/// The part of an item's state that outlasts a rebalance.
#[derive(Debug, Clone)]
pub(crate) struct Attempts {
    number: u32,
    /// One of their failures has counted towards an assumed outage.
    is_counted_as_failed: bool,
    /// The handler's last error before any stop. If it recurs exactly, the stop is not its cause.
    cause_before_stop: Option<Arc<str>>,
}

impl Attempts {
    pub(crate) const FIRST: Self = Self { number: 1, is_counted_as_failed: false, cause_before_stop: None };

    pub(crate) fn spend(&mut self) {
        self.number = self.number.saturating_add(1);
    }
}

/// The phase of an [`Item`](super::Item), and the facts about its earlier calls that outlast a phase.
#[derive(Debug, Clone)]
pub(crate) struct FailureState {
    phase: Phase,
    attempts: Attempts,
    failing_since: Option<FailingSince>,
    /// The latest wait. It is kept afterwards, because the handler's context reports when it began.
    wait: Option<Arc<Wait>>,
    /// This is no phase, because an item still counts as waiting while its retry runs, fails and is exhausted.
    is_waiting: bool,
    is_retry: bool,
    follows_timeout: bool,
    follows_stop: bool,
    extra_calls: u8,
}

impl FailureState {
    /// The state of an item that has not failed.
    pub(super) const NONE: Self = Self {
        phase: Phase::Calling,
        attempts: Attempts::FIRST,
        failing_since: None,
        wait: None,
        is_waiting: false,
        is_retry: false,
        follows_timeout: false,
        follows_stop: false,
        extra_calls: 0,
    };

    #[inline]
    pub(crate) fn phase(&self) -> &Phase {
        &self.phase
    }

    /// The last failure, until the handler is called again.
    #[inline]
    pub(crate) fn failed(&self) -> Option<&Arc<Failed>> {
        match &self.phase {
            Phase::Calling => None,
            Phase::Repeating(failed) => failed.as_ref(),
            Phase::GivenUp { failed, callback_failure, .. } => callback_failure.as_ref().or(Some(failed)),
            Phase::Failed(failed)
            | Phase::Exhausted { failed, .. }
            | Phase::Confirming(failed)
            | Phase::Ending(failed, _) => Some(failed),
        }
    }

    pub(crate) fn failing_since(&self) -> Option<&FailingSince> {
        self.failing_since.as_ref()
    }

    #[inline]
    pub(crate) fn attempt(&self) -> u32 {
        self.attempts.number
    }

    pub(crate) fn attempts(&self) -> &Attempts {
        &self.attempts
    }

    #[inline]
    pub(super) fn last_wait(&self) -> Option<&Arc<Wait>> {
        self.wait.as_ref()
    }

    #[inline]
    pub(super) fn is_waiting(&self) -> bool {
        self.is_waiting
    }

    /// Whether the handler has failed on this item before, even if that spent no attempt.
    #[inline]
    pub(crate) fn is_retry(&self) -> bool {
        self.is_retry
    }

    /// Whether this is the retry of a call that timed out. It may hang again, so a stop or revocation does not start it.
    pub(crate) fn follows_timeout(&self) -> bool {
        self.follows_timeout
    }

    /// Whether the last handler call started after a stop, or may have failed because of one.
    pub(crate) fn follows_stop(&self) -> bool {
        self.follows_stop
    }

    /// How often the item was called again after its last attempt, because a waiting item had succeeded.
    pub(crate) fn extra_calls(&self) -> u8 {
        self.extra_calls
    }

    /// Whether the item counts as bad only because the guess of an outage has expired.
    pub(crate) fn has_expired(&self) -> bool {
        matches!(self.phase, Phase::Exhausted { has_expired: true, .. } | Phase::GivenUp { has_expired: true, .. })
    }

    pub(crate) fn is_given_up(&self) -> bool {
        matches!(self.phase, Phase::GivenUp { .. } | Phase::Repeating(_))
    }

    pub(crate) fn is_confirming(&self) -> bool {
        matches!(self.phase, Phase::Confirming(_))
    }

    // A failed call.

    /// Records the failure of the handler, a load or the failure callback.
    pub(crate) fn fail(&mut self, failed: Arc<Failed>, now: Instant) {
        let kind = failed.kind();
        if self.failing_since.as_ref().is_none_or(|since| since.kind != kind) {
            self.failing_since = Some(FailingSince { kind, time: now });
        }
        match &mut self.phase {
            Phase::GivenUp { callback_failure: last, .. } | Phase::Repeating(last) => *last = Some(failed),
            phase => *phase = Phase::Failed(failed),
        }
    }

    pub(crate) fn start_after_stop(&mut self) {
        self.follows_stop = true;
    }

    /// Notes whether a stop may have caused the handler's failure.
    pub(crate) fn judge_stop(&mut self, is_stopping: bool, can_give_up: bool) {
        let failed = self.last_failure();
        let cause = Some(failed.cause.clone());
        // The shutdown may have broken a call that was already running. Without a destination, a failure gives up nothing.
        let may_be_broken = !failed.is_permanent() && can_give_up;
        if !is_stopping {
            self.attempts.cause_before_stop = cause;
        } else if self.attempts.cause_before_stop == cause && can_give_up {
            self.follows_stop = false;
        } else if may_be_broken {
            self.follows_stop = true;
        }
    }

    /// Notes that a failure counts towards an assumed outage. Returns false if an earlier one has.
    pub(crate) fn count_as_failed(&mut self) -> bool {
        !std::mem::replace(&mut self.attempts.is_counted_as_failed, true)
    }

    /// Notes whether the failure is put down to an outage. If it is not, only a wait after the last attempt continues.
    pub(crate) fn set_excused(&mut self, is_excused: bool) {
        let follows_last_attempt = self.wait.as_ref().is_some_and(|wait| wait.reason.follows_last_attempt());
        self.is_waiting = is_excused || (self.is_waiting && follows_last_attempt);
    }

    // Another call.

    /// Prepares the next attempt.
    pub(crate) fn retry(&mut self) {
        self.attempts.spend();
        self.call_again();
    }

    /// Prepares a call that spends no attempt.
    pub(crate) fn wait(&mut self, wait: Arc<Wait>) {
        self.wait = Some(wait);
        self.is_waiting = true;
        self.call_again();
    }

    pub(crate) fn grant_extra_call(&mut self) {
        self.extra_calls = self.extra_calls.saturating_add(1);
        self.call_again();
    }

    fn call_again(&mut self) {
        self.is_retry = true;
        self.follows_timeout = self.last_failure().is_timeout;
        // If the callback fails after a guess has expired, the guess may have been right after all.
        let stays_given_up = self.is_given_up() && !self.has_expired();
        self.phase = if stays_given_up { Phase::Repeating(None) } else { Phase::Calling };
    }

    /// Continues the attempts and the wait of an earlier assignment.
    pub(crate) fn restore(&mut self, attempts: Attempts, wait: Option<Arc<Wait>>) {
        self.attempts = attempts;
        self.is_retry = true;
        self.is_waiting = wait.is_some();
        self.wait = wait;
    }

    /// The state of the first half of this batch, which has failed or waits. The half keeps waiting if the batch does.
    pub(super) fn of_first_half(&self) -> Self {
        match self.failed() {
            Some(failed) => Self { follows_timeout: failed.is_timeout, ..self.of_next_part() },
            None => {
                Self { is_waiting: true, is_retry: true, follows_timeout: self.follows_timeout, ..self.of_next_part() }
            }
        }
    }

    /// The state of the part that follows this one. It starts at its first attempt, because the batch's errors may have
    /// been about another record. It keeps the time that the batch has waited, unless a guess has expired.
    pub(super) fn of_next_part(&self) -> Self {
        Self { wait: self.wait.clone().filter(|_| !self.has_expired()), ..Self::NONE }
    }

    // No further call.

    pub(crate) fn exhaust(&mut self) {
        self.phase = Phase::Exhausted { failed: self.last_failure().clone(), has_expired: false };
    }

    /// Like [`exhaust`](Self::exhaust), for an item that has waited for a guessed outage.
    pub(crate) fn expire(&mut self) {
        self.phase = Phase::Exhausted { failed: self.last_failure().clone(), has_expired: true };
    }

    pub(crate) fn give_up(&mut self) {
        let failed = self.last_failure().clone();
        self.phase = Phase::GivenUp { failed, has_expired: self.has_expired(), callback_failure: None };
    }

    pub(crate) fn confirm_by_load(&mut self) {
        self.is_retry = true;
        self.phase = Phase::Confirming(self.last_failure().clone());
    }

    pub(crate) fn end_run(&mut self, ending: Ending) {
        self.phase = Phase::Ending(self.last_failure().clone(), ending);
    }

    fn last_failure(&self) -> &Arc<Failed> {
        self.failed().expect("the item's last call has failed")
    }
}
