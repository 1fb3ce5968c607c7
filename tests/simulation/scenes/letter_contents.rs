//! What a dead letter keeps of its record, and what writing it costs.

use std::future::ready;
use std::time::{Duration, UNIX_EPOCH};

use cursus_consumer::{Batch, ErrorKind, Failure, Handler, Record, RecordDetails, RunOptions};
use cursus_embedded::{Options, WireVersion};
use cursus_simulation::{Scene, play};
use cursus_wire::{RecordBatch, frame};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::sleep;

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

/// Fetches the letters from a Wire v1 cluster as another client would, without decoding them.
async fn stored_letters(scene: &Scene) -> RecordBatch {
    let leader = &scene.cluster.brokers()[scene.cluster.leader("dead", 0).unwrap()];
    let mut socket = scene.network().connect(leader.parse().unwrap()).await.unwrap();
    let request = frame::encode_text("CONSUME topic=dead partition=0 offset=0 member=m").unwrap();
    socket.write_all(&request).await.unwrap();
    let mut body = vec![0; socket.read_u32().await.unwrap() as usize];
    socket.read_exact(&mut body).await.unwrap();
    RecordBatch::parse(body.into()).unwrap()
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
        play_with_topics(WireVersion::V1, async |scene| {
            scene.cluster.produce("t", 0, [(key, value)]).unwrap();
            fail_all(scene, "bad".to_owned()).await;
            let letters = stored_letters(scene).await;
            let written = letters.record(0);
            let json: Value = serde_json::from_slice(written.metadata).unwrap();
            assert_eq!(([written.key, written.value], &json["base64"]), (stored, &encoded_fields));
            let original = first_record(scene, "dead").await.dead_letter().unwrap().original;
            assert_eq!((original.key(), original.value()), (key, value));
        });
    }
}

#[test]
fn fetched_letters_have_their_original_bytes_and_other_records_are_unchanged() {
    // The third record is text, and must not be taken for base64.
    let failed: [Contents; 3] = [[b"\x80", b"\x04\x9e\x1f"], [b"k", b"a message=b"], [b"gA==", b"CJYB"]];
    let lookalike = br#"{"attempts":1,"base64":["value"]}"#;
    for version in WireVersion::ALL {
        play_with_topics(version, async |scene| {
            let mut details = RecordDetails::default();
            details.metadata = Some(lookalike);
            scene.cluster.produce_record("dead", 0, ("k", "CJYB"), details).unwrap();
            scene.cluster.produce("t", 0, failed.map(|[key, value]| (key, value))).unwrap();
            fail_all(scene, "bad".to_owned()).await;
            scene.cluster.produce("dead", 0, [("k", "last")]).unwrap();

            let reader = scene.consumer(&[("topic", "dead".into()), ("group_id", "readers".into())]);
            let mut records = Vec::new();
            while records.len() < 5 {
                let batch = reader.poll(None).await.unwrap();
                records.extend((0..batch.len()).filter_map(|index| batch.get(index)));
                reader.commit(&batch, None).await.unwrap();
            }
            assert_eq!((records[0].value(), records[0].details().metadata), (&b"CJYB"[..], details.metadata));
            assert_eq!((records[4].offset(), records[4].value()), (4, &b"last"[..]));
            for (written, contents) in records[1..].iter().zip(failed) {
                assert_eq!(([written.key(), written.value()], &envelope(written)["base64"]), (contents, &Value::Null));
                let original = Record::unpack(&written.pack()).unwrap().dead_letter().unwrap().original;
                assert_eq!([original.key(), original.value()], contents);
            }
        });
    }
}

#[test]
fn an_omitted_field_is_stored_as_invalid_base64_and_fetched_as_empty() {
    play_with_topics(WireVersion::V1, async |scene| {
        scene.cluster.produce("t", 0, [(vec![0xff; 50_000], &b"\x80"[..])]).unwrap();
        fail_all(scene, "bad".to_owned()).await;
        let letters = stored_letters(scene).await;
        let stored = letters.record(0);
        let json: Value = serde_json::from_slice(stored.metadata).unwrap();
        assert_eq!((stored.key, &json["base64"]), (&b"*"[..], &json!(["key", "value"])));
        let fetched = first_record(scene, "dead").await;
        assert_eq!((fetched.key(), fetched.value()), (&b""[..], &b"\x80"[..]));
    });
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
fn a_record_that_is_too_large_for_its_letter_gets_an_incomplete_one() {
    let small = || b"\xff".to_vec();
    let cases = [
        (WireVersion::V1, vec![0xff; 50_000], small(), "key"),
        (WireVersion::V2, vec![0xff; 50_000], small(), "key"),
        (WireVersion::V1, small(), vec![b'v'; (16 << 20) - 100], "value"),
        (WireVersion::V1, small(), vec![0xff; 13 << 20], "value"),
        (WireVersion::V2, small(), vec![b'v'; (64 << 20) - 1000], "value"),
    ];
    for (version, key, value, omitted) in cases {
        play_with_topics(version, async |scene| {
            scene.cluster.produce("t", 0, [(key, value), (small(), small())]).unwrap();
            fail_all(scene, "bad".to_owned()).await;
            assert_eq!((scene.cluster.committed("g", "t")[&0], scene.cluster.end_offsets("dead")[&0]), (2, 2));

            let written = first_record(scene, "dead").await;
            assert_eq!(envelope(&written)["omitted"], json!([omitted]));
            let letter = written.dead_letter().unwrap();
            assert_eq!(
                (letter.incomplete, letter.topic.as_str(), letter.offset, &*letter.cause),
                (true, "t", 0, "bad")
            );
            let error = letter.try_original().unwrap_err();
            assert!(error.kind() == ErrorKind::InvalidState && error.message().contains("t --from 0:0"), "{error}");
            assert_eq!(Batch::from_records([&letter.original]).unwrap_err().message(), error.message());
            assert!(format!("{letter:?}").contains("Record(t-0@0, incomplete)"));
        });
    }
}

#[test]
fn the_longest_binary_key_that_fits_has_a_complete_letter() {
    play_with_topics(WireVersion::V1, async |scene| {
        let key = vec![0xff; 49_149];
        scene.cluster.produce("t", 0, [(key.clone(), "v")]).unwrap();
        fail_all(scene, "bad".to_owned()).await;
        let letter = first_record(scene, "dead").await.dead_letter().unwrap();
        assert!(!letter.incomplete && letter.try_original().unwrap().key() == key);
    });
}

#[test]
fn a_redrive_fails_at_an_incomplete_letter_which_stays_incomplete() {
    play_with_topics(WireVersion::V2, async |scene| {
        scene.cluster.create_topic("again", 1).unwrap();
        scene.cluster.produce("t", 0, [(vec![0xff; 50_000], "v")]).unwrap();
        fail_all(scene, "bad".to_owned()).await;

        let redrive =
            scene.consumer(&[("topic", "dead".into()), ("group_id", "r".into()), ("stop_at_end", true.into())]);
        let handler = Handler::each_record(|record: Record| async move {
            let length = record.dead_letter().unwrap().original.value().len();
            Err::<(), _>(Failure::permanent(format!("processed {length} bytes")))
        });
        let options = RunOptions::default().dead_letter_topic("again").max_retries(0);
        redrive.run_with(options, handler.catch_panics()).await.unwrap();

        let letter = first_record(scene, "again").await.dead_letter().unwrap();
        assert_eq!((letter.incomplete, letter.topic.as_str(), letter.group.as_deref()), (true, "t", Some("g")));
        assert!(letter.cause.contains("t --from 0:0"), "{}", letter.cause);
    });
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
