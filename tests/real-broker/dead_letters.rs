//! Dead letters, over TLS and with authentication.

use std::fs;
use std::future::ready;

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
async fn run(consumer: &Consumer, topic: &str) -> Result<(), HandlerError<Failure>> {
    let own = consumer.clone();
    let handler = Handler::records(move |record: Record| {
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
        assert_eq!((letters.len(), letter.key(), letter.value()), (1, KEY, VALUE));
        let metadata = String::from_utf8_lossy(letter.details().metadata.unwrap());
        for part in ["\"offset\":1", "\"attempts\":2", "\"cause\":\"not JSON\"", broker.fixture.topic.as_str()] {
            assert!(metadata.contains(part), "{metadata}");
        }
        closed(&reader).await;
    }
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

crate::harness::tests! {
    one thread:
        a_dead_letter_is_written_with_tls_and_authentication,
        an_unusable_dead_letter_topic_is_reported_before_any_call;
}
