//! The subscription group protocol at the wire level.

use std::time::Duration;

use cursus_embedded::control_port::Session;
use cursus_embedded::{Cluster, Options, SubscriptionGroups};
use cursus_wire::TextReply;
use cursus_wire::reply::Subscribed;

use super::client::{Client, piped, with_topic};

/// A cluster with subscription groups, and the topics `orders` and `clicks` of three partitions each.
async fn subscribing(settings: SubscriptionGroups) -> Cluster {
    let cluster = Cluster::start(Options { subscription_groups: Some(settings), ..piped(1) }).await.unwrap();
    for topic in ["orders", "clicks"] {
        cluster.create_topic(topic, 3).unwrap();
    }
    cluster
}

/// A scripted group member that keeps a transcript of its exchanges.
struct ScriptedMember {
    client: Client,
    name: &'static str,
    heartbeats: u64,
    epoch: u64,
    exchanges: Vec<String>,
}

impl ScriptedMember {
    async fn new(cluster: &Cluster, name: &'static str) -> Self {
        let client = Client::connect(cluster, 0).await;
        Self { client, name, heartbeats: 0, epoch: 0, exchanges: Vec::new() }
    }

    async fn try_subscribe(&mut self, rest: &str) -> String {
        self.heartbeats += 1;
        let Self { name, epoch, heartbeats, .. } = self;
        let command = format!("SUBSCRIBE group=g member={name} epoch={epoch} heartbeat={heartbeats} {rest}");
        let reply = self.client.call(&command).await;
        self.exchanges.push(format!("{command}\n    {reply}"));
        reply
    }

    /// Sends a heartbeat, and returns the assignment formatted like `clicks[0, 1] orders[2]`.
    async fn subscribe(&mut self, topics: &str, owned: &str) -> String {
        let reply = self.try_subscribe(&format!("topics={topics} owned={owned}")).await;
        let Subscribed { epoch, mut assigned, .. } = Subscribed::from_text(&reply).expect(&reply);
        self.epoch = epoch;
        assigned.sort_by(|a, b| a.topic.cmp(&b.topic));
        let reported: Vec<_> = assigned.iter().map(|topic| format!("{}{:?}", topic.topic, topic.partitions)).collect();
        reported.join(" ")
    }
}

#[tokio::test(start_paused = true)]
async fn subscription_groups_are_off_by_default() {
    let cluster = with_topic(1, 1).await;
    let mut client = Client::connect(&cluster, 0).await;
    assert!(!client.call("PROTOCOL_INFO").await.contains("subscription_groups_v1"));
    assert!(!client.call("HELP").await.contains("SUBSCRIBE"));
    let reply = client.call("SUBSCRIBE group=g member=m epoch=0 heartbeat=1 topics=t owned=-").await;
    assert_eq!(reply, "ERROR: malformed_input reason=missing_topic_or_payload");
    assert_eq!(client.receive().await, None, "an unknown command closes the connection");
}

#[tokio::test(start_paused = true)]
async fn a_member_subscribes_commits_and_leaves() {
    let cluster = subscribing(SubscriptionGroups::default()).await;
    let mut one = ScriptedMember::new(&cluster, "one").await;
    assert!(one.client.call("PROTOCOL_INFO").await.contains("subscription_groups_v1"));
    assert_eq!(one.subscribe("clicks", "-").await, "");
    assert_eq!(one.subscribe("clicks", "-").await, "clicks[0, 1, 2]");
    let epoch = one.epoch;
    let wait = serde_json::from_str(r#"{"group": "g", "count": 1}"#).unwrap();
    Session::new(cluster.clone()).call("wait_for_members", wait).await.unwrap();

    let fetch = format!("FETCH_OFFSET topic=clicks partition=1 group=g member=one generation={epoch}");
    assert_eq!(one.client.call(&fetch).await, "OK offset=0 committed=false");
    let commit = format!("BATCH_COMMIT topic=clicks group=g member=one generation={epoch} P0:0,P1:7");
    assert_eq!(one.client.call(&commit).await, "OK batched=2");
    assert_eq!(one.client.call(&fetch).await, "OK offset=7 committed=true");
    assert_eq!(cluster.committed("g", "clicks").into_iter().collect::<Vec<_>>(), [(0, 0), (1, 7)]);
    let back = commit.replace("P1:7", "P1:6");
    assert!(one.client.call(&back).await.starts_with("ERROR: offset_regression"));

    assert_eq!(one.client.call("UNSUBSCRIBE group=g member=one").await, "OK group=g member=one left=true");
    assert_eq!(one.client.call(&commit).await, "ERROR: member_not_found member=one group=g");
    assert_eq!(one.try_subscribe("topics=clicks owned=-").await, "ERROR: member_not_found member=one group=g");
}

#[tokio::test(start_paused = true)]
async fn invalid_requests_report_their_reason() {
    let cluster = subscribing(SubscriptionGroups::default()).await;
    let mut client = Client::connect(&cluster, 0).await;
    for (command, error) in [
        ("SUBSCRIBE group=g member=m epoch=0", "invalid_argument reason=\"SUBSCRIBE: heartbeat= is missing\""),
        ("SUBSCRIBE group=g member=m epoch=0 heartbeat=1 pattern=( owned=-", "invalid_pattern reason="),
        ("SUBSCRIBE group=g member=m epoch=0 heartbeat=1 topics=t", "FENCED_EPOCH requested=0 group=g member=m"),
        ("SUBSCRIBE group=g member=m epoch=3 heartbeat=1 topics=t owned=-", "member_not_found member=m group=g"),
        ("UNSUBSCRIBE group=x member=m", "member_not_found member=m group=x"),
    ] {
        let reply = client.call(command).await;
        assert!(reply.starts_with(&format!("ERROR: {error}")), "{command}: {reply}");
    }

    let mut one = ScriptedMember::new(&cluster, "one").await;
    one.subscribe("orders", "-").await;
    assert_eq!(one.subscribe("orders", "-").await, "orders[0, 1, 2]");
    let member = |command: &str, epoch| format!("{command} topic=orders group=g member=one generation={epoch} P0:1");
    let (old, new) = (member("BATCH_COMMIT", one.epoch - 1), member("BATCH_COMMIT", one.epoch + 1));
    assert_eq!(
        one.client.call(&old).await,
        format!("ERROR: STALE_EPOCH requested={} group=g member=one", one.epoch - 1)
    );
    assert_eq!(
        one.client.call(&new).await,
        format!("ERROR: FENCED_EPOCH requested={} group=g member=one", one.epoch + 1)
    );

    let mismatch = "ERROR: group_protocol_mismatch group=g expected=subscription_groups_v1 actual=classic";
    assert_eq!(client.call("JOIN_GROUP topic=orders group=g member=m").await, mismatch);
    client.call("JOIN_GROUP topic=orders group=classic member=m").await;
    let reply = client.call("SUBSCRIBE group=classic member=m epoch=0 heartbeat=1 topics=orders owned=-").await;
    assert_eq!(reply, "ERROR: group_protocol_mismatch group=classic expected=classic actual=subscription_groups_v1");
}

#[tokio::test(start_paused = true)]
async fn rejected_heartbeat_creates_no_group_and_protocols_cannot_be_mixed() {
    let cluster = subscribing(SubscriptionGroups::default()).await;
    let mut client = Client::connect(&cluster, 0).await;
    client.call("SUBSCRIBE group=g member=m epoch=0 heartbeat=1 topics=orders owned=2:0").await;
    assert_eq!(client.call("LIST_GROUPS").await, "OK count=0 groups=", "{cluster:#?}");
    ScriptedMember::new(&cluster, "one").await.subscribe("orders", "-").await;
    let reply = client.call("REGISTER_GROUP topic=orders group=g").await;
    assert_eq!(reply, "ERROR: group_protocol_mismatch group=g expected=subscription_groups_v1 actual=classic");
}

#[tokio::test(start_paused = true)]
async fn commit_is_atomic_and_supports_validate_only() {
    let cluster = subscribing(SubscriptionGroups::default()).await;
    let mut one = ScriptedMember::new(&cluster, "one").await;
    one.subscribe("orders", "-").await;
    one.subscribe("orders", "-").await;
    let named = format!("topic=orders group=g member=one generation={}", one.epoch);
    let reply = one.client.call(&format!("BATCH_COMMIT {named} P0:1,P1:1,P0:2")).await;
    assert_eq!(reply, "ERROR: duplicate_partition partition=0 group=g topic=orders");
    let dry = format!("COMMIT_OFFSET {named} partition=0 offset=1 validate_only=true");
    assert_eq!(one.client.call(&dry).await, "OK validated=true");
    assert!(cluster.committed("g", "orders").is_empty());
}

#[tokio::test(start_paused = true)]
async fn feature_can_be_negotiated_if_enabled() {
    let call = "NEGOTIATE version=1 features=subscription_groups_v1 require_features=true";
    let cluster = subscribing(SubscriptionGroups::default()).await;
    let reply = Client::connect(&cluster, 0).await.call(call).await;
    assert!(reply.starts_with("OK") && reply.contains("subscription_groups_v1"), "{reply}");
    let today = with_topic(1, 1).await;
    let reply = Client::connect(&today, 0).await.call(call).await;
    assert!(reply.starts_with("ERROR: UNSUPPORTED_FEATURE"), "{reply}");
}

/// Three members share two topics. The first unsubscribes from `orders` while it is still releasing partitions. Returns
/// its next assignment and the transcript.
async fn unsubscribe_during_revocation(subscription_consistency: bool) -> (String, Vec<String>) {
    let cluster = subscribing(SubscriptionGroups { subscription_consistency, ..SubscriptionGroups::default() }).await;
    let mut one = ScriptedMember::new(&cluster, "one").await;
    one.subscribe("orders,clicks", "-").await;
    assert_eq!(one.subscribe("orders,clicks", "-").await, "clicks[0, 1, 2] orders[0, 1, 2]");
    // `__consumer_offsets` has the first id.
    let all = "2:0,2:1,2:2,3:0,3:1,3:2";
    for name in ["two", "three"] {
        ScriptedMember::new(&cluster, name).await.subscribe("orders,clicks", "-").await;
    }
    one.exchanges.clear();
    let kept = one.subscribe("orders,clicks", all).await;
    assert!(kept.contains("orders") && kept != "clicks[0, 1, 2] orders[0, 1, 2]", "{kept}");
    let reported = one.subscribe("clicks", all).await;
    (reported, one.exchanges)
}

#[tokio::test(start_paused = true)]
async fn topic_unsubscribed_during_a_revocation_is_not_assigned() {
    let (with, output) = unsubscribe_during_revocation(true).await;
    let (without, said_without) = unsubscribe_during_revocation(false).await;
    println!("with the rules:\n{}\n\nwithout the rules:\n{}", output.join("\n"), said_without.join("\n"));
    assert!(!with.contains("orders"), "{with}");
    assert!(without.contains("orders"), "{without}");
}

#[tokio::test(start_paused = true)]
async fn member_is_removed_after_the_revocation_timeout() {
    let cluster = subscribing(SubscriptionGroups::default()).await;
    let mut one = ScriptedMember::new(&cluster, "one").await;
    one.subscribe("orders", "-").await;
    one.subscribe("orders", "-").await;
    assert_eq!(one.subscribe("clicks", "2:0,2:1,2:2").await, "");
    for _ in 0..5 {
        cluster.advance(Duration::from_secs(6));
        assert_eq!(one.subscribe("clicks", "2:0,2:1,2:2").await, "", "the revocation timeout is 30 s");
    }
    cluster.advance(Duration::from_secs(1));
    assert_eq!(one.try_subscribe("topics=clicks owned=2:0").await, "ERROR: member_not_found member=one group=g");
    assert_eq!(cluster.subscription_group("g").unwrap().members.len(), 0);
}

#[tokio::test(start_paused = true)]
async fn slow_assignor_computes_one_assignment_at_a_time() {
    let settings = SubscriptionGroups { assignor_delay: Duration::from_secs(3), ..SubscriptionGroups::default() };
    let cluster = subscribing(settings).await;
    let (mut one, mut two) = (ScriptedMember::new(&cluster, "one").await, ScriptedMember::new(&cluster, "two").await);
    one.subscribe("orders", "-").await;
    cluster.advance(Duration::from_secs(2));
    two.subscribe("orders", "-").await;
    assert_eq!(one.subscribe("orders", "-").await, "");
    cluster.advance(Duration::from_secs(1));
    assert_eq!(one.subscribe("orders", "-").await, "orders[0, 1, 2]", "the computation started before the second join");
    cluster.advance(Duration::from_secs(3));
    assert_eq!(one.subscribe("orders", "2:0,2:1,2:2").await.matches(',').count(), 1);
    assert_eq!(two.subscribe("orders", "-").await, "", "the first member has not released them yet");
}

#[tokio::test(start_paused = true)]
async fn pattern_follows_created_and_deleted_topics() {
    let cluster = subscribing(SubscriptionGroups::default()).await;
    let mut one = ScriptedMember::new(&cluster, "one").await;
    // Subscribe to `orders` by name and to the pattern `clicks|new.*`.
    let wanted = "orders pattern=clicks%7Cnew.*";
    one.subscribe(wanted, "-").await;
    assert_eq!(one.subscribe(wanted, "-").await, "clicks[0, 1, 2] orders[0, 1, 2]");
    cluster.create_topic("news", 1).unwrap();
    cluster.create_topic("olds", 1).unwrap();
    let all = "2:0,2:1,2:2,3:0,3:1,3:2";
    one.subscribe(wanted, all).await;
    assert_eq!(one.subscribe(wanted, all).await, "clicks[0, 1, 2] news[0] orders[0, 1, 2]");
    cluster.delete_topic("orders").unwrap();
    assert_eq!(one.subscribe(wanted, &format!("{all},4:0")).await, "clicks[0, 1, 2] news[0]");
    cluster.create_topic("orders", 1).unwrap();
    assert_eq!(
        one.subscribe(wanted, &format!("{all},4:0")).await,
        "clicks[0, 1, 2] news[0]",
        "the old one is still owned"
    );
    assert_eq!(
        one.subscribe(wanted, "3:0,3:1,3:2,4:0").await,
        "clicks[0, 1, 2] news[0] orders[0]",
        "a recreated topic has a new id"
    );
}

#[tokio::test(start_paused = true)]
async fn groups_of_both_kinds_are_listed() {
    let cluster = subscribing(SubscriptionGroups::default()).await;
    let mut one = ScriptedMember::new(&cluster, "one").await;
    one.subscribe("orders", "-").await;
    one.client.call("JOIN_GROUP topic=orders group=classic member=m").await;
    assert_eq!(one.client.call("LIST_GROUPS").await, "OK count=2 groups=classic,g");
}

#[tokio::test(start_paused = true)]
async fn restart_keeps_members_in_a_cluster_but_only_offsets_if_standalone() {
    for (brokers, remembers) in [(1, false), (3, true)] {
        let options = Options { subscription_groups: Some(SubscriptionGroups::default()), ..piped(brokers) };
        let cluster = Cluster::start(options).await.unwrap();
        cluster.create_topic("orders", 1).unwrap();
        let coordinator = cluster.coordinator("g");
        let mut one = ScriptedMember::new(&cluster, "one").await;
        one.client = Client::connect(&cluster, coordinator).await;
        one.subscribe("orders", "-").await;
        assert_eq!(one.subscribe("orders", "-").await, "orders[0]");
        one.client.call(&format!("BATCH_COMMIT topic=orders group=g member=one generation={} P0:5", one.epoch)).await;

        cluster.kill_broker(coordinator).await.unwrap();
        cluster.advance(Duration::from_secs(60));
        assert_eq!(
            cluster.subscription_group("g").unwrap().members.len(),
            1,
            "a stopped coordinator expires no member"
        );
        cluster.restart_broker(coordinator).await.unwrap();
        one.client = Client::connect(&cluster, coordinator).await;
        let reply = one.try_subscribe("topics=orders owned=2:0").await;
        assert_eq!(reply.starts_with("{\"status\":\"OK\""), remembers, "{brokers} brokers: {reply}");
        assert_eq!(cluster.committed("g", "orders").into_iter().collect::<Vec<_>>(), [(0, 5)]);
    }
}

#[tokio::test(start_paused = true)]
async fn without_a_majority_no_member_joins_leaves_or_expires() {
    let options = Options { subscription_groups: Some(SubscriptionGroups::default()), ..piped(3) };
    let cluster = Cluster::start(options).await.unwrap();
    cluster.create_topic("orders", 1).unwrap();
    cluster.move_coordinator("g", 0).unwrap();
    let (mut one, mut two) = (ScriptedMember::new(&cluster, "one").await, ScriptedMember::new(&cluster, "two").await);
    one.subscribe("orders", "-").await;
    assert_eq!(one.subscribe("orders", "-").await, "orders[0]");
    for broker in [1, 2] {
        cluster.kill_broker(broker).await.unwrap();
    }
    let refused = "ERROR: register_group_failed reason=\"forward raft apply to leader: ";
    let joined = two.try_subscribe("topics=orders owned=-").await;
    assert!(joined.starts_with(refused), "{joined}");
    let left = one.client.call("UNSUBSCRIBE group=g member=one").await;
    assert!(left.starts_with(refused), "{left}");
    cluster.advance(Duration::from_secs(60));
    assert_eq!(one.subscribe("orders", "2:0").await, "orders[0]");
    assert_eq!(cluster.subscription_group("g").unwrap().members.len(), 1);
}
