//! Reservations and eviction.

use super::*;
use crate::delivery::intake::Arrival;

async fn reserve(delivery: &Arc<Delivery>, partition: u32, bytes: u64) -> Result<Reservation, Stale> {
    delivery.intake.reserve(&tp(partition), epoch(delivery, partition), 0, Demand::Frame(bytes)).await
}

#[test]
fn a_backlog_leaves_memory_for_partitions_with_an_empty_queue() {
    let size = frame("t", 0, 0..10).frame().len() as u64;
    let delivery = delivery(8 * size, false);
    install(&delivery, &[(0, 0), (1, 0)]);
    let (zero, one) = (epoch(&delivery, 0), epoch(&delivery, 1));
    let (backlog, other) = (tp(0), tp(1));
    let mut next = 0;
    let waiting = loop {
        let mut reserving = Box::pin(delivery.intake.reserve(&backlog, zero, 0, Demand::Frame(size)));
        let Some(reservation) = (&mut reserving).now_or_never() else { break reserving };
        delivery.intake.push(&backlog, zero, 0, frame("t", 0, next..next + 10), reservation.unwrap()).unwrap();
        next += 10;
    };
    assert!((50..=60).contains(&next), "three quarters of the buffer: {next}");
    let reservation = delivery
        .intake
        .reserve(&other, one, 0, Demand::Frame(size))
        .now_or_never()
        .expect("the last quarter is for others")
        .unwrap();
    delivery.intake.push(&other, one, 0, frame("t", 1, 0..10), reservation).unwrap();
    let mut more = Box::pin(delivery.intake.reserve(&other, one, 0, Demand::Frame(size)));
    assert!((&mut more).now_or_never().is_none(), "this partition now has buffered records too");
    while delivery.assignment.get(&other).unwrap().buffered > 0 {
        delivery.polls.try_next(10).unwrap().unwrap();
    }
    assert!(more.now_or_never().is_some(), "its queue was drained while the fetcher waited");
    drop(waiting);
}

#[test]
fn records_evicted_from_a_throttled_partition_are_fetched_again() {
    let size = frame("t", 0, 0..10).frame().len() as u64;
    let delivery = delivery(size + 10, false);
    install(&delivery, &[(0, 0), (1, 0)]);
    let (zero, one, other) = (epoch(&delivery, 0), epoch(&delivery, 1), tp(1));
    push(&delivery, 0, zero, 0..10).unwrap();
    delivery.handlers.access(|view| view.set_throttled(&tp(0), true));
    drop(
        delivery
            .intake
            .reserve(&other, one, 0, Demand::Frame(size))
            .now_or_never()
            .expect("throttled records are evicted"),
    );
    let ((), requests) = delivery.handlers.access(|view| view.set_throttled(&tp(0), false));
    assert_eq!(requests.refetch, [(tp(0), zero)], "the fetcher must be restarted");
    delivery.flow.pause(&[tp(0)]).unwrap();
    assert!(delivery.flow.resume(&[tp(0)]).unwrap().is_empty(), "the fetcher is restarted only once");
}

/// Buffers frames of ten records until the partition has `frames` of them.
fn fill(delivery: &Arc<Delivery>, partition: u32, frames: u64) {
    for start in (100..).step_by(10).take(frames as usize) {
        push(delivery, partition, epoch(delivery, partition), start..start + 10).unwrap();
    }
}

#[test]
fn paused_records_stay_while_the_other_partitions_have_a_quarter_of_the_buffer() {
    let size = frame("t", 0, 100..110).frame().len() as u64;
    let delivery = delivery(8 * size, false);
    install(&delivery, &[(0, 0), (1, 0)]);
    fill(&delivery, 0, 5);
    delivery.flow.pause(&[tp(0)]).unwrap();
    fill(&delivery, 1, 2);
    let mut more = Box::pin(reserve(&delivery, 1, size));
    assert!((&mut more).now_or_never().is_none());
    delivery.polls.try_next(10).unwrap().unwrap();
    assert!(more.now_or_never().unwrap().is_ok(), "the poll has freed the memory");
    assert_eq!(delivery.flow.resume(&[tp(0)]).unwrap(), []);
}

#[test]
fn only_the_largest_paused_partition_is_evicted() {
    let size = frame("t", 0, 100..110).frame().len() as u64;
    let delivery = delivery(8 * size, false);
    install(&delivery, &[(0, 0), (1, 0), (2, 0), (3, 0)]);
    for (partition, frames) in [(0, 2), (1, 4), (2, 1)] {
        fill(&delivery, partition, frames);
    }
    let paused = [0, 1, 2].map(tp);
    delivery.flow.pause(&paused).unwrap();
    assert!(reserve(&delivery, 3, 2 * size).now_or_never().unwrap().is_ok());
    assert_eq!(delivery.flow.resume(&paused).unwrap(), [(tp(1), epoch(&delivery, 1))]);
}

#[test]
fn stalled_responses_do_not_block_their_hedged_copies() {
    let delivery = delivery(1000, false);
    install(&delivery, &[(0, 0), (1, 0)]);
    let rooms = [0, 1].map(|partition| reserve(&delivery, partition, 500).now_or_never().unwrap().unwrap());
    let halves: Vec<_> = rooms.iter().map(Reservation::arrival).collect();
    for half in &halves {
        half.admit(500).now_or_never().expect("both fit");
    }
    // Their connections are dead, but have not timed out yet.
    let [first, second] = rooms.each_ref().map(Reservation::arrival);
    first.admit(500).now_or_never().expect("only one of the two will be kept");
    let mut waiting = Box::pin(second.admit(500));
    assert!((&mut waiting).now_or_never().is_none(), "a third response exceeds the limit");
    halves.iter().for_each(Arrival::lost);
    waiting.now_or_never().expect("a lost response releases its memory");
    drop((first, second, halves, rooms));
    let budget = &delivery.intake.0.lock_settling_leases().buffer.budget;
    assert_eq!((budget.buffered(), budget.reserved_and_arriving()), (0, (0, 0)));
}

#[test]
fn a_response_above_its_estimate_has_priority_over_new_reservations() {
    let delivery = delivery(1000, false);
    install(&delivery, &[(0, 0), (1, 0), (2, 0)]);
    let [large, other] = [0, 1].map(|partition| reserve(&delivery, partition, 100).now_or_never().unwrap().unwrap());
    let (large, other) = (large.arrival(), (other.arrival(), other));
    other.0.admit(100).now_or_never().expect("it fits");
    let mut arriving = Box::pin(large.admit(950));
    assert!((&mut arriving).now_or_never().is_none());
    let mut third = Box::pin(reserve(&delivery, 2, 100));
    assert!((&mut third).now_or_never().is_none(), "the large response has priority");
    drop(other);
    arriving.now_or_never().expect("no other response holds memory");
    assert!((&mut third).now_or_never().is_none());
}
