//! TLS, authentication, access lists and compression, and the errors for wrong settings.

use std::fs;
use std::time::Duration;

use cursus_consumer::{Commit, ErrorKind, Value};
use tempfile::TempDir;

use crate::client::Client;
use crate::consumers::{PATIENCE, Seen, closed, read, soon, until};
use crate::place::Place;

/// Broker configuration that requires TLS and authentication.
const STRICT: &[&str] = &[
    "use_tls: true",
    "enable_sasl: true",
    "sasl_users:",
    "  - {principal: alice, token: hunter2, permissions: [topic.read, group]}",
    "  - {principal: bob, token: hunter3}",
    "  - {principal: carol, token: hunter4, permissions: [topic.read]}",
];

/// Starts a secured broker with a topic that only alice and carol may read. Also returns the certificate's folder.
async fn strict(compression: &str) -> (Place, TempDir) {
    let mut place = Place::own(&[]).await;
    place.create(2).await;
    place.fill(2, 0..100, 50).await;
    let mut client = soon("a connection", Client::connect(&place.brokers[0])).await.expect("the broker is there");
    let topic = &place.topic;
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
    place.broker().reconfigure(&lines);
    (place, folder)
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

async fn a_broker_with_all_that_it_can_ask_for_is_read_and_committed() {
    for compression in ["none", "gzip", "snappy", "lz4"] {
        let (place, folder) = strict(compression).await;
        let settings = right(&folder, compression);
        let consumer = place.consumer(&settings);
        let mut seen = Seen::default();
        read(&consumer, &mut seen, 200).await;
        soon("the commit", consumer.commit(Commit::All, Some(PATIENCE))).await.unwrap();
        closed(&consumer).await;
        let next = place.consumer(&settings);
        for partition in 0..2 {
            let committed = soon("the committed offset", next.committed(&place.tp(partition), Some(PATIENCE))).await;
            assert_eq!(committed.unwrap(), Some(100), "{compression}");
        }
        closed(&next).await;
    }
}

// Print the message for manual review.
#[allow(clippy::print_stdout)]
async fn each_wrong_setup_is_told_what_is_wrong() {
    let (place, folder) = strict("none").await;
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
        (without(&credentials), ErrorKind::Authentication, "the broker asks who this is"),
        (with(&[("auth_token", "hunter5".into())]), ErrorKind::Authentication, "refuses principal=\"alice\""),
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
        (with(&[("compression", "gzip".into())]), ErrorKind::Unsupported, "leave compression out"),
        (with(&[("required_features", "time_travel_v1".into())]), ErrorKind::Unsupported, "time_travel_v1"),
    ] {
// On Wire v2 the client chooses the compression.
if place.is_v2() && what.contains("compression") { continue; }
        let consumer = place.consumer(&settings);
        let error = soon("a poll to fail", consumer.poll(None)).await.expect_err(what);
        println!("{error:?}");
        assert!(error.kind() == kind && error.message().contains(what), "{error:?}");
        soon("close", consumer.close(None)).await;
    }
    // A broker that does not respond may still be starting.
    let what = "it may expect tls, or another compression";
    let consumer = place.consumer(&without(&["tls", "tls_ca_file"]));
    consumer.begin().unwrap();
    until(what, &consumer, |it| it.statistics().last_error.is_some_and(|error| error.contains(what))).await;
    println!("{:?}", consumer.start(Some(Duration::ZERO)).await.expect_err(what));
    closed(&consumer).await;
}

crate::harness::tests! {
    one thread:
        a_broker_with_all_that_it_can_ask_for_is_read_and_committed,
        each_wrong_setup_is_told_what_is_wrong;
}
