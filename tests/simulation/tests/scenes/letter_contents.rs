//! What a dead letter keeps of its record, and what writing it costs.

use std::future::ready;
use std::time::{Duration, UNIX_EPOCH};

use cursus_consumer::{ErrorKind, Failure, Handler, HandlerError, Record, RecordDetails, RunOptions};
use cursus_embedded::{Options, WireVersion};
use cursus_simulation::{Scene, play};
use cursus_wire::compression::Compression;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

fn play_with_topics(version: WireVersion, test: impl AsyncFnOnce(&Scene)) {
    let config = Options { wire_version: version, ..Options::default() };
    play(config, async |scene| {
        scene.cluster.create_topic("t", 1).unwrap();
        scene.cluster.create_topic("dead", 1).unwrap();
        test(scene).await;
    });
}

async fn fail_all(scene: &Scene, cause: String) {
    let consumer = scene.consumer(&[]);
    let options = RunOptions::default().dead_letter_topic("dead").max_consecutive_failures(0);
    let handler = Handler::each_record(move |_| ready(Err(Failure::permanent(cause.clone()))));
    tokio::spawn(async move { consumer.run_with(options, handler).await });
    sleep(Duration::from_secs(20)).await;
}

async fn first_record(scene: &Scene, topic: &str) -> Record {
    let reader = scene.consumer(&[("topic", topic.into()), ("group_id", format!("{topic}-readers").as_str().into())]);
    reader.poll(Some(Duration::from_secs(60))).await.unwrap().get(0).unwrap()
}

fn envelope(letter: &Record) -> Value {
    serde_json::from_slice(letter.details().metadata.unwrap()).unwrap()
}

/// A key and a value.
type Contents = [&'static [u8]; 2];

#[test]
fn a_letter_encodes_only_the_fields_that_replication_would_damage() {
    let cases: [(Contents, Contents, Value); 6] = [
        ([b"k", "\0é message".as_bytes()], [b"k", "\0é message".as_bytes()], Value::Null),
        ([b"k", b"\x08\x96\x01"], [b"k", b"CJYB"], json!(["value"])),
        ([b"\x80", b"v"], [b"gA==", b"v"], json!(["key"])),
        ([b"", b"\x80"], [b"", b"gA=="], json!(["value"])),
        ([b"a message=b", b" message="], [b"YSBtZXNzYWdlPWI=", b"IG1lc3NhZ2U9"], json!(["key", "value"])),
        ([b"k", b"a internal_token=b"], [b"k", b"YSBpbnRlcm5hbF90b2tlbj1i"], json!(["value"])),
    ];
    for ([key, value], stored, encoded_fields) in cases {
        play_with_topics(WireVersion::V2, async |scene| {
            scene.cluster.produce("t", 0, [(key, value)]).unwrap();
            fail_all(scene, "bad".to_owned()).await;
            let written = first_record(scene, "dead").await;
            assert_eq!(([written.key(), written.value()], &envelope(&written)["base64"]), (stored, &encoded_fields));
            let original = written.dead_letter().unwrap().original;
            assert_eq!((original.key(), original.value()), (key, value));
        });
    }
}

#[test]
fn the_json_of_a_letter_never_has_the_text_at_which_a_broker_splits_commands() {
    const CAUSE: &str = "400, message='Bad Request', url='http://shop/'";
    for metadata_length in [1, 65_000] {
        play_with_topics(WireVersion::V2, async |scene| {
            let metadata = format!("{} message=m", "m".repeat(metadata_length));
            let mut details = RecordDetails::default();
            details.metadata = Some(metadata.as_bytes());
            scene.cluster.produce_record("t", 0, ("k", "v"), details).unwrap();
            fail_all(scene, CAUSE.repeat(10)).await;

            let written = first_record(scene, "dead").await;
            let json = str::from_utf8(written.details().metadata.unwrap()).unwrap();
            assert!(!json.contains(" message="), "{json}");
            let letter = written.dead_letter().unwrap();
            assert!(letter.cause.starts_with(CAUSE), "{}", letter.cause);
            assert_eq!(letter.cause == CAUSE.repeat(10), metadata_length == 1);
            assert_eq!(letter.metadata, Some(metadata.into_bytes()));
        });
    }
}

#[test]
fn letters_of_earlier_releases_are_read_and_are_encoded_when_they_fail_again() {
    let of_0_2 = r#"{"attempts":4,"cause":"bad","group":"billing","offset":17,"partition":2,"topic":"orders"}"#;
    let of_0_3_to_0_16 = concat!(
        r#"{"attempts":4,"cause":"400, message='Bad'","details":{"metadata_base64":"/w==","sequence":52},"#,
        r#""group":"billing","location":null,"offset":17,"partition":2,"time_ms":1772442845000,"topic":"orders"}"#
    );
    for (json, metadata) in [(of_0_2, None), (of_0_3_to_0_16, Some(&b"\xff"[..]))] {
        play_with_topics(WireVersion::V2, async |scene| {
            // The key is valid base64, and must not be taken for it.
            let (key, value) = (&b"CJYB"[..], &b"\x08\x96\x01"[..]);
            let mut details = RecordDetails::default();
            details.metadata = Some(json.as_bytes());
            scene.cluster.produce_record("t", 0, (key, value), details).unwrap();
            fail_all(scene, "still bad".to_owned()).await;
            scene.cluster.damage_binary_records("dead", 0).unwrap();

            for topic in ["t", "dead"] {
                let letter = first_record(scene, topic).await.dead_letter().unwrap();
                assert_eq!((letter.topic.as_str(), letter.partition, letter.offset), ("orders", 2, 17));
                let original = letter.original;
                assert_eq!((original.key(), original.value(), original.details().metadata), (key, value, metadata));
            }
        });
    }
}

#[test]
fn a_letter_that_exceeds_a_v1_frame_ends_the_run_even_if_compression_would_make_it_fit() {
    let text = vec![b'v'; (16 << 20) - 100];
    let binary = vec![0xff; 13 << 20];
    for (compression, value) in [(Compression::None, &text), (Compression::Lz4, &text), (Compression::Lz4, &binary)] {
        play_with_topics(WireVersion::V1, async |scene| {
            scene.cluster.use_compression(compression).unwrap();
            scene.cluster.produce("t", 0, [("k", value.clone())]).unwrap();
            let consumer = scene.consumer(&[("compression", compression.name().into())]);
            let handler = Handler::each_record(|_| ready(Err(Failure::permanent("bad"))));
            let run = consumer.run_with(RunOptions::default().dead_letter_topic("dead"), handler);
            let result = timeout(Duration::from_secs(10), run).await.expect("the run ends");
            let Err(HandlerError::Consumer(error)) = result else { panic!("the run ended with {result:?}") };
            assert!(error.kind() == ErrorKind::Broker && error.message().contains("limit"), "{error}");
            assert_eq!(scene.cluster.committed("g", "t").get(&0).copied().unwrap_or(0), 0);
        });
    }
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
            details.event_id = Some(b"e message=f");
            details.payload_digest = Some(b"\x9c");
            details.schema_version = Some(4);
            details.aggregate_version = Some(5);
            details.timestamp = Some(-6);
            details.transactional_id = Some(b"tx");
            details.transaction_state = Some(b"committed");
            details.metadata = Some(b"\0\xff");
            scene.cluster.produce_record("t", 0, ("k", "v"), details).unwrap();
            fail_all(scene, "bad".to_owned()).await;

            scene.cluster.damage_binary_records("dead", 0).unwrap();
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
        scene.cluster.produce_record("t", 0, ("k", &b"\xff"[..]), details).unwrap();
        fail_all(scene, "bad".to_owned()).await;
        let letter = first_record(scene, "dead").await.dead_letter().unwrap();
        assert_eq!(letter.original.value(), b"\xff");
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
