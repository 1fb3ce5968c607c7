//! Slow networks, slow brokers and large groups.

use std::time::Duration;

use cursus_consumer::{Commit, Consumer, ErrorKind, State};
use cursus_embedded::Options;
use cursus_simulation::{Scene, play};
use futures_util::future::join_all;
use tokio::time::Instant;

use crate::lost_tail::{commit_positions, finish};

fn one_broker() -> Options {
    Options { brokers: 1, ..Options::default() }
}

/// Polls at least `count` records through rebalances, and returns how many arrived.
async fn read(consumer: &Consumer, count: usize) -> u64 {
    let mut seen = 0;
    while seen < count {
        match consumer.poll(Some(Duration::from_secs(1))).await {
            Ok(batch) => seen += finish(consumer, batch).len(),
            Err(error) if error.kind() == ErrorKind::Rebalancing => {}
            Err(error) => panic!("{error}"),
        }
    }
    seen as u64
}

#[test]
fn a_slow_transfer_may_exceed_the_request_timeout() {
    for mode in ["auto", "streaming"] {
        play(one_broker(), async |scene: &Scene| {
            scene.cluster.create_topic("t", 2).unwrap();
            scene.cluster.fill("t", 2, 3_000_000).unwrap();
            scene.bandwidth_limit(200_000);
            let consumer = scene.consumer(&[("mode", mode.into())]);
            let begun = Instant::now();
            read(&consumer, 2).await;
            let took = begun.elapsed().as_secs();
            assert!((30..36).contains(&took), "{mode}: 6 MB at 200 kB/s took {took} s");
            consumer.commit(Commit::All, Some(Duration::from_secs(5))).await.unwrap();
            let statistics = consumer.statistics();
            assert_eq!((statistics.reconnects, statistics.rebalances), (0, 0), "{mode}: {statistics:?}");
        });
    }
}

#[test]
fn a_slow_broker_is_joined_and_left_once() {
    for seconds in [2, 4, 8] {
        play(Options::default(), async |scene: &Scene| {
            scene.cluster.create_topic("t", 4).unwrap();
            scene.cluster.fill("t", 100, 100).unwrap();
            scene.cluster.delay(None, Duration::from_secs(seconds)).unwrap();
            let consumer = scene.consumer(&[]);
            read(&consumer, 100).await;
            consumer.commit(Commit::All, None).await.unwrap();
            // Sessions of 10 s would run out by now.
            tokio::time::sleep(Duration::from_secs(60)).await;
            let statistics = consumer.statistics();
            let fault = (statistics.generation, statistics.rebalances, statistics.reconnects);
            assert_eq!(fault, (Some(1), 0, 0), "{seconds} s: {statistics:#?}");
            consumer.close(Some(Duration::from_secs(60))).await;
            assert_eq!(scene.members("g"), 0, "{seconds} s: {:?}", consumer.statistics().given_up);
        });
    }
}

#[test]
fn members_that_close_at_once_all_leave_with_their_work_committed() {
    for (count, heartbeat) in [(10, 3000), (50, 300), (100, 3000)] {
        play(Options::default(), async |scene: &Scene| {
            scene.cluster.create_topic("t", 100).unwrap();
            scene.cluster.fill("t", 10_000, 100).unwrap();
            let settings = [
                ("heartbeat_interval_ms", heartbeat.into()),
                ("max_poll_records", 10u64.into()),
                ("commit_mode", "auto".into()),
            ];
            let members: Vec<_> = (0..count).map(|_| scene.consumer(&settings)).collect();
            join_all(members.iter().map(|member| member.start(None))).await;
            scene.cluster.wait_for("everybody", |_| scene.members("g") == count).await;
            tokio::time::sleep(Duration::from_secs(30)).await;
            // Each member has processed one batch and holds another.
            let polled = join_all(members.iter().map(async |member| {
                while member.statistics().records < 20 {
                    let _ = member.poll(Some(Duration::from_secs(1))).await;
                }
            }));
            polled.await;
            let begun = Instant::now();
            let closed = join_all(members.iter().map(async |member| {
                member.close(None).await;
                assert_eq!(member.state(), State::Closed);
                begun.elapsed()
            }));
            let took = closed.await.into_iter().max().unwrap();
            let given_up: Vec<_> = members.iter().flat_map(|member| member.statistics().given_up).collect();
            assert_eq!((scene.members("g"), given_up), (0, vec![]), "{count} members, closed after {took:?}");
            assert!(took < Duration::from_secs(2), "{count} took {took:?}");
            assert_eq!(scene.cluster.committed("g", "t").values().sum::<u64>(), 10 * count as u64);
        });
    }
}

#[test]
fn stopping_an_idle_group_causes_no_duplicates() {
    play(Options::default(), async |scene: &Scene| {
        scene.cluster.create_topic("t", 30).unwrap();
        let members: Vec<_> = (0..30).map(|_| scene.consumer(&[])).collect();
        join_all(members.iter().map(|member| member.start(None))).await;
        scene.cluster.wait_for("everybody", |_| scene.members("g") == 30).await;
        // Wait until auto-commits have slowed to one every five seconds.
        let quiet = join_all(members.iter().map(async |member| {
            let begun = Instant::now();
            while begun.elapsed() < Duration::from_secs(60) {
                let _ = member.poll(Some(Duration::from_secs(1))).await;
            }
        }));
        quiet.await;
        scene.cluster.fill("t", 300, 100).unwrap();
        join_all(members.iter().map(|member| read(member, 10))).await;
        join_all(members.iter().map(|member| member.poll(Some(Duration::ZERO)))).await;
        // Close the members in quick succession.
        let closed = join_all(members.iter().enumerate().map(async |(i, member)| {
            tokio::time::sleep(Duration::from_millis(3 * i as u64)).await;
            member.close(None).await;
        }));
        closed.await;
        let given_up: Vec<_> = members.iter().flat_map(|member| member.statistics().given_up).collect();
        let committed: u64 = scene.cluster.committed("g", "t").values().sum();
        assert_eq!((committed, given_up), (300, vec![]));
    });
}

#[test]
fn an_unanswered_commit_does_not_block_the_next_assignment() {
    play(Options::default(), async |scene: &Scene| {
        scene.cluster.create_topic("t", 2).unwrap();
        scene.cluster.fill("t", 20, 100).unwrap();
        let first = scene.consumer(&[("enable_auto_commit", false.into())]);
        read(&first, 20).await;
        let hold = scene.cluster.hold("BATCH_COMMIT");
        let commit = commit_positions(&first, None).unwrap();
        hold.reached().await;
        let begun = Instant::now();
        let second = scene.consumer(&[("enable_auto_commit", false.into())]);
        second.start(None).await.unwrap();
        while first.assignment().len() != 1 {
            let _ = first.poll(Some(Duration::from_millis(10))).await;
        }
        let took = begun.elapsed();
        // The first member learns of the second through its next heartbeat.
        assert!(took < Duration::from_secs(4), "{took:?}, with requests that may take ten seconds");
        let again = read(&first, 10).await;
        commit_positions(&first, Some(Duration::from_secs(2))).unwrap().await.expect("the new assignment can commit");
        assert_eq!(scene.cluster.committed("g", "t").values().sum::<u64>(), again);
        hold.release();
        assert!(commit.await.is_err(), "the commit's assignment has ended");
    });
}

#[test]
fn no_partition_starves_on_a_slow_network() {
    play(one_broker(), async |scene: &Scene| {
        scene.cluster.create_topic("t", 4).unwrap();
        scene.cluster.fill("t", 40_000, 1_000).unwrap();
        scene.bandwidth_limit(200_000);
        let consumer = scene.consumer(&[("max_connections_per_broker", 1u64.into())]);
        // Let the fetch size adapt first.
        read(&consumer, 15_000).await;
        let (mut last, mut longest) = ([Instant::now(); 4], Duration::ZERO);
        while consumer.statistics().records < 35_000 {
            for record in finish(&consumer, consumer.poll(Some(Duration::from_secs(1))).await.unwrap()).iter() {
                let last = &mut last[record.partition().partition as usize];
                longest = longest.max(last.elapsed());
                *last = Instant::now();
            }
        }
        assert!(longest < Duration::from_secs(10), "a partition stalled for {longest:?}");
    });
}

#[test]
fn prefetch_fits_the_buffer_when_records_grow() {
    const LIMIT: u64 = 4 << 20;
    for mode in ["auto", "streaming"] {
        for (partitions, small) in [(1, 0), (1, 20), (8, 0), (8, 20), (128, 0), (128, 20)] {
            play(Options::default(), async |scene: &Scene| {
                let what = format!("{mode}, {partitions} partitions, {small} small records first");
                scene.cluster.create_topic("t", partitions).unwrap();
                let (small, large) = (small * u64::from(partitions), 256);
                scene.cluster.fill("t", small, 100).unwrap();
                scene.cluster.fill("t", large, 64 << 10).unwrap();
                let consumer = scene.consumer(&[("mode", mode.into()), ("max_buffered_bytes", LIMIT.into())]);
                consumer.start(None).await.unwrap();
                tokio::time::sleep(Duration::from_secs(60)).await;
                let taken = scene.taken();
                assert!(taken <= LIMIT + LIMIT / 4, "{what}: {taken} bytes were fetched without a poll");
                read(&consumer, (small + large) as usize).await;
            });
        }
    }
}
