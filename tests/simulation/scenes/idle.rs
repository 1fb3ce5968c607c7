//! Partitions that have caught up: how soon their records arrive, and what waiting for them costs the brokers.

use std::time::Duration;

use cursus_consumer::{Consumer, ErrorKind, Settings, TopicPartition, Value};
use cursus_embedded::{Options, TransactionalWriter, WireVersion};
use cursus_simulation::{Scene, play};
use tokio::time::{Instant, sleep};

const PARTITIONS: u32 = 120;
const MS: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);

/// The usual latency while a topic has traffic. It includes two round trips of about 3 ms, of which a tenth take far longer.
const PROMPT: Duration = Duration::from_millis(25);

/// `fetch_wait_ms`, plus the round trips.
const SLOWEST: Duration = Duration::from_millis(600);

fn standalone() -> Options {
    Options { brokers: 1, ..Options::default() }
}

async fn idle_consumer(scene: &Scene, partitions: u32, more: &[(&str, Value)]) -> Consumer {
    scene.cluster.create_topic("t", partitions).unwrap();
    let consumer = scene.consumer(more);
    assert!(consumer.poll(Some(20 * SECOND)).await.unwrap().is_empty());
    consumer
}

fn with_each_protocol(test: impl AsyncFn(&Scene, &Consumer) + Copy) {
    for (version, is_cooperative) in [(WireVersion::V1, false), (WireVersion::V2, false), (WireVersion::V2, true)] {
        let mut config = Options::default();
        (config.wire_version, config.cooperative_groups) = (version, is_cooperative);
        play(config, async |scene| {
            let protocol = if is_cooperative { "cooperative" } else { "classic" };
            let consumer = idle_consumer(scene, PARTITIONS, &[("group_protocol", protocol.into())]).await;
            test(scene, &consumer).await;
        });
    }
}

fn received(scene: &Scene, command: &str) -> usize {
    scene.cluster.requests().iter().filter(|request| request.command == command).count()
}

/// Returns the fetches and the checks per second, over the five seconds that `work` should take.
async fn rates(scene: &Scene, work: impl Future) -> (usize, usize) {
    scene.cluster.clear_requests();
    tokio::join!(sleep(5 * SECOND), work);
    (received(scene, "CONSUME") / 5, received(scene, "LIST_OFFSETS") / 5)
}

async fn idle_rates(scene: &Scene) -> (usize, usize) {
    rates(scene, async {}).await
}

/// Writes a record, and returns how long it takes to arrive.
async fn latency(scene: &Scene, consumer: &Consumer, partition: u32) -> Duration {
    scene.cluster.produce("t", partition, [("k", "v")]).unwrap();
    let (begun, batch) = (Instant::now(), consumer.poll(None).await.unwrap());
    assert_eq!((batch.len(), batch.partitions()[0].partition), (1, partition));
    consumer.ack_batch(&batch).unwrap();
    begun.elapsed()
}

/// Writes about 20 records a second to these partitions, and returns their median latency.
async fn traffic(scene: &Scene, consumer: &Consumer, partitions: impl IntoIterator<Item = u32>) -> Duration {
    let mut latencies = Vec::new();
    for (number, partition) in (0..).zip(partitions) {
        sleep(MS * (30 + number * 7 % 20)).await;
        latencies.push(latency(scene, consumer, partition).await);
    }
    latencies.sort();
    latencies[latencies.len() / 2]
}

fn writer(scene: &Scene) -> TransactionalWriter {
    TransactionalWriter::new(scene.cluster.brokers(), "x").unwrap().with_network(scene.network())
}

/// Commits a transaction with one record in partition 0, which the consumer then finishes.
async fn deliver_transaction(writer: &mut TransactionalWriter, consumer: &Consumer) {
    writer.begin().await.unwrap();
    writer.publish("t", "", "value", Some(0)).await.unwrap();
    writer.commit().await.unwrap();
    consumer.ack_batch(&consumer.poll(None).await.unwrap()).unwrap();
}

/// The partitions of the long polls since the requests were cleared.
fn long_polled(scene: &Scene) -> Vec<u32> {
    let polls = scene.cluster.requests().into_iter().filter(|request| request.text.contains(" wait_ms="));
    let number = |text: &str| text.split(' ').find_map(|word| word.strip_prefix("partition=")?.parse().ok());
    let mut partitions: Vec<_> = polls.filter_map(|request| number(&request.text)).collect();
    partitions.sort_unstable();
    partitions.dedup();
    partitions
}

#[test]
fn records_arrive_within_one_check_and_cost_one_fetch() {
    with_each_protocol(async |scene, consumer| {
        assert!(latency(scene, consumer, 0).await < SLOWEST / 2, "a quiet topic is checked less often");
        scene.cluster.clear_requests();
        let median = traffic(scene, consumer, 1..=100).await;
        assert!(median < PROMPT, "{median:?}");
        // Each partition is also fetched every 5 to 10 s.
        assert!(received(scene, "CONSUME") < 100 + 3 * PARTITIONS as usize / 2, "{}", received(scene, "CONSUME"));
    });
}

#[test]
fn a_quiet_topic_costs_few_requests() {
    with_each_protocol(async |scene, consumer| {
        traffic(scene, consumer, 0..20).await;
        sleep(15 * SECOND).await;
        let (fetches, checks) = idle_rates(scene).await;
        assert!(fetches <= PARTITIONS as usize / 5 && checks <= 3 * 5, "{fetches} fetches and {checks} checks");
    });
}

#[test]
fn partitions_are_fetched_while_the_log_ends_are_unavailable() {
    with_each_protocol(async |scene, consumer| {
        scene.cluster.fail_next("LIST_OFFSETS", 1_000, "ERROR: NOT_AUTHORIZED_FOR_OPERATION").unwrap();
        for partition in (0..PARTITIONS).step_by(11) {
            assert!(latency(scene, consumer, partition).await < SLOWEST);
        }
        let (fetches, checks) = idle_rates(scene).await;
        assert!(
            (PARTITIONS as usize..4 * PARTITIONS as usize).contains(&fetches) && checks <= 2,
            "{fetches}, {checks}"
        );
        scene.cluster.clear_faults();
        sleep(10 * SECOND).await;
        assert!(idle_rates(scene).await.0 <= PARTITIONS as usize / 5);
    });
}

#[test]
fn an_idle_partition_follows_its_leader_and_a_seek() {
    with_each_protocol(async |scene, consumer| {
        let leader = scene.cluster.leader("t", 7).unwrap();
        scene.cluster.move_leader("t", 7, (leader + 1) % scene.cluster.brokers().len()).unwrap();
        assert!(latency(scene, consumer, 7).await < SLOWEST);
        sleep(5 * SECOND).await;
        consumer.seek(&consumer.assignment()[7], 0).unwrap();
        assert_eq!(consumer.poll(Some(SLOWEST / 4)).await.unwrap().len(), 1);
    });
}

#[test]
fn the_long_polls_pass_to_the_partitions_that_were_busy_last() {
    for partitions in [4, 6, PARTITIONS] {
        play(standalone(), async |scene| {
            let consumer = idle_consumer(scene, partitions, &[]).await;
            for busy in [[0, 1], [2, 3], [0, 3], [1, 2]].repeat(3) {
                traffic(scene, &consumer, busy.repeat(150)).await;
                scene.cluster.clear_requests();
                let before = scene.opened_connections();
                let median = traffic(scene, &consumer, busy.repeat(10)).await;
                assert_eq!(long_polled(scene), busy, "{partitions} partitions");
                assert!(median < 5 * MS && scene.opened_connections() == before, "{median:?}");
            }
        });
    }
}

#[test]
fn partitions_with_equal_traffic_do_not_take_turns_at_the_long_polls() {
    play(standalone(), async |scene| {
        let consumer = idle_consumer(scene, 12, &[]).await;
        traffic(scene, &consumer, (0..12).cycle().take(200)).await;
        let before = scene.opened_connections();
        let median = traffic(scene, &consumer, (0..12).cycle().take(1_200)).await;
        assert!(median < PROMPT && scene.opened_connections() == before, "{median:?}");
    });
}

#[test]
fn long_polls_give_way_on_a_broker_that_has_no_request_left() {
    play(standalone(), async |scene| {
        scene.cluster.create_topic("t", 2).unwrap();
        // Their 400 long polls exceed the broker's 256 requests.
        let services: Vec<_> = (0..200).map(|id| scene.consumer(&[("group_id", format!("g{id}").into())])).collect();
        services.iter().for_each(|service| service.start_nowait().unwrap());
        sleep(40 * SECOND).await;
        let partition = services[0].assignment()[0].clone();
        for _ in 0..20 {
            let begun = Instant::now();
            services[0].committed(&partition, None).await.unwrap();
            assert!(begun.elapsed() < 150 * MS, "a request took {:?}", begun.elapsed());
            sleep(70 * MS).await;
        }
    });
}

#[test]
fn logs_that_end_with_a_marker_or_grow_behind_an_open_transaction_are_rarely_fetched() {
    play(standalone(), async |scene| {
        let consumer = idle_consumer(scene, 12, &[]).await;
        let mut writer = writer(scene);
        deliver_transaction(&mut writer, &consumer).await;
        writer.begin().await.unwrap();
        writer.publish("t", "", "value", Some(1)).await.unwrap();

        // Other traffic keeps the checks frequent.
        scene.cluster.clear_requests();
        for _ in 0..100 {
            scene.cluster.produce("t", 1, [("k", "withheld")]).unwrap();
            traffic(scene, &consumer, [2]).await;
        }
        let fetches = |partition| {
            let is_fetch =
                |text: &str| text.starts_with("CONSUME") && text.contains(&format!(" partition={partition} "));
            scene.cluster.requests().iter().filter(|request| is_fetch(&request.text)).count()
        };
        assert!(fetches(0) <= 2 && (1..=30).contains(&fetches(1)), "{} and {} fetches", fetches(0), fetches(1));

        assert!(traffic(scene, &consumer, [0; 3]).await < 2 * PROMPT);
        writer.commit().await.unwrap();
        assert_eq!(consumer.poll(Some(SLOWEST)).await.unwrap().len(), 101);
    });
}

#[test]
fn a_record_after_an_aborted_or_long_transaction_arrives_within_one_check() {
    play(standalone(), async |scene| {
        let consumer = idle_consumer(scene, 12, &[("fetch_wait_ms", 5_000u64.into())]).await;
        let mut writer = writer(scene);
        for (partition, is_aborted) in [(0, true), (1, false)] {
            writer.begin().await.unwrap();
            writer.publish("t", "", "value", Some(partition)).await.unwrap();
            if is_aborted {
                writer.abort().await.unwrap();
            }
            traffic(scene, &consumer, (2..12).cycle().take(100)).await;
            if is_aborted {
                scene.cluster.produce("t", partition, [("k", "v")]).unwrap();
            } else {
                writer.commit().await.unwrap();
            }
            let batch = consumer.poll(Some(SLOWEST / 4)).await.unwrap();
            assert_eq!(batch.len(), 1, "aborted: {is_aborted}");
            consumer.ack_batch(&batch).unwrap();
        }
    });
}

/// A real broker does not wake a long poll when a transaction becomes readable.
#[test]
fn a_partition_with_transactions_gives_up_its_long_poll() {
    play(standalone(), async |scene| {
        let consumer = idle_consumer(scene, 2, &[]).await;
        let mut writer = writer(scene);
        deliver_transaction(&mut writer, &consumer).await;
        idle_rates(scene).await;
        assert_eq!(long_polled(scene), [1]);
    });
}

#[test]
fn long_polls_give_way_to_checks_under_a_quota_of_requests_in_flight() {
    play(standalone(), async |scene| {
        let consumer = idle_consumer(scene, 2, &[]).await;
        let refusal = "principal_quota_exceeded class=availability retryable=true limit=inflight";
        scene.cluster.fail_next("HEARTBEAT", 1, refusal).unwrap();
        traffic(scene, &consumer, [0, 1].repeat(50)).await;
        scene.cluster.clear_requests();
        assert!(traffic(scene, &consumer, [0, 1].repeat(10)).await < PROMPT);
        assert!(long_polled(scene).is_empty());
    });
}

#[test]
fn a_reader_without_a_group_is_as_prompt_for_a_few_partitions_as_for_all() {
    play(standalone(), async |scene| {
        scene.cluster.create_topic("t", PARTITIONS).unwrap();
        let consumer =
            scene.consumer_with(Settings::builder().brokers(scene.cluster.brokers()).topic("t").build().unwrap());
        consumer.assign((0..12).map(|number| (TopicPartition::new("t".parse().unwrap(), number), None))).unwrap();
        assert!(consumer.poll(Some(SECOND)).await.unwrap().is_empty());
        assert!(traffic(scene, &consumer, 0..12).await < 2 * PROMPT);
    });
}

#[test]
fn many_topics_cost_about_one_empty_fetch_each_and_do_not_slow_an_active_one() {
    play(standalone(), async |scene| {
        let mut topics: Vec<_> = (1..300).map(|number| format!("u{number}")).collect();
        topics.iter().for_each(|topic| scene.cluster.create_topic(topic, 1).unwrap());
        topics.push("t".to_owned());
        let given =
            [("topics", Value::List(topics)), ("group_id", "g".into()), ("group_template", "{group}.{topic}".into())];
        scene.cluster.create_topic("t", PARTITIONS).unwrap();
        let brokers = ("brokers", Value::List(scene.cluster.brokers()));
        let consumer = scene.consumer_with(Settings::from_values(given.into_iter().chain([brokers])).unwrap());
        assert!(consumer.poll(Some(30 * SECOND)).await.unwrap().is_empty());

        let (fetches, checks) = idle_rates(scene).await;
        assert!(fetches + checks <= 2 * 300 + 150, "{fetches} fetches and {checks} checks");
        assert!(latency(scene, &consumer, 0).await < SLOWEST);
        // All checks share a connection, on which each delayed packet holds back the following ones.
        let median = traffic(scene, &consumer, 1..=20).await;
        assert!(median < SLOWEST / 6, "{median:?}");
    });
}

#[test]
fn the_members_of_a_group_share_the_rate_of_checks() {
    for count in [5, 50] {
        play(standalone(), async |scene| {
            scene.cluster.create_topic("t", 250).unwrap();
            let members: Vec<_> = (0..count).map(|_| scene.consumer(&[])).collect();
            members.iter().for_each(|member| member.start_nowait().unwrap());
            sleep(60 * SECOND).await;
            let writes = async {
                for partition in (0..250).cycle().step_by(7).take(250) {
                    scene.cluster.produce("t", partition, [("k", "v")]).unwrap();
                    sleep(20 * MS).await;
                }
            };
            let (fetches, checks) = rates(scene, writes).await;
            // Fetching each partition twice a second would take 500 requests, besides those for the records.
            assert!(checks <= 2 * count + 30 && fetches + checks <= 500 + 2 * 50, "{fetches} and {checks} of {count}");
        });
    }
}

#[test]
fn checks_slow_down_once_the_quota_has_refused_one() {
    play(standalone(), async |scene| {
        let consumer = idle_consumer(scene, PARTITIONS, &[]).await;
        traffic(scene, &consumer, 0..5).await;
        let refusal = "principal_quota_exceeded class=availability retryable=true limit=requests";
        scene.cluster.fail_next("LIST_OFFSETS", 1, refusal).unwrap();
        let (fetches, checks) = rates(scene, traffic(scene, &consumer, 10..19)).await;
        assert!(fetches <= 30 && checks <= 2, "{fetches} fetches and {checks} checks");
    });
}

#[test]
fn a_withdrawn_permission_is_fatal_in_every_mode() {
    for (mode, limit) in [("auto", SECOND), ("streaming", 11 * SECOND)] {
        for partitions in [1, 24] {
            play(Options::default(), async |scene| {
                scene.cluster.set_user("alice", "hunter2", ["topic.read", "group"]).unwrap();
                let given = [("mode", mode), ("principal", "alice"), ("auth_token", "hunter2")];
                let consumer = idle_consumer(scene, partitions, &given.map(|(name, value)| (name, value.into()))).await;
                scene.cluster.restrict_topic("t", "bob", "*").unwrap();
                let error = consumer.poll(Some(limit)).await.unwrap_err();
                assert_eq!(error.kind(), ErrorKind::Authorization, "{mode}, {partitions} partitions: {error}");
            });
        }
    }
}
