//! Closing or dropping a consumer leaves the group immediately.

use crate::consumers::{Seen, closed, read, started, within_timeout};
use crate::fixture::Fixture;

async fn close_leaves_the_group() {
    let fixture = Fixture::any().await;
    fixture.create(2).await;
    fixture.fill(2, 0..10, 10).await;
    let consumer = fixture.consumer(&[]);
    read(&consumer, &mut Seen::default(), 20).await;
    assert_eq!(fixture.group_status().await.member_count, 1);
    let generation = consumer.statistics().generation.unwrap();
    closed(&consumer).await;
    assert!(fixture.wait_members(0).await.is_empty());
    let status = fixture.group_status().await;
    // The member must have left, because expiry takes ten seconds.
    assert_eq!((status.state.as_str(), status.generation), ("Dead", generation + 1));
}

async fn close_while_another_member_joins_leaves_only_the_other() {
    let fixture = Fixture::any().await;
    fixture.create(2).await;
    let slow = [("heartbeat_interval_ms", 60_000u64.into()), ("expected_session_timeout_ms", 600_000u64.into())];
    let (first, second) = (fixture.consumer(&slow), fixture.consumer(&slow));
    started(&first).await;
    started(&second).await;
    // The first member has not seen the new generation yet.
    closed(&first).await;
    let members: Vec<String> = fixture.wait_members(1).await.into_keys().collect();
    assert_eq!(members, [second.statistics().member.unwrap()]);
    closed(&second).await;
    fixture.wait_members(0).await;
}

async fn a_consumer_that_is_dropped_leaves_its_group() {
    let fixture = Fixture::any().await;
    fixture.create(1).await;
    let consumer = fixture.consumer(&[]);
    started(&consumer).await;
    drop(consumer);
    let left = within_timeout("the member to leave", fixture.wait_members(0));
    let before = std::time::Instant::now();
    left.await;
    assert!(before.elapsed().as_secs() < 5, "the member expired instead of leaving");
}

crate::harness::tests! {
    one thread:
        close_leaves_the_group,
        close_while_another_member_joins_leaves_only_the_other,
        a_consumer_that_is_dropped_leaves_its_group;
}
