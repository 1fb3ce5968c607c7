//! Negotiation, protocol violations, time limits and injected faults.

use std::time::Duration;

use cursus_embedded::{Cluster, Compression, Options, SubscriptionGroups};
use cursus_wire::binary::CommandId;
use cursus_wire::binary::frame::{Envelope, Status};
use cursus_wire::{ErrorClass, frame};
use tokio::io::AsyncWriteExt;
use tokio::time::{Instant, timeout};

use crate::client::{Client, cluster, numbered, offer, piped, request, start, wait_until, with_topic};
use crate::v1;

const LONG_POLL: &str = "CONSUME topic=t partition=0 offset=10 member=m wait_ms=20000";

#[tokio::test(start_paused = true)]
async fn invalid_option_combinations_are_rejected() {
    for (subscription_groups, record_version, remedy) in
        [(Some(SubscriptionGroups::default()), 3, "use wire_version 1"), (None, 4, "use 2 or 3")]
    {
        let config = Options { record_version, subscription_groups, ..piped(1) };
        assert!(Cluster::start(config).await.unwrap_err().to_string().contains(remedy));
    }
    let lagging = Options { coordinator_commit_lag: Duration::from_millis(100), ..piped(3) };
    assert!(Cluster::start(lagging).await.unwrap_err().to_string().contains("use wire_version 1"));
}

#[tokio::test(start_paused = true)]
async fn the_first_offered_compression_applies_to_every_frame() {
    let (cluster, _) = start(1).await;
    let mut offered = Compression::ALL;
    for _ in 0..offered.len() {
        offered.rotate_left(1);
        let mut client = Client::raw(&cluster, 0).await;
        assert_eq!(client.negotiate(&offered).await, offered[0]);
        assert_eq!(client.code("METADATA topic=none").await, "topic_not_found");
        assert_eq!(client.send("STREAM topic=t partition=0 group=g offset=8").await.offsets().await, [8, 9]);
        let idle = Instant::now();
        assert_eq!(client.receive(Status::Ok).await, "");
        assert_eq!(idle.elapsed().as_secs(), 5);
    }
}

#[tokio::test(start_paused = true)]
async fn the_other_wire_version_is_disconnected_without_a_reply() {
    let (v1, (v2, _)) = (v1::client::cluster(1).await, start(1).await);
    let text = |length: usize| frame::encode(&vec![b' '; length - 4]).unwrap();
    let unnegotiated = request("HELP", 1, Compression::None);
    for (cluster, first, seconds) in
        [(&v1, offer(&[Compression::None]), 0), (&v2, text(32), 0), (&v2, text(31), 30), (&v2, unnegotiated, 0)]
    {
        let (mut client, began) = (Client::raw(cluster, 0).await, Instant::now());
        client.write(&first).await;
        assert_eq!((client.frame().await, began.elapsed().as_secs()), (Ok(None), seconds));
    }
}

#[tokio::test(start_paused = true)]
async fn a_protocol_violation_closes_the_connection() {
    let (cluster, _) = start(1).await;
    // Magic, version, kind, flags, command, status, length, decompressed length, checksum and payload.
    let damaged = [0, 5, 6, 7, 9, 11, 20, 27, 31, 32].map(|at| {
        let mut bytes = request("HELP", 1, Compression::None).to_vec();
        bytes[at] ^= 0x40;
        bytes.into()
    });
    let stream = Envelope::request(CommandId::STREAM, 1, Compression::None);
    let misplaced = [
        request("HELP", 0, Compression::None),
        request("HELP", 1, Compression::Gzip),
        offer(&[Compression::None]),
        stream.encode(b"topic=t").unwrap(),
        stream.encode(b"CBV2").unwrap(),
    ];
    for bytes in damaged.into_iter().chain(misplaced) {
        let (mut client, began) = (Client::connect(&cluster, 0).await, Instant::now());
        client.write(&bytes).await;
        assert_eq!((client.frame().await, began.elapsed().as_secs()), (Ok(None), 0), "{bytes:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn pipelined_requests_are_answered_in_order_and_idle_time_starts_afterwards() {
    let ((_cluster, mut client), began) = (start(1).await, Instant::now());
    client.send(LONG_POLL).await.send("HELP").await;
    for id in [1, 2] {
        assert_eq!(client.frame().await.unwrap().unwrap().0.request_id, id);
    }
    assert_eq!((client.frame().await, began.elapsed().as_secs()), (Ok(None), 20 + 60));
}

#[tokio::test(start_paused = true)]
async fn a_half_close_cancels_the_running_request() {
    let (cluster, mut client) = start(1).await;
    let (member, hold) = (client.join("g", "m").await, cluster.hold("BATCH_COMMIT"));
    client.send(&format!("BATCH_COMMIT {member} offsets=P0:5")).await;
    hold.reached().await;
    client.socket.shutdown().await.unwrap();
    assert_eq!(client.frame().await, Ok(None));
    assert!(cluster.committed("g", "t").is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_request_times_out_but_a_long_poll_just_ends() {
    let (cluster, mut client) = start(1).await;
    let _hold = cluster.hold("HELP");
    let error = client.send("HELP").await.error().await;
    assert_eq!(
        (&*error.code, error.field("outcome"), error.retryable),
        ("request_timeout", Some("not_accepted"), Some(true))
    );
    assert!(client.fetch("member=m offset=10 wait_ms=30000").await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn long_polls_count_against_the_request_limit_and_streams_do_not() {
    let (cluster, mut client) = start(1).await;
    let mut clients = vec![Client::connect(&cluster, 0).await];
    clients[0].send("STREAM topic=t partition=0 group=g").await.batch().await;
    for _ in 0..256 {
        timeout(Duration::from_secs(1), client.ok("HELP")).await.unwrap();
        let mut polling = Client::connect(&cluster, 0).await;
        polling.send(LONG_POLL).await;
        clients.push(polling);
    }
    wait_until(&cluster, "the last poll", |cluster| cluster.requests().last().unwrap().command == "CONSUME").await;
    assert!(timeout(Duration::from_secs(5), client.ok("HELP")).await.is_err());
    clients.pop();
    timeout(Duration::from_secs(1), client.receive(Status::Ok)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_blocked_write_closes_the_connection() {
    for command in ["CONSUME", "STREAM"] {
        let ((cluster, mut client), began) = (start(1).await, Instant::now());
        cluster.produce("t", 0, [("", vec![0; 8 << 20])]).unwrap();
        client.send(&format!("{command} topic=t partition=0 group=g member=m offset=0")).await;
        wait_until(&cluster, "the disconnect", |cluster| cluster.connections(0) == 0).await;
        assert_eq!(began.elapsed().as_secs(), 30);
    }
}

#[tokio::test(start_paused = true)]
async fn faults_and_the_journal_work_on_binary_frames() {
    let (cluster, mut client) = start(1).await;
    cluster.fail_next("METADATA", 1, "NOT_LEADER LEADER_IS h:1").unwrap();
    let error = client.send("METADATA topic=t").await.error().await;
    assert_eq!((error.field("leader"), error.class), (Some("h:1"), Some(ErrorClass::Routing)));
    let lines: Vec<_> = cluster.requests().into_iter().map(|request| request.text).collect();
    assert_eq!(lines, ["NEGOTIATE version=2 compression=none", "METADATA topic=t"]);
    cluster.repeat_reply("HELP", 1).unwrap();
    assert_eq!(client.ok("HELP").await, client.receive(Status::Ok).await);
    cluster.corrupt_next("HELP", 1).unwrap();
    assert!(client.send("HELP").await.frame().await.unwrap_err().to_string().contains("checksum"));
}

#[tokio::test(start_paused = true)]
async fn help_is_public_and_the_new_commands_need_permissions() {
    let (cluster, mut client) = start(1).await;
    cluster.set_user("reader", "secret", ["topic.read"]).unwrap();
    let help = client.ok("HELP").await;
    assert!(help.contains("BROWSE_MESSAGES") && !help.contains("PROTOCOL_INFO"), "{help}");
    let browse = "BROWSE_MESSAGES topic=t partition=0 from_offset=0";
    assert_eq!(client.code(browse).await, "authentication_required");
    client.ok("AUTH principal=reader token=secret").await;
    assert_eq!(client.code("TRUNCATE topic=t expected_revision=1").await, "NOT_AUTHORIZED_FOR_OPERATION");
    assert!(client.ok(browse).await.contains("next_offset"));
}

#[tokio::test(start_paused = true)]
async fn credentials_are_rejected_while_authentication_is_off() {
    let cluster = with_topic(1, 1).await;
    let mut client = Client::connect(&cluster, 0).await;
    assert_eq!(client.call("AUTH principal=a").await, "ERROR: invalid_auth command=AUTH");
    assert_eq!(client.call("AUTH principal=a token=b").await, "ERROR: authentication_failed mechanism=PLAIN");
    assert_eq!(
        client.call("METADATA topic=t principal=a").await,
        "ERROR: invalid_auth reason=principal_and_auth_token_required"
    );
    assert_eq!(
        client.call("METADATA topic=t principal=a auth_token=b").await,
        "ERROR: authentication_failed mechanism=PLAIN"
    );
}

#[tokio::test(start_paused = true)]
async fn unimplemented_command_returns_an_error() {
    let cluster = cluster(1).await;
    let mut client = Client::connect(&cluster, 0).await;
    assert_eq!(
        client.call("READ_STREAM topic=t").await,
        "ERROR: command_failed reason=\"the embedded cluster does not implement READ_STREAM\""
    );
    assert!(client.call("HELP").await.starts_with("OK commands="));
}

#[tokio::test]
async fn everything_works_over_real_sockets_too() {
    let cluster = Cluster::start(Options::default()).await.unwrap();
    cluster.create_topic("t", 3).unwrap();
    cluster.produce("t", 0, numbered(3)).unwrap();
    let mut client = Client::connect(&cluster, 0).await;
    assert_eq!(client.fetch("member=m offset=1 group=none").await, [1, 2]);
    assert_eq!(cluster.connections(0), 1);
    drop(client);
    cluster.wait_for("the connection to be gone", |cluster| cluster.connections(0) == 0).await;
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn removing_a_user_does_not_turn_authentication_on() {
    let cluster = with_topic(1, 1).await;
    cluster.remove_user("alice").unwrap();
    let reply = Client::connect(&cluster, 0).await.call("METADATA topic=t").await;
    assert!(reply.starts_with("OK"), "{reply}");
}
