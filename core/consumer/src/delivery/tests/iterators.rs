//! How iterators store offsets, and what happens when a loop ends early.

use super::*;
use crate::batch::Record;

fn offset(step: Result<Iteration<Record>>) -> u64 {
    match step {
        Ok(Iteration::Item(record)) => record.offset(),
        other => panic!("expected a record, got {other:?}"),
    }
}

fn next(delivery: &Delivery, iteration: &IteratorState) -> u64 {
    offset(delivery.polls.next_record(iteration))
}

#[test]
fn the_unfinished_item_of_an_ended_loop_is_delivered_next() {
    let delivery = delivery(1 << 20, true);
    install(&delivery, &[(0, 0)]);
    push(&delivery, 0, epoch(&delivery, 0), 0..10).unwrap();
    let processed = || stored(&delivery, 0);
    let again = |seen: u64| {
        let iteration = IteratorState::default();
        assert_eq!(next(&delivery, &iteration), seen, "the record is redelivered");
        assert_eq!(next(&delivery, &iteration), seen + 1);
    };
    again(0);
    again(1);
    assert_eq!(processed(), Some(2));
    let poll = delivery.polls.begin().unwrap();
    assert_eq!(offsets(&delivery.polls.try_next(3).unwrap().unwrap()), [(0, 2), (0, 3), (0, 4)]);
    drop(poll);
    let iteration = IteratorState::default();
    let batch = |iteration: &IteratorState| match delivery.polls.next_batch(iteration, 2) {
        Ok(Iteration::Item(batch)) => offsets(&batch),
        other => panic!("expected a batch, got {other:?}"),
    };
    assert_eq!(batch(&iteration), [(0, 5), (0, 6)], "the iterator continues after the polled records");
    let another = IteratorState::default();
    assert_eq!(batch(&another), [(0, 5), (0, 6)]);
    assert_eq!(batch(&another), [(0, 7), (0, 8)]);
    assert_eq!(processed(), Some(7));
    delivery.handlers.attach(RunOrder::ByOffset, true, Vec::new()).unwrap();
    push(&delivery, 0, epoch(&delivery, 0), 0..10).unwrap();
    assert_eq!(offsets(&start_call(&delivery, 0, 10)), [(0, 7), (0, 8), (0, 9)], "handlers continue after them too");
    delivery.handlers.access(|view| view.detach(None));
}

#[test]
fn the_committed_part_of_an_ended_loop_s_item_is_not_redelivered() {
    let delivery = delivery(1 << 20, true);
    install(&delivery, &[(0, 0)]);
    let epoch = epoch(&delivery, 0);
    push(&delivery, 0, epoch, 0..10).unwrap();
    assert_eq!(next(&delivery, &IteratorState::default()), 0);
    delivery.offsets.set_committed(&tp(0), epoch, 1);
    let Ok(Iteration::Item(batch)) = delivery.polls.next_batch(&IteratorState::default(), 4) else {
        panic!("no batch")
    };
    assert_eq!(offsets(&batch), [(0, 1), (0, 2), (0, 3), (0, 4)]);
    delivery.offsets.set_committed(&tp(0), epoch, 3);
    assert_eq!(next(&delivery, &IteratorState::default()), 3, "the rest of the batch is redelivered");
}

#[test]
fn a_commit_from_before_a_backwards_seek_does_not_finish_an_item() {
    let delivery = delivery(1 << 20, true);
    install(&delivery, &[(0, 0)]);
    let epoch = epoch(&delivery, 0);
    push(&delivery, 0, epoch, 0..10).unwrap();
    let iteration = IteratorState::default();
    (0..9).for_each(|offset| assert_eq!(next(&delivery, &iteration), offset));
    delivery.offsets.set_committed(&tp(0), epoch, 6);
    assert_eq!(delivery.offsets.uncommitted(&topic())[&tp(0)].offset, 8, "the commit is in flight");
    delivery.flow.seek(&tp(0), 3).unwrap();
    push(&delivery, 0, epoch, 0..10).unwrap();
    assert_eq!(next(&delivery, &IteratorState::default()), 3);
    assert_eq!(next(&delivery, &IteratorState::default()), 3, "the record at which the loop failed is redelivered");
    delivery.offsets.set_committed(&tp(0), epoch, 8);
    assert_eq!(next(&delivery, &IteratorState::default()), 3, "that commit predates the seek");
    delivery.offsets.learn_committed(&tp(0), epoch, 20);
    assert_eq!(next(&delivery, &IteratorState::default()), 3, "commits of other members do not count either");
    delivery.offsets.set_committed(&tp(0), epoch, 21);
    push(&delivery, 0, epoch, 10..30).unwrap();
    assert_eq!(next(&delivery, &IteratorState::default()), 4, "the item is now committed");
}

#[test]
fn position_and_commit_stop_at_the_item_of_an_ended_loop() {
    let delivery = delivery(1 << 20, true);
    install(&delivery, &[(0, 0), (1, 0)]);
    let epoch = epoch(&delivery, 0);
    push(&delivery, 0, epoch, 0..10).unwrap();
    let position = || delivery.assignment.get(&tp(0)).unwrap().position;
    let all = || delivery.offsets.of_finished().unwrap().get(&tp(0)).map(|fenced| fenced.offset);
    let iteration = IteratorState::default();
    assert_eq!((next(&delivery, &iteration), next(&delivery, &iteration)), (0, 1));
    assert_eq!((position(), all()), (2, Some(1)), "inside the loop, the current record is returned but not finished");
    delivery.polls.end_iteration(&IteratorState::default());
    assert_eq!(position(), 2, "ending an unstarted iterator has no effect");
    delivery.polls.end_iteration(&iteration);
    assert_eq!((position(), all()), (1, Some(1)));
    assert_eq!(delivery.assignment.active()[&tp(0)].position, 1);
    let batches = IteratorState::default();
    assert!(matches!(delivery.polls.next_batch(&batches, 5), Ok(Iteration::Item(batch)) if batch.len() == 5));
    delivery.polls.end_iteration(&batches);
    assert_eq!((position(), all()), (1, Some(1)), "the whole batch is rewound");
    delivery.offsets.set_committed(&tp(0), epoch, 4);
    assert_eq!((position(), all()), (4, None), "except for its committed part");
    delivery.offsets.set_committed(&tp(0), epoch, 6);
    assert_eq!((position(), all()), (6, None));
    assert_eq!(next(&delivery, &IteratorState::default()), 6);
}

#[test]
fn a_superseded_iterator_fails_and_stores_nothing() {
    let delivery = delivery(1 << 20, true);
    install(&delivery, &[(0, 0)]);
    push(&delivery, 0, epoch(&delivery, 0), 0..10).unwrap();
    let (first, second) = (IteratorState::default(), IteratorState::default());
    assert_eq!((next(&delivery, &first), next(&delivery, &second)), (0, 0));
    assert_eq!(delivery.polls.next_record(&first).unwrap_err().kind(), ErrorKind::InvalidState);
    assert_eq!(stored(&delivery, 0), None);
    assert_eq!(next(&delivery, &second), 1, "the newer iterator continues");
    drop(delivery.polls.begin().unwrap());
    assert_eq!(
        delivery.polls.next_record(&second).unwrap_err().kind(),
        ErrorKind::InvalidState,
        "a poll takes over too"
    );
}

#[test]
fn without_automatic_commits_iterations_share_the_records() {
    let delivery = delivery(1 << 20, false);
    install(&delivery, &[(0, 0)]);
    push(&delivery, 0, epoch(&delivery, 0), 0..10).unwrap();
    let (first, second) = (IteratorState::default(), IteratorState::default());
    let taken: Vec<_> = [&first, &second, &first, &second].map(|iteration| next(&delivery, iteration)).into();
    assert_eq!(taken, [0, 1, 2, 3]);
}
