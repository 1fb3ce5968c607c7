//! Dead letters: their contents, their topic, TLS and authentication.

use std::fs;
use std::future::ready;
use std::time::{Duration, SystemTime};

use cursus_consumer::{Consumer, ErrorKind, Failure, Handler, HandlerError, Record, RunOptions, Value};
use tempfile::TempDir;

use crate::client::Client;
use crate::consumers::{TIMEOUT, closed, within_timeout};
use crate::fixture::Fixture;

const USERS: &[&str] = &[
    "use_tls: true",
    "enable_sasl: true",
    "sasl_users:",
    "  - {principal: alice, token: hunter2, permissions: [topic.read, topic.write, group]}",
    "  - {principal: bob, token: hunter2, permissions: [topic.read, topic.write, group]}",
    "  - {principal: carol, token: hunter2, permissions: [topic.read, group]}",
];

const KEY: &[u8] = b"a key\xff";
const VALUE: &[u8] = b" \0\xff\n";

/// A secured broker with three records, and the topic `dead`, whose access list lets alice and carol write.
struct Secured {
    fixture: Fixture,
    folder: TempDir,
}

impl Secured {
    async fn start(compression: &str) -> Self {
        let mut fixture = Fixture::own(&[]).await;
        fixture.create(1).await;
        fixture.publish(0, &vec![(KEY.to_vec(), VALUE.to_vec()); 3]).await;
        let mut client = within_timeout("a connection", Client::connect(&fixture.brokers[0])).await.unwrap();
        client.tell("CREATE topic=dead partitions=1 auth_policy=acl read_acl=* write_acl=alice,carol").await;

        let folder = TempDir::new().unwrap();
        let made = rcgen::generate_simple_self_signed(["localhost".to_owned(), "127.0.0.1".to_owned()]).unwrap();
        let [cert, key] = ["cert.pem", "key.pem"].map(|name| folder.path().join(name));
        fs::write(&cert, made.cert.pem()).unwrap();
        fs::write(&key, made.signing_key.serialize_pem()).unwrap();
        let lines = [
            format!("tls_cert_path: {}", cert.display()),
            format!("tls_key_path: {}", key.display()),
            format!("compression_type: {compression}"),
        ];
        let lines: Vec<_> = lines.iter().map(String::as_str).chain(USERS.iter().copied()).collect();
        fixture.broker().reconfigure(&lines);
        Self { fixture, folder }
    }

    fn consumer(&self, principal: &str, more: &[(&'static str, Value)]) -> std::sync::Arc<Consumer> {
        let mut settings = vec![
            ("tls", true.into()),
            ("tls_ca_file", self.folder.path().join("cert.pem").to_str().unwrap().into()),
            ("principal", principal.into()),
            ("auth_token", "hunter2".into()),
        ];
        settings.extend_from_slice(more);
        self.fixture.consumer(&settings)
    }

    async fn committed(&self, more: &[(&'static str, Value)]) -> Option<u64> {
        let consumer = self.consumer("alice", more);
        let committed = consumer.committed(&self.fixture.tp(0), Some(TIMEOUT)).await.unwrap();
        closed(&consumer).await;
        committed
    }
}

/// Runs a handler that fails at offset 1, and stops at offset 2.
async fn run(consumer: &Consumer, topic: &str) -> Result<(), HandlerError> {
    let own = consumer.clone();
    let handler = Handler::each_record(move |record: Record| {
        if record.offset() == 2 {
            own.stop(None);
        }
        ready(if record.offset() == 1 { Err(Failure::new("not JSON")) } else { Ok(()) })
    });
    let options = RunOptions::default().max_retries(1).dead_letter_topic(topic);
    within_timeout("the run", consumer.run_with(options, handler)).await
}

async fn a_dead_letter_is_written_with_tls_and_authentication() {
    for compression in ["none", "gzip"] {
        let (broker, compressed) = (Secured::start(compression).await, [("compression", compression.into())]);
        run(&broker.consumer("alice", &compressed), "dead").await.unwrap();
        assert_eq!(broker.committed(&compressed).await, Some(3));

        let reading = [compressed[0].clone(), ("topic", "dead".into()), ("group_id", "readers".into())];
        let reader = broker.consumer("alice", &reading);
        let letters = within_timeout("the dead letter", reader.poll(None)).await.unwrap();
        let letter = letters.get(0).unwrap();
        let original = letter.dead_letter().unwrap().original;
        assert_eq!((letters.len(), original.key(), original.value()), (1, KEY, VALUE));
        let metadata = String::from_utf8_lossy(letter.details().metadata.unwrap());
        for part in ["\"offset\":1", "\"attempts\":2", "\"cause\":\"not JSON\"", broker.fixture.topic.as_str()] {
            assert!(metadata.contains(part), "{metadata}");
        }
        closed(&reader).await;
    }
}

async fn outputs_are_written_with_tls_and_authentication_and_need_the_permission() {
    let broker = Secured::start("gzip").await;
    let job = [("compression", "gzip".into()), ("stop_at_end", true.into())];
    let copy = async |principal| {
        let handler = Handler::transform_record(|record: Record| ready(Ok::<_, Failure>(record.value().to_vec())));
        let consumer = broker.consumer(principal, &job);
        within_timeout("the run", consumer.run_with(RunOptions::default().output_topic("dead"), handler)).await
    };
    for principal in ["bob", "carol"] {
        let Err(HandlerError::Consumer(error)) = copy(principal).await else { panic!("{principal} may write") };
        assert!(error.kind() == ErrorKind::Authorization && error.message().contains("output_topic"), "{error:?}");
    }
    copy("alice").await.unwrap();

    let reader = broker.consumer("alice", &[job[0].clone(), ("topic", "dead".into()), ("group_id", "readers".into())]);
    let outputs = within_timeout("the outputs", reader.poll(None)).await.unwrap();
    assert_eq!(Vec::from_iter(outputs.iter().map(|output| (output.key(), output.value()))), [(KEY, VALUE); 3]);
    closed(&reader).await;
}

async fn an_unusable_dead_letter_topic_is_reported_before_any_call() {
    let broker = Secured::start("none").await;
    for (principal, topic, kind, cause) in [
        ("bob", "dead", ErrorKind::Authorization, "operation=write"),
        ("carol", "dead", ErrorKind::Authorization, "permission=topic.write"),
        ("alice", "missing", ErrorKind::UnknownTopic, "topic_not_found"),
    ] {
        let consumer = broker.consumer(principal, &[("topic_missing_timeout_ms", 500u64.into())]);
        let Err(HandlerError::Consumer(error)) = run(&consumer, topic).await else { panic!("{principal} could run") };
        assert!(error.kind() == kind && error.message().contains(cause), "{error:?}");
        assert_eq!(consumer.statistics().handler_seconds.count(), 0);
        within_timeout("close", consumer.close(None)).await;
    }
    assert_eq!(broker.committed(&[]).await, None);
}

/// Starts a broker whose topic has `record`, with the dead-letter topics `dead`, `again` and `compacted`.
async fn broker_with(record: cursus_wire::Record<'_>) -> Fixture {
    let fixture = Fixture::own(&[]).await;
    fixture.create(1).await;
    let mut client = within_timeout("a connection", Client::connect(&fixture.brokers[0])).await.unwrap();
    for (topic, policy) in [("dead", "delete"), ("again", "delete"), ("compacted", "compact")] {
        client.tell(&format!("CREATE topic={topic} partitions=1 cleanup_policy={policy}")).await;
    }
    client.publish_record(&fixture.topic, 0, record).await;
    fixture
}

/// Fails the consumer's first record, and reads its letter from `topic`.
async fn fail_into(fixture: &Fixture, consumer: &Consumer, topic: &str, cause: String) -> Record {
    let reader = fixture.consumer(&[("topic", topic.into()), ("group_id", topic.into())]);
    let handler = Handler::each_record(move |_| ready(Err(Failure::permanent(cause.clone()))));
    let read = async {
        let letters = within_timeout("the dead letter", reader.poll(None)).await.unwrap();
        consumer.stop(None);
        letters.get(0).unwrap()
    };
    let (result, letter) =
        tokio::join!(consumer.run_with(RunOptions::default().dead_letter_topic(topic), handler), read);
    result.unwrap();
    closed(&reader).await;
    letter
}

async fn a_letter_that_fails_again_keeps_its_fields_and_its_first_origin() {
    let record = cursus_wire::Record {
        key: KEY,
        value: VALUE,
        producer_id: b"shop",
        sequence: 1,
        event_type: b"placed",
        schema_version: 2,
        aggregate_version: 9,
        metadata: b"\0\xff",
        ..Default::default()
    };
    let (fixture, began) = (broker_with(record).await, SystemTime::now() - Duration::from_millis(1));
    fail_into(&fixture, &fixture.consumer(&[("group_id", "billing".into())]), "dead", "first".to_owned()).await;
    let redrive = fixture.consumer(&[("topic", "dead".into()), ("group_id", "redrive".into())]);
    let written = fail_into(&fixture, &redrive, "again", "second".to_owned()).await;

    let letter = written.dead_letter().unwrap();
    assert_eq!((&letter.topic, letter.group.as_deref(), &*letter.cause), (&fixture.topic, Some("billing"), "second"));
    assert_eq!(
        (letter.original.key(), letter.original.value(), letter.original.details()),
        (KEY, VALUE, record.into())
    );
    assert!((began..=SystemTime::now()).contains(&letter.time.unwrap()));
}

async fn the_letter_of_a_record_that_nearly_fills_a_v1_frame_is_stored_and_read() {
    let value = vec![b'v'; cursus_wire::MAX_BODY - 600];
    let fixture = broker_with(cursus_wire::Record { value: &value, ..Default::default() }).await;
    let letter = fail_into(&fixture, &fixture.consumer(&[]), "dead", "bad ".repeat(200)).await;
    assert!(letter.value() == value && letter.dead_letter().unwrap().cause.starts_with("bad bad"));
}

async fn a_record_that_is_too_large_for_its_letter_gets_an_incomplete_one() {
    let long_key = vec![0xff; 50_000];
    let binary = vec![0xff; 13 << 20];
    let text = vec![b'v'; cursus_wire::MAX_BODY - 200];
    for (key, value) in [(&long_key[..], VALUE), (KEY, &binary), (KEY, &text)] {
        let fixture = broker_with(cursus_wire::Record { key, value, ..Default::default() }).await;
        let written = fail_into(&fixture, &fixture.consumer(&[]), "dead", "bad".to_owned()).await;
        let letter = written.dead_letter().unwrap();
        assert_eq!((&letter.topic, letter.offset, &*letter.cause), (&fixture.topic, 0, "bad"));
        // Wire v2 has room for these values.
        let is_too_large = key == long_key || !fixture.is_v2();
        assert_eq!((letter.incomplete, letter.try_original().is_err()), (is_too_large, is_too_large));

        let observer = fixture.consumer(&[]);
        assert_eq!(observer.committed(&fixture.tp(0), Some(TIMEOUT)).await.unwrap(), Some(1));
        closed(&observer).await;
    }
}

async fn a_compacted_dead_letter_topic_is_refused() {
    let fixture = broker_with(cursus_wire::Record { value: VALUE, ..Default::default() }).await;
    let consumer = fixture.consumer(&[]);
    let Err(HandlerError::Consumer(error)) = run(&consumer, "compacted").await else { panic!("the run succeeded") };
    assert!(error.kind() == ErrorKind::InvalidArgument && error.message().contains("is compacted"), "{error:?}");
    closed(&consumer).await;
}

async fn a_topic_that_accepts_no_letters_is_refused_without_authentication() {
    let fixture = broker_with(cursus_wire::Record { value: VALUE, ..Default::default() }).await;
    let mut client = within_timeout("a connection", Client::connect(&fixture.brokers[0])).await.unwrap();
    for policy in ["deny_write", "acl"] {
        client.tell(&format!("CREATE topic={policy} partitions=1 auth_policy={policy} read_acl=* write_acl=*")).await;
        let consumer = fixture.consumer(&[]);
        let Err(HandlerError::Consumer(error)) = run(&consumer, policy).await else { panic!("the run succeeded") };
        let names_policy = error.message().contains(&format!("auth_policy={policy}"));
        assert!(error.kind() == ErrorKind::Authorization && names_policy, "{error:?}");
        assert_eq!(consumer.statistics().handler_seconds.count(), 0);
        within_timeout("close", consumer.close(None)).await;
    }
}

crate::harness::tests! {
    one thread:
        a_topic_that_accepts_no_letters_is_refused_without_authentication,
        a_letter_that_fails_again_keeps_its_fields_and_its_first_origin,
        the_letter_of_a_record_that_nearly_fills_a_v1_frame_is_stored_and_read,
        a_record_that_is_too_large_for_its_letter_gets_an_incomplete_one,
        a_compacted_dead_letter_topic_is_refused,
        a_dead_letter_is_written_with_tls_and_authentication,
        outputs_are_written_with_tls_and_authentication_and_need_the_permission,
        an_unusable_dead_letter_topic_is_reported_before_any_call;
}
