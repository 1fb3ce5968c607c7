//! The tables of verdicts. Each row lists what precedes an item's failed call, which the controller records as evidence.

use std::sync::Arc;

use cursus_net::SystemRandomness;
use cursus_wire::Topic;
use tokio::time::{Duration, Instant};

use self::{Call::*, Event::*};
use super::PartitionHealth::Healthy;
use super::{Circumstances, RetryController, Verdict, WaitCount};
use crate::batch::{AssignmentEpoch, Frame, Slice, tests::frame};
use crate::handler::call::{BRIEF, Failed, Item, Policy, WaitReason};
use crate::handler::errors::Retry;
use crate::{Failure, RunOptions, Settings, TopicPartition};

const SECOND: Duration = Duration::from_secs(1);
const INTERVAL: Duration = Duration::from_secs(300);

/// How a call fails.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Call {
    Unavailable,
    Guessed,
    /// A guessed outage whose server names a delay.
    Delayed,
    Timeout,
    Unclassified,
    Permanent,
    RetryRequested,
}

/// Each event takes a second.
#[derive(Debug, Clone, Copy)]
enum Event {
    /// The item fails, and its verdict is applied.
    Own(Call),
    /// The item waits after an unclassified error, whatever the verdict would be.
    OwnStray,
    OwnOverBudget,
    /// The item is given up, so its next call is the failure callback.
    GivenUp,
    /// Another item of the topic reports an outage.
    Report,
    Success,
    SuccessInBackoff,
    Recovery,
    /// Another item of the topic succeeds after a wait that has lasted.
    LateRecovery,
    WaitsEnded,
    /// Six other records of the topic fail for the first time.
    SixFail,
    TenSucceed,
    /// Another item of the topic begins a wait that lasts.
    LastingWait,
    /// The same for an earlier item of the partition.
    EarlierWait,
    /// The following events, up to the next such one, are about an item of another topic.
    SwitchTopic,
    Interval,
    OneWaits,
    SeveralDown,
    Stop,
    Revocation,
    UntriedSize,
}

struct Trial {
    controller: RetryController,
    item: Item,
    of_other_topic: Item,
    circumstances: Circumstances,
    now: Instant,
}

fn item(topic: &Topic, records: usize) -> Item {
    let frame = Arc::new(Frame::new(frame(topic.as_str(), 0, 0..records as u64), Arc::default()));
    let partition = TopicPartition::new(topic.clone(), 0);
    Item::new(0, [Slice { partition, epoch: AssignmentEpoch(1), seek_epoch: 0, records: 0..records, frame }].into())
}

fn failure(call: Call) -> Arc<Failed> {
    let retry = match call {
        Unavailable => Retry::WhenAvailable(None),
        Guessed => Retry::GuessedOutage { least_delay: Duration::ZERO },
        Delayed => Retry::GuessedOutage { least_delay: SECOND },
        Timeout | Unclassified => Retry::WithBackoff,
        Permanent => Retry::Never,
        RetryRequested => Retry::After(Some(SECOND)),
    };
    let failed = Failed::new(&Failure::new(format!("{call:?}")), std::iter::empty());
    Arc::new(Failed { retry, is_timeout: call == Timeout, ..failed })
}

impl Trial {
    /// An item with this many records, after these events.
    fn new(options: &RunOptions, records: usize, events: &[Event]) -> Self {
        let settings = Settings::builder().brokers("127.0.0.1:9000").topic("t").build().unwrap();
        let policy = Arc::new(Policy::new(&settings, options, None, false).unwrap());
        let [topic, other] = ["t", "u"].map(|name| Topic::new(name).unwrap());
        let mut trial = Self {
            controller: RetryController::new(policy, Arc::new(SystemRandomness), Duration::ZERO),
            item: item(&topic, records),
            of_other_topic: item(&other, 1),
            circumstances: Circumstances::default(),
            now: Instant::now() + INTERVAL,
        };
        trial.count_waiting(1);
        for event in events {
            trial.now += SECOND;
            trial.play(*event);
        }
        trial.now += SECOND;
        trial
    }

    fn play(&mut self, event: Event) {
        let mut other = item(&self.item.partition().topic, 1);
        let now = self.now;
        match event {
            Own(call) => self.fail_and_apply(call),
            OwnStray => self.item = self.waiting(self.item.clone(), Unclassified, WaitReason::Suspected),
            OwnOverBudget => self.item = self.waiting(self.item.clone(), Unclassified, WaitReason::OverBudget),
            GivenUp => {
                if self.item.failed().is_none() {
                    self.item.failures_mut().fail(failure(Unclassified), now);
                }
                self.item.failures_mut().give_up();
            }
            Report => drop(self.waiting(other, Unavailable, WaitReason::Unavailable)),
            Success => self.succeed(&other),
            SuccessInBackoff => {
                self.count_waiting(100);
                self.succeed(&other);
            }
            Recovery => {
                let waiting = self.waiting(other, Unavailable, WaitReason::Unavailable);
                self.succeed(&waiting);
            }
            LateRecovery => {
                let waiting = self.waiting(other, Guessed, WaitReason::Unavailable);
                self.now += BRIEF;
                let waiting = self.waiting(waiting, Guessed, WaitReason::Unavailable);
                self.succeed(&waiting);
            }
            WaitsEnded => self.count_waiting(0),
            SixFail => {
                for _ in 0..6 {
                    other = item(&other.partition().topic, 1);
                    self.controller.on_failure(&mut other, failure(Unclassified), Healthy, self.circumstances, now);
                }
            }
            TenSucceed => drop(self.controller.on_handled(&other, 10, Duration::ZERO, now)),
            LastingWait => self.circumstances.waits.newest_lasting = Some(now),
            EarlierWait => self.circumstances.waits.has_earlier = true,
            SwitchTopic => std::mem::swap(&mut self.item, &mut self.of_other_topic),
            Interval => self.now += INTERVAL,
            OneWaits => self.circumstances.do_others_wait = true,
            SeveralDown => {
                self.circumstances.do_others_wait = true;
                self.circumstances.are_several_unavailable = true;
            }
            Stop => self.circumstances.is_stopping = true,
            UntriedSize => self.circumstances.is_size_untried = true,
            Revocation => self.circumstances.is_leaving = true,
        }
    }

    fn count_waiting(&mut self, unpaused: usize) {
        self.controller.on_counted(WaitCount { unpaused, paused: 0 }, self.now);
    }

    fn waiting(&mut self, mut item: Item, call: Call, reason: WaitReason) -> Item {
        item.failures_mut().fail(failure(call), self.now);
        self.controller.begin_wait(&mut item, reason, Duration::ZERO, self.now, self.now);
        item
    }

    fn succeed(&mut self, item: &Item) {
        self.controller.on_handled(item, 1, Duration::ZERO, self.now);
        self.controller.on_success(item, Healthy, self.now);
    }

    fn fail(&mut self, call: Call) -> Verdict {
        self.controller.on_failure(&mut self.item, failure(call), Healthy, self.circumstances, self.now);
        self.controller.judge(&mut self.item, self.circumstances, self.now)
    }

    fn fail_and_apply(&mut self, call: Call) {
        let since = self.item.last_wait().map_or(self.now, |wait| wait.since);
        match self.fail(call) {
            Verdict::Wait(reason) => {
                self.controller.begin_wait(&mut self.item, reason, Duration::ZERO, since, self.now);
            }
            Verdict::Retry => self.item.failures_mut().retry(),
            Verdict::Split => self.item = self.item.clone().split(),
            Verdict::Expired => self.item.failures_mut().expire(),
            Verdict::Exhausted => self.item.failures_mut().exhaust(),
            verdict => panic!("no row continues after {verdict:?}"),
        }
    }
}

/// A run with a destination, one retry and the default budget.
fn service() -> RunOptions {
    RunOptions::default().dead_letter_topic("dead").max_retries(1)
}

/// Checks the start of each verdict's `Debug` text.
fn check(options: &RunOptions, records: usize, table: &[(&[Event], Call, &str)]) {
    for &(events, call, expected) in table {
        let verdict = format!("{:?}", Trial::new(options, records, events).fail(call));
        assert!(verdict.starts_with(expected), "{events:?}, then {call:?}: {verdict} instead of {expected}");
    }
}

#[test]
fn a_failure_waits_only_if_a_rule_attributes_it_to_an_outage() {
    const OWN_REPORT: Event = Own(Unavailable);
    // Whether the item waits without `max_failure_ratio`, and with it.
    let [always, without_ratio, never] = [[true, true], [true, false], [false, false]];
    let table: &[(&[Event], Call, [bool; 2])] = &[
        // No rule applies.
        (&[], Unclassified, never),
        (&[], Timeout, never),
        (&[Report, Report, WaitsEnded], Timeout, never),
        (&[], RetryRequested, never),
        (&[Report, OWN_REPORT, SeveralDown], Permanent, never),
        (&[Report, Report, GivenUp, SeveralDown], Unclassified, never),
        // is_confirmed
        (&[OWN_REPORT, OWN_REPORT, OwnStray], Timeout, always),
        (&[OWN_REPORT, OwnStray], Timeout, never),
        (&[Report, Report, OwnStray, Success, OneWaits], Timeout, never),
        (&[Report, Report, OwnStray, SuccessInBackoff, OneWaits], Timeout, always),
        // is_still_down
        (&[OWN_REPORT, OWN_REPORT, Success, OneWaits], Timeout, always),
        (&[Report, Success, OWN_REPORT, OwnStray, OneWaits], Timeout, always),
        (&[Report, OWN_REPORT, Success, OneWaits], Timeout, without_ratio),
        (&[OWN_REPORT, Recovery, Report, Own(Unclassified), OneWaits], Timeout, never),
        (&[Report, OwnStray, OneWaits], Timeout, never),
        // is_first_stray_error
        (&[Report, OneWaits], Unclassified, always),
        (&[OWN_REPORT], Unclassified, always),
        (&[OWN_REPORT], Timeout, always),
        (&[OWN_REPORT, OwnStray], Unclassified, never),
        (&[OWN_REPORT, OwnStray, OWN_REPORT], Unclassified, always),
        (&[Report, Success, OneWaits], Unclassified, never),
        // may_be_circuit_breaker
        (&[OWN_REPORT], RetryRequested, never),
        (&[OWN_REPORT, OWN_REPORT], RetryRequested, always),
        (&[Report, OWN_REPORT, OneWaits], RetryRequested, always),
        (&[Report, Report, SeveralDown], RetryRequested, without_ratio),
        (&[Report, OWN_REPORT, OwnStray, SeveralDown], RetryRequested, always),
        // is_outage_total
        (&[Report, Report, OwnStray, SeveralDown], Unclassified, always),
        (&[Report, Report, OwnStray, OneWaits], Unclassified, never),
        (&[Report, OwnStray, Success, SeveralDown], Unclassified, without_ratio),
        (&[Report, OwnStray, SuccessInBackoff, SeveralDown], Unclassified, without_ratio),
        (&[Report, OwnStray, Success, Report, SeveralDown], Unclassified, always),
        (&[Report, Recovery, SeveralDown], Unclassified, never),
        (&[Report, OwnStray, Recovery, Report, SeveralDown], Unclassified, never),
        (&[OwnOverBudget, Report, Report, SeveralDown], Unclassified, never),
    ];
    for &(events, call, expected) in table {
        for (options, waits) in [service().max_failures_per_minute(10), service()].iter().zip(expected) {
            let verdict = Trial::new(options, 1, events).fail(call);
            let is_suspected = matches!(verdict, Verdict::Wait(WaitReason::Suspected));
            assert_eq!(is_suspected, waits, "{events:?}, then {call:?}: {verdict:?} with {options:?}");
            check(options, 1, &[(events, Unavailable, "Wait(Unavailable)")]);
        }
    }
}

#[test]
fn a_guess_expires_only_for_a_record_that_keeps_failing_while_its_topic_works() {
    const FAILS: Event = Own(Guessed);
    let table: &[(&[Event], Call, &str)] = &[
        (&[FAILS, Success, FAILS, Interval], Guessed, "Expired"),
        (&[FAILS, Success, FAILS, Interval, FAILS, GivenUp], Unclassified, "Wait(Unavailable)"),
        (&[FAILS, Success, FAILS], Guessed, "Wait"),
        (&[FAILS, FAILS, Interval], Guessed, "Wait"),
        (&[FAILS, Interval, Success], Guessed, "Wait"),
        (&[FAILS, SwitchTopic, Success, SwitchTopic, FAILS, Interval], Guessed, "Wait"),
        (&[FAILS, Success, FAILS, Interval], Unavailable, "Wait"),
        (&[FAILS, Success, FAILS, Interval], Delayed, "Wait"),
        (&[FAILS, Success, FAILS, Interval], Timeout, "Expired"),
        (&[FAILS, Success, FAILS, Interval, EarlierWait], Guessed, "Wait"),
        (&[FAILS, Success, FAILS, Interval, Revocation], Guessed, "Wait"),
        // A total outage, and its end.
        (&[FAILS, Success, FAILS, LastingWait, Interval], Guessed, "Wait"),
        (&[FAILS, Success, FAILS, LastingWait, Interval, FAILS, Success], Guessed, "Wait"),
        (&[FAILS, Success, FAILS, LastingWait, Interval, FAILS, Success, Interval], Guessed, "Expired"),
        // A late recovery in the item's topic shows that the outage has only just ended for some records.
        (&[FAILS, Success, FAILS, Interval, LateRecovery], Guessed, "Wait"),
        (&[FAILS, Success, FAILS, Interval, LateRecovery, Interval], Guessed, "Expired"),
        (&[FAILS, Success, FAILS, Interval, Recovery], Guessed, "Expired"),
        (&[FAILS, Success, FAILS, Interval, SwitchTopic, LateRecovery, SwitchTopic], Guessed, "Expired"),
        // The guess of another topic's record has just expired.
        (&[FAILS, Success, FAILS, SwitchTopic, FAILS, Success, FAILS, Interval, FAILS, SwitchTopic], Guessed, "Wait"),
    ];
    check(&service(), 1, table);

    let disproved = &[FAILS, Success, FAILS, Interval];
    check(&service(), 8, &[(&[FAILS], Guessed, "Wait"), (&[FAILS, Interval], Guessed, "Halve")]);
    check(&service(), 8, &[(&[UntriedSize], Guessed, "Halve"), (&[UntriedSize], Unavailable, "Wait")]);
    let whole = service().split_on_failure(false);
    check(&whole, 8, &[(&[FAILS, Interval], Guessed, "Wait"), (disproved, Guessed, "Expired")]);
    check(&whole, 11, &[(disproved, Guessed, "Halve")]);
}

#[test]
fn a_failure_that_counts_is_retried_split_or_exhausted() {
    const FAILS: Event = Own(Unclassified);
    let table: &[(&[Event], Call, &str)] = &[
        (&[], Unclassified, "Retry"),
        (&[FAILS], Unclassified, "Exhausted"),
        (&[], Permanent, "Exhausted"),
        // The failure callback.
        (&[GivenUp], Unclassified, "EndRun(CallbackFailed"),
        (&[GivenUp, Own(Unavailable), Success], Unclassified, "ReportAgain"),
        // A stop.
        (&[Stop], Unclassified, "Retry"),
        (&[FAILS, Stop], Unclassified, "Exhausted"),
        (&[FAILS, Stop], Timeout, "LeaveToNextOwner"),
        (&[Stop], Permanent, "Exhausted"),
        (&[GivenUp, Stop], Unclassified, "LeaveToNextOwner"),
        (&[GivenUp, Own(Unavailable), Success, Stop], Unclassified, "LeaveToNextOwner"),
    ];
    check(&service(), 1, table);

    // Of the parts, only a single record has retries.
    check(&service(), 4, &[(&[FAILS], Unclassified, "Split"), (&[FAILS, FAILS], Unclassified, "Split")]);
    check(&service(), 2, &[(&[FAILS, FAILS], Unclassified, "Retry")]);
    check(&service().split_on_failure(false), 10, &[(&[], Permanent, "Exhausted")]);
    check(&service().split_on_failure(false), 11, &[(&[], Permanent, "Split")]);

    // Without a destination, only a budget or an assumed outage keeps the run going.
    check(&RunOptions::default(), 1, &[(&[SixFail], Unclassified, "EndRun(NoRetryLeft")]);
    let budgeted = RunOptions::default().max_failures_per_minute(10);
    check(&budgeted, 1, &[(&[], Unclassified, "Exhausted"), (&[], Permanent, "EndRun")]);
    let table: &[(&[Event], Call, &str)] = &[
        (&[SixFail], Unclassified, "Exhausted"),
        (&[SixFail], Permanent, "EndRun"),
        (&[SixFail, TenSucceed], Unclassified, "EndRun"),
        (&[SixFail, SwitchTopic], Unclassified, "EndRun"),
    ];
    check(&RunOptions::default().assume_outage_for(INTERVAL), 1, table);
}

#[test]
fn a_call_from_before_the_end_of_an_assumed_outage_is_outdated() {
    let mut trial = Trial::new(&service().max_retries(0).assume_outage_for(INTERVAL), 1, &[SixFail, TenSucceed]);
    trial.circumstances.took = 2 * SECOND;
    assert!(matches!(trial.fail(Timeout), Verdict::Outdated));
}

#[test]
fn an_exhausted_item_is_given_up_unless_an_outage_is_assumed_or_a_limit_ends_the_run() {
    let options = service().max_retries(0).max_consecutive_failures(2).assume_outage_for(INTERVAL);
    let expired = &[Own(Guessed), Success, Own(Guessed), Interval, Own(Guessed)];
    // The second column counts the items that were given up directly before.
    let table: &[(&[Event], u32, &str)] = &[
        (&[Own(Unclassified)], 1, "GiveUp"),
        (&[Own(Unclassified)], 2, "EndRun(Limit(2))"),
        (expired, 2, "GiveUp"),
        (&[SixFail, Own(Unclassified)], 2, "Wait(AssumedOutage"),
        (&[SixFail, Own(Permanent)], 0, "GiveUp"),
    ];
    for &(events, failures_before, expected) in table {
        let Trial { mut controller, item, now, .. } = Trial::new(&options, 1, events);
        let fates =
            [now, now + INTERVAL / 2].map(|time| format!("{:?}", controller.fate(&item, failures_before, time)));
        assert!(fates[0].starts_with(expected), "{events:?}: {fates:?}");
        assert_eq!(fates[0], fates[1], "a later wait does not prolong the assumption");
    }
}
