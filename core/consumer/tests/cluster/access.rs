//! TLS, authentication, authorization and handshake options.

use std::time::Duration;

use crate::common::*;
use cursus_consumer::{Consumer, Error, ErrorKind, Settings, State, Value};
use cursus_embedded::{Certificate, Clients, Cluster, Compression};
use tempfile::TempDir;

fn folder() -> TempDir {
    TempDir::new().expect("a folder for certificates")
}

fn file(folder: &TempDir, name: &str) -> Value {
    folder.path().join(name).to_str().expect("a UTF-8 path").into()
}

/// Reads all records, commits them and closes the consumer.
async fn consume(cluster: &Cluster, more: &[(&str, Value)]) {
    let consumer = consumer_with(cluster, more);
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 20).await;
    seen.assert_exactly_in_order();
    within_timeout("the commit", consumer.commit(&polled(&consumer), None)).await.unwrap();
    assert_eq!(cluster.committed("g", "t").values().sum::<u64>(), 20);
    closed(&consumer).await;
}

/// Starts the consumer and waits until its current error contains `why`.
async fn fails(consumer: &Consumer, why: &str) {
    consumer.start_nowait().unwrap();
    wait_until(why, consumer, |consumer| consumer.statistics().last_error.is_some_and(|error| error.contains(why)))
        .await;
}

/// Polls until a fatal error closes the consumer, and returns that error.
async fn refused(consumer: &Consumer) -> Error {
    let error = within_timeout("the poll to fail", consumer.poll(None))
        .await
        .expect_err("the brokers should reject the consumer");
    wait_until("the consumer to close", consumer, |consumer| consumer.state() == State::Closed).await;
    assert_eq!(consumer.fatal_error().map(|error| error.kind()), Some(error.kind()));
    assert!(error.is_fatal(), "{error:?}");
    error
}

#[tokio::test]
async fn a_group_is_read_and_committed_over_tls() {
    for version in [V1, V2] {
        for (shown, clients) in [
            (Certificate::Valid, Clients::Anyone),
            (Certificate::Valid, Clients::Known),
            (Certificate::SelfSigned, Clients::Anyone),
        ] {
            let (cluster, folder) = (cluster_on(version, 3, 6, 20).await, folder());
            cluster.use_tls(folder.path(), shown, clients).unwrap();
            let mut more = vec![("tls", true.into()), ("tls_ca_file", file(&folder, "ca.pem"))];
            if clients == Clients::Known {
                more.extend([
                    ("tls_cert_file", file(&folder, "client.pem")),
                    ("tls_key_file", file(&folder, "client.key")),
                ]);
                more.push(("tls_min_version", "1.3".into()));
            }
            consume(&cluster, &more).await;
            cluster.stop().await;
        }
    }
}

#[tokio::test]
async fn invalid_certificate_is_fatal_and_reports_its_defect() {
    for (shown, clients, what) in [
        (Certificate::Expired, Clients::Anyone, "certificate expired "),
        (Certificate::NotYetValid, Clients::Anyone, "certificate is not valid yet"),
        (Certificate::OtherHost, Clients::Anyone, "isn't for \"127.0.0.1\": it is for "),
        (Certificate::UnknownAuthority, Clients::Anyone, "isn't signed by an authority in tls_ca_file="),
        (Certificate::Valid, Clients::Known, "set tls_cert_file"),
    ] {
        let (cluster, folder) = (cluster_with(3, 1, 0).await, folder());
        cluster.use_tls(folder.path(), shown, clients).unwrap();
        let consumer = consumer_with(&cluster, &[("tls", true.into()), ("tls_ca_file", file(&folder, "ca.pem"))]);
        let error = refused(&consumer).await;
        assert_eq!(error.kind(), ErrorKind::Tls, "{shown:?}: {error}");
        assert!(error.message().starts_with("127.0.0.1:") && error.message().contains(what), "{shown:?}: {error}");
        cluster.stop().await;
    }
}

#[tokio::test]
async fn a_skipped_trusted_certificate_block_is_named() {
    let (cluster, folder) = (cluster_with(1, 1, 20).await, folder());
    cluster.use_tls(folder.path(), Certificate::Valid, Clients::Known).unwrap();
    let path = folder.path().join("ca.pem");
    let authority = std::fs::read_to_string(&path).unwrap();
    let skipped = authority.replace(" CERTIFICATE", " TRUSTED CERTIFICATE");
    let unrelated = std::fs::read_to_string(folder.path().join("client.pem")).unwrap();
    let tls = [
        ("tls", true.into()),
        ("tls_ca_file", file(&folder, "ca.pem")),
        ("tls_cert_file", file(&folder, "client.pem")),
        ("tls_key_file", file(&folder, "client.key")),
    ];

    std::fs::write(&path, &skipped).unwrap();
    let settings = Settings::builder().brokers("localhost:1").topic("t").tls(true);
    let alone = settings.tls_ca_file(path.to_str()).build().unwrap_err();
    std::fs::write(&path, unrelated + &skipped).unwrap();
    let in_a_bundle = refused(&consumer_with(&cluster, &tls)).await;
    for message in [alone.message(), in_a_bundle.message()] {
        assert!(message.contains("TRUSTED CERTIFICATE") && message.contains("openssl x509 -in"), "{message}");
    }

    std::fs::write(&path, skipped + &authority).unwrap();
    consume(&cluster, &tls).await;
    cluster.stop().await;
}

/// The output of a plain `openssl x509 -req` in OpenSSL 3.0.
const VERSION_1: &str = "-----BEGIN CERTIFICATE-----
MIHSMIGFAhRnMYZd3+cx4og8X0FlK8UScGP7CjAFBgMrZXAwDDEKMAgGA1UEAwwB
YzAeFw0yNzAxMDIxNzUzMDFaFw0yNzAyMDExNzUzMDFaMAwxCjAIBgNVBAMMAWMw
KjAFBgMrZXADIQCw1mdojkvwKOr+iZbv9X7shNjG3fOEfMyzSdaq8AGzKTAFBgMr
ZXADQQAydF6B8uxddpk+1oiruBndl+kCxTYuXW4mVE/HLb5/VIQ9YI3fMVAGAtIZ
PzKWDay2Uwl5LhFHT6tWeVtmQ8IE
-----END CERTIFICATE-----
";

#[tokio::test]
async fn a_version_1_client_certificate_is_distinguished_from_a_damaged_one() {
    let (cluster, folder) = (cluster(1).await, folder());
    cluster.use_tls(folder.path(), Certificate::Valid, Clients::Known).unwrap();
    let [ca, certificate, key] = ["ca.pem", "client.pem", "client.key"].map(|name| folder.path().join(name));
    let damaged = VERSION_1.replacen("\nMI", "\nAA", 1);
    for (pem, expected) in [(VERSION_1, "openssl x509 -req -extfile"), (&damaged, "is damaged")] {
        std::fs::write(&certificate, pem).unwrap();
        let settings = Settings::builder().brokers("localhost:1").topic("t").tls(true).tls_ca_file(ca.to_str());
        let error = settings.tls_cert_file(certificate.to_str()).tls_key_file(key.to_str()).build().unwrap_err();
        assert!(error.message().contains(expected), "{error}");
    }
    cluster.stop().await;
}

#[tokio::test]
async fn tls_server_name_overrides_the_verified_host() {
    let (cluster, folder) = (cluster_with(1, 2, 20).await, folder());
    cluster.use_tls(folder.path(), Certificate::OtherHost, Clients::Anyone).unwrap();
    let name = ("tls_server_name", "elsewhere.example.".into());
    consume(&cluster, &[("tls", true.into()), ("tls_ca_file", file(&folder, "ca.pem")), name]).await;
    cluster.stop().await;
}

#[tokio::test]
async fn tls_mismatch_between_client_and_broker_is_diagnosed() {
    let (cluster, folder) = (cluster_with(1, 1, 0).await, folder());
    let start = async |more: &[(&str, Value)], expected: &str| {
        let consumer = consumer_with(&cluster, more);
        fails(&consumer, expected).await;
        let error = consumer.start(Some(Duration::ZERO)).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Unreachable, "{error}");
        closed(&consumer).await;
    };
    start(&[("tls", true.into())], "unset tls").await;
    cluster.use_tls(folder.path(), Certificate::Valid, Clients::Anyone).unwrap();
    start(&[], "tls").await;
    cluster.stop().await;
}

#[tokio::test]
async fn renewed_certificates_are_reloaded_on_reconnect() {
    let (cluster, folder) = (cluster_with(1, 2, 10).await, folder());
    cluster.use_tls(folder.path(), Certificate::Valid, Clients::Known).unwrap();
    let consumer = consumer_with(
        &cluster,
        &[
            ("tls", true.into()),
            ("tls_ca_file", file(&folder, "ca.pem")),
            ("tls_cert_file", file(&folder, "client.pem")),
            ("tls_key_file", file(&folder, "client.key")),
        ],
    );
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 10).await;
    // Generate a new authority and new certificates.
    cluster.use_tls(folder.path(), Certificate::Valid, Clients::Known).unwrap();
    cluster.cut_connections(None).unwrap();
    cluster.fill("t", 10, 10).unwrap();
    read(&consumer, &mut seen, 20).await;
    closed(&consumer).await;
    cluster.stop().await;
}

fn alice(token: &str) -> [(&'static str, Value); 2] {
    [("principal", "alice".into()), ("auth_token", token.into())]
}

#[tokio::test]
async fn auth_is_the_first_command_on_every_connection() {
    for version in [V1, V2] {
        let cluster = cluster_on(version, 3, 6, 20).await;
        cluster.set_user("alice", "hunter2", ["topic.read", "group"]).unwrap();
        cluster.restrict_topic("t", "bob,alice", "nobody").unwrap();
        consume(&cluster, &alice("hunter2")).await;
        let mut connections = std::collections::BTreeSet::new();
        // On Wire v2, the negotiation is part of connecting.
        for request in cluster.requests().iter().filter(|request| version == V1 || request.command != "NEGOTIATE") {
            if connections.insert(request.connection) {
                assert_eq!(request.command, "AUTH", "the first command on connection {}", request.connection);
            }
        }
        cluster.stop().await;
    }
}

#[tokio::test]
async fn wrong_or_missing_credentials_are_fatal_and_redacted() {
    for version in [V1, V2] {
        let cluster = cluster_on(version, 3, 1, 0).await;
        // A broker with authentication off rejects all credentials.
        let error = refused(&consumer_with(&cluster, &alice("hunter2"))).await;
        assert!(error.message().contains("has authentication enabled"), "{error}");
        cluster.set_user("alice", "hunter2", [""; 0]).unwrap();
        for (more, what) in [
            (&alice("hunter3")[..], "authentication failed for principal=\"alice\""),
            (&[], "set principal and auth_token"),
        ] {
            let consumer = consumer_with(&cluster, more);
            let error = refused(&consumer).await;
            assert_eq!(error.kind(), ErrorKind::Authentication, "{error}");
            assert!(error.message().contains(what), "{error}");
            let shown = format!("{error:?} {error} {:?} {:?} {consumer:?}", consumer.statistics(), consumer.settings());
            assert!(!shown.contains("hunter"), "{shown}");
        }
        // A consumer without a group gets the error too.
        let alone = Settings::builder().brokers(cluster.brokers()).topic("t").build().unwrap();
        let alone = Consumer::new(alone, cursus_consumer::Environment::current());
        alone.assign([(tp(0), None)]).unwrap();
        assert_eq!(refused(&alone).await.kind(), ErrorKind::Authentication);
        cluster.stop().await;
    }
}

#[tokio::test]
async fn missing_permission_is_fatal() {
    for (permissions, readers, what) in [
        (&["topic.read"][..], "*", "permission=group"),
        (&["group"], "*", "permission=topic.read"),
        (&[], "bob", "NOT_AUTHORIZED_FOR_TOPIC"),
    ] {
        let cluster = cluster_with(3, 1, 0).await;
        cluster.set_user("alice", "hunter2", permissions.iter().copied()).unwrap();
        cluster.restrict_topic("t", readers, "*").unwrap();
        let error = refused(&consumer_with(&cluster, &alice("hunter2"))).await;
        assert_eq!(error.kind(), ErrorKind::Authorization, "{error}");
        assert!(error.message().contains(what), "{error}");
        cluster.stop().await;
    }
}

#[tokio::test]
async fn token_can_be_rotated_while_running() {
    let (cluster, folder) = (cluster_with(3, 2, 10).await, folder());
    cluster.set_user("alice", "first", [""; 0]).unwrap();
    let path = folder.path().join("token");
    std::fs::write(&path, "first\n").unwrap();
    let given = consumer_with(&cluster, &alice("first"));
    let from_file =
        [("group_id", "h".into()), ("principal", "alice".into()), ("auth_token_file", file(&folder, "token"))];
    let read_again = consumer_with(&cluster, &from_file);
    let mut seen = [Seen::default(), Seen::default()];
    read(&given, &mut seen[0], 10).await;
    read(&read_again, &mut seen[1], 10).await;
    let error = read_again.set_auth_token("x").unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidState, "{error}");
    // The brokers switch to the new token first, and reject the old one.
    cluster.set_user("alice", "second", [""; 0]).unwrap();
    cluster.cut_connections(None).unwrap();
    for consumer in [&given, &read_again] {
        fails(consumer, "check the token").await;
    }
    given.set_auth_token("second").unwrap();
    std::fs::write(&path, "second").unwrap();
    cluster.fill("t", 10, 10).unwrap();
    read(&given, &mut seen[0], 20).await;
    read(&read_again, &mut seen[1], 20).await;
    for consumer in [&given, &read_again] {
        closed(consumer).await;
    }
    cluster.stop().await;
}

#[tokio::test]
async fn requests_are_compressed_as_the_brokers_expect_it() {
    // Wire v2 negotiates the compression.
    for compression in Compression::ALL {
        let cluster = cluster_on(V1, 3, 6, 20).await;
        cluster.use_compression(compression).unwrap();
        consume(&cluster, &[("compression", compression.name().into())]).await;
        cluster.stop().await;
    }
    let cluster = cluster_on(V1, 1, 1, 0).await;
    let error = refused(&consumer_with(&cluster, &[("compression", "snappy".into())])).await;
    assert!(error.kind() == ErrorKind::Unsupported && error.message().contains("unset compression"), "{error}");
    cluster.use_compression(Compression::Lz4).unwrap();
    let consumer = consumer_with(&cluster, &[]);
    fails(&consumer, "another compression").await;
    closed(&consumer).await;
    cluster.stop().await;
}

#[tokio::test]
async fn missing_required_feature_is_fatal() {
    // Wire v2 has other features, and lists them in HELP.
    let cluster = cluster_on(V1, 3, 6, 20).await;
    consume(&cluster, &[("required_features", "stream_control_v1, offset_resume_v1".into())]).await;
    let error =
        refused(&consumer_with(&cluster, &[("required_features", "stream_control_v1,time_travel_v1".into())])).await;
    assert_eq!(error.kind(), ErrorKind::Unsupported);
    assert!(error.message().contains("does not support time_travel_v1"), "{error}");
    // A broker without NEGOTIATE has no features.
    cluster.fail_next("NEGOTIATE", 100, "unknown_command").unwrap();
    let error = refused(&consumer_with(&cluster, &[("required_features", "stream_control_v1".into())])).await;
    assert_eq!(error.kind(), ErrorKind::Unsupported);
    cluster.stop().await;
}
