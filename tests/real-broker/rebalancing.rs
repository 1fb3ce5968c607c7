//! Members join and leave without losing records.

use std::time::Duration;

use cursus_consumer::{Consumer, ErrorKind};
use cursus_wire::Member;
use cursus_wire::command::JoinGroup;

use crate::client::ask;
use crate::consumers::{Seen, TIMEOUT, closed, poll, read, started, told, until};
use crate::fixture::Fixture;

/// Reads and commits batches through rebalances, while `on` returns true.
async fn work(consumer: &Consumer, seen: &mut Seen, on: impl Fn(&Seen) -> bool) {
    while on(seen) {
        let batch = poll(consumer, seen).await;
        match consumer.commit(&batch, Some(TIMEOUT)).await {
            Err(error) if error.kind() == ErrorKind::Rebalancing => {}
            other => other.unwrap(),
        }
    }
}

async fn a_second_member_joins_and_both_read_and_nothing_is_lost() {
    let fixture = Fixture::any().await;
    fixture.create(6).await;
    fixture.fill(6, 0..1000, 50).await;
    let small = [("max_poll_records", 50u64.into())];
    let (first, second) = (fixture.consumer(&small), fixture.consumer(&small));
    let (mut one, mut two) = (Seen::default(), Seen::default());
    work(&first, &mut one, |seen| seen.distinct() < 1500).await;
    assert_eq!(first.assignment().len(), 6);
    let total = std::sync::Mutex::new((one.distinct(), 0));
    // Duplicates count twice here, so the loop ends slightly past the total or when records stop arriving.
    let more = |seen: &Seen, which: fn(&mut (u64, u64)) -> &mut u64| {
        let mut total = total.lock().unwrap();
        *which(&mut total) = seen.distinct();
        total.0 + total.1 < 6000 || seen.silent() < Duration::from_secs(2)
    };
    tokio::join!(
        work(&first, &mut one, |seen| more(seen, |total| &mut total.0)),
        work(&second, &mut two, |seen| more(seen, |total| &mut total.1)),
    );
    assert_eq!((one.rebalances(), first.statistics().rebalances), (1, 1));
    assert_eq!((first.assignment().len(), second.assignment().len()), (3, 3));
    Seen::assert_nothing_lost(&[&one, &two], &fixture.ends().await);
    // Each batch was committed immediately, so the rebalance redelivers at most one.
    let again = one.distinct() + one.duplicates() + two.distinct() + two.duplicates() - 6000;
    assert!(two.distinct() > 0 && again <= 50, "{again} records were read twice");
    let members = fixture.wait_members(2).await;
    for consumer in [&first, &second] {
        let mine: Vec<u32> = consumer.assignment().iter().map(|partition| partition.partition).collect();
        assert_eq!(members[&consumer.statistics().member.unwrap()], mine);
    }
    fixture.wait_committed(&fixture.ends().await).await;
    // Both members receive new records.
    fixture.fill(6, 1000..1100, 50).await;
    let before = (one.distinct(), two.distinct());
    tokio::join!(read(&first, &mut one, before.0 + 300), read(&second, &mut two, before.1 + 300));
    // The remaining member takes over all partitions.
    closed(&second).await;
    assert_eq!(told(&first).await, 3);
    until("the first member to own all partitions", &first, |first| first.assignment().len() == 6).await;
    fixture.fill(6, 1100..1150, 50).await;
    work(&first, &mut one, |one| (0..6).any(|partition| !one.of(partition).contains(&1149))).await;
    Seen::assert_nothing_lost(&[&one, &two], &fixture.ends().await);
    closed(&first).await;
}

async fn more_members_than_partitions_leave_one_spare_that_takes_over() {
    let fixture = Fixture::any().await;
    fixture.create(1).await;
    fixture.fill(1, 0..20, 50).await;
    let members = [fixture.consumer(&[]), fixture.consumer(&[])];
    for member in &members {
        started(member).await;
    }
    until("one of them to hold the partition", &members[0], |first| {
        first.assignment().len() + members[1].assignment().len() == 1
    })
    .await;
    let holder = usize::from(members[0].assignment().is_empty());
    let spare = &members[1 - holder];
    closed(&members[holder]).await;
    until("the spare to take over", spare, |spare| spare.assignment().len() == 1).await;
    let mut seen = Seen::default();
    read(spare, &mut seen, 20).await;
    closed(spare).await;
}

async fn a_dead_member_expires_and_the_other_takes_over_its_partitions() {
    let fixture = Fixture::any().await;
    fixture.create(4).await;
    fixture.fill(4, 0..100, 50).await;
    let consumer = fixture.consumer(&[]);
    started(&consumer).await;
    let ghost = JoinGroup {
        topic: fixture.topic.clone(),
        group: fixture.group.clone(),
        member: Member::new("ghost").unwrap(),
        generation: None,
    };
    ask(&fixture.coordinator(&fixture.group).await, &ghost).await.unwrap();
    until("the stale member to own half of the partitions", &consumer, |consumer| consumer.assignment().len() == 2)
        .await;
    // Sessions last ten seconds, and expiry is checked every five.
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 400).await;
    assert_eq!(consumer.assignment().len(), 4);
    assert_eq!(fixture.wait_members(1).await.len(), 1);
    closed(&consumer).await;
}

crate::harness::tests! {
    one thread:
        more_members_than_partitions_leave_one_spare_that_takes_over,
        a_dead_member_expires_and_the_other_takes_over_its_partitions;
    two threads:
        a_second_member_joins_and_both_read_and_nothing_is_lost;
}
