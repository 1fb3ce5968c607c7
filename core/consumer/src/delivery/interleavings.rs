//! Runs every interleaving of calls by the engine, fetchers and the application.
//!
//! Each call is one critical section, so every possible race is an order of calls, and can be replayed without threads.
//! The last test uses real threads to check that assumption.

use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use futures_util::FutureExt;

use super::state::share;
use super::tests::{delivery, install, topic, tp};
use super::*;
use crate::batch::tests::frame;
use crate::batch::{AssignmentEpoch, FencedOffset};
use crate::error::ErrorKind;
use crate::types::State;

/// One call of one of the threads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Call {
    /// Starts this fetcher with the partition's current epochs and offset.
    Start(usize),
    Reserve(usize),
    Push(usize),
    /// Cancels the fetcher, including its reservation.
    Cancel(usize),
    LoseAssignment,
    Install,
    Seal,
    BeginPoll,
    Take,
    EndPoll,
    Seek(u64),
    Pause,
    Resume,
    /// The application commits the batch that it took last.
    Commit,
}

const FETCHER: &[Call] = &[Call::Start(0), Call::Reserve(0), Call::Push(0), Call::Reserve(0), Call::Push(0)];
const POLLER: &[Call] = &[Call::BeginPoll, Call::Take, Call::EndPoll, Call::BeginPoll, Call::Take];

const ESTIMATE: u64 = 100;
const AMPLE: u64 = 1 << 20;

type PendingReservation<'a> = Pin<Box<dyn Future<Output = Result<Reservation, Stale>> + 'a>>;

#[derive(Default)]
struct Fetcher<'a> {
    state: Option<PartitionSnapshot>,
    reservation: Option<Reservation>,
    waits: Option<PendingReservation<'a>>,
}

impl Fetcher<'_> {
    fn poll_reservation(&mut self) {
        if let Some(reserved) = self.waits.as_mut().and_then(FutureExt::now_or_never) {
            self.waits = None;
            self.reservation = reserved.ok();
        }
    }
}

/// The model of the delivery state after the calls so far.
struct Expected {
    /// The next offset to deliver, or `None` without an assignment.
    next: Option<u64>,
    unreported: bool,
    sealed: bool,
    paused: bool,
}

/// Calls the queue in one order.
fn run(order: &[Call], max_buffered: u64) {
    let delivery = delivery(max_buffered, true);
    install(&delivery, &[(0, 0)]);
    delivery.lifecycle.enter(State::Running);
    let mut expected = Expected { next: Some(0), unreported: false, sealed: false, paused: false };
    let mut fetchers = [Fetcher::default(), Fetcher::default()];
    let (mut poll, mut waiting, mut taken) = (None, None, None);
    for call in order {
        match *call {
            Call::Start(number) => fetchers[number].state = delivery.assignment.get(&tp(0)),
            Call::Reserve(number) => {
                let fetcher = &mut fetchers[number];
                let Some(state) = fetcher.state else { continue };
                let delivery = &delivery;
                fetcher.waits = Some(Box::pin(async move {
                    delivery.intake.reserve(&tp(0), state.epoch, state.fetch_epoch, Demand::Frame(ESTIMATE)).await
                }));
                fetcher.poll_reservation();
            }
            Call::Cancel(number) => fetchers[number] = Fetcher::default(),
            Call::Push(number) => {
                let fetcher = &mut fetchers[number];
                fetcher.poll_reservation();
                let (Some(state), Some(reservation)) = (fetcher.state, fetcher.reservation.take()) else { continue };
                let batch = frame("t", 0, state.fetched..state.fetched + 2);
                let current = delivery
                    .assignment
                    .get(&tp(0))
                    .is_some_and(|now| (now.epoch, now.fetch_epoch) == (state.epoch, state.fetch_epoch));
                let pushed = delivery.intake.push(&tp(0), state.epoch, state.fetch_epoch, batch, reservation);
                assert_eq!(pushed.is_ok(), current && !expected.sealed, "exactly the stale pushes fail");
                fetcher.state = pushed.ok().map(|fetched| PartitionSnapshot { fetched, ..state });
            }
            Call::LoseAssignment => {
                let carried = delivery.assignment.lose(Some(&topic()), LossCause::NewGeneration);
                assert!(
                    carried.values().all(|offset| Some(*offset) <= expected.next),
                    "carried beyond what was delivered"
                );
                expected.unreported |= expected.next.take().is_some();
                expected.paused = false;
            }
            Call::Install => {
                install(&delivery, &[(0, 50)]);
                expected.next = (!expected.sealed).then_some(50).or(expected.next);
            }
            Call::Seal => {
                delivery.lifecycle.seal();
                expected.sealed = true;
            }
            Call::BeginPoll => {
                poll = delivery.polls.begin().ok();
                assert_eq!(poll.is_none(), expected.sealed);
            }
            Call::Take => {
                let changed = delivery.lifecycle.changed();
                match delivery.polls.try_next(100) {
                    Ok(Some(batch)) => {
                        assert!(!expected.sealed && !expected.unreported && !expected.paused);
                        assert!(
                            delivery.offsets.check_and_mark_submitted(&batch.fenced_offsets()).is_ok(),
                            "delivered from an ended assignment"
                        );
                        for record in batch.iter() {
                            assert_eq!(Some(record.offset()), expected.next, "each record once, in order");
                            expected.next = Some(record.offset() + 1);
                        }
                        (waiting, taken) = (None, Some((batch, expected.next)));
                    }
                    Ok(None) => waiting = Some(changed),
                    Err(error) => {
                        let kind = if expected.sealed { ErrorKind::Closed } else { ErrorKind::Rebalancing };
                        assert_eq!(error.kind(), kind);
                        assert!(expected.sealed || expected.unreported, "a rebalance was reported twice");
                        expected.unreported = false;
                        waiting = None;
                    }
                }
            }
            Call::EndPoll => drop(poll.take()),
            Call::Seek(offset) => {
                if delivery.flow.seek(&tp(0), offset).is_ok() {
                    expected.next = Some(offset);
                }
            }
            Call::Pause => expected.paused |= delivery.flow.pause(&[tp(0)]).is_ok(),
            Call::Resume => expected.paused &= delivery.flow.resume(&[tp(0)]).is_err(),
            Call::Commit => {
                if let Some((batch, _)) = &taken {
                    let current = batch
                        .fenced_offsets()
                        .iter()
                        .all(|(partition, fenced)| delivery.offsets.is_current(partition, fenced.epoch));
                    assert_eq!(delivery.offsets.check_and_mark_submitted(&batch.fenced_offsets()).is_ok(), current);
                }
            }
        }
        check_accounts(&delivery, &fetchers);
    }
    if let Some(changed) = waiting {
        let woken = changed.now_or_never().is_some();
        assert!(
            woken || matches!(delivery.polls.try_next(1), Ok(None)),
            "a poll sleeps while there is something for it"
        );
    }
    for fetcher in &mut fetchers {
        fetcher.poll_reservation();
        let fits = delivery.intake.0.lock_settling_leases().buffer.budget.fits(ESTIMATE);
        assert!(fetcher.waits.is_none() || expected.paused || !fits, "a fetcher waits although memory is available");
    }
    drop(fetchers);
    assert_eq!(
        delivery.intake.0.lock_settling_leases().buffer.budget.reserved_and_arriving().0,
        0,
        "a reservation has leaked"
    );
}

/// Checks the budget's totals against the queues and reservations.
fn check_accounts(delivery: &Delivery, fetchers: &[Fetcher<'_>]) {
    let reserved = fetchers.iter().filter(|fetcher| fetcher.reservation.is_some()).count() as u64;
    let waiting = fetchers.iter().filter(|fetcher| fetcher.waits.is_some()).count() as u64;
    let inner = delivery.intake.0.lock_settling_leases();
    // A waiting fetcher may not have seen its grant yet.
    assert!(
        (reserved * ESTIMATE..=(reserved + waiting) * ESTIMATE)
            .contains(&inner.buffer.budget.reserved_and_arriving().0)
    );
    let buffered: u64 = inner.buffer.values().flat_map(|state| &state.queue).map(share).sum();
    assert_eq!(inner.buffer.budget.buffered(), buffered);
    assert_eq!(inner.buffer.values().map(|state| state.buffered).sum::<u64>(), buffered);
    let fetched = inner.buffer.values().all(|state| state.progress.position() <= state.fetched);
    assert!(fetched, "the position is never beyond what was fetched");
}

/// Runs every interleaving of the threads' calls, and returns their number.
fn in_every_order(max_buffered: u64, threads: &[&[Call]]) -> u64 {
    fn extend(max_buffered: u64, threads: &mut Vec<&[Call]>, order: &mut Vec<Call>) -> u64 {
        let mut orders = 0;
        for at in 0..threads.len() {
            let Some((call, rest)) = threads[at].split_first() else { continue };
            let before = std::mem::replace(&mut threads[at], rest);
            order.push(*call);
            orders += extend(max_buffered, threads, order);
            order.pop();
            threads[at] = before;
        }
        if threads.iter().all(|thread| thread.is_empty()) {
            let attempt = std::panic::AssertUnwindSafe(|| run(order, max_buffered));
            if let Err(panic) = std::panic::catch_unwind(attempt) {
                println!("in this order: {order:?}");
                std::panic::resume_unwind(panic);
            }
            orders = 1;
        }
        orders
    }
    extend(max_buffered, &mut threads.to_vec(), &mut Vec::new())
}

#[test]
fn a_rebalance_delivers_nothing_stale_and_loses_no_wake_up() {
    let engine = &[Call::LoseAssignment, Call::Install, Call::Start(1), Call::Reserve(1), Call::Push(1)];
    let orders = in_every_order(AMPLE, &[&FETCHER[..3], &engine[..], &POLLER[1..]]);
    assert_eq!(orders, 12 * 11 * 10 * 9 * 8 * 7 * 6 / (6 * 24));
}

#[test]
fn nothing_is_delivered_after_close() {
    in_every_order(AMPLE, &[&FETCHER[..3], &[Call::LoseAssignment, Call::Install], &[Call::Seal], &POLLER[1..]]);
}

#[test]
fn seeks_and_pauses_keep_records_in_order_without_duplicates() {
    in_every_order(AMPLE, &[FETCHER, &[Call::Seek(0), Call::Pause, Call::Resume], &POLLER[1..]]);
}

#[test]
fn an_ended_assignment_is_never_committed() {
    in_every_order(
        AMPLE,
        &[
            &FETCHER[..3],
            &[Call::LoseAssignment, Call::Install],
            &[Call::BeginPoll, Call::Take, Call::Commit],
            &[Call::Seek(1)],
        ],
    );
}

#[test]
fn fetchers_neither_wait_for_free_memory_nor_leak_it() {
    let fetcher = |number| [Call::Start(number), Call::Reserve(number), Call::Push(number), Call::Cancel(number)];
    let waits = &[Call::Start(1), Call::Reserve(1)];
    let cancelled = &[Call::Start(0), Call::Reserve(0), Call::Cancel(0)];
    let rebalance = &[Call::LoseAssignment, Call::Install];
    in_every_order(ESTIMATE, &[&fetcher(0), &fetcher(1), rebalance, &[Call::Take]]);
    in_every_order(ESTIMATE, &[&fetcher(0)[..3], waits, &[Call::Pause, Call::Resume], &[Call::Take]]);
    in_every_order(ESTIMATE, &[&fetcher(0)[..3], waits, rebalance]);
    in_every_order(ESTIMATE, &[cancelled, waits, &[Call::Pause, Call::LoseAssignment], &[Call::Take]]);
}

#[test]
#[ignore = "keeps every core busy: make explore"]
fn real_threads_never_see_a_record_of_an_ended_assignment() {
    const REBALANCES: u64 = 20_000;
    let delivery = delivery(AMPLE, true);
    // The last epoch known to have ended, and the stop flag.
    let (ended, over) = (AtomicU64::new(0), AtomicBool::new(false));
    let is_running = || !over.load(Ordering::SeqCst);
    let engine = || {
        for _ in 0..REBALANCES {
            let before = delivery.intake.counts().records;
            install(&delivery, &[(0, 0)]);
            let AssignmentEpoch(epoch) = delivery.assignment.get(&tp(0)).expect("just installed").epoch;
            // Wait until the assignment has delivered a record.
            while delivery.intake.counts().records == before && is_running() {
                std::thread::yield_now();
            }
            delivery.assignment.lose(Some(&topic()), LossCause::NewGeneration);
            ended.store(epoch, Ordering::SeqCst);
        }
        over.store(true, Ordering::SeqCst);
    };
    let fetcher = || {
        while is_running() {
            let Some(state) = delivery.assignment.get(&tp(0)) else { continue };
            let reserved =
                delivery.intake.reserve(&tp(0), state.epoch, state.fetch_epoch, Demand::Frame(ESTIMATE)).now_or_never();
            if let Some(Ok(reservation)) = reserved {
                let batch = frame("t", 0, state.fetched..state.fetched + 2);
                let _ = delivery.intake.push(&tp(0), state.epoch, state.fetch_epoch, batch, reservation);
            }
        }
    };
    let poller = || {
        let (mut last, mut polled) = (AssignmentEpoch(0), 0);
        while is_running() {
            let had_ended = ended.load(Ordering::SeqCst);
            let _poll = delivery.polls.begin().expect("one thread polls");
            match delivery.polls.try_next(100) {
                Ok(Some(batch)) => {
                    for FencedOffset { epoch, .. } in batch.fenced_offsets().into_values() {
                        assert!(epoch.0 > had_ended, "a record of {epoch:?} after epoch {had_ended} had ended");
                        assert!(
                            epoch == last || polled == 0,
                            "{epoch:?} followed {last:?} without a rebalancing error"
                        );
                        (last, polled) = (epoch, polled + 1);
                    }
                }
                Ok(None) => std::thread::yield_now(),
                Err(error) => {
                    assert_eq!(error.kind(), ErrorKind::Rebalancing);
                    polled = 0;
                }
            }
        }
    };
    let seeker = || {
        while is_running() {
            let _ = delivery.flow.seek(&tp(0), 0);
            std::thread::yield_now();
        }
    };
    // A panic stops the other threads.
    let ending = |work: &(dyn Fn() + Sync)| {
        let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(work));
        if let Err(panic) = result {
            over.store(true, Ordering::SeqCst);
            std::panic::resume_unwind(panic);
        }
    };
    std::thread::scope(|threads| {
        for work in [&engine as &(dyn Fn() + Sync), &fetcher, &poller, &seeker] {
            threads.spawn(move || ending(work));
        }
    });
    check_accounts(&delivery, &[]);
}
