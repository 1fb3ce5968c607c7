//! The rules that hold however records are taken and finished: in each commit mode, with and without the lock.

use std::collections::BTreeSet;

use super::*;
use crate::batch::Record;

const MODES: [CommitMode; 4] = [CommitMode::Auto, CommitMode::Manual, CommitMode::Ack, CommitMode::Default];

/// Assigns partition 0, with ten buffered records.
fn filled(mode: CommitMode) -> Arc<Delivery> {
    let delivery = configured(config(mode));
    install(&delivery, &[(0, 0)]);
    refetch(&delivery);
    delivery
}

fn refetch(delivery: &Arc<Delivery>) {
    push(delivery, 0, epoch(delivery, 0), 0..10).unwrap();
}

fn poll(delivery: &Delivery, max: usize) -> Batch {
    let _poll = delivery.polls.begin().unwrap();
    delivery.polls.try_next(max).unwrap().unwrap()
}

fn ack(delivery: &Delivery, batch: &Batch) -> Result<Refetch> {
    delivery.offsets.acknowledge(batch.slices())
}

fn ack_without_lock(record: &Record) -> bool {
    record.slice.frame.acks.advance(record.index)
}

fn position(delivery: &Delivery) -> u64 {
    delivery.assignment.get(&tp(0)).unwrap().position
}

#[test]
fn acks_in_order_need_no_lock_until_something_else_takes_it() {
    let delivery = filled(CommitMode::Ack);
    let batch = poll(&delivery, 10);
    let record = |index| batch.get(index).unwrap();
    ack(&delivery, &batch.select([0])).unwrap();
    assert_eq!([1, 2, 4, 2].map(|index| ack_without_lock(&record(index))), [true, true, false, false]);
    assert_eq!(stored(&delivery, 0), Some(3));
    assert!(!ack_without_lock(&record(3)), "the lock has revoked the lease");
    delivery.assignment.revoke(&BTreeSet::from([tp(0)]));
    ack(&delivery, &batch.select([3])).unwrap();
    assert!(!ack_without_lock(&record(4)), "each ack must now wake the revocation");
}

#[test]
fn a_loop_in_ack_mode_takes_and_acknowledges_records_without_the_lock() {
    let (delivery, iterator) = (filled(CommitMode::Ack), IteratorState::default());
    delivery.redelivery.resume(Some(&iterator)).unwrap();
    let Ok(Iteration::Item(first)) = delivery.polls.next_record(&iterator) else { panic!("no record") };
    let lease = delivery.polls.lease(&iterator).unwrap();
    let next = || lease.record(lease.claim().unwrap());
    assert!(ack_without_lock(&first) && ack_without_lock(&next()) && ack_without_lock(&next()));
    assert_eq!(next().offset(), 3);
    delivery.polls.end_iteration(&iterator);
    assert_eq!((stored(&delivery, 0), position(&delivery)), (Some(3), 4));
    delivery.redelivery.resume(None).unwrap();
    assert_eq!(offsets(&poll(&delivery, 2)), [(0, 3), (0, 4)], "the loop left record 3 unacknowledged");
}

#[test]
fn by_default_a_loop_takes_a_record_without_the_lock_only_after_the_ack_of_the_previous_one() {
    let (delivery, iterator) = (filled(CommitMode::Default), IteratorState::default());
    delivery.redelivery.resume(Some(&iterator)).unwrap();
    let Ok(Iteration::Item(first)) = delivery.polls.next_record(&iterator) else { panic!("no record") };
    let lease = delivery.polls.lease(&iterator).unwrap();
    assert_eq!(lease.claim(), None);
    assert!(ack_without_lock(&first));
    assert!(ack_without_lock(&lease.record(lease.claim().unwrap())));
    assert_eq!(lease.record(lease.claim().unwrap()).offset(), 2);
    assert_eq!(lease.claim(), None);

    assert!(matches!(delivery.redelivery.resume(Some(&iterator)), Ok(Resumption::Close)));
    assert!(delivery.lifecycle.fatal().unwrap().message().contains("offset 2 of t-0"));
    assert_eq!(stored(&delivery, 0), Some(2));
}

#[test]
fn a_loop_keeps_its_lease_when_it_asks_for_its_position() {
    let (delivery, iterator) = (filled(CommitMode::Ack), IteratorState::default());
    delivery.redelivery.resume(Some(&iterator)).unwrap();
    assert!(matches!(delivery.polls.next_record(&iterator), Ok(Iteration::Item(_))));
    let lease = delivery.polls.lease(&iterator).unwrap();
    for expected in 1..4 {
        assert_eq!(delivery.assignment.position(&tp(0)), Some(expected));
        assert_ne!(delivery.lifecycle.state(), State::Closed);
        assert_eq!(lease.record(lease.claim().unwrap()).offset(), expected);
    }
}

#[test]
fn a_loop_gets_no_lease_directly_after_a_commit() {
    let (delivery, iterator) = (filled(CommitMode::Default), IteratorState::default());
    let next = || {
        delivery.redelivery.resume(Some(&iterator)).unwrap();
        let Ok(Iteration::Item(record)) = delivery.polls.next_record(&iterator) else { panic!("no record") };
        record.to_slice()
    };
    let committed = delivery.offsets.of_records(&[next()]).unwrap();
    delivery.offsets.check_and_mark_submitted(&committed).unwrap();
    let second = next();
    assert!(delivery.polls.lease(&iterator).is_none());
    delivery.offsets.acknowledge(&[second]).unwrap();
    next();
    assert!(delivery.polls.lease(&iterator).is_some());
}

#[test]
fn polls_of_one_record_leave_the_same_progress_with_a_lease_as_without() {
    for mode in MODES {
        let progress_after = |uses_lease: bool| {
            let delivery = filled(mode);
            for offset in 0..5 {
                let is_leased = uses_lease && offset > 0;
                let batch = if is_leased {
                    delivery.polls.try_next_leased().unwrap()
                } else {
                    delivery.redelivery.resume(None).unwrap();
                    poll(&delivery, 1)
                };
                assert_eq!(offsets(&batch), [(0, offset)]);
                let acknowledges = offset < 4 && matches!(mode, CommitMode::Default | CommitMode::Ack);
                assert!(!acknowledges || ack_without_lock(&batch.get(0).unwrap()));
            }
            (stored(&delivery, 0), position(&delivery), delivery.intake.counts().records)
        };
        assert_eq!(progress_after(true), progress_after(false), "{mode:?}");
    }
}

#[test]
fn by_default_a_poll_uses_its_lease_only_after_the_ack_of_the_previous_record() {
    let delivery = filled(CommitMode::Default);
    let first = poll(&delivery, 1);
    assert!(delivery.polls.try_next_leased().is_none());
    assert!(ack_without_lock(&first.get(0).unwrap()));
    assert_eq!(offsets(&delivery.polls.try_next_leased().unwrap()), [(0, 1)]);
    assert!(delivery.polls.try_next_leased().is_none());

    assert!(matches!(delivery.redelivery.resume(None), Ok(Resumption::Close)));
    assert!(delivery.lifecycle.fatal().unwrap().message().contains("offset 1 of t-0"));
    assert_eq!(stored(&delivery, 0), Some(1));
}

#[test]
fn a_nack_a_revocation_or_a_larger_poll_ends_the_lease_of_polls() {
    let ends: [fn(&Delivery, &Batch); 3] = [
        |delivery, batch| drop(delivery.redelivery.nack(batch.slices()).unwrap()),
        |delivery, _| drop(delivery.assignment.revoke(&BTreeSet::from([tp(0)]))),
        |delivery, _| assert_eq!(offsets(&poll(delivery, 2)), [(0, 2), (0, 3)]),
    ];
    for end in ends {
        let delivery = filled(CommitMode::Ack);
        poll(&delivery, 1);
        end(&delivery, &delivery.polls.try_next_leased().unwrap());
        assert!(delivery.polls.try_next_leased().is_none());
    }
}

#[test]
fn a_poll_does_not_take_from_the_lease_of_a_loop() {
    let (delivery, iterator) = (filled(CommitMode::Ack), IteratorState::default());
    delivery.redelivery.resume(Some(&iterator)).unwrap();
    assert!(matches!(delivery.polls.next_record(&iterator), Ok(Iteration::Item(_))));
    let lease = delivery.polls.lease(&iterator).unwrap();
    assert!(delivery.polls.try_next_leased().is_none());
    assert_eq!(lease.record(lease.claim().unwrap()).offset(), 1);
}

/// Polls `count` records of which each is followed by a control record.
fn poll_with_gaps(mode: CommitMode, count: u64) -> (Delivery, Batch) {
    let delivery = configured(Config { max_buffered: 1 << 30, ..config(mode) });
    install(&delivery, &[(0, 0)]);
    for offset in (0..2 * count).step_by(2) {
        push(&delivery, 0, epoch(&delivery, 0), offset..offset + 1).unwrap();
    }
    let batch = poll(&delivery, usize::MAX);
    (Arc::into_inner(delivery).unwrap(), batch)
}

#[test]
fn an_offset_without_a_record_is_not_unfinished() {
    for mode in [CommitMode::Default, CommitMode::Manual] {
        let (delivery, batch) = poll_with_gaps(mode, 3);
        for index in 0..3 {
            let offsets = delivery.offsets.of_records(batch.select([index]).slices()).unwrap();
            assert_eq!(offsets[&tp(0)].offset, 2 * index as u64 + 1);
        }
    }
}

#[test]
fn with_too_many_gaps_to_track_a_manual_commit_needs_offsets_but_a_default_one_does_not() {
    let (delivery, batch) = poll_with_gaps(CommitMode::Manual, 70_000);
    let error = delivery.offsets.of_records(batch.slices()).unwrap_err();
    assert!(error.message().contains("commit the offset 139999 instead"), "{error}");
    assert_eq!(delivery.offsets.of_explicit(&batch.next_offsets()).unwrap()[&tp(0)].offset, 139_999);

    let (delivery, batch) = poll_with_gaps(CommitMode::Default, 70_000);
    assert_eq!(delivery.offsets.of_records(batch.slices()).unwrap()[&tp(0)].offset, 139_999);
}

#[test]
fn after_a_seek_back_a_commit_of_old_records_stops_at_its_target() {
    for mode in [CommitMode::Default, CommitMode::Manual, CommitMode::Auto] {
        let delivery = filled(mode);
        let batch = poll(&delivery, 10);
        delivery.flow.seek(&tp(0), 5).unwrap();
        let commit = || delivery.offsets.of_records(batch.slices()).unwrap()[&tp(0)].offset;
        assert_eq!(commit(), 5, "{mode:?}");
        refetch(&delivery);
        poll(&delivery, 5);
        assert_eq!(commit(), 5, "{mode:?}: the old copies do not stand for the new ones");
    }
}

#[test]
fn after_a_seek_back_an_ack_of_old_records_does_not_finish_their_new_copies() {
    let delivery = filled(CommitMode::Ack);
    let old = poll(&delivery, 10);
    delivery.flow.seek(&tp(0), 5).unwrap();
    refetch(&delivery);
    let new = poll(&delivery, 5);
    ack(&delivery, &old).unwrap();
    assert_eq!(stored(&delivery, 0), Some(5));
    ack(&delivery, &new).unwrap();
    assert_eq!(stored(&delivery, 0), Some(10));
}

#[test]
fn a_commit_of_the_record_that_ended_a_run_passes_no_other() {
    for (failed_index, expected) in [(0, Some(1)), (2, None)] {
        let delivery = filled(CommitMode::Default);
        delivery.handlers.attach(RunOrder::Any, true, Vec::new()).unwrap();
        let failed = start_call(&delivery, 0, 4).select([failed_index]);
        delivery.handlers.access(|view| view.fail(&failed.slices()[0]));
        delivery.handlers.access(|view| view.detach(None));
        let offsets = delivery.offsets.of_records(failed.slices()).unwrap();
        assert_eq!(offsets.get(&tp(0)).map(|fenced| fenced.offset), expected);
    }
}

#[test]
fn a_commit_of_an_old_record_does_not_pass_those_that_a_run_has_gone_back_over() {
    let delivery = filled(CommitMode::Default);
    let batch = poll(&delivery, 10);
    delivery.handlers.attach(RunOrder::ByOffset, true, Vec::new()).unwrap();
    delivery.handlers.access(|view| view.detach(None));
    assert!(delivery.offsets.of_records(batch.select([5]).slices()).unwrap().is_empty());
}

#[test]
fn a_run_starts_at_the_first_record_that_the_commit_mode_left_unfinished() {
    for (mode, expected) in MODES.into_iter().zip([10, 2, 5, 5]) {
        let delivery = filled(mode);
        let batch = poll(&delivery, 10);
        match mode {
            CommitMode::Auto => {}
            CommitMode::Manual => {
                delivery.offsets.of_records(batch.select(0..4).slices()).unwrap();
                delivery.offsets.set_committed(&tp(0), epoch(&delivery, 0), 2);
            }
            _ => drop(ack(&delivery, &batch.select((0..10).filter(|index| *index != 5))).unwrap()),
        }
        delivery.handlers.attach(RunOrder::ByOffset, true, Vec::new()).unwrap();
        assert_eq!(position(&delivery), expected, "{mode:?}");
    }
}

#[test]
fn neither_an_ack_nor_a_commit_finishes_a_record_during_a_run() {
    for mode in MODES {
        let delivery = filled(mode);
        delivery.handlers.attach(RunOrder::ByOffset, true, Vec::new()).unwrap();
        let call = start_call(&delivery, 0, 1);
        ack(&delivery, &call).unwrap();
        assert_eq!(stored(&delivery, 0), None, "{mode:?}");
        assert!(delivery.offsets.of_records(call.slices()).unwrap().is_empty(), "{mode:?}");
        assert!(delivery.offsets.of_explicit(&call.next_offsets()).unwrap().is_empty(), "{mode:?}");
    }
}

#[test]
fn in_manual_mode_a_commit_without_arguments_works_from_a_run_until_the_next_polled_record() {
    let delivery = filled(CommitMode::Manual);
    delivery.handlers.attach(RunOrder::ByOffset, true, Vec::new()).unwrap();
    let call = start_call(&delivery, 0, 3);
    delivery.handlers.access(|view| view.finish(&call.slices()[0]));
    delivery.handlers.access(|view| view.detach(None));
    assert_eq!(delivery.offsets.of_finished().unwrap()[&tp(0)].offset, 3);
    poll(&delivery, 1);
    assert_eq!(delivery.offsets.of_finished().unwrap_err().kind(), ErrorKind::InvalidArgument);
}

#[test]
fn a_revocation_waits_for_each_ack_or_nack() {
    let (delivery, revoked) = (filled(CommitMode::Ack), BTreeSet::from([tp(0)]));
    let batch = poll(&delivery, 10);
    let _waiting = delivery.polls.begin_wait();
    delivery.assignment.revoke(&revoked);
    ack(&delivery, &batch.select([0, 1, 3])).unwrap();
    let mut drained = Box::pin(delivery.assignment.drained(&revoked));
    assert!((&mut drained).now_or_never().is_none());
    let repeats = "t-0 will be redelivered from offset 2 (in progress: 7, already finished: at most 1)";
    let [found] = &delivery.assignment.repeats(&revoked)[..] else { panic!("one partition repeats records") };
    assert_eq!(found.extent, repeats);
    assert!(found.reason.unwrap().contains("no ack"));
    delivery.redelivery.nack(batch.select([2]).slices()).unwrap();
    assert!(drained.now_or_never().is_some());
}

#[test]
fn an_ack_after_a_failed_run_skips_only_the_failed_record() {
    for mode in MODES {
        let delivery = filled(mode);
        delivery.handlers.attach(RunOrder::Any, true, Vec::new()).unwrap();
        let failed = start_call(&delivery, 0, 4).select([2]);
        delivery.handlers.access(|view| view.fail(&failed.slices()[0]));
        delivery.handlers.access(|view| view.detach(None));
        refetch(&delivery);
        assert_eq!(ack(&delivery, &failed).unwrap().len(), 1, "{mode:?}");
        delivery.offsets.set_committed(&tp(0), epoch(&delivery, 0), 3);
        refetch(&delivery);
        assert_eq!(offsets(&poll(&delivery, 4)), [(0, 0), (0, 1), (0, 3), (0, 4)], "{mode:?}");
    }
}

#[test]
fn a_seek_into_a_running_batch_keeps_its_earlier_records_unfinished() {
    let delivery = filled(CommitMode::Auto);
    delivery.handlers.attach(RunOrder::ByOffset, true, Vec::new()).unwrap();
    let call = start_call(&delivery, 0, 10);
    delivery.flow.seek(&tp(0), 4).unwrap();
    let (valid, _) = delivery.handlers.access(|view| view.valid_part(&call.slices()[0]));
    assert_eq!(valid.unwrap().offsets(), 0..4);
    delivery.handlers.access(|view| view.detach(None));
    assert_eq!(position(&delivery), 0, "the call never succeeded");
}

#[test]
fn a_loop_that_ends_after_a_nack_gets_the_rest_of_its_batch_again() {
    let (delivery, iterator) = (filled(CommitMode::Auto), IteratorState::default());
    let Ok(Iteration::Item(batch)) = delivery.polls.next_batch(&iterator, 10) else { panic!("no batch") };
    delivery.redelivery.nack(batch.select([2]).slices()).unwrap();
    delivery.polls.end_iteration(&iterator);
    refetch(&delivery);
    assert_eq!(offsets(&poll(&delivery, 3)), [(0, 0), (0, 1), (0, 2)]);
    assert_eq!(stored(&delivery, 0), None);
}

#[test]
fn only_its_assignment_callback_may_seek_in_a_revoked_partition() {
    let delivery = delivery(1 << 20, true);
    delivery.notifications.listen();
    install(&delivery, &[(0, 0)]);
    let event = delivery.notifications.next_rebalance().unwrap();
    delivery.assignment.revoke(&BTreeSet::from([tp(0)]));
    assert_eq!(delivery.flow.seek(&tp(0), 5).unwrap(), []);
    delivery.flow.pause(&[tp(0)]).unwrap();
    assert_eq!(delivery.flow.seek(&tp(1), 5).unwrap_err().kind(), ErrorKind::InvalidState);
    event.done();
    assert_eq!(delivery.flow.seek(&tp(0), 5).unwrap_err().kind(), ErrorKind::Rebalancing);
}

#[test]
fn returning_the_rebalancing_error_wakes_the_task_that_runs_callbacks() {
    let delivery = filled(CommitMode::Auto);
    delivery.assignment.lose(None, LossCause::NewGeneration);
    delivery.notifications.listen();
    install(&delivery, &[(0, 0)]);
    let changed = delivery.lifecycle.changed();
    assert!(delivery.notifications.next_rebalance().is_none());
    assert_eq!(delivery.polls.try_next(1).unwrap_err().kind(), ErrorKind::Rebalancing);
    assert!(changed.now_or_never().is_some() && delivery.notifications.next_rebalance().is_some());
}

#[test]
fn a_second_handler_s_seek_does_not_skip_what_the_first_one_s_went_back_to() {
    let delivery = filled(CommitMode::Auto);
    delivery.handlers.attach(RunOrder::Any, true, Vec::new()).unwrap();
    start_call(&delivery, 0, 8);
    for offset in [5, 7, 5] {
        delivery.flow.seek(&tp(0), offset).unwrap();
        assert_eq!(position(&delivery), 0);
    }
    refetch(&delivery);
    start_call(&delivery, 0, 1);
    delivery.flow.seek(&tp(0), 7).unwrap();
    assert_eq!(position(&delivery), 7, "the calls from before the first seek have ended");
}

#[test]
fn a_seek_to_an_earlier_position_does_not_skip_a_record_whose_call_never_began() {
    for order in [RunOrder::ByOffset, RunOrder::Any] {
        let delivery = filled(CommitMode::Auto);
        delivery.handlers.attach(order, true, Vec::new()).unwrap();
        start_call(&delivery, 0, 1);
        let saved = position(&delivery);
        delivery.handlers.access(|view| view.progress(&tp(0)).put_back(0..1));
        delivery.flow.seek(&tp(0), saved).unwrap();
        assert_eq!((saved, position(&delivery)), (1, 0));
    }
}

#[test]
fn a_requeued_record_that_the_log_has_deleted_does_not_block_commits() {
    for is_reset in [true, false] {
        // Records are evicted only while another partition is not paused.
        let delivery = delivery(1 << 20, true);
        install(&delivery, &[(0, 0), (1, 0)]);
        refetch(&delivery);
        delivery.polls.requeue(&poll(&delivery, 2));
        delivery.flow.pause(&[tp(0)]).unwrap();
        assert!(delivery.polls.0.lock_settling_leases().buffer.evict_for(u64::MAX));
        delivery.flow.resume(&[tp(0)]).unwrap();
        let state = delivery.assignment.get(&tp(0)).unwrap();
        assert!(!is_reset || delivery.flow.reset(&tp(0), state.epoch, state.fetch_epoch, 5));
        push(&delivery, 0, state.epoch, 5..10).unwrap();
        poll(&delivery, 5);
        drop(delivery.polls.begin().unwrap());
        assert_eq!((position(&delivery), stored(&delivery, 0)), (10, Some(10)));
    }
}

#[test]
fn without_a_group_a_run_continues_after_the_polled_records() {
    let delivery = filled(CommitMode::Manual);
    poll(&delivery, 4);
    delivery.handlers.attach(RunOrder::ByOffset, false, Vec::new()).unwrap();
    assert_eq!(position(&delivery), 4);
}

#[test]
fn in_a_run_a_frame_counts_against_the_buffer_until_its_last_record_has_left() {
    let delivery = filled(CommitMode::Auto);
    let whole = delivery.intake.counts().buffered_bytes;
    delivery.handlers.attach(RunOrder::ByOffset, true, Vec::new()).unwrap();
    for (records, expected) in [(9, whole), (1, 0)] {
        start_call(&delivery, 0, records);
        assert_eq!(delivery.intake.counts().buffered_bytes, expected);
    }
}
