//! Stages whose outputs the brokers deduplicate.

use std::collections::BTreeSet;
use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use cursus_consumer::{
    Batch, Batching, Consumer, ErrorKind, Failure, Handler, HandlerError, IntoOutputs, Ordering, Output, Record,
    RunOptions, Settings, TopicPartition, Value,
};
use cursus_embedded::{Options, TransactionalWriter};
use cursus_simulation::{Scene, play};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::{
    Fault, Group, Mode, SECOND, committed, consumer_error, fill, ledger, options, random_faults, records_of,
    repeats_after, separate_output_leader, spawn, stored, until,
};

const GROUPS: [Group; 2] = [Group::Classic, Group::Cooperative];

fn once() -> RunOptions {
    options().exactly_once(true)
}

/// Runs a member that writes the outputs of all inputs and commits none, as one does that is killed.
async fn write_without_commit<R: IntoOutputs + Send + 'static>(
    scene: &Scene,
    outputs: u64,
    transform: impl Fn(Record) -> R + Send + Sync + 'static,
) {
    for command in ["COMMIT_OFFSET", "BATCH_COMMIT"] {
        scene.cluster.fail_next(command, 1_000_000, "coordinator_not_available").unwrap();
    }
    let before = committed(scene);
    let member = scene.consumer(&[]);
    spawn(&member, once(), transform);
    until("the outputs", || stored(scene, "out") == outputs).await;
    member.close(Some(SECOND)).await;
    sleep(60 * SECOND).await;
    scene.cluster.clear_faults();
    assert_eq!(committed(scene), before);
}

/// Runs a job to the end of the input.
async fn finish<R: IntoOutputs + Send + 'static>(
    scene: &Scene,
    transform: impl Fn(Record) -> R + Send + Sync + 'static,
) -> Consumer {
    let job = scene.consumer(&[("stop_at_end", true.into())]);
    spawn(&job, once(), transform).await.unwrap().unwrap();
    assert!(job.reached_end());
    job
}

async fn values(scene: &Scene) -> Vec<String> {
    let outputs = records_of(scene, "out").await;
    outputs.iter().map(|output| str::from_utf8(output.value()).unwrap().to_owned()).collect()
}

/// How many fetches have read the output topic's tail since the journal was cleared.
fn tail_reads(scene: &Scene) -> usize {
    scene.cluster.requests().iter().filter(|request| request.text.contains("member=tail-")).count()
}

#[test]
fn each_output_is_stored_once_after_any_fault() {
    for group in GROUPS {
        for fault in Fault::ALL {
            assert_eq!(repeats_after(group, Mode::ExactlyOnce, &[fault], 1), 0, "{group:?} {fault:?}");
        }
    }
}

#[test]
fn each_output_is_stored_once_after_several_random_faults() {
    for (seed, faults) in random_faults() {
        let repeats = repeats_after(GROUPS[seed as usize % 2], Mode::ExactlyOnce, &faults, seed);
        // After a growth, an input that is handled again sends its outputs to other partitions.
        assert!(repeats == 0 || faults.contains(&Fault::Growth), "seed {seed}, {faults:?}: {repeats}");
    }
}

#[test]
fn no_output_is_lost_if_keys_vary() {
    let mut repeats = 0;
    for (seed, faults) in random_faults() {
        repeats += repeats_after(GROUPS[seed as usize % 2], Mode::VaryingKeys, &faults, seed);
    }
    assert!(repeats > 0, "no fault has made a member handle another's records");
}

#[test]
fn the_first_value_wins_and_a_torn_record_is_completed() {
    play(Options::default(), async |scene| {
        fill(scene, 1, 2);
        let fan_out = |writer: &'static str| {
            move |record: Record| {
                // Both keys belong to partition 1 of 6.
                let output = |key| Output::new(format!("{writer} {} {key}", record.offset())).with_key(key);
                Vec::from_iter(["b", "d", "d"].map(output))
            }
        };
        write_without_commit(scene, 6, fan_out("old")).await;
        scene.cluster.lose_tail("out", 1, 4).unwrap();

        let statistics = finish(scene, fan_out("new")).await.statistics();
        assert_eq!(values(scene).await, ["old 0 b", "old 0 d", "old 0 d", "old 1 b", "new 1 d", "new 1 d"]);
        assert_eq!((statistics.skipped_outputs, statistics.outputs, statistics.repeated_outputs), (4, 2, 0));
    });
}

#[test]
fn a_torn_key_is_completed_only_if_its_stored_outputs_have_the_same_contents() {
    for (second_call, expected) in [("abcd", "abcd"), ("dcba", "abdcba"), ("acde", "abcde")] {
        play(Options::default(), async |scene| {
            fill(scene, 1, 1);
            let fan_out = |letters: &'static str| {
                move |_| Vec::from_iter(letters.chars().map(|letter| Output::new(letter.to_string()).with_key("")))
            };
            write_without_commit(scene, 4, fan_out("abcd")).await;
            scene.cluster.lose_tail("out", 0, 2).unwrap();
            finish(scene, fan_out(second_call)).await;
            assert_eq!(values(scene).await.concat(), expected);
        });
    }
}

#[test]
fn values_that_change_places_between_keys_are_not_lost() {
    for (second_call, expected) in [(["x", "y"], "xy"), (["y", "x"], "xxy"), (["v", "w"], "wx")] {
        play(Options::default(), async |scene| {
            fill(scene, 1, 1);
            // The keys belong to partitions 4 and 1 of 6.
            let fan_out = |[first, second]: [&'static str; 2]| {
                move |_| vec![Output::new(first).with_key("a"), Output::new(second).with_key("b")]
            };
            write_without_commit(scene, 2, fan_out(["x", "y"])).await;
            scene.cluster.lose_tail("out", 1, 0).unwrap();
            finish(scene, fan_out(second_call)).await;
            let mut values = values(scene).await;
            values.sort();
            assert_eq!(values.concat(), expected);
        });
    }
}

#[test]
fn a_full_request_does_not_separate_the_outputs_of_a_call() {
    play(Options::default(), async |scene| {
        fill(scene, 1, 3);
        scene.cluster.clear_requests();
        finish(scene, |_| vec![Output::new("v".repeat(300_000)).with_key(""); 7]).await;
        let writes = scene.cluster.requests().iter().filter(|request| request.command == "BATCH").count();
        assert_eq!((stored(scene, "out"), writes), (21, 3));
    });
}

/// A former owner's late request stores the start of a key's outputs, after its successor has probed the position. The
/// successor then returns them in reverse. Returns the first letter of each stored value.
fn after_a_late_torn_write(value_length: usize, tear: impl AsyncFnOnce(&Scene)) -> String {
    let fan_out = move |record: &Record, letters: &str| {
        let letters = if record.offset() == 0 { "0" } else { letters };
        Vec::from_iter(letters.chars().map(|letter| Output::new(letter.to_string().repeat(value_length)).with_key("")))
    };
    play(Options { request_timeout: 600 * SECOND, ..Options::default() }, async |scene| {
        fill(scene, 1, 1);
        for command in ["COMMIT_OFFSET", "BATCH_COMMIT"] {
            scene.cluster.fail_next(command, 1_000_000, "coordinator_not_available").unwrap();
        }
        let leader = separate_output_leader(scene);
        let former = scene.consumer(&[("request_timeout_ms", 600_000.into())]);
        spawn(&former, once(), move |record| fan_out(&record, "abcd"));
        until("the first output", || stored(scene, "out") == 1).await;
        sleep(SECOND).await;
        let late_write = scene.cluster.hold("BATCH");
        scene.cluster.produce("t", 0, [("k", "v")]).unwrap();
        late_write.reached().await;
        for broker in (0..3).filter(|broker| *broker != leader) {
            scene.cut_off(0, broker as u16);
        }
        sleep(60 * SECOND).await;
        scene.cluster.clear_faults();

        let successor = scene.consumer(&[]);
        let (is_torn, torn) = watch::channel(false);
        let transform = move |record: Record| {
            let mut torn = torn.clone();
            async move {
                torn.wait_for(|is_torn| *is_torn || record.offset() == 0).await.unwrap();
                Ok::<_, Failure>(fan_out(&record, "dcba"))
            }
        };
        let stage = successor.clone();
        tokio::spawn(async move { stage.run_with(once(), Handler::transform_record(transform)).await });
        until("the probe", || successor.statistics().skipped_outputs == 1).await;

        late_write.release();
        until("the late write", || stored(scene, "out") > 1).await;
        sleep(SECOND).await;
        former.close(Some(Duration::ZERO)).await;
        tear(scene).await;
        is_torn.send(true).unwrap();
        until("the commit", || committed(scene) == 2).await;
        values(scene).await.iter().map(|value| &value[..1]).collect()
    })
}

#[test]
fn a_crash_that_tears_the_late_write_of_a_former_owner_loses_no_output() {
    let crash = async |scene: &Scene| {
        scene.cluster.lose_tail("out", 0, 3).unwrap();
        scene.cluster.cut_connections(None).unwrap();
        sleep(SECOND).await;
    };
    assert_eq!(after_a_late_torn_write(1, crash), "0abdcba");

    let failover = async |scene: &Scene| {
        scene.cluster.lose_tail("out", 0, 3).unwrap();
        scene.cluster.move_leader("out", 0, (scene.cluster.leader("out", 0).unwrap() + 1) % 3).unwrap();
        sleep(2 * SECOND).await;
    };
    assert_eq!(after_a_late_torn_write(1, failover), "0abdcba");
}

#[test]
fn outputs_of_one_key_that_need_several_requests_are_not_mixed_with_those_of_a_former_owner() {
    let letters = after_a_late_torn_write(3_000_000, async |_| {});
    assert!(letters.starts_with("0a") && letters.ends_with("dcba"), "{letters}");
}

#[test]
fn outputs_of_one_key_that_need_several_requests_are_stored_once() {
    play(Options::default(), async |scene| {
        fill(scene, 1, 1);
        let fan_out = |_| Vec::from_iter((0..30_000).map(|number| Output::new(number.to_string()).with_key("")));
        write_without_commit(scene, 30_000, fan_out).await;
        scene.cluster.lose_tail("out", 0, 12_345).unwrap();
        let statistics = finish(scene, fan_out).await.statistics();
        assert_eq!((stored(scene, "out"), statistics.skipped_outputs), (30_000, 12_345));
    });
}

#[test]
fn a_quota_does_not_separate_the_outputs_of_one_key() {
    const TOO_LARGE: &str = "principal_quota_exceeded limit=request_too_large";
    let fan_out = |_| vec![Output::new("v").with_key(""); 3];
    play(Options::default(), async |scene| {
        fill(scene, 1, 3);
        scene.cluster.fail_next("BATCH", 1, TOO_LARGE).unwrap();
        let first = scene.cluster.hold("BATCH");
        let member = scene.consumer(&[]);
        spawn(&member, once(), fan_out);
        first.reached().await;
        first.release();
        let mut ends = BTreeSet::new();
        while committed(scene) < 3 {
            let next = scene.cluster.hold("BATCH");
            sleep(SECOND).await;
            ends.insert(stored(scene, "out"));
            next.release();
        }
        assert!(ends.len() > 1 && ends.iter().all(|end| end % 3 == 0), "{ends:?}");
    });

    play(Options::default(), async |scene| {
        fill(scene, 1, 1);
        scene.cluster.fail_next("BATCH", 100, TOO_LARGE).unwrap();
        let error = consumer_error(spawn(&scene.consumer(&[]), once(), fan_out)).await;
        assert!(error.message().contains("outputs with one key"), "{error:?}");
        assert_eq!((stored(scene, "out"), committed(scene)), (0, 0));
    });
}

#[test]
fn an_output_with_another_key_in_the_same_partition_is_not_taken_for_the_stored_one() {
    play(Options::default(), async |scene| {
        fill(scene, 1, 1);
        // Both keys belong to partition 1 of 6.
        write_without_commit(scene, 1, |_| Output::new("first").with_key("b")).await;
        let job = finish(scene, |_| Output::new("second").with_key("d")).await;
        assert_eq!(scene.cluster.end_offsets("out")[&1], 2);
        assert_eq!(
            (values(scene).await, job.statistics().repeated_outputs),
            (vec!["first".into(), "second".into()], 1)
        );
    });
}

#[test]
fn an_output_behind_the_position_is_written_unless_it_is_in_the_log() {
    play(Options::default(), async |scene| {
        fill(scene, 1, 4);
        let output = |record: &Record| Output::new(record.offset().to_string()).with_key("");
        write_without_commit(scene, 3, move |record| (record.offset() != 1).then(|| output(&record))).await;
        finish(scene, move |record| output(&record)).await;
        assert_eq!(values(scene).await, ["0", "2", "3", "1", "2", "3"]);
    });
}

#[test]
fn outputs_leave_in_offset_order_and_after_the_letter_of_an_earlier_record() {
    play(Options::default(), async |scene| {
        fill(scene, 1, 10);
        let member = scene.consumer(&[]);
        let transform = async |record: Record| {
            sleep(SECOND * (10 - record.offset() as u32)).await;
            if record.offset() == 0 {
                return Err(Failure::permanent("a bad record"));
            }
            Ok(Output::new(record.offset().to_string()).with_key(""))
        };
        let letter = scene.cluster.hold("BATCH");
        let stage = member.clone();
        tokio::spawn(async move { stage.run_with(once(), Handler::transform_record(transform)).await });
        letter.reached().await;
        sleep(5 * SECOND).await;
        assert_eq!((member.statistics().handler_seconds.count(), stored(scene, "out")), (10, 0));

        letter.release();
        until("the commit", || committed(scene) == 10).await;
        assert_eq!((values(scene).await.concat(), stored(scene, "dead")), ("123456789".to_owned(), 1));
        assert_eq!(member.statistics().repeated_outputs, 0);
    });
}

#[test]
fn the_outputs_behind_a_waiting_record_have_bounded_memory_and_do_not_block_its_retry() {
    const LIMIT: u64 = 8 << 20;
    play(Options::default(), async |scene| {
        fill(scene, 2, 1_000);
        let is_down = Arc::new(AtomicBool::new(true));
        let seen = is_down.clone();
        let transform = move |record: Record| {
            let fails = record.partition().partition == 0 && record.offset() == 5 && seen.load(Relaxed);
            ready(if fails { Err(Failure::unavailable("down")) } else { Ok("v".repeat(10_000)) })
        };
        let member = scene.consumer(&[("max_buffered_bytes", LIMIT.into())]);
        let stage = member.clone();
        tokio::spawn(async move { stage.run_with(once(), Handler::transform_record(transform)).await });

        sleep(100 * SECOND).await;
        let pending = member.statistics().pending_output_bytes;
        assert!((LIMIT / 8..LIMIT / 4).contains(&pending), "{pending}");
        assert_eq!(stored(scene, "out"), 1_005);
        is_down.store(false, Relaxed);
        until("the commit", || committed(scene) == 2_000).await;
        assert_eq!((stored(scene, "out"), member.statistics().pending_output_bytes), (2_000, 0));
    });
}

#[test]
fn a_graceful_handover_reads_no_tail() {
    play(Options::default(), async |scene| {
        fill(scene, 1, 50);
        finish(scene, |_| "v").await;
        scene.cluster.produce("t", 0, ledger::inputs(0, 50)).unwrap();
        finish(scene, |_| "v").await;
        assert_eq!((stored(scene, "out"), tail_reads(scene)), (100, 0));
    });
}

#[test]
fn the_partitions_of_a_large_takeover_share_each_tail_and_take_seconds() {
    play(Options::default(), async |scene| {
        fill(scene, 100, 1);
        scene.cluster.create_topic("out", 100).unwrap();
        let fan_out = |_| Vec::from_iter((0..300).map(|key| Output::new("v").with_key(key.to_string())));
        write_without_commit(scene, 30_000, fan_out).await;

        scene.add_round_trip(SECOND / 500);
        let mut reads = 0;
        let job = scene.consumer(&[("stop_at_end", true.into())]);
        let run = spawn(&job, once(), fan_out);
        until("the first call", || job.statistics().handler_seconds.count() > 0).await;
        let began = Instant::now();
        while !run.is_finished() {
            // The journal keeps only the last requests.
            reads += tail_reads(scene);
            scene.cluster.clear_requests();
            sleep(SECOND / 20).await;
        }
        assert!(began.elapsed() < 5 * SECOND, "{:?}", began.elapsed());
        assert!((1..=100).contains(&reads), "{reads:?}");
        assert_eq!((stored(scene, "out"), job.statistics().skipped_outputs), (30_000, 30_000));
    });
}

#[test]
fn an_open_transaction_and_many_foreign_records_do_not_hide_the_tail() {
    play(Options { transaction_timeout: 3_000 * SECOND, ..Options::default() }, async |scene| {
        fill(scene, 1, 100);
        let mut other =
            TransactionalWriter::new(scene.cluster.brokers(), "other").unwrap().with_network(scene.network());
        other.begin().await.unwrap();
        other.publish("out", "", "open", Some(0)).await.unwrap();
        let copy = |record: Record| Output::new(record.value()).with_key("");
        write_without_commit(scene, 101, copy).await;
        scene.cluster.produce("out", 0, vec![("", "foreign"); 5_000]).unwrap();

        let statistics = finish(scene, copy).await.statistics();
        assert_eq!((statistics.skipped_outputs, statistics.outputs), (100, 0));
        other.abort().await.unwrap();
        assert_eq!(values(scene).await.len(), 5_100);
    });
}

#[test]
fn a_recreated_input_topic_has_other_producers() {
    play(Options::default(), async |scene| {
        fill(scene, 1, 20);
        finish(scene, |_| "v").await;
        scene.cluster.delete_topic("t").unwrap();
        fill(scene, 1, 20);
        let statistics = finish(scene, |_| "v").await.statistics();
        assert_eq!((stored(scene, "out"), statistics.skipped_outputs, statistics.repeated_outputs), (40, 0, 0));
    });
}

#[test]
fn an_input_that_loses_its_tail_loses_no_output() {
    play(Options::default(), async |scene| {
        fill(scene, 1, 10);
        let member = scene.consumer(&[]);
        spawn(&member, once(), |record| Output::new(record.value()).with_key(""));
        until("the outputs", || stored(scene, "out") == 10).await;
        scene.cluster.lose_tail("t", 0, 6).unwrap();
        scene.cluster.cut_connections(None).unwrap();
        scene.cluster.produce("t", 0, (6..12).map(|offset| ("", format!("new {offset}")))).unwrap();

        sleep(120 * SECOND).await;
        let values = values(scene).await;
        assert!((6..12).all(|offset| values.contains(&format!("new {offset}"))), "{values:?}");
        assert_eq!(committed(scene), 12);
    });
}

#[test]
fn two_output_topics_are_deduplicated_apart() {
    play(Options::default(), async |scene| {
        fill(scene, 1, 30);
        scene.cluster.create_topic("audit", 2).unwrap();
        scene.cluster.lose_reply("BATCH", 6).unwrap();
        let job = scene.consumer(&[("stop_at_end", true.into())]);
        let both = |_| vec![Output::new("v"), Output::new("v").with_topic("audit")];
        spawn(&job, once().output_topic("out,audit"), both).await.unwrap().unwrap();
        assert_eq!((stored(scene, "out"), stored(scene, "audit")), (30, 30));
    });
}

#[test]
fn an_unknown_answer_to_a_probe_ends_the_run() {
    play(Options::default(), async |scene| {
        fill(scene, 1, 0);
        let member = scene.consumer(&[]);
        let run = spawn(&member, once(), |_| "v");
        sleep(5 * SECOND).await;
        scene.cluster.fail_next("PUBLISH", 1, r#"broker_error reason="the producer is fenced""#).unwrap();
        scene.cluster.produce("t", 0, [("k", "v")]).unwrap();
        let error = consumer_error(run).await;
        assert!(error.message().contains("answer to a probe is unknown"), "{error:?}");
        member.close(None).await;
        assert_eq!((stored(scene, "out"), committed(scene)), (0, 0));
    });
}

#[test]
fn what_the_option_cannot_serve_is_refused_with_the_remedy() {
    let standalone = Options { brokers: 1, min_in_sync_replicas: 2, ..Options::default() };
    for (cluster, options, expected) in [
        (Group::V1.cluster(), once(), "needs Wire v2"),
        (standalone, once(), "ALTER_TOPIC_CONFIG topic=out min_in_sync_replicas=1"),
        (Options::default(), RunOptions::default().exactly_once(true), "set output_topic"),
    ] {
        play(cluster, async |scene| {
            fill(scene, 1, 1);
            let member = scene.consumer(&[]);
            let error = consumer_error(spawn(&member, options, |_| "v")).await;
            assert!(error.kind() == ErrorKind::InvalidArgument && error.message().contains(expected), "{error:?}");
            assert_eq!(member.statistics().handler_seconds.count(), 0);
        });
    }

    play(Options::default(), async |scene| {
        fill(scene, 1, 1);
        let alone = [("brokers", Value::List(scene.cluster.brokers())), ("topic", "t".into())];
        let alone = scene.consumer_with(Settings::from_values(alone).unwrap());
        alone.assign([(TopicPartition::new("t".parse().unwrap(), 0), Some(0))]).unwrap();
        assert!(consumer_error(spawn(&alone, once(), |_| "v")).await.message().contains("needs a group"));

        let member = scene.consumer(&[]);
        let batching = Batching::new(10, Duration::ZERO).unwrap();
        let handler = Handler::transform_batch(batching, |_: Batch| ready(Ok::<_, Failure>("v")));
        let Err(HandlerError::Consumer(error)) = member.run_with(once(), handler).await else { panic!("it ran") };
        assert!(error.message().contains("use run"), "{error:?}");

        spawn(&member, once().ordering(Ordering::Partition), |_| "v");
        until("the output", || stored(scene, "out") == 1).await;
        let error = member.seek(&member.assignment()[0], 0).unwrap_err();
        assert!(error.kind() == ErrorKind::InvalidState && error.message().contains("new group"), "{error:?}");
    });
}
