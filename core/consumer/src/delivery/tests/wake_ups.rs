//! Readiness callbacks.

use std::sync::atomic::{AtomicUsize, Ordering};

use super::*;

fn counting(delivery: &Arc<Delivery>) -> (WakeUp, impl Fn() -> usize) {
    let calls = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&calls);
    let wake_up = delivery.notifications.wake_up(move || _ = counter.fetch_add(1, Ordering::Relaxed));
    (wake_up, move || calls.load(Ordering::Relaxed))
}

#[test]
fn fires_once_per_arming_and_immediately_if_records_are_ready() {
    let delivery = delivery(1 << 20, false);
    install(&delivery, &[(0, 0)]);
    let (wake_up, calls) = counting(&delivery);
    let epoch = epoch(&delivery, 0);
    push(&delivery, 0, epoch, 0..1).unwrap();
    assert_eq!(calls(), 0, "it is not armed");
    wake_up.arm();
    assert_eq!(calls(), 1, "records are already buffered");
    assert!(!wake_up.is_armed());
    delivery.polls.try_next(10).unwrap().unwrap();
    wake_up.arm();
    wake_up.arm();
    delivery.lifecycle.enter(State::Running);
    assert_eq!(calls(), 1, "a poll would return nothing");
    push(&delivery, 0, epoch, 1..2).unwrap();
    push(&delivery, 0, epoch, 2..3).unwrap();
    assert_eq!(calls(), 2);
    delivery.polls.try_next(1).unwrap().unwrap();
    wake_up.arm();
    assert_eq!(calls(), 3, "a record remains after the poll");
}

#[test]
fn fires_on_state_changes_rebalances_and_close() {
    let delivery = delivery(1 << 20, false);
    let (wake_up, calls) = counting(&delivery);
    wake_up.arm();
    install(&delivery, &[(0, 0)]);
    assert_eq!(calls(), 1, "running");
    wake_up.arm();
    assert_eq!(calls(), 1);
    delivery.assignment.lose(Some(&topic()), LossCause::NewGeneration);
    assert_eq!(calls(), 2, "rebalancing");
    wake_up.arm();
    assert_eq!(calls(), 3, "no poll has reported the rebalance yet");
    delivery.polls.try_next(1).unwrap_err();
    wake_up.arm();
    assert_eq!(calls(), 3);
    delivery.lifecycle.enter(State::Closing);
    assert_eq!(calls(), 4);
    wake_up.arm();
    assert_eq!(calls(), 4, "no wake-up until close has finished");
    delivery.lifecycle.enter(State::Closed);
    assert_eq!(calls(), 5);
    wake_up.arm();
    assert_eq!(calls(), 6, "a poll would return the closed error");
}

#[test]
fn does_not_fire_during_a_rebalance_callback() {
    let delivery = delivery(1 << 20, false);
    delivery.notifications.listen();
    install(&delivery, &[(0, 0)]);
    let (wake_up, calls) = counting(&delivery);
    wake_up.arm();
    assert_eq!(calls(), 1, "an event is pending");
    let event = delivery.notifications.next_rebalance().unwrap();
    wake_up.arm();
    push(&delivery, 0, epoch(&delivery, 0), 0..1).unwrap();
    assert_eq!(calls(), 1, "a poll would wait for the callback");
    event.done();
    assert_eq!(calls(), 2);
}

#[test]
fn the_function_may_poll_and_may_panic() {
    let delivery = delivery(1 << 20, false);
    install(&delivery, &[(0, 0)]);
    let taken = Arc::new(AtomicUsize::new(0));
    let (again, counter) = (Arc::downgrade(&delivery), Arc::clone(&taken));
    let takes = delivery.notifications.wake_up(move || {
        let batch = again.upgrade().unwrap().polls.try_next(10).unwrap();
        counter.fetch_add(batch.map_or(0, |batch| batch.len()), Ordering::Relaxed);
    });
    let panics = delivery.notifications.wake_up(|| panic!("deliberate panic in a wake-up"));
    panics.arm();
    takes.arm();
    push(&delivery, 0, epoch(&delivery, 0), 0..3).unwrap();
    assert_eq!(taken.load(Ordering::Relaxed), 3);
}

#[tokio::test(start_paused = true)]
async fn the_poll_interval_timer_is_suspended_only_while_armed() {
    let delivery = delivery(1 << 20, false);
    install(&delivery, &[(0, 0)]);
    let (wake_up, _calls) = counting(&delivery);
    let second = Duration::from_secs(1);
    let (other, _) = counting(&delivery);
    other.arm();
    wake_up.arm();
    tokio::time::advance(second).await;
    assert_eq!(delivery.polls.idle_time(), None);
    wake_up.disarm();
    drop(other);
    tokio::time::advance(second).await;
    assert_eq!(delivery.polls.idle_time(), Some(second), "no wake-up is armed");
    wake_up.arm();
    tokio::time::advance(second).await;
    push(&delivery, 0, epoch(&delivery, 0), 0..1).unwrap();
    tokio::time::advance(2 * second).await;
    assert_eq!(delivery.polls.idle_time(), Some(2 * second), "the application has not polled since the call");
}

#[test]
fn concurrent_pushes_neither_lose_nor_repeat_a_wake_up() {
    const ROUNDS: u64 = 2000;
    let delivery = delivery(1 << 30, false);
    install(&delivery, &[(0, 0)]);
    let epoch = epoch(&delivery, 0);
    let (called, calls) = std::sync::mpsc::channel();
    let wake_up = delivery.notifications.wake_up(move || called.send(()).unwrap());
    std::thread::scope(|scope| {
        scope.spawn(|| (0..ROUNDS).for_each(|offset| _ = push(&delivery, 0, epoch, offset..offset + 1)));
        let (mut taken, mut armed) = (0, 0u64);
        while taken < ROUNDS {
            wake_up.arm();
            armed += 1;
            calls.recv_timeout(Duration::from_secs(30)).expect("a wake-up was lost");
            assert!(calls.try_recv().is_err(), "a wake-up fired twice");
            taken += delivery.polls.try_next(100).unwrap().map_or(0, |batch| batch.len() as u64);
        }
        assert!(armed <= ROUNDS, "each wake-up found records");
    });
}
