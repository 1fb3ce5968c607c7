//! Seek, pause, resume, reset and the rewinding of handlers.

use super::*;

#[test]
fn a_seek_discards_buffered_records_and_later_stored_offsets() {
    let delivery = delivery(1 << 20, true);
    install(&delivery, &[(0, 0), (1, 0)]);
    let (epoch, other) = (epoch(&delivery, 0), epoch(&delivery, 1));
    push(&delivery, 0, epoch, 0..10).unwrap();
    push(&delivery, 1, other, 0..2).unwrap();
    delivery.polls.begin().unwrap();
    let batch = delivery.polls.try_next(5).unwrap().unwrap();
    let old_turn = delivery.assignment.get(&tp(0)).unwrap().fetch_epoch;
    let reservation =
        delivery.intake.reserve(&tp(0), epoch, old_turn, Demand::Frame(1)).now_or_never().unwrap().unwrap();
    delivery.flow.seek(&tp(0), 2).unwrap();
    let late = delivery.intake.push(&tp(0), epoch, old_turn, frame("t", 0, 10..12), reservation);
    assert_eq!(late, Err(Stale), "the fetch started before the seek");
    delivery.polls.begin().unwrap();
    assert!(
        delivery.offsets.uncommitted(&topic()).is_empty(),
        "the poll after a backwards seek stores nothing for that partition"
    );
    delivery.polls.requeue(&batch);
    assert_eq!(delivery.assignment.get(&tp(0)).unwrap().position, 2, "a late requeue does not undo the seek");
    assert_eq!(offsets(&delivery.polls.try_next(100).unwrap().unwrap()), [(1, 0), (1, 1)], "the others are untouched");
    push(&delivery, 0, epoch, 0..4).unwrap();
    assert_eq!(offsets(&delivery.polls.try_next(100).unwrap().unwrap()), [(0, 2), (0, 3)]);
    assert!(delivery.offsets.check_and_mark_submitted(&batch.fenced_offsets()).is_ok(), "ownership is unchanged");
    assert_eq!(delivery.flow.seek(&tp(7), 0).unwrap_err().kind(), ErrorKind::InvalidState);
    delivery.assignment.lose(Some(&topic()), LossCause::NewGeneration);
    assert_eq!(delivery.flow.seek(&tp(0), 0).unwrap_err().kind(), ErrorKind::Rebalancing);
}

#[test]
fn a_forward_seek_keeps_the_stored_offset() {
    let delivery = delivery(1 << 20, true);
    install(&delivery, &[(0, 0)]);
    push(&delivery, 0, epoch(&delivery, 0), 0..10).unwrap();
    delivery.polls.begin().unwrap();
    delivery.polls.try_next(5).unwrap().unwrap();
    delivery.polls.begin().unwrap();
    delivery.flow.seek(&tp(0), 50).unwrap();
    assert_eq!(delivery.offsets.uncommitted(&topic())[&tp(0)].offset, 5);
    assert_eq!(delivery.assignment.get(&tp(0)).unwrap().position, 50);
}

#[test]
fn paused_records_are_delivered_in_order_after_resume() {
    let delivery = delivery(1 << 20, false);
    install(&delivery, &[(0, 0), (1, 0)]);
    let (zero, one) = (epoch(&delivery, 0), epoch(&delivery, 1));
    push(&delivery, 0, zero, 0..3).unwrap();
    push(&delivery, 1, one, 0..2).unwrap();
    assert_eq!(offsets(&delivery.polls.try_next(1).unwrap().unwrap()), [(0, 0)]);
    let asked = delivery.intake.reserve(&tp(0), zero, 0, Demand::Frame(1)).now_or_never().unwrap().unwrap();
    delivery.flow.pause(&[tp(0)]).unwrap();
    delivery.flow.pause(&[tp(0)]).unwrap();
    assert_eq!(delivery.flow.paused(), [tp(0)]);
    delivery.intake.push(&tp(0), zero, 0, frame("t", 0, 3..5), asked).unwrap();
    assert_eq!(offsets(&delivery.polls.try_next(100).unwrap().unwrap()), [(1, 0), (1, 1)]);
    assert!(delivery.polls.try_next(100).unwrap().is_none());
    let partition = tp(0);
    let mut fetcher = Box::pin(delivery.intake.reserve(&partition, zero, 0, Demand::Frame(1)));
    assert!((&mut fetcher).now_or_never().is_none(), "a paused partition is not fetched");
    assert_eq!(delivery.flow.pause(&[tp(1), tp(9)]).unwrap_err().kind(), ErrorKind::InvalidState);
    assert_eq!(delivery.flow.paused(), [tp(0)], "pause is atomic");
    delivery.flow.resume(&[tp(0)]).unwrap();
    assert!((&mut fetcher).now_or_never().is_some());
    assert_eq!(offsets(&delivery.polls.try_next(100).unwrap().unwrap()), [(0, 1), (0, 2), (0, 3), (0, 4)]);
    delivery.flow.pause(&[tp(0)]).unwrap();
    delivery.assignment.lose(Some(&topic()), LossCause::NewGeneration);
    install(&delivery, &[(0, 5)]);
    assert!(delivery.flow.paused().is_empty(), "an assignment begins with nothing paused");
}

#[test]
fn paused_records_are_evicted_under_pressure_and_fetched_again() {
    let size = frame("t", 0, 0..10).frame().len() as u64;
    let delivery = delivery(size + 10, false);
    install(&delivery, &[(0, 0), (1, 0)]);
    let zero = epoch(&delivery, 0);
    push(&delivery, 0, zero, 0..10).unwrap();
    let batch = delivery.polls.try_next(1).unwrap().unwrap();
    delivery.flow.pause(&[tp(0)]).unwrap();
    let (partition, paused) = (tp(1), tp(0));
    let mut other = Box::pin(delivery.intake.reserve(&partition, epoch(&delivery, 1), 0, Demand::Frame(size)));
    assert!((&mut other).now_or_never().is_some(), "a paused partition does not starve others");
    let owned = delivery.assignment.get(&tp(0)).unwrap();
    assert_eq!((owned.position, owned.fetched, owned.buffered), (1, 1, 0));
    assert_eq!(delivery.intake.reserve(&paused, zero, 0, Demand::Frame(1)).now_or_never().unwrap().err(), Some(Stale));
    delivery.polls.requeue(&batch);
    delivery.flow.resume(&[tp(0)]).unwrap();
    push(&delivery, 0, zero, 0..10).unwrap();
    let all: Vec<_> = (0..10).map(|offset| (0, offset)).collect();
    assert_eq!(offsets(&delivery.polls.try_next(100).unwrap().unwrap()), all, "no loss and no duplicates");
}

#[test]
fn a_response_evicts_nothing_while_all_partitions_are_paused() {
    let size = frame("t", 0, 0..10).frame().len() as u64;
    let delivery = delivery(size + 10, false);
    install(&delivery, &[(0, 0), (1, 0)]);
    let reserved = delivery.intake.reserve(&tp(1), epoch(&delivery, 1), 0, Demand::Frame(1)).now_or_never();
    let arrival = reserved.unwrap().unwrap().arrival();
    push(&delivery, 0, epoch(&delivery, 0), 0..10).unwrap();
    delivery.flow.pause(&[tp(0), tp(1)]).unwrap();
    let mut admitted = Box::pin(arrival.admit(size));
    assert!((&mut admitted).now_or_never().is_none());
    assert_eq!(delivery.assignment.get(&tp(0)).unwrap().buffered, size);
    delivery.flow.resume(&[tp(1)]).unwrap();
    assert!(admitted.now_or_never().is_some(), "a resumed partition needs the memory");
    assert_eq!(delivery.assignment.get(&tp(0)).unwrap().buffered, 0);
}

#[test]
fn a_handler_that_completes_after_a_seek_or_its_run_stores_nothing() {
    let delivery = delivery(1 << 20, false);
    install(&delivery, &[(0, 0)]);
    delivery.handlers.attach(RunOrder::ByOffset, true, Vec::new()).unwrap();
    push(&delivery, 0, epoch(&delivery, 0), 0..10).unwrap();
    let old = start_call(&delivery, 0, 10);
    (0..3).for_each(|index| assert!(complete(&delivery, &old.get(index).unwrap())));
    assert_eq!(stored(&delivery, 0), Some(3));
    delivery.flow.seek(&tp(0), 2).unwrap();
    push(&delivery, 0, epoch(&delivery, 0), 2..10).unwrap();
    let new = start_call(&delivery, 0, 10);
    assert!(!complete(&delivery, &old.get(5).unwrap()), "the record is from before the seek");
    assert!(complete(&delivery, &new.get(0).unwrap()));
    assert_eq!(detach(&delivery).len(), 1);
    assert_eq!(delivery.assignment.get(&tp(0)).unwrap().position, 3, "the refetched record 5 is not handled");
    assert!(!complete(&delivery, &new.get(1).unwrap()), "the run has ended");
    push(&delivery, 0, epoch(&delivery, 0), 3..10).unwrap();
    let polled = delivery.polls.try_next(10).unwrap().unwrap();
    assert_eq!(
        delivery.offsets.of_records(polled.slices()).unwrap()[&tp(0)].offset,
        10,
        "polls determine the offsets again"
    );
}

#[test]
fn handlers_rewind_only_their_unfinished_records_during_close() {
    let delivery = delivery(1 << 20, true);
    install(&delivery, &[(0, 0), (1, 7)]);
    delivery.handlers.attach(RunOrder::ByOffset, true, Vec::new()).unwrap();
    push(&delivery, 0, epoch(&delivery, 0), 0..10).unwrap();
    push(&delivery, 1, epoch(&delivery, 1), 7..17).unwrap();
    let batch = start_call(&delivery, 0, 5);
    delivery.handlers.access(|view| view.set_throttled(&tp(0), true));
    assert!(complete(&delivery, &batch.get(0).unwrap()));
    delivery.lifecycle.seal();
    assert_eq!(detach(&delivery), [(tp(0), epoch(&delivery, 0))], "the other partition delivered nothing");
    assert_eq!((delivery.intake.counts().buffered_bytes, delivery.assignment.get(&tp(0)).unwrap().position), (0, 1));
    assert_eq!(delivery.offsets.uncommitted(&topic())[&tp(0)].offset, 1, "handled records are still committed");
}

#[test]
fn a_seek_affects_only_its_own_partition_s_record_in_progress() {
    let delivery = delivery(1 << 20, true);
    install(&delivery, &[(0, 0), (1, 0)]);
    push(&delivery, 0, epoch(&delivery, 0), 0..3).unwrap();
    let processed = || stored(&delivery, 0);
    let iteration = IteratorState::default();
    delivery.polls.next_record(&iteration).unwrap();
    delivery.flow.seek(&tp(1), 5).unwrap();
    delivery.polls.next_record(&iteration).unwrap();
    assert_eq!(processed(), Some(1), "the seek was on another partition");
    delivery.flow.seek(&tp(0), 0).unwrap();
    delivery.polls.next_record(&iteration).unwrap();
    assert_eq!(processed(), Some(0), "the backwards seek lowers the stored offset");
}

#[test]
fn only_a_forward_reset_keeps_buffered_records() {
    let delivery = delivery(1 << 20, false);
    install(&delivery, &[(0, 0)]);
    let epoch = epoch(&delivery, 0);
    let reset =
        |offset| delivery.flow.reset(&tp(0), epoch, delivery.assignment.get(&tp(0)).unwrap().fetch_epoch, offset);
    let place =
        || delivery.assignment.get(&tp(0)).map(|owned| (owned.position, owned.fetched, owned.buffered)).unwrap();
    reset(20);
    assert_eq!(place(), (20, 20, 0), "with an empty queue the position moves too");
    push(&delivery, 0, epoch, 20..30).unwrap();
    let buffered = place().2;
    reset(50);
    assert_eq!(place(), (20, 50, buffered));
    push(&delivery, 0, epoch, 50..51).unwrap();
    let expected: Vec<_> = (20..30).chain([50]).map(|offset| (0, offset)).collect();
    assert_eq!(offsets(&delivery.polls.try_next(100).unwrap().unwrap()), expected);
    push(&delivery, 0, epoch, 51..60).unwrap();
    reset(55);
    assert_eq!(place(), (51, 51, 0), "the buffered records are fetched again, not skipped");
    assert!(delivery.polls.try_next(100).unwrap().is_none());
}

#[test]
fn handlers_do_not_rewind_below_a_late_start_offset() {
    for others_went_on in [false, true] {
        let delivery = delivery(1 << 20, false);
        install(&delivery, &[(0, 0), (1, 0)]);
        delivery.handlers.attach(RunOrder::ByOffset, true, Vec::new()).unwrap();
        // The start offset is corrected after the assignment, by a reset or a higher committed offset.
        for partition in [0, 1] {
            let epoch = epoch(&delivery, partition);
            if others_went_on {
                delivery.offsets.learn_committed(&tp(partition), epoch, 1000);
            } else {
                delivery.flow.reset(&tp(partition), epoch, 0, 1000);
            }
        }
        push(&delivery, 0, epoch(&delivery, 0), 1000..1010).unwrap();
        start_call(&delivery, 0, 5);
        detach(&delivery);
        let positions = [0, 1].map(|partition| delivery.assignment.get(&tp(partition)).unwrap().position);
        assert_eq!(positions, [1000, 1000]);
    }
}

#[test]
fn a_backwards_seek_keeps_earlier_records_stored() {
    let delivery = delivery(1 << 20, true);
    install(&delivery, &[(0, 0)]);
    push(&delivery, 0, epoch(&delivery, 0), 0..50).unwrap();
    drop(delivery.polls.begin().unwrap());
    delivery.polls.try_next(50).unwrap();
    drop(delivery.polls.begin().unwrap());
    delivery.flow.seek(&tp(0), 40).unwrap();
    assert_eq!(delivery.offsets.uncommitted(&topic())[&tp(0)].offset, 40);
}

#[test]
fn a_commit_from_before_a_backwards_seek_does_not_cover_redelivered_records() {
    let delivery = delivery(1 << 20, false);
    install(&delivery, &[(0, 0)]);
    let epoch = epoch(&delivery, 0);
    delivery.handlers.attach(RunOrder::ByOffset, true, Vec::new()).unwrap();
    push(&delivery, 0, epoch, 0..50).unwrap();
    let batch = start_call(&delivery, 0, 50);
    assert!((0..50).all(|index| complete(&delivery, &batch.get(index).unwrap())));
    assert_eq!(delivery.offsets.uncommitted(&topic())[&tp(0)].offset, 50);
    delivery.flow.seek(&tp(0), 3).unwrap();
    push(&delivery, 0, epoch, 0..50).unwrap();
    start_call(&delivery, 0, 10);
    delivery.offsets.set_committed(&tp(0), epoch, 50);
    detach(&delivery);
    assert_eq!(delivery.assignment.get(&tp(0)).unwrap().position, 3, "the handler failed at the first record");
}

/// Reports a handler's success, and returns whether that advanced the offset to commit.
fn complete(delivery: &Delivery, record: &crate::Record) -> bool {
    let before = stored(delivery, record.partition().partition);
    delivery.handlers.access(|view| view.finish(&record.to_slice()));
    stored(delivery, record.partition().partition) > before
}

fn detach(delivery: &Delivery) -> Refetch {
    delivery.handlers.access(|view| view.detach(None)).1.refetch
}
