//! Close is idempotent, works in every state and meets its deadline even if brokers fail.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::common::*;
use cursus_consumer::{Consumer, Environment, ErrorKind, State};
use tokio::sync::mpsc::unbounded_channel;

#[tokio::test]
async fn close_ends_waiting_polls_and_concurrent_closes_all_wait() {
    let cluster = cluster_with(1, 1, 0).await;
    let consumer = consumer(&cluster);
    started(&consumer).await;
    let hold = cluster.hold("LEAVE_GROUP");
    let (poll, next, (), (), ()) = tokio::join!(
        within_timeout("the poll", consumer.poll(None)),
        async {
            let next = within_timeout("the iteration", consumer.records().next()).await;
            assert_eq!(consumer.state(), State::Closed, "the loop must end only after close has finished");
            next
        },
        closed(&consumer),
        closed(&consumer),
        async {
            within_timeout("the leave to arrive", hold.reached()).await;
            assert_eq!(consumer.state(), State::Closing);
            hold.release();
        }
    );
    assert_eq!(poll.expect_err("closed").kind(), ErrorKind::Closed);
    assert!(next.unwrap().is_none(), "iteration just ends");
}

#[tokio::test]
async fn close_during_a_join_leaves_the_resulting_membership() {
    let cluster = cluster_with(1, 1, 0).await;
    let hold = cluster.hold("JOIN_GROUP");
    let consumer = consumer(&cluster);
    consumer.start_nowait().unwrap();
    within_timeout("the join to arrive", hold.reached()).await;
    tokio::join!(closed(&consumer), async {
        wait_until("closing", &consumer, |c| c.state() != State::Rebalancing).await;
        hold.release();
    });
    assert!(cluster.group("g").is_some_and(|group| group.members.is_empty()), "{:?}", cluster.group("g"));
}

#[tokio::test]
async fn close_meets_its_deadline_without_brokers_and_reports_abandoned_work() {
    for silent in [false, true] {
        let cluster = cluster_with(1, 1, 10).await;
        let consumer = consumer(&cluster);
        fetched(&cluster, &consumer).await;
        let batch = within_timeout("records", consumer.poll(None)).await.unwrap();
        let holds = if silent { vec![cluster.hold("BATCH_COMMIT"), cluster.hold("LEAVE_GROUP")] } else { vec![] };
        if !silent {
            cluster.kill_broker(0).await.unwrap();
            wait_until("the consumer to notice", &consumer, |c| {
                c.statistics().coordinator_unreachable_seconds.is_some()
            })
            .await;
        }
        let commit = consumer.commit_async((&batch).into(), None).unwrap();
        if silent {
            within_timeout("the commit to arrive", holds[0].reached()).await;
        }
        within_timeout("close to reach its deadline", consumer.close(Some(Duration::from_millis(300)))).await;
        assert_eq!(consumer.state(), State::Closed);
        let error = within_timeout("the commit", commit).await.expect_err("it was never answered");
        let expected = if silent { ErrorKind::CommitOutcomeUnknown } else { ErrorKind::TimedOut };
        assert_eq!(error.kind(), expected, "{error}");
        let given_up = consumer.statistics().given_up.join("; ");
        assert!(given_up.contains("committing t-0 at 10") && given_up.contains("leaving group g"), "{given_up}");
        drop(holds);
    }
}

#[tokio::test]
async fn close_while_another_member_joins_synchronises_and_leaves() {
    let cluster = cluster_with(1, 2, 10).await;
    let slow = [("heartbeat_interval_ms", 60_000u64.into()), ("expected_session_timeout_ms", 600_000u64.into())];
    let first = consumer_with(&cluster, &slow);
    started(&first).await;
    let second = consumer_with(&cluster, &slow);
    started(&second).await;
    // The first member has not seen the new generation yet.
    closed(&first).await;
    let members: Vec<String> = cluster.group("g").unwrap().members.into_keys().collect();
    assert_eq!(members, [second.statistics().member.unwrap()]);
    closed(&second).await;
}

#[tokio::test]
async fn close_in_the_middle_of_a_rebalance_wins() {
    let cluster = cluster_with(1, 2, 10).await;
    let first = consumer(&cluster);
    started(&first).await;
    let hold = cluster.hold("SYNC_GROUP");
    let second = consumer(&cluster);
    second.start_nowait().unwrap();
    within_timeout("a sync to arrive", hold.reached()).await;
    let (first_closed, second_closed) = (closed(&first), closed(&second));
    tokio::join!(first_closed, second_closed, async { hold.release() });
    assert!(cluster.group("g").unwrap().members.is_empty());
    within_timeout("the connections to close", cluster.wait_for("no connections", |c| c.connections(0) == 0)).await;
}

#[tokio::test]
async fn close_releases_all_sockets_and_tasks() {
    for version in [V1, V2] {
        let cluster = cluster_on(version, 3, 6, 600).await;
        let metrics = tokio::runtime::Handle::current().metrics();
        let before = metrics.num_alive_tasks();
        let consumers: Vec<_> = (0..3).map(|_| consumer(&cluster)).collect();
        for consumer in &consumers {
            started(consumer).await;
        }
        for consumer in &consumers {
            closed(consumer).await;
        }
        for broker in 0..3 {
            within_timeout("the sockets to close", cluster.wait_for("no connections", |c| c.connections(broker) == 0))
                .await;
        }
        within_timeout("the tasks to exit", async {
            while metrics.num_alive_tasks() > before {
                tokio::task::yield_now().await;
            }
        })
        .await;
    }
}

#[tokio::test]
async fn close_completes_after_the_consumer_is_dropped() {
    let cluster = cluster_with(1, 1, 10).await;
    let consumer = consumer(&cluster);
    started(&consumer).await;
    let hold = cluster.hold("LEAVE_GROUP");
    {
        let close = consumer.close(None);
        tokio::pin!(close);
        tokio::select! {
            () = &mut close => panic!("the leave is held"),
            () = hold.reached() => {}
        }
    }
    drop(consumer);
    hold.release();
    within_timeout("the member to leave", cluster.wait_for("no members", |c| c.group("g").unwrap().members.is_empty()))
        .await;
    within_timeout("its connections to close", cluster.wait_for("no connections", |c| c.connections(0) == 0)).await;
}

#[tokio::test]
async fn metadata_failure_does_not_block_group_sync() {
    // METADATA and SYNC_GROUP are in flight together, and must fail independently.
    let cluster = cluster_with(3, 3, 30).await;
    let first = consumer(&cluster);
    let mut seen = Seen::default();
    read(&first, &mut seen, 30).await;
    cluster.fail_next("METADATA", 10, "cluster_metadata_unavailable").unwrap();
    cluster.cut_connections(None).unwrap();
    let second = consumer(&cluster);
    started(&second).await;
    wait_until("the partitions to be shared", &first, |first| {
        first.state() == State::Running && first.assignment().len() < 3
    })
    .await;
    closed(&first).await;
    closed(&second).await;
}

#[tokio::test]
async fn leave_is_retried_during_a_leader_election() {
    let cluster = cluster_with(1, 1, 0).await;
    let consumer = consumer(&cluster);
    started(&consumer).await;
    // An election takes seconds, so this error gets more retries than an unreachable broker.
    cluster.fail_next("LEAVE_GROUP", 20, "raft_apply_failed reason=\"node is not the leader\"").unwrap();
    closed(&consumer).await;
    assert!(cluster.group("g").unwrap().members.is_empty());
    assert!(consumer.statistics().given_up.is_empty());
}

#[test]
fn runtime_shutdown_closes_the_consumer_and_ends_its_polls() {
    let engine = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let cluster = engine.block_on(cluster_with(1, 1, 0));
    let consumer = engine.block_on(async { consumer(&cluster) });
    engine.block_on(started(&consumer));
    drop(cluster);
    engine.shutdown_background();
    let caller = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    caller.block_on(async {
        let error = within_timeout("the poll", consumer.poll(None)).await.expect_err("the engine is gone");
        assert_eq!(error.kind(), ErrorKind::Internal);
        closed(&consumer).await;
    });
}

#[tokio::test]
async fn overflowing_timeout_means_no_deadline() {
    let cluster = cluster_with(1, 1, 0).await;
    let consumer = consumer(&cluster);
    started(&consumer).await;
    within_timeout("close", consumer.close(Some(Duration::MAX))).await;
    assert_eq!(consumer.state(), State::Closed);
}

#[tokio::test]
async fn dropped_consumer_leaves_its_group_in_the_background() {
    let cluster = cluster_with(1, 1, 10).await;
    let consumer = consumer(&cluster);
    started(&consumer).await;
    drop(consumer);
    within_timeout("the member to leave", cluster.wait_for("no members", |c| c.group("g").unwrap().members.is_empty()))
        .await;
    within_timeout("its connections to close", cluster.wait_for("no connections", |c| c.connections(0) == 0)).await;
    assert_eq!(received(&cluster, "LEAVE_GROUP"), 1);
    // Dropping a consumer that never started is harmless.
    drop(Consumer::new(settings(&cluster, &[]), Environment::current()));
}

#[tokio::test]
async fn members_that_close_one_after_another_commit_what_each_has_processed() {
    let cluster = cluster_with(1, 2, 200).await;
    let auto = [("enable_auto_commit", true.into()), ("auto_commit_interval_ms", 3_600_000u64.into())];
    let consumers = [(); 2].map(|()| consumer_with(&cluster, &auto));
    for consumer in &consumers {
        started(consumer).await;
    }
    for consumer in &consumers {
        wait_until("a partition each", consumer, |c| c.state() == State::Running && c.assignment().len() == 1).await;
        let mut seen = Seen::default();
        read(consumer, &mut seen, 100).await;
        // The next poll marks the records as processed.
        assert!(consumer.poll(Some(Duration::ZERO)).await.unwrap().is_empty());
    }
    // Hold the heartbeats, so that neither member learns of the other's departure.
    let holds = [(); 2].map(|()| cluster.hold("HEARTBEAT"));
    for hold in &holds {
        within_timeout("a heartbeat that isn't answered", hold.reached()).await;
    }
    // Once the first member leaves, the second owns both partitions without knowing it.
    for consumer in &consumers {
        closed(consumer).await;
        assert_eq!(consumer.statistics().given_up, Vec::<String>::new());
    }
    assert_eq!(cluster.committed("g", "t"), BTreeMap::from([(0, 100), (1, 100)]));
    drop(holds);
}

const HOUR: Option<Duration> = Some(Duration::from_secs(3600));

#[tokio::test]
async fn close_after_stop_in_a_handler_does_not_wait_for_itself() {
    let cluster = cluster_with(1, 1, 2).await;
    let consumer = consumer(&cluster);
    let clone = consumer.clone();
    let run = consumer.run(move |_| {
        let consumer = clone.clone();
        async move {
            tokio::task::yield_now().await;
            consumer.stop(HOUR);
            consumer.close(HOUR).await;
            Ok::<_, &str>(())
        }
    });
    within_timeout("the run", run).await.unwrap();
    assert_eq!(consumer.state(), State::Closed);
}

#[tokio::test]
async fn close_after_stop_does_not_wait_for_a_rebalance_event() {
    for has_run in [false, true] {
        let cluster = cluster_with(1, 1, 0).await;
        let consumer = consumer(&cluster);
        started(&consumer).await;
        consumer.driver().listen_for_changes();
        let run = async {
            if has_run {
                consumer.run(|_| async { Ok::<_, &str>(()) }).await.unwrap();
            }
        };
        let close = async {
            consumer.stop(HOUR);
            within_timeout("the close", consumer.close(HOUR)).await;
        };
        tokio::join!(run, close);
        assert_eq!(consumer.state(), State::Closed);
    }
}

#[tokio::test]
async fn unlimited_close_after_an_unlimited_stop_has_the_default_timeout() {
    let cluster = cluster_with(1, 1, 1).await;
    let consumer = consumer(&cluster);
    let (called, mut calls) = unbounded_channel();
    let run = consumer.run(move |_| {
        called.send(()).unwrap();
        std::future::pending::<Result<(), &str>>()
    });
    let close = async {
        within_timeout("a call", calls.recv()).await;
        tokio::time::pause();
        consumer.stop(Some(Duration::MAX));
        tokio::time::timeout(Duration::from_secs(11), consumer.close(Some(Duration::MAX))).await.unwrap();
    };
    tokio::join!(run, close).0.unwrap();
}

/// The bindings rely on this to leave the last callback to the caller of `close`.
#[tokio::test]
async fn no_thread_gets_the_last_revocation_before_the_consumer_is_closed() {
    let cluster = cluster_with(1, 1, 0).await;
    for _ in 0..50 {
        let consumer = consumer(&cluster);
        let driver = consumer.driver();
        driver.listen();
        started(&consumer).await;
        next_event(&consumer).await.done();
        let watcher = tokio::task::spawn_blocking(move || {
            let began = tokio::time::Instant::now();
            while driver.next_rebalance().is_none() {
                assert!(began.elapsed() < TIMEOUT, "close revoked nothing");
            }
            driver.consumer().state()
        });
        closed(&consumer).await;
        assert_eq!(watcher.await.unwrap(), State::Closed);
    }
}
