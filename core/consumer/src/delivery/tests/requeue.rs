//! Records that were dequeued but never reached the application.

use super::*;

#[test]
fn requeued_records_are_delivered_once_and_in_order() {
    let delivery = delivery(1 << 20, false);
    install(&delivery, &[(0, 0), (1, 0)]);
    push(&delivery, 0, epoch(&delivery, 0), 0..10).unwrap();
    push(&delivery, 1, epoch(&delivery, 1), 0..1).unwrap();
    let taken: Vec<_> = (0..3).map(|_| delivery.polls.try_next(3).unwrap().unwrap()).collect();
    for batch in [&taken[0], &taken[2], &taken[1], &taken[0]] {
        delivery.polls.requeue(batch);
    }
    assert_eq!(delivery.assignment.get(&tp(0)).unwrap().position, 0);
    assert_eq!(delivery.intake.counts().records, 0);
    delivery.polls.requeue(&Batch::new(2, None, vec![taken[0].slices()[0].clone()]));
    let again = delivery.polls.try_next(100).unwrap().unwrap();
    let expected: Vec<_> = (0..10).map(|offset| (0, offset)).chain([(1, 0)]).collect();
    assert_eq!(offsets(&again), expected);
}

#[test]
fn a_requeued_batch_is_polled_again_and_not_stored() {
    let delivery = delivery(1 << 20, true);
    install(&delivery, &[(0, 0), (1, 0)]);
    push(&delivery, 0, epoch(&delivery, 0), 0..2).unwrap();
    push(&delivery, 1, epoch(&delivery, 1), 0..3).unwrap();
    push(&delivery, 0, epoch(&delivery, 0), 5..6).unwrap();
    let before = delivery.intake.counts().buffered_bytes;
    let polling = delivery.polls.begin().unwrap();
    let batch = delivery.polls.try_next(6).unwrap().unwrap();
    delivery.polls.requeue(&batch);
    drop(polling);
    assert_eq!((delivery.intake.counts().buffered_bytes, delivery.intake.counts().records), (before, 0));
    assert!(delivery.offsets.of_finished().unwrap().is_empty());
    let _polling = delivery.polls.begin().unwrap();
    assert!(delivery.offsets.uncommitted(&topic()).is_empty(), "no offset is stored");
    let again = delivery.polls.try_next(6).unwrap().unwrap();
    assert_eq!(again.len(), 6);
    assert_eq!(offsets(&again), offsets(&batch));
    delivery.polls.requeue(&again);
    delivery.assignment.lose(Some(&topic()), LossCause::NewGeneration);
    install(&delivery, &[(0, 0)]);
    delivery.polls.requeue(&again);
    assert_eq!(delivery.intake.counts().buffered_bytes, 0, "its assignment has ended");
}

#[test]
fn a_requeued_record_is_the_iterator_s_next_item_and_not_stored() {
    let delivery = delivery(1 << 20, true);
    install(&delivery, &[(0, 0)]);
    push(&delivery, 0, epoch(&delivery, 0), 0..5).unwrap();
    let iteration = IteratorState::default();
    let next = || match delivery.polls.next_record(&iteration) {
        Ok(Iteration::Item(record)) => record,
        other => panic!("{other:?}"),
    };
    assert_eq!((next().offset(), next().offset()), (0, 1));
    let third = next();
    // A copy can be requeued too.
    for record in [third.detach(), third] {
        delivery.polls.requeue(&Batch::new(1, None, vec![record.slice]));
        assert_eq!(next().offset(), 2);
        assert_eq!(stored(&delivery, 0), Some(2), "the application has not seen record 2");
    }
    assert_eq!(next().offset(), 3);
    assert_eq!(stored(&delivery, 0), Some(3));
}
