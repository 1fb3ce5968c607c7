//! What a dead letter keeps of its record, and what writing it costs.

use std::future::ready;
use std::time::{Duration, UNIX_EPOCH};

use cursus_consumer::{Failure, Handler, Record, RecordDetails, RunOptions};
use cursus_embedded::{ClusterConfig, WireVersion};
use cursus_simulation::{Scene, play};
use tokio::time::sleep;

fn play_with_topics(version: WireVersion, test: impl AsyncFnOnce(&Scene)) {
    let mut config = ClusterConfig::default();
    config.wire_version = version;
    play(config, async |scene| {
        scene.cluster.create_topic("t", 1).unwrap();
        scene.cluster.create_topic("dead", 1).unwrap();
        test(scene).await;
    });
}

async fn fail_all(scene: &Scene, cause: String) {
    let consumer = scene.consumer(&[]);
    let options = RunOptions::default().dead_letter_topic("dead").max_consecutive_failures(0);
    let handler = Handler::records(move |_| ready(Err(Failure::permanent(cause.clone()))));
    tokio::spawn(async move { consumer.run_with(options, handler).await });
    sleep(Duration::from_secs(20)).await;
}

async fn first_record(scene: &Scene, topic: &str) -> Record {
    let reader = scene.consumer(&[("topic", topic.into()), ("group_id", format!("{topic}-readers").as_str().into())]);
    reader.poll(Some(Duration::from_secs(60))).await.unwrap().get(0).unwrap()
}

#[test]
fn the_original_of_a_letter_has_every_field_of_the_failed_record() {
    for version in WireVersion::ALL {
        play_with_topics(version, async |scene| {
            let mut details = RecordDetails::default();
            details.producer_id = Some(b"p");
            details.sequence = Some(u64::MAX);
            details.producer_epoch = Some(-3);
            details.event_type = Some(b"\xff");
            details.event_id = Some(b"e");
            details.payload_digest = Some(b"d");
            details.schema_version = Some(4);
            details.aggregate_version = Some(5);
            details.timestamp = Some(-6);
            details.transactional_id = Some(b"tx");
            details.transaction_state = Some(b"committed");
            details.metadata = Some(b"\0\xff");
            scene.cluster.produce_record("t", 0, ("k", "v"), details).unwrap();
            fail_all(scene, "bad".to_owned()).await;

            let (failed, written) = (first_record(scene, "t").await, first_record(scene, "dead").await);
            let letter = written.dead_letter().unwrap();
            assert_eq!(letter.original.details(), failed.details());
            assert_eq!((letter.original.partition(), letter.original.key()), (failed.partition(), failed.key()));
            assert_eq!((letter.time, letter.metadata.as_deref()), (Some(UNIX_EPOCH), details.metadata));
            assert_eq!((written.details().producer_id, written.details().transactional_id), (None, None));
        });
    }
}

#[test]
fn the_cause_is_shortened_until_the_letter_fits_its_metadata_field_and_its_frame() {
    let sizes = [(WireVersion::V1, 1, 65_200), (WireVersion::V2, 1, 65_200), (WireVersion::V1, (16 << 20) - 400, 1)];
    for (version, value_length, metadata_length) in sizes {
        play_with_topics(version, async |scene| {
            let (metadata, cause) = (vec![b'm'; metadata_length], "é\"".repeat(200));
            let mut details = RecordDetails::default();
            details.metadata = Some(&metadata);
            scene.cluster.produce_record("t", 0, ("k", vec![b'v'; value_length]), details).unwrap();
            fail_all(scene, cause.clone()).await;

            let letter = first_record(scene, "dead").await.dead_letter().unwrap();
            let kept = letter.cause.strip_suffix("...").unwrap();
            assert!(cause.starts_with(kept) && (30..200).contains(&kept.len()), "{kept}");
            assert!(letter.metadata == Some(metadata) && letter.original.value().len() == value_length);
        });
    }
}

#[test]
fn metadata_that_cannot_fit_is_marked_as_omitted() {
    play_with_topics(WireVersion::V2, async |scene| {
        let metadata = vec![b'm'; 65_535];
        let mut details = RecordDetails::default();
        details.metadata = Some(&metadata);
        scene.cluster.produce_record("t", 0, ("k", "v"), details).unwrap();
        fail_all(scene, "bad".to_owned()).await;
        let letter = first_record(scene, "dead").await.dead_letter().unwrap();
        assert_eq!((letter.details_omitted, letter.metadata, letter.cause.as_str()), (true, None, "bad"));
    });
}

#[test]
fn a_series_of_writes_shares_a_metadata_request() {
    play_with_topics(WireVersion::V2, async |scene| {
        scene.cluster.produce("t", 0, [("k", "v"); 50]).unwrap();
        fail_all(scene, "bad".to_owned()).await;
        let requests = scene.cluster.requests();
        let lookups = requests.iter().filter(|request| request.text.starts_with("METADATA topic=dead")).count();
        assert_eq!(scene.cluster.end_offsets("dead")[&0], 50);
        assert!((1..=3).contains(&lookups), "{lookups} lookups");
    });
}
