//! Corners of the rule that only finished records are committed, which the progress model reaches only rarely.

use cursus_consumer::{Consumer, ErrorKind, Handler, HandlerError, Record, RunOptions, Value};
use cursus_embedded::Options;
use cursus_simulation::{Scene, play};
use futures_util::FutureExt;
use tokio::time::sleep;

use crate::lost_tail::{SECOND, partition};
use crate::patterns::create;

/// Returns a consumer that polls one record at a time, and that has failed to commit the first.
async fn after_a_failed_commit(scene: &Scene) -> Consumer {
    let consumer = scene.consumer(&[("max_poll_records", 1u64.into())]);
    let first = consumer.poll(None).await.unwrap();
    scene.cluster.fail_next("BATCH_COMMIT", 1, "disk_full").unwrap();
    consumer.commit(&first, None).await.unwrap_err();
    consumer
}

fn committed(scene: &Scene) -> Option<u64> {
    scene.cluster.committed("g", "t").get(&0).copied()
}

#[test]
fn a_commit_of_a_batch_after_a_seek_to_its_failed_record_ends_before_that_record() {
    play(Options::default(), async |scene| {
        create(scene, "t", 1, 100);
        let consumer = scene.consumer(&[]);
        // Lets every record arrive before the poll.
        consumer.poll_at_most(1, None).await.and_then(|first| consumer.ack_batch(&first)).unwrap();
        sleep(SECOND).await;
        let batch = consumer.poll(None).await.unwrap();
        assert_eq!(batch.len(), 99);
        consumer.seek(&partition(), 50).unwrap();
        consumer.commit(&batch, None).await.unwrap();
        assert_eq!(committed(scene), Some(50));

        sleep(SECOND).await;
        let rest = consumer.poll(None).await.unwrap();
        consumer.commit(&rest, None).await.unwrap();
        assert_eq!((rest.len(), committed(scene)), (50, Some(100)));
    });
}

#[test]
fn a_loop_that_seeks_back_before_its_usual_commit_replays_the_records() {
    play(Options::default(), async |scene| {
        create(scene, "t", 1, 20);
        let consumer = scene.consumer(&[]);
        let mut records = consumer.records();
        for (step, expected) in (0..=10).chain(5..20).enumerate() {
            let record = records.next().await.unwrap().unwrap();
            assert_eq!(record.offset(), expected);
            if step == 10 {
                consumer.seek(&partition(), 5).unwrap();
            }
            consumer.commit(&record, None).await.unwrap();
        }
        assert_eq!(committed(scene), Some(20));
    });
}

#[test]
fn a_later_ack_covers_a_failed_commit_which_neither_the_timer_nor_the_close_sends() {
    for (acks, expected) in [(0, None), (89, Some(90))] {
        play(Options::default(), async |scene| {
            create(scene, "t", 1, 100);
            let consumer = after_a_failed_commit(scene).await;
            let mut records = consumer.records();
            for _ in 0..acks {
                consumer.ack(&records.next().await.unwrap().unwrap()).unwrap();
            }
            sleep(10 * SECOND).await;
            assert_eq!(committed(scene), expected);
            consumer.close(None).await;
            assert_eq!(committed(scene), expected);
        });
    }
}

#[test]
fn the_poll_after_a_cancelled_commit_starts_with_the_rest_of_its_batch() {
    play(Options::default(), async |scene| {
        create(scene, "t", 1, 10);
        let consumer = scene.consumer(&[]);
        let batch = consumer.poll(None).await.unwrap();
        assert!(consumer.commit(&batch.select(0..4), None).now_or_never().is_none());
        let rest = consumer.poll(None).await.unwrap();
        assert_eq!((rest.get(0).unwrap().offset(), rest.len()), (4, 6));

        // The application has never waited for this commit, so nothing has interrupted it.
        drop(consumer.commit_async((&rest.select([0])).into(), None).unwrap());
        let error = consumer.poll(None).await.unwrap_err();
        assert!(error.message().contains("offset 5 of t-0 was unfinished"), "{error}");
        assert_eq!(committed(scene), Some(5));
    });
}

#[test]
fn without_a_group_an_ack_keeps_the_next_loop_from_repeating_a_record() {
    for commit_mode in [Value::Unset, "ack".into()] {
        play(Options::default(), async |scene| {
            create(scene, "t", 1, 20);
            let reader = scene.consumer(&[("group_id", Value::Unset), ("commit_mode", commit_mode.clone())]);
            reader.assign([(partition(), None)]).unwrap();
            for page in 0..3 {
                let mut records = reader.records();
                for expected in 4 * page..4 * page + 4 {
                    let record = records.next().await.unwrap().unwrap();
                    assert_eq!(record.offset(), expected);
                    reader.ack(&record).unwrap();
                }
            }
            for _ in 0..2 {
                assert_eq!(reader.records().next().await.unwrap().unwrap().offset(), 12);
            }
        });
    }
}

#[test]
fn a_left_loop_and_an_error_together_excuse_only_the_next_poll() {
    play(Options::default(), async |scene| {
        create(scene, "t", 1, 10);
        let consumer = after_a_failed_commit(scene).await;
        let record = consumer.records().next().await.unwrap().unwrap();
        scene.cluster.fail_next("BATCH_COMMIT", 1, "disk_full").unwrap();
        consumer.commit(&record, None).await.unwrap_err();

        assert_eq!(consumer.poll(None).await.unwrap().get(0).unwrap().offset(), 2);
        let error = consumer.poll(None).await.unwrap_err();
        assert!(error.kind() == ErrorKind::InvalidState && error.message().contains("offset 2 of t-0"), "{error}");
    });
}

#[test]
fn a_failed_commit_that_a_seek_has_passed_holds_up_no_later_record() {
    play(Options::default(), async |scene| {
        create(scene, "t", 1, 1);
        let consumer = after_a_failed_commit(scene).await;
        assert!(consumer.poll(Some(SECOND)).await.unwrap().is_empty());
        scene.cluster.fill("t", 5, 10).unwrap();
        consumer.seek(&partition(), 5).unwrap();

        let batch = consumer.poll(None).await.unwrap();
        consumer.ack_batch(&batch).unwrap();
        consumer.close(None).await;
        assert_eq!(scene.cluster.committed("g", "t").get(&0), Some(&6));
    });
}

#[test]
fn skipping_a_failed_record_of_a_revoked_partition_does_nothing_in_any_mode() {
    for commit_mode in ["auto", "manual", "ack"] {
        play(Options::default(), async |scene| {
            create(scene, "t", 1, 1);
            let consumer = scene.consumer(&[("commit_mode", commit_mode.into())]);
            let handler = Handler::each_record(|_: Record| async { Err("failed") });
            let result = consumer.run_with(RunOptions::default().max_retries(0), handler).await;
            let Err(HandlerError::Failed { records, .. }) = result else { panic!("{result:?}") };
            scene.cluster.expire_member("g", &consumer.statistics().member.unwrap()).unwrap();
            sleep(10 * SECOND).await;

            consumer.ack_batch(&records).unwrap();
            consumer.close(None).await;
            assert_eq!(scene.cluster.committed("g", "t").get(&0), None, "{commit_mode}");
        });
    }
}
