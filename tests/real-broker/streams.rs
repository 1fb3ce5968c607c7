//! Stream keep-alives, and takeover by another reader of the same group.

use std::time::{Duration, Instant};

use cursus_wire::command::Stream;
use cursus_wire::reply::StreamFrame;
use cursus_wire::{Member, Reply};

use crate::client::Client;
use crate::consumers::{Seen, TIMEOUT, closed, poll, polled, read, started, within_timeout};
use crate::fixture::Fixture;

async fn keep_alives_hold_an_idle_stream_open() {
    let fixture = Fixture::any().await;
    fixture.create(2).await;
    fixture.fill(2, 0..10, 50).await;
    let consumer = fixture.consumer(&[]);
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 20).await;
    let before = Instant::now();
    // Longer than a stream may be silent.
    while before.elapsed() < Duration::from_secs(18) {
        assert!(poll(&consumer, &mut seen).await.is_empty());
    }
    let statistics = consumer.statistics();
    assert_eq!((statistics.reconnects, statistics.failing_seconds), (0, None), "{statistics:#?}");
    fixture.fill(2, 10..20, 50).await;
    read(&consumer, &mut seen, 40).await;
    seen.assert_each_once_in_order(&fixture.ends().await);
    closed(&consumer).await;
}

async fn another_reader_with_the_group_name_keeps_its_stream_and_both_read_everything() {
    let fixture = Fixture::any().await;
    fixture.create(1).await;
    let consumer = fixture.consumer(&[]);
    started(&consumer).await;
    let mut seen = Seen::default();
    fixture.fill(1, 0..10, 50).await;
    read(&consumer, &mut seen, 10).await;
    let request = Stream {
        topic: fixture.topic.clone(),
        partition: 0,
        member: Member::new("stranger").unwrap(),
        group: fixture.group.clone(),
        generation: None,
        isolation: None,
        batch: None,
        offset: Some(0),
    };
    let mut other_reader = Client::connect(&fixture.leader(0).await).await.unwrap();
    other_reader.send(&request).await.unwrap();
    let mut theirs = Vec::new();
    for round in 1..=5 {
        let all = 10 * (round + 1);
        fixture.fill(1, 10 * round..all, 50).await;
        read(&consumer, &mut seen, all).await;
        within_timeout("the other reader's records", async {
            while theirs.len() < all as usize {
                match StreamFrame::parse(&other_reader.receive(TIMEOUT).await.unwrap()).unwrap() {
                    StreamFrame::Records(batch) => theirs.extend((0..batch.len()).map(|i| batch.offset(i))),
                    StreamFrame::KeepAlive => {}
                    StreamFrame::Close(close) => panic!("the other reader's stream was replaced again: {close:?}"),
                }
            }
        })
        .await;
        within_timeout("the commit", consumer.commit(&polled(&consumer), None)).await.unwrap();
    }
    assert!(theirs.iter().copied().eq(0..60), "{theirs:?}");
    seen.assert_exactly(0, 0..60);
    let statistics = consumer.statistics();
    assert_eq!((statistics.rebalances, statistics.failing_seconds), (0, None), "{statistics:#?}");
    closed(&consumer).await;
}

crate::harness::tests! {
    one thread:
        keep_alives_hold_an_idle_stream_open,
        another_reader_with_the_group_name_keeps_its_stream_and_both_read_everything;
}
