//! A broker loses the end of a log, and new records reuse its offsets.

use std::ops::Range;
use std::time::Duration;

use cursus_consumer::{Batch, Commit, Consumer, ErrorKind, Result, Topic, TopicPartition, Value};
use cursus_embedded::{Options, WireVersion};
use cursus_simulation::{Scene, play, run_lost_tails};
use tokio::time::{Instant, sleep};

pub(crate) const SECOND: Duration = Duration::from_secs(1);
const GROUPS: [(WireVersion, &str); 3] =
    [(WireVersion::V1, "classic"), (WireVersion::V2, "classic"), (WireVersion::V2, "cooperative")];

pub(crate) fn config(brokers: usize, version: WireVersion) -> Options {
    Options {
        cooperative_groups: version == WireVersion::V2,
        stale_leadership: SECOND,
        brokers,
        wire_version: version,
        ..Options::default()
    }
}

/// Plays a scene for each wire version, kind of group, fetch mode and isolation level.
#[expect(clippy::print_stdout, reason = "a failed test shows the combination")]
pub(crate) fn play_all(scene: impl AsyncFn(&Scene, &[(&str, Value)]) + Copy) {
    for (version, protocol) in GROUPS {
        for (mode, isolation) in
            [("auto", "read_committed"), ("polling", "read_uncommitted"), ("streaming", "read_committed")]
        {
            let settings = [("group_protocol", protocol), ("mode", mode), ("read_isolation", isolation)];
            println!("{version} {settings:?}");
            play(config(3, version), async |it| {
                it.cluster.create_topic("t", 1).unwrap();
                scene(it, &settings.map(|(name, value)| (name, value.into()))).await;
            });
        }
    }
}

pub(crate) fn partition() -> TopicPartition {
    TopicPartition::new(Topic::new("t").unwrap(), 0)
}

pub(crate) fn values(prefix: &str, numbers: Range<u64>) -> Vec<String> {
    numbers.map(|number| format!("{prefix}{number}")).collect()
}

pub(crate) fn produce(scene: &Scene, prefix: &str, numbers: Range<u64>) {
    scene.cluster.produce("t", 0, values(prefix, numbers).into_iter().map(|value| ("", value))).unwrap();
}

/// Acknowledges a batch in the default mode, which requires that before the next poll.
pub(crate) fn finish(consumer: &Consumer, batch: Batch) -> Batch {
    if consumer.settings().commit_mode().is_none() && consumer.settings().group_id().is_some() {
        consumer.ack_batch(&batch).unwrap();
    }
    batch
}

/// Commits everything that the consumer has delivered.
pub(crate) fn commit_positions(
    consumer: &Consumer,
    timeout: Option<Duration>,
) -> Result<impl Future<Output = Result<()>> + use<>> {
    let position = |name: TopicPartition| Some((name.clone(), consumer.position(&name).filter(|offset| *offset > 0)?));
    let positions = consumer.assignment().into_iter().filter_map(position).collect();
    consumer.commit_async(Commit::Offsets(&positions), timeout)
}

/// Polls for `seconds`, and returns the values received.
pub(crate) async fn poll(consumer: &Consumer, seconds: u32) -> Vec<String> {
    let (deadline, mut values) = (Instant::now() + seconds * SECOND, Vec::new());
    while Instant::now() < deadline {
        match consumer.poll(Some(SECOND)).await {
            Ok(batch) => {
                values
                    .extend(finish(consumer, batch).iter().map(|it| String::from_utf8_lossy(it.value()).into_owned()));
            }
            Err(error) => assert_eq!(error.kind(), ErrorKind::Rebalancing, "{error}"),
        }
    }
    values
}

/// Returns a consumer that has read and committed 60 records.
pub(crate) async fn caught_up(scene: &Scene, settings: &[(&str, Value)]) -> Consumer {
    produce(scene, "old", 0..60);
    let consumer = scene.consumer(settings);
    assert_eq!(poll(&consumer, 8).await, values("old", 0..60));
    assert_eq!(scene.cluster.committed("g", "t")[&0], 60);
    consumer
}

#[test]
fn the_records_that_replace_a_lost_tail_are_delivered_whenever_they_arrive() {
    for delay in [0, 3, 30] {
        play_all(async |scene, settings| {
            let consumer = caught_up(scene, settings).await;
            scene.cluster.lose_tail("t", 0, 50).unwrap();
            assert!(poll(&consumer, delay).await.is_empty());
            assert_eq!(consumer.health().ready, delay == 0);
            produce(scene, "new", 50..65);
            assert_eq!(poll(&consumer, 20).await, values("new", 50..65));
            assert_eq!((consumer.statistics().log_truncations, consumer.health().reason), (1, None));
            assert_eq!(scene.cluster.committed("g", "t")[&0], 65);
        });
    }
}

#[test]
fn a_record_in_the_lost_range_is_delivered_without_waiting_for_the_log_to_pass_the_position() {
    play_all(async |scene, settings| {
        let consumer = caught_up(scene, settings).await;
        scene.cluster.lose_tail("t", 0, 50).unwrap();
        produce(scene, "new", 50..51);
        assert_eq!(poll(&consumer, 2).await, ["new50"]);
    });
}

#[test]
fn a_long_lost_tail_repeats_fewer_records_than_were_lost() {
    play_all(async |scene, settings| {
        produce(scene, "old", 0..20_000);
        let consumer = scene.consumer(settings);
        assert_eq!(poll(&consumer, 8).await.len(), 20_000);
        scene.cluster.lose_tail("t", 0, 17_000).unwrap();
        produce(scene, "new", 17_000..21_000);
        let received = poll(&consumer, 10).await;
        assert!(received.ends_with(&values("new", 17_000..21_000)) && received.len() < 7_000, "{}", received.len());
    });
}

#[test]
fn the_error_policy_raises_and_names_the_offset() {
    for new in [0, 15] {
        play_all(async |scene, settings| {
            let settings = [settings, &[("auto_offset_reset", "error".into())]].concat();
            let consumer = scene.consumer(&settings);
            consumer.start(None).await.unwrap();
            produce(scene, "old", 0..60);
            assert_eq!(poll(&consumer, 8).await.len(), 60);
            scene.cluster.lose_tail("t", 0, 50).unwrap();
            produce(scene, "new", 50..50 + new);
            let error = consumer.poll(None).await.unwrap_err();
            assert_eq!(error.kind(), ErrorKind::OffsetGap);
            let words = ["t-0", "position 60", "offset 50", "auto_offset_reset"];
            assert!(words.iter().all(|word| error.message().contains(word)), "{error}");
        });
    }
}

#[test]
fn the_latest_policy_also_goes_back() {
    play_all(async |scene, settings| {
        let consumer = scene.consumer(&[settings, &[("auto_offset_reset", "latest".into())]].concat());
        consumer.start(None).await.unwrap();
        produce(scene, "old", 0..60);
        assert_eq!(poll(&consumer, 8).await.len(), 60);
        scene.cluster.lose_tail("t", 0, 50).unwrap();
        produce(scene, "new", 50..65);
        assert_eq!(poll(&consumer, 5).await, values("new", 50..65));
    });
}

#[test]
fn a_committed_offset_past_the_end_is_reset_to_the_oldest_record() {
    for reset in ["earliest", "latest"] {
        play_all(async |scene, settings| {
            caught_up(scene, settings).await.close(None).await;
            scene.cluster.lose_tail("t", 0, 50).unwrap();
            let consumer = scene.consumer(&[settings, &[("auto_offset_reset", reset.into())]].concat());
            assert_eq!(poll(&consumer, 15).await, values("old", 0..50));
            let reason = consumer.health().reason.unwrap();
            assert!(reason.contains("has committed t-0 up to 60"), "{reason}");
            produce(scene, "new", 50..65);
            assert_eq!(poll(&consumer, 20).await, values("new", 50..65));
            assert_eq!((consumer.statistics().log_truncations, consumer.health().reason), (1, None));
        });
    }
}

#[test]
fn a_log_that_grows_past_the_committed_offset_during_the_check_is_read_from_its_lowest_end() {
    for reset in ["earliest", "latest"] {
        play_all(async |scene, settings| {
            caught_up(scene, settings).await.close(None).await;
            scene.cluster.lose_tail("t", 0, 50).unwrap();
            // The first end that the new owner sees is not where the logs diverge.
            produce(scene, "new", 50..55);
            let consumer = scene.consumer(&[settings, &[("auto_offset_reset", reset.into())]].concat());
            assert!(poll(&consumer, 2).await.is_empty());
            produce(scene, "new", 55..65);
            assert_eq!(poll(&consumer, 5).await, values("new", 55..65));
            assert_eq!(consumer.statistics().log_truncations, 1);
        });
    }
}

#[test]
fn a_member_that_starts_on_an_emptied_log_receives_all_new_records() {
    for reset in ["earliest", "latest"] {
        play_all(async |scene, settings| {
            caught_up(scene, settings).await.close(None).await;
            scene.cluster.lose_tail("t", 0, 0).unwrap();
            let consumer = scene.consumer(&[settings, &[("auto_offset_reset", reset.into())]].concat());
            assert!(poll(&consumer, 15).await.is_empty());
            produce(scene, "new", 0..150);
            assert_eq!(poll(&consumer, 10).await, values("new", 0..150));
            assert_eq!(consumer.statistics().log_truncations, 1);
        });
    }
}

#[test]
fn a_consumer_that_has_received_nothing_yet_notices_a_log_that_has_grown_again() {
    play_all(async |scene, settings| {
        caught_up(scene, settings).await.close(None).await;
        let consumer = scene.consumer(settings);
        assert!(poll(&consumer, 2).await.is_empty());
        scene.cluster.lose_tail("t", 0, 50).unwrap();
        produce(scene, "new", 50..65);
        assert!(poll(&consumer, 5).await.ends_with(&values("new", 50..65)));
    });
}

#[test]
fn the_records_that_a_check_has_read_locate_a_later_loss() {
    play_all(async |scene, settings| {
        caught_up(scene, settings).await.close(None).await;
        let consumer = scene.consumer(settings);
        assert!(poll(&consumer, 2).await.is_empty());
        scene.cluster.cut_connections(None).unwrap();
        assert!(poll(&consumer, 2).await.is_empty());
        scene.cluster.lose_tail("t", 0, 50).unwrap();
        produce(scene, "new", 50..65);
        assert_eq!(poll(&consumer, 5).await, values("new", 50..65));
    });
}

#[test]
fn a_broker_that_lags_or_recovers_causes_no_replay() {
    // An empty log is never taken as proof. A shorter one is, once it has stopped catching up.
    for (end, seconds) in [(0, 120), (20, 3)] {
        play_all(async |scene, settings| {
            let consumer = caught_up(scene, settings).await;
            scene.cluster.lose_tail("t", 0, end).unwrap();
            assert!(poll(&consumer, seconds).await.is_empty());
            for from in (end..60).step_by(10) {
                produce(scene, "old", from..from + 10);
                assert!(poll(&consumer, 3).await.is_empty());
            }
            produce(scene, "new", 60..65);
            assert_eq!(poll(&consumer, 5).await, values("new", 60..65));
            assert_eq!((consumer.statistics().log_truncations, consumer.health().reason), (0, None));
        });
    }
}

#[test]
fn a_seek_to_just_before_the_lost_records_continues_at_once() {
    for (delay, end) in [(0, 500), (3, 500), (0, 1_100)] {
        play_all(async |scene, settings| {
            produce(scene, "old", 0..1_000);
            let consumer = scene.consumer(settings);
            assert_eq!(poll(&consumer, 2).await.len(), 1_000);
            scene.cluster.lose_tail("t", 0, 500).unwrap();
            produce(scene, "new", 500..end);
            sleep(delay * SECOND).await;
            consumer.seek(&partition(), 490).unwrap();
            assert_eq!(poll(&consumer, 1).await, [values("old", 490..500), values("new", 500..end)].concat());
            assert!(poll(&consumer, 15).await.is_empty());
            assert_eq!(consumer.statistics().log_truncations, 0);
        });
    }
}

#[test]
fn a_seek_into_the_surviving_log_is_no_truncation() {
    play_all(async |scene, settings| {
        caught_up(scene, settings).await.close(None).await;
        let consumer = scene.consumer(settings);
        assert!(poll(&consumer, 2).await.is_empty());
        scene.cluster.lose_tail("t", 0, 50).unwrap();
        consumer.seek(&partition(), 40).unwrap();
        assert_eq!(poll(&consumer, 15).await, values("old", 40..50));
        assert_eq!(consumer.statistics().log_truncations, 0);
    });
}

#[test]
fn retention_and_control_records_are_not_mistaken_for_a_lost_tail() {
    play_all(async |scene, settings| {
        let consumer = caught_up(scene, settings).await;
        scene.cluster.delete_records("t", 0, 60).unwrap();
        scene.cluster.cut_connections(None).unwrap();
        assert!(poll(&consumer, 15).await.is_empty());
        produce(scene, "new", 60..65);
        assert_eq!(poll(&consumer, 5).await, values("new", 60..65));
        scene.cluster.append_marker("t", 0).unwrap();
        poll(&consumer, 5).await;
        scene.cluster.cut_connections(None).unwrap();
        assert!(poll(&consumer, 15).await.is_empty());
        assert_eq!((consumer.statistics().log_truncations, consumer.health().reason), (0, None));
    });
}

#[test]
fn a_rebalance_does_not_return_to_the_offset_that_was_committed_for_the_lost_records() {
    play_all(async |scene, settings| {
        let consumer = caught_up(scene, settings).await;
        consumer.pause(&[partition()]).unwrap();
        scene.cluster.lose_tail("t", 0, 50).unwrap();
        produce(scene, "new", 50..55);
        consumer.resume(&[partition()]).unwrap();
        assert_eq!(poll(&consumer, 5).await, values("new", 50..55));
        consumer.pause(&[partition()]).unwrap();
        produce(scene, "new", 55..65);
        let member = scene.cluster.group("g").unwrap().members.into_keys().next().unwrap();
        scene.cluster.expire_member("g", &member).unwrap();
        assert_eq!(poll(&consumer, 20).await, values("new", 50..65));
        assert_eq!(consumer.statistics().log_truncations, 1);
    });
}

#[test]
fn a_manual_assignment_goes_back_too() {
    for version in [WireVersion::V1, WireVersion::V2] {
        play(config(1, version), async |scene| {
            scene.cluster.create_topic("t", 1).unwrap();
            produce(scene, "old", 0..60);
            let consumer = scene.consumer(&[("group_id", Value::Unset)]);
            consumer.assign([(partition(), Some(0))]).unwrap();
            assert_eq!(poll(&consumer, 2).await.len(), 60);
            scene.cluster.lose_tail("t", 0, 50).unwrap();
            produce(scene, "new", 50..65);
            assert_eq!(poll(&consumer, 5).await, values("new", 50..65));
        });
    }
}

#[test]
fn many_partitions_with_large_records_share_the_connections_for_their_checks() {
    play(config(1, WireVersion::V2), async |scene| {
        scene.cluster.create_topic("t", 320).unwrap();
        scene.cluster.fill("t", 320 * 6, 10_000).unwrap();
        let consumer = scene.consumer(&[("mode", "polling".into())]);
        assert_eq!(poll(&consumer, 5).await.len(), 320 * 6);
        (0..320).for_each(|partition| scene.cluster.lose_tail("t", partition, 3).unwrap());
        scene.cluster.fill("t", 320 * 5, 10_001).unwrap();
        scene.cluster.clear_requests();
        let received = poll(&consumer, 10).await;
        assert_eq!((received.len(), consumer.statistics().log_truncations), (320 * 5, 320));
        let connections = scene.cluster.requests().iter().filter(|request| request.command == "NEGOTIATE").count();
        assert!(connections < 100, "{connections} connections");
    });
}

#[test]
fn seeded_lost_tails_lose_no_surviving_record() {
    for (version, protocol) in GROUPS {
        let run = |seed| {
            let outcome = run_lost_tails(seed, version, protocol == "cooperative", false);
            outcome.unwrap_or_else(|error| panic!("seed {seed}, wire version {version}, {protocol}: {error}"))
        };
        let processed: u64 = (0..20).map(|seed| run(seed)["record processed at a reused offset"]).sum();
        assert!(processed > 0);
    }
}
