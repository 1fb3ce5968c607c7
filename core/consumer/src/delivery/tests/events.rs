//! The order of rebalance callbacks, errors and records.

use super::*;

#[test]
fn close_drops_an_assignment_that_no_callback_has_seen() {
    let delivery = delivery(1 << 20, false);
    let next_event = |delivery: &Arc<Delivery>| delivery.notifications.next_rebalance().map(RebalanceEvent::done);
    delivery.notifications.listen();
    install(&delivery, &[(0, 0)]);
    assert_eq!(next_event(&delivery), Some(Rebalance::Assigned(vec![tp(0)])));
    delivery.assignment.lose(Some(&topic()), LossCause::NewGeneration);
    install(&delivery, &[(1, 0)]);
    delivery.lifecycle.seal();
    delivery.lifecycle.finish();
    assert_eq!(next_event(&delivery), Some(Rebalance::Revoked(vec![tp(0)])));
    assert_eq!(next_event(&delivery), None);
}

#[test]
fn callbacks_precede_the_records_and_the_error_of_a_rebalance() {
    let delivery = delivery(1 << 20, false);
    let next_event = |delivery: &Arc<Delivery>| delivery.notifications.next_rebalance().map(RebalanceEvent::done);
    delivery.notifications.listen();
    install(&delivery, &[(0, 0)]);
    push(&delivery, 0, epoch(&delivery, 0), 0..1).unwrap();
    assert!(delivery.polls.try_next(10).unwrap().is_none(), "the assignment callback has not run");
    assert_eq!(next_event(&delivery), Some(Rebalance::Assigned(vec![tp(0)])));
    assert!(delivery.polls.try_next(10).unwrap().is_some());
    delivery.assignment.lose(Some(&topic()), LossCause::NewGeneration);
    install(&delivery, &[(1, 0)]);
    assert!(delivery.polls.try_next(10).unwrap().is_none());
    assert_eq!(next_event(&delivery), Some(Rebalance::Revoked(vec![tp(0)])));
    assert_eq!(next_event(&delivery), None, "the rebalancing error comes first");
    assert_eq!(delivery.polls.try_next(10).unwrap_err().kind(), ErrorKind::Rebalancing);
    assert!(delivery.polls.try_next(10).unwrap().is_none());
    assert_eq!(next_event(&delivery), Some(Rebalance::Assigned(vec![tp(1)])));
    delivery.lifecycle.seal();
    delivery.lifecycle.finish();
    assert_eq!(next_event(&delivery), Some(Rebalance::Revoked(vec![tp(1)])), "close revokes, too");
    assert_eq!(next_event(&delivery), None);
}

#[test]
fn an_event_blocks_delivery_and_is_requeued_if_dropped() {
    let delivery = delivery(1 << 20, false);
    delivery.notifications.listen();
    install(&delivery, &[(0, 0)]);
    push(&delivery, 0, epoch(&delivery, 0), 0..3).unwrap();
    let event = delivery.notifications.next_rebalance().unwrap();
    assert_eq!(event.rebalance(), &Rebalance::Assigned(vec![tp(0)]));
    assert!(delivery.notifications.next_rebalance().is_none(), "one at a time");
    assert!(delivery.polls.try_next(10).unwrap().is_none());
    assert!(matches!(delivery.polls.next_record(&IteratorState::default()).unwrap(), Iteration::Wait));
    let changed = delivery.lifecycle.changed();
    drop(event);
    assert!(changed.now_or_never().is_some(), "waiting polls are woken to handle it");
    assert!(delivery.polls.try_next(10).unwrap().is_none());
    delivery.notifications.next_rebalance().unwrap().done();
    assert_eq!(delivery.polls.try_next(10).unwrap().unwrap().len(), 3);
}
