//! Stream keep-alives, and takeover by another reader of the same group.

use std::time::{Duration, Instant};

use cursus_wire::command::Stream;
use cursus_wire::reply::StreamFrame;
use cursus_wire::{Member, Reply};

use crate::client::Client;
use crate::consumers::{PATIENCE, Seen, closed, poll, read, soon, started};
use crate::place::Place;

async fn a_stream_without_records_lives_by_its_signs_of_life() {
    let place = Place::any().await;
    place.create(2).await;
    place.fill(2, 0..10, 50).await;
    let consumer = place.consumer(&[]);
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 20).await;
    let before = Instant::now();
    // Longer than a stream may be silent.
    while before.elapsed() < Duration::from_secs(18) {
        assert!(poll(&consumer, &mut seen).await.is_empty());
    }
    let statistics = consumer.statistics();
    assert_eq!((statistics.reconnects, statistics.failing_seconds), (0, None), "{statistics:#?}");
    place.fill(2, 10..20, 50).await;
    read(&consumer, &mut seen, 40).await;
    seen.assert_each_once_in_order(&place.ends().await);
    closed(&consumer).await;
}

async fn another_reader_under_the_groups_name_gets_it_and_both_read_everything() {
    let place = Place::any().await;
    place.create(1).await;
    let consumer = place.consumer(&[]);
    started(&consumer).await;
    let mut seen = Seen::default();
    place.fill(1, 0..10, 50).await;
    read(&consumer, &mut seen, 10).await;
    let request = Stream {
        topic: place.topic.clone(),
        partition: 0,
        member: Member::new("stranger").unwrap(),
        group: place.group.clone(),
        generation: None,
        isolation: None,
        batch: None,
        offset: Some(0),
    };
    let mut stranger = Client::connect(&place.leader(0).await).await.unwrap();
    stranger.send(&request).await.unwrap();
    let mut theirs = Vec::new();
    for round in 1..=5 {
        let all = 10 * (round + 1);
        place.fill(1, 10 * round..all, 50).await;
        read(&consumer, &mut seen, all).await;
        soon("the stranger's records", async {
            while theirs.len() < all as usize {
                match StreamFrame::parse(&stranger.receive(PATIENCE).await.unwrap()).unwrap() {
                    StreamFrame::Records(batch) => theirs.extend((0..batch.len()).map(|i| batch.offset(i))),
                    StreamFrame::KeepAlive => {}
                    StreamFrame::Close(close) => panic!("taken away from the stranger again: {close:?}"),
                }
            }
        })
        .await;
        soon("the commit", consumer.commit(cursus_consumer::Commit::All, None)).await.unwrap();
    }
    assert!(theirs.iter().copied().eq(0..60), "{theirs:?}");
    seen.assert_exactly(0, 0..60);
    let statistics = consumer.statistics();
    assert_eq!((statistics.rebalances, statistics.failing_seconds), (0, None), "{statistics:#?}");
    closed(&consumer).await;
}

crate::harness::tests! {
    one thread:
        a_stream_without_records_lives_by_its_signs_of_life,
        another_reader_under_the_groups_name_gets_it_and_both_read_everything;
}
