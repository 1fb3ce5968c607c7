//! Programs that never get anywhere or lose their progress, each beside the healthy program that resembles it.

use cursus_consumer::{Commit, Value};
use cursus_embedded::Options;
use cursus_simulation::play;
use futures_util::{StreamExt, TryStreamExt};
use tokio::time::sleep;

use crate::lost_tail::{SECOND, partition};
use crate::patterns::create;
use crate::warnings::Warnings;

#[test]
fn the_tenth_loop_that_leaves_the_same_record_unfinished_warns_once() {
    let warnings = Warnings::capture();
    play(Options::default(), async |scene| {
        create(scene, "t", 1, 10);
        let consumer = scene.consumer(&[]);
        for delivery in 1..=30 {
            assert_eq!(consumer.records().next().await.unwrap().unwrap().offset(), 0);
            assert_eq!(warnings.containing("").len(), usize::from(delivery >= 10), "{delivery}");
        }
        warnings.assert_one(&["offset 0 of t-0 has been delivered 10 times", "ack it before you leave its loop"]);
    });
}

#[test]
fn a_nack_after_each_ack_warns_once_for_all_partitions() {
    let warnings = Warnings::capture();
    play(Options::default(), async |scene| {
        create(scene, "t", 3, 9);
        let consumer = scene.consumer(&[]);
        for _ in 0..100 {
            let batch = consumer.poll(None).await.unwrap();
            consumer.ack_batch(&batch).unwrap();
            consumer.nack_batch(&batch).unwrap();
        }
        warnings.assert_one(&["10 times without progress", "nack it only if it has failed"]);
    });
}

#[test]
fn a_seek_counts_as_a_repeat_only_if_it_retries_an_unfinished_record_in_a_group() {
    for (group, finishes, warns) in [("g".into(), false, true), ("g".into(), true, false), (Value::Unset, false, false)]
    {
        let warnings = Warnings::capture();
        play(Options::default(), async |scene| {
            create(scene, "t", 1, 10);
            let consumer = scene.consumer(&[("group_id", group.clone())]);
            if consumer.settings().group_id().is_none() {
                consumer.assign([(partition(), None)]).unwrap();
            }
            for _ in 0..20 {
                let batch = consumer.poll(None).await.unwrap();
                if finishes {
                    consumer.ack_batch(&batch).unwrap();
                }
                consumer.seek(&partition(), 0).unwrap();
            }
            assert_eq!(warnings.containing("without progress").len(), usize::from(warns), "{group:?} {finishes}");
        });
    }
}

#[test]
fn a_loop_that_retries_each_record_a_few_times_gets_no_warning() {
    let warnings = Warnings::capture();
    play(Options::default(), async |scene| {
        create(scene, "t", 1, 10);
        let consumer = scene.consumer(&[]);
        let mut records = consumer.records();
        for delivery in 1..=90 {
            let record = records.next().await.unwrap().unwrap();
            let result = if delivery % 9 == 0 { consumer.ack(&record) } else { consumer.nack(&record) };
            result.unwrap();
        }
        consumer.close(None).await;
        warnings.assert_none();
    });
}

#[test]
fn a_job_that_takes_one_batch_and_stops_is_told_that_it_has_finished_nothing() {
    for (commit_mode, records, acks, warns) in [
        (Value::Unset, 10, false, true),
        (Value::Unset, 10, true, false),
        (Value::Unset, 0, false, false),
        ("manual".into(), 10, false, false),
    ] {
        let warnings = Warnings::capture();
        play(Options::default(), async |scene| {
            create(scene, "t", 1, records);
            let consumer = scene.consumer(&[("commit_mode", commit_mode.clone())]);
            let batch = consumer.poll(Some(10 * SECOND)).await.unwrap();
            consumer.stop(None);
            if acks {
                consumer.ack_batch(&batch).unwrap();
            }
            assert!(consumer.batches().next().await.unwrap().is_none());
        });
        if warns {
            warnings.assert_one(&["closed without finishing any of the records", "ack or commit"]);
        } else {
            warnings.assert_none();
        }
    }
}

#[test]
fn the_stop_of_a_stream_that_has_forgotten_an_ack_names_the_ack() {
    let warnings = Warnings::capture();
    play(Options::default(), async |scene| {
        create(scene, "t", 1, 10);
        let consumer = scene.consumer(&[("commit_mode", "ack".into())]);
        let mut records = consumer.stream().unwrap().take(10);
        while let Some(record) = records.try_next().await.unwrap() {
            if record.offset() != 3 {
                consumer.ack(&record).unwrap();
            }
        }
        consumer.stop(None);
        sleep(20 * SECOND).await;

        let all = warnings.containing("");
        assert_eq!(warnings.containing("every record to ack"), all);
        assert_eq!(warnings.containing("t-0 will be redelivered from offset 3").len(), 1, "{all:?}");
        assert!(warnings.containing("handler").is_empty(), "{all:?}");
    });
}

#[test]
fn a_drop_without_close_warns_if_it_loses_acknowledgements() {
    for ending in ["drop", "commit", "close"] {
        let warnings = Warnings::capture();
        play(Options::default(), async |scene| {
            create(scene, "t", 1, 300);
            let consumer = scene.consumer(&[]);
            let mut records = consumer.records();
            for _ in 0..200 {
                consumer.ack(&records.next().await.unwrap().unwrap()).unwrap();
            }
            match ending {
                "commit" => consumer.commit(Commit::All, None).await.unwrap(),
                "close" => consumer.close(None).await,
                _ => {}
            }
        });
        if ending == "drop" {
            warnings.assert_one(&["dropped without close", "finished records of t-0 were not committed"]);
        } else {
            warnings.assert_none();
        }
    }
}
