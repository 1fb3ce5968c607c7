//! TLS, authentication, access lists and compression, and the errors for wrong settings.

use std::fs;
use std::time::Duration;

use cursus_consumer::{ErrorKind, Value};
use tempfile::TempDir;

use crate::client::Client;
use crate::consumers::{Seen, TIMEOUT, closed, polled, read, until, within_timeout};
use crate::fixture::Fixture;

/// Broker configuration that requires TLS and authentication.
const STRICT: &[&str] = &[
    "use_tls: true",
    "enable_sasl: true",
    "sasl_users:",
    "  - {principal: alice, token: hunter2, permissions: [topic.read, group]}",
    "  - {principal: bob, token: hunter3, permissions: [topic.read, topic.write, group]}",
    "  - {principal: carol, token: hunter4, permissions: [topic.read]}",
];

/// Starts a secured broker with a topic that only alice and carol may read. Also returns the certificate's folder.
async fn strict(compression: &str) -> (Fixture, TempDir) {
    let mut fixture = Fixture::own(&[]).await;
    fixture.create(2).await;
    fixture.fill(2, 0..100, 50).await;
    let mut client =
        within_timeout("a connection", Client::connect(&fixture.brokers[0])).await.expect("the broker is there");
    let topic = &fixture.topic;
    client.tell(&format!("CREATE topic={topic} partitions=2 auth_policy=acl read_acl=alice,carol write_acl=bob")).await;
    let folder = TempDir::new().expect("a folder");
    let made =
        rcgen::generate_simple_self_signed(["localhost".to_owned(), "127.0.0.1".to_owned()]).expect("a certificate");
    let [cert, key] = ["cert.pem", "key.pem"].map(|name| folder.path().join(name));
    fs::write(&cert, made.cert.pem()).expect("a file for the certificate");
    fs::write(&key, made.signing_key.serialize_pem()).expect("a file for the key");
    let lines = [
        format!("tls_cert_path: {}", cert.display()),
        format!("tls_key_path: {}", key.display()),
        format!("compression_type: {compression}"),
    ];
    let lines: Vec<_> = lines.iter().map(String::as_str).chain(STRICT.iter().copied()).collect();
    fixture.broker().reconfigure(&lines);
    (fixture, folder)
}

fn right(folder: &TempDir, compression: &str) -> Vec<(&'static str, Value)> {
    let path = folder.path().join("cert.pem");
    vec![
        ("tls", true.into()),
        ("tls_ca_file", path.to_str().expect("a path that is text").into()),
        ("principal", "alice".into()),
        ("auth_token", "hunter2".into()),
        ("compression", compression.into()),
    ]
}

async fn a_secured_broker_is_read_and_committed() {
    for compression in ["none", "gzip", "snappy", "lz4"] {
        let (fixture, folder) = strict(compression).await;
        let settings = right(&folder, compression);
        let consumer = fixture.consumer(&settings);
        let mut seen = Seen::default();
        read(&consumer, &mut seen, 200).await;
        within_timeout("the commit", consumer.commit(&polled(&consumer), Some(TIMEOUT))).await.unwrap();
        closed(&consumer).await;
        let next = fixture.consumer(&settings);
        for partition in 0..2 {
            let committed =
                within_timeout("the committed offset", next.committed(&fixture.tp(partition), Some(TIMEOUT))).await;
            assert_eq!(committed.unwrap(), Some(100), "{compression}");
        }
        closed(&next).await;
    }
}

// Print the message for manual review.
#[allow(clippy::print_stdout)]
async fn each_wrong_setting_gets_a_specific_error() {
    let (fixture, folder) = strict("none").await;
    let right = right(&folder, "none");
    let without = |names: &[&str]| right.iter().filter(|(name, _)| !names.contains(name)).cloned().collect::<Vec<_>>();
    let with = |more: &[(&'static str, Value)]| {
        let names: Vec<_> = more.iter().map(|(name, _)| *name).collect();
        without(&names).into_iter().chain(more.iter().cloned()).collect::<Vec<_>>()
    };
    let credentials = ["principal", "auth_token"];
    for (settings, kind, what) in [
        (without(&["tls_ca_file"]), ErrorKind::Tls, "isn't signed by an authority that this system trusts"),
        (with(&[("tls_server_name", "other.example".into())]), ErrorKind::Tls, "isn't for \"other.example\""),
        (without(&credentials), ErrorKind::Authentication, "authentication required"),
        (
            with(&[("auth_token", "hunter5".into())]),
            ErrorKind::Authentication,
            "authentication failed for principal=\"alice\"",
        ),
        (
            with(&[("principal", "bob".into()), ("auth_token", "hunter3".into())]),
            ErrorKind::Authorization,
            "operation=read",
        ),
        (
            with(&[("principal", "carol".into()), ("auth_token", "hunter4".into())]),
            ErrorKind::Authorization,
            "permission=group",
        ),
        (with(&[("compression", "gzip".into())]), ErrorKind::Unsupported, "unset compression"),
        (with(&[("required_features", "time_travel_v1".into())]), ErrorKind::Unsupported, "time_travel_v1"),
    ] {
        // On Wire v2 the client chooses the compression.
        if fixture.is_v2() && what.contains("compression") {
            continue;
        }
        let consumer = fixture.consumer(&settings);
        let error = within_timeout("a poll to fail", consumer.poll(None)).await.expect_err(what);
        println!("{error:?}");
        assert!(error.kind() == kind && error.message().contains(what), "{error:?}");
        within_timeout("close", consumer.close(None)).await;
    }
    // A broker that does not respond may still be starting.
    let what = "it may expect tls, or another compression";
    let consumer = fixture.consumer(&without(&["tls", "tls_ca_file"]));
    consumer.start_nowait().unwrap();
    until(what, &consumer, |it| it.statistics().last_error.is_some_and(|error| error.contains(what))).await;
    println!("{:?}", consumer.start(Some(Duration::ZERO)).await.expect_err(what));
    closed(&consumer).await;
}

async fn a_withdrawn_permission_is_fatal() {
    let mut fixture = Fixture::own(&[]).await;
    fixture.create(6).await;
    fixture.fill(6, 0..10, 50).await;
    let users = ["enable_sasl: true", "sasl_users:", "  - {principal: alice, token: hunter2, permissions: ['*']}"];
    fixture.broker().reconfigure(&users);
    let given = [("principal", "alice"), ("auth_token", "hunter2"), ("metadata_refresh_ms", "1000")];
    let consumer = fixture.consumer(&given.map(|(name, value)| (name, value.into())));
    read(&consumer, &mut Seen::default(), 60).await;

    let mut client = Client::connect(&fixture.brokers[0]).await.expect("the broker is there");
    client.tell("AUTH principal=alice token=hunter2").await;
    client
        .tell(&format!("CREATE topic={} partitions=6 auth_policy=acl read_acl=bob write_acl=bob", fixture.topic))
        .await;
    let error = within_timeout("the error", consumer.poll(None)).await.expect_err("the permission is gone");
    assert_eq!(error.kind(), ErrorKind::Authorization, "{error}");
}

crate::harness::tests! {
    one thread:
        a_secured_broker_is_read_and_committed,
        a_withdrawn_permission_is_fatal,
        each_wrong_setting_gets_a_specific_error;
}
