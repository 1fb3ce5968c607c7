//! Limits the wait for an outage that the run has only guessed from an error. A record can cause such an error itself, by
//! outlasting its request's timeout, and so can a batch that is too large. The application's own claim never expires.
//!
//! *The interval* is `max_poll_interval_ms`. A batch that has waited for an interval is halved at each further failure.
//! Once its parts have succeeded, a larger batch than those is halved at once, until one of the first size succeeds.
//!
//! A record's guess expires, so that the record counts as bad, once all of this holds:
//!
//! - It is its partition's first waiting record, because records are given up in order.
//! - It has failed after a success in its topic, and again an interval later. The first success after an outage proves
//!   nothing about the records that still fail, because servers recover gradually.
//! - Every waiting record has waited for an interval, and the topic has had a success since the newest of them first
//!   failed. Otherwise a new outage may have begun.
//! - That has been so for an interval. A record that failed amid the last successes before a total outage would otherwise
//!   expire at the first success after it.
//! - If its server names a delay, it has failed about as often as it would have with the usual backoff. Under a rate limit,
//!   a good record can miss a few turns in a row.
//! - No other guess has expired for an interval, which limits the cost of being wrong.
//!
//! A success counts from the start of its call, because a call that began before an outage may end during it.

use std::collections::BTreeMap;

use cursus_wire::Topic;
use tokio::time::{Duration, Instant};

use crate::handler::call::{Guess, Halving, Item, WaitReason};
use crate::handler::errors::Retry;

/// The failed retries that a guess needs to expire if its server names a delay.
const MIN_DELAYED_RETRIES: u32 = 30;

/// The run's other waiting items, as seen from one whose call has failed.
#[derive(Debug, Clone, Copy)]
pub(crate) struct OtherWaits {
    /// An earlier item of the same partition waits.
    pub(crate) has_earlier: bool,
    /// The latest time at which one of them first failed.
    pub(crate) newest: Option<Instant>,
    /// The same for the waits that are no longer brief.
    pub(crate) newest_lasting: Option<Instant>,
}

pub(super) struct Guesses {
    interval: Duration,
    /// The start of each topic's latest call that has succeeded while items waited.
    last_successes: BTreeMap<Topic, Instant>,
    /// When each topic last looked totally down, because no call had succeeded since a lasting wait began.
    last_total_outages: BTreeMap<Topic, Instant>,
    last_expiry: Option<Instant>,
    /// The size of a batch that has succeeded only in parts, and the largest that has succeeded since.
    refused_size: Option<Halving>,
}

impl Guesses {
    pub(super) fn new(interval: Duration) -> Self {
        Self {
            interval,
            last_successes: BTreeMap::new(),
            last_total_outages: BTreeMap::new(),
            last_expiry: None,
            refused_size: None,
        }
    }

    #[cold]
    pub(super) fn on_success(&mut self, topic: &Topic, start: Instant) {
        let last = self.last_successes.entry(topic.clone()).or_insert(start);
        *last = start.max(*last);
    }

    pub(super) fn on_parts_succeeded(&mut self, halving: Halving) {
        self.refused_size.get_or_insert(halving);
    }

    #[inline]
    pub(super) fn on_size_accepted(&mut self, records: usize) {
        self.refused_size.take_if(|sizes| records >= sizes.records);
        if let Some(sizes) = &mut self.refused_size {
            sizes.largest_success = sizes.largest_success.max(records);
        }
    }

    /// Whether a failed batch is probably too large, as an earlier one was.
    pub(super) fn is_too_large(&self, item: &Item, reason: WaitReason) -> bool {
        is_guess(item, reason) && self.refused_size.is_some_and(|sizes| item.len() > sizes.largest_success)
    }

    pub(super) fn retain_topics(&mut self, is_read: impl Fn(&Topic) -> bool) {
        self.last_successes.retain(|topic, _| is_read(topic));
        self.last_total_outages.retain(|topic, _| is_read(topic));
    }

    fn has_success_since(&self, item: &Item, time: Instant) -> bool {
        self.last_successes.get(&item.partition().topic).is_some_and(|start| *start >= time)
    }

    /// The evidence against an item that has failed `now`, if only a guess makes it wait.
    pub(super) fn after_failure(&self, item: &Item, reason: WaitReason, now: Instant) -> Option<Guess> {
        if !is_guess(item, reason) {
            return None;
        }
        let is_amid_successes = item.last_wait().is_some_and(|wait| self.has_success_since(item, wait.first_failure));
        let failed_amid_successes = failed_amid_successes(item).or(is_amid_successes.then_some(now));
        Some(Guess { offsets: item.offsets(), failed_amid_successes })
    }

    /// Notes a total outage that a failed item's evidence precedes.
    pub(super) fn review(&mut self, item: &Item, others: impl FnOnce() -> OtherWaits, now: Instant) {
        if failed_amid_successes(item).is_some()
            && let Some(newest) = others().newest_lasting
            && !self.has_success_since(item, newest)
        {
            self.last_total_outages.insert(item.partition().topic.clone(), now);
        }
    }

    /// Whether a guess has kept a failed item waiting for an interval.
    pub(super) fn has_lasted(&self, item: &Item, reason: WaitReason, now: Instant) -> bool {
        is_guess(item, reason) && item.last_wait().is_some_and(|wait| wait.first_failure + self.interval <= now)
    }

    /// Whether an item that [has lasted](Self::has_lasted) now counts as bad.
    pub(super) fn is_disproved(&self, item: &Item, others: OtherWaits, now: Instant) -> bool {
        let is_interval_ago = |time: Instant| time + self.interval <= now;
        let own = item.last_wait().map(|wait| wait.first_failure);
        let newest = own.max(others.newest);

        let names_delay = matches!(item.retry(), Retry::GuessedOutage { least_delay } if !least_delay.is_zero());
        let has_had_few_turns = item.last_wait().is_some_and(|wait| wait.failed_retries < MIN_DELAYED_RETRIES);

        !others.has_earlier
            && !(names_delay && has_had_few_turns)
            && failed_amid_successes(item).is_some_and(is_interval_ago)
            && newest.is_some_and(|newest| is_interval_ago(newest) && self.has_success_since(item, newest))
            && self.last_total_outages.get(&item.partition().topic).copied().is_none_or(is_interval_ago)
            && self.last_expiry.is_none_or(is_interval_ago)
    }

    pub(super) fn on_expiry(&mut self, now: Instant) {
        self.last_expiry = Some(now);
    }
}

/// Whether only a guess makes a failed item wait. A timeout or a stray error that is excused continues the item's guess.
fn is_guess(item: &Item, reason: WaitReason) -> bool {
    let continues_guess = reason == WaitReason::Suspected && item.last_wait().is_some_and(|wait| wait.guess.is_some());
    let is_guessed = matches!(item.retry(), Retry::GuessedOutage { .. });
    item.is_attempt() && !item.failures().is_given_up() && (is_guessed || continues_guess)
}

/// When exactly these records first failed after a success. The failures of a whole batch say nothing about one part.
fn failed_amid_successes(item: &Item) -> Option<Instant> {
    let guess = item.last_wait()?.guess.as_ref()?;
    guess.failed_amid_successes.filter(|_| guess.offsets == item.offsets())
}
