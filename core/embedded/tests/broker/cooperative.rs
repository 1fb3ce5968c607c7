//! Cooperative groups: grants, revocations and tokens.

use std::collections::BTreeSet;
use std::time::Duration;

use cursus_embedded::{Cluster, GroupMetadata, Options, WriteOutcome, WriterError};
use cursus_net::{Randomness, SplitMix};
use cursus_wire::TextReply;
use cursus_wire::binary::frame::Status;
use cursus_wire::cooperative::{Acknowledgement, Grant, Token, decode, encode};
use cursus_wire::reply::Grants;

use crate::client::{Client, field, piped, start, start_with, wait_until};
use crate::transactions::open;

const JOIN: &str = "JOIN_GROUP protocol=cooperative topic=t group=g";
const FENCED: &str = "cooperative_fenced";
const UNAVAILABLE: &str = "coordinator_not_available";
const REQUIRED: &str = "cooperative_protocol_required";
const INVALID: &str = "invalid_cooperative_payload";

async fn enabled(options: Options) -> (Cluster, Client) {
    let mut config = options;
    config.cooperative_groups = true;
    let cluster = start_with(config).await;
    let client = Client::connect(&cluster, 0).await;
    (cluster, client)
}

fn line(
    command: &str,
    Grants { member, registration_epoch, session, .. }: &Grants,
    revoked: &[Acknowledgement],
) -> String {
    let session = format!("member={member} registration_epoch={registration_epoch} session={session}");
    format!("{command} protocol=cooperative topic=t group=g {session} revoked={}", encode(revoked))
}

fn revoked(member: &Grants) -> Vec<Acknowledgement> {
    member.grants.iter().filter_map(Grant::acknowledgement).collect()
}

fn tokens(member: &Grants) -> Vec<Token> {
    member.grants.iter().map(|grant| member.token(grant)).collect()
}

/// Each grant's partition and epoch.
fn epochs(member: &Grants) -> Vec<(u32, u64)> {
    member.grants.iter().map(|grant| (grant.partition.partition, grant.epoch)).collect()
}

fn with_token(command: &str, token: &Token, offset: u64) -> String {
    let (member, number) = (&token.grant.member, token.grant.partition.partition);
    format!("{command} topic=t group=g member={member} partition={number} offset={offset} ownership={}", encode(token))
}

fn metadata(member: &str, ownership: Option<&str>) -> GroupMetadata {
    GroupMetadata {
        group: "g".to_owned(),
        topic: "t".to_owned(),
        member: member.to_owned(),
        generation: 2,
        ownership: ownership.map(str::to_owned),
    }
}

impl Client {
    async fn grants(&mut self, line: &str) -> Grants {
        Grants::from_text(&self.ok(line).await).unwrap()
    }

    async fn enter(&mut self, member: &str) -> Grants {
        self.grants(&format!("{JOIN} member={member}")).await
    }

    async fn heartbeat(&mut self, member: &Grants) -> Grants {
        self.grants(&line("HEARTBEAT", member, &[])).await
    }

    async fn acknowledge(&mut self, member: &Grants) -> Grants {
        self.grants(&line("HEARTBEAT", member, &revoked(member))).await
    }

    /// Joins `a` and `b`. Partitions 3 to 5 are then being revoked from `a`.
    async fn begin_handover(&mut self) -> (Grants, Grants) {
        let (a, b) = (self.enter("a").await, self.enter("b").await);
        (self.heartbeat(&a).await, b)
    }

    async fn assert_rejected(&mut self, token: &Token, code: &str) {
        for command in ["CONSUME", "STREAM", "COMMIT_OFFSET"] {
            assert_eq!(self.code(&with_token(command, token, 9)).await, code, "{command}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_feature_is_opt_in_and_needs_wire_v2() {
    let (_cluster, mut client) = start(1).await;
    assert!(!client.ok("HELP").await.contains("features="));
    assert_eq!(client.code(&format!("{JOIN} member=a")).await, "cooperative_not_enabled");
    let (_cluster, mut client) = enabled(piped(1)).await;
    assert!(
        client.ok("HELP").await.ends_with(" features=consumer_cooperative_v1,consumer_cooperative_partition_growth")
    );
    let config = Options { cooperative_groups: true, ..crate::v1::client::piped(1) };
    assert!(Cluster::start(config).await.unwrap_err().to_string().contains("use wire_version 2"));
}

#[tokio::test(start_paused = true)]
async fn a_partition_moves_only_after_its_release_even_across_a_restart_or_failover() {
    for brokers in [1, 3] {
        let (cluster, mut client) = enabled(piped(brokers)).await;
        let (a, b) = client.begin_handover().await;
        assert_eq!((a.session, b.session, a.grants.len(), revoked(&a).len()), (2, 3, 6, 3));
        let again = client.ok(&format!("{JOIN} member=b")).await;
        let again: serde_json::Value = decode("cooperative", field(&again, "cooperative")).unwrap();
        assert_eq!(
            again,
            serde_json::json!({ "registration_epoch": 1, "revision": 3, "member": "b", "session": 3, "grants": null })
        );
        client.ok(&with_token("COMMIT_OFFSET", &tokens(&a)[3], 4)).await;

        cluster.kill_broker(0).await.unwrap();
        wait_until(&cluster, "the failover", |cluster| brokers == 1 || cluster.coordinator("g") != 0).await;
        cluster.restart_broker(0).await.unwrap();
        let mut client = Client::connect(&cluster, cluster.coordinator("g")).await;
        assert_eq!(client.heartbeat(&a).await, a);
        let kept = client.acknowledge(&a).await;
        assert_eq!(kept.grants, a.grants[..3]);
        assert_eq!(epochs(&client.heartbeat(&b).await), [(3, 4), (4, 4), (5, 4)]);
        assert_eq!(client.acknowledge(&a).await, kept, "a repeated acknowledgement changes nothing");
        client.assert_rejected(&tokens(&a)[3], FENCED).await;
        let view = cluster.group("g").unwrap();
        assert_eq!(
            (view.generation, &view.members["b"], cluster.committed("g", "t")),
            (4, &vec![3, 4, 5], [(3, 4)].into())
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_revocation_is_never_withdrawn() {
    let (_cluster, mut client) = enabled(piped(1)).await;
    let (a, b) = client.begin_handover().await;
    assert_eq!(client.grants(&line("LEAVE_GROUP", &b, &[])).await.session, 0);
    assert_eq!(client.heartbeat(&a).await.grants, a.grants);
    let returned = client.acknowledge(&a).await;
    assert_eq!(epochs(&returned), [(0, 2), (1, 2), (2, 2), (3, 5), (4, 5), (5, 5)]);
    assert_eq!(client.acknowledge(&a).await, returned);
    client.assert_rejected(&tokens(&a)[3], FENCED).await;
}

#[tokio::test(start_paused = true)]
async fn expiry_and_truncation_fence_the_session_and_its_tokens() {
    let (cluster, mut client) = enabled(piped(1)).await;
    let (a, mut b) = client.begin_handover().await;
    for _ in 0..2 {
        cluster.advance(Duration::from_secs(8));
        b = client.heartbeat(&b).await;
    }
    assert_eq!((b.grants.len(), client.enter("a").await.session), (6, 5));
    for old in [a, b] {
        for command in ["HEARTBEAT", "LEAVE_GROUP"] {
            assert_eq!(client.code(&line(command, &old, &[])).await, FENCED);
        }
        client.assert_rejected(&tokens(&old)[0], FENCED).await;
        cluster.truncate_topic("t").unwrap();
        assert!(client.enter("b").await.grants[0].partition.lifecycle_epoch > 1);
    }
}

#[tokio::test(start_paused = true)]
async fn one_impossible_acknowledgement_rejects_the_whole_list() {
    let (_cluster, mut client) = enabled(piped(1)).await;
    let (a, b) = client.begin_handover().await;
    let valid = revoked(&a);
    for (index, grant_epoch, revoke_revision) in [(0, 2, 3), (1, 0, 3), (1, 3, 3), (1, 2, 4)] {
        let list = [valid[0].clone(), Acknowledgement { grant_epoch, revoke_revision, ..valid[index].clone() }];
        assert_eq!(client.code(&line("HEARTBEAT", &a, &list)).await, "coordinator_error");
    }
    assert_eq!(client.grants(&line("HEARTBEAT", &b, &valid)).await, b, "only the owner can release");
    assert_eq!(client.heartbeat(&a).await, a);
}

#[tokio::test(start_paused = true)]
async fn a_batch_commit_needs_a_valid_token_for_each_of_at_most_64_offsets() {
    let (cluster, mut client) = enabled(piped(1)).await;
    cluster.create_topic("t", 65).unwrap();
    let all = tokens(&client.enter("a").await);
    let commit = |count, tokens: &[Token]| {
        let pairs = Vec::from_iter((0..count).map(|number| format!("P{number}:8"))).join(",");
        format!("BATCH_COMMIT topic=t group=g member=a offsets={pairs} ownerships={}", encode(tokens))
    };
    type Edit = fn(&mut Token);
    let edits: [(Edit, _); 6] = [
        (|token| token.registration_epoch = 9, INVALID),
        (|token| token.grant.session = 9, INVALID),
        (|token| token.grant.epoch = 9, FENCED),
        (|token| token.grant.member.push('x'), FENCED),
        (|token| token.grant.partition.partition = 9, FENCED),
        (|token| token.grant.partition.lifecycle_epoch = 9, FENCED),
    ];
    for (edit, code) in edits {
        let mut pair = all[..2].to_vec();
        edit(&mut pair[1]);
        assert_eq!(client.code(&commit(2, &pair)).await, code);
    }
    for (offsets, tokens) in [(65, 65), (2, 1), (1, 0)] {
        assert_eq!(client.code(&commit(offsets, &all[..tokens])).await, INVALID);
    }
    assert!(cluster.committed("g", "t").is_empty());
    assert_eq!(client.ok(&commit(64, &all[..64])).await, "OK batched=64");
}

#[tokio::test(start_paused = true)]
async fn conversion_needs_an_empty_group_keeps_offsets_and_is_permanent() {
    let (cluster, mut client) = enabled(piped(1)).await;
    let classic = client.join("g", "m").await;
    client.ok(&format!("BATCH_COMMIT {classic} offsets=P0:7")).await;
    assert_eq!(client.code(&format!("{JOIN} member=a")).await, REQUIRED);
    client.ok(&format!("LEAVE_GROUP {classic}")).await;
    let a = client.enter("a").await;
    assert_eq!(a.session, 4);
    for (requested, first) in [(0, 7), (9, 9)] {
        let fetch = with_token("CONSUME", &tokens(&a)[0], requested);
        assert_eq!(Client::connect(&cluster, 0).await.send(&fetch).await.offsets().await[0], first);
    }
    for command in ["CONSUME", "COMMIT_OFFSET", "BATCH_COMMIT", "HEARTBEAT", "SYNC_GROUP", "LEAVE_GROUP"] {
        assert_eq!(client.code(&format!("{command} {classic} partition=0 offset=8 offsets=P0:8")).await, REQUIRED);
    }
    let mut stream = Client::connect(&cluster, 0).await;
    let (_, end) = stream.send(&format!("STREAM {classic} partition=0")).await.frame().await.unwrap().unwrap();
    assert_eq!(end, "STREAM_CONTROL type=CLOSE reason=error offset=7");
    client.ok(&line("LEAVE_GROUP", &a, &[])).await;
    assert_eq!(client.code("JOIN_GROUP topic=t group=g member=m").await, REQUIRED);
}

#[tokio::test(start_paused = true)]
async fn retained_grants_work_while_a_release_is_being_stored() {
    let (cluster, mut client) = enabled(Options { rebalance_lag: Duration::from_secs(1), ..piped(3) }).await;
    let ((a, b), mut other) = (client.begin_handover().await, Client::connect(&cluster, 0).await);
    cluster.clear_requests();
    other.send(&line("HEARTBEAT", &a, &revoked(&a))).await;
    wait_until(&cluster, "the release", |cluster| !cluster.requests().is_empty()).await;
    client.ok(&with_token("COMMIT_OFFSET", &tokens(&a)[0], 9)).await;
    assert_eq!(client.send(&with_token("CONSUME", &tokens(&a)[0], 0)).await.offsets().await, [9]);
    client.assert_rejected(&tokens(&a)[3], "coordinator_not_available").await;
    assert_eq!(client.code(&line("HEARTBEAT", &b, &[])).await, "coordinator_not_available");
    other.frame().await.unwrap();
    client.assert_rejected(&tokens(&a)[3], FENCED).await;
}

#[tokio::test(start_paused = true)]
async fn a_prepared_transaction_delays_only_the_grant_of_its_partition() {
    let (cluster, mut client) = enabled(piped(3)).await;
    let (a, b) = client.begin_handover().await;
    let (mut writer, ownership) =
        (open(&cluster, 1).await.with_timeout(Duration::from_millis(100)), encode(&tokens(&a)));
    writer.send_offsets(&metadata("a", Some(&ownership)), [(3, 7)]).await.unwrap();
    cluster.kill_broker(1).await.unwrap();
    assert!(matches!(writer.commit().await, Err(WriterError::OutcomeUnknown { .. })));
    client.acknowledge(&a).await;
    assert_eq!(epochs(&client.heartbeat(&b).await), [(4, 4), (5, 4)]);
    wait_until(&cluster, "the commit", |cluster| cluster.committed("g", "t") == [(3, 7)].into()).await;
    assert_eq!(epochs(&client.heartbeat(&b).await), [(3, 5), (4, 4), (5, 4)]);
    writer.commit().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_transaction_needs_tokens_that_are_valid_until_its_commit() {
    let (cluster, mut client) = enabled(piped(1)).await;
    let ((a, _), mut writer) = (client.begin_handover().await, open(&cluster, 0).await);
    for (ownership, problem) in
        [(None, REQUIRED), (Some("?"), "malformed"), (Some(&encode(&tokens(&a)[..3])), "partition 3")]
    {
        let error = writer.send_offsets(&metadata("a", ownership), [(3, 7)]).await.unwrap_err();
        assert!(error.to_string().contains(problem), "{error}");
    }
    writer.send_offsets(&metadata("a", Some(&encode(&tokens(&a)))), [(3, 7)]).await.unwrap();
    client.acknowledge(&a).await;
    assert!(writer.commit().await.unwrap_err().to_string().contains(FENCED));
    writer.abort().await.unwrap();
    assert!(cluster.committed("g", "t").is_empty());
}

#[tokio::test(start_paused = true)]
async fn under_churn_only_the_owner_ends_a_grant_and_none_returns() {
    let (cluster, mut client) = enabled(piped(1)).await;
    cluster.create_topic("t", 17).unwrap();
    let (random, mut members, mut ended) = (SplitMix::seeded(1), Vec::<Grants>::new(), BTreeSet::new());
    for _ in 0..200 {
        let name = format!("m{}", random.below(6));
        let before: Vec<_> = members.iter().flat_map(tokens).collect();
        match members.iter().position(|found| found.member == name) {
            None => members.push(client.enter(&name).await),
            Some(index) if random.below(3) == 0 => {
                _ = client.ok(&line("LEAVE_GROUP", &members.remove(index), &[])).await;
            }
            Some(index) => _ = client.acknowledge(&members[index]).await,
        }
        for member in &mut members {
            *member = client.heartbeat(member).await;
        }
        let after: BTreeSet<_> = members.iter().flat_map(tokens).collect();
        assert!(members.is_empty() || after.iter().map(|token| token.grant.partition.partition).eq(0..17));
        for token in before.into_iter().filter(|token| !after.contains(token)) {
            assert_eq!(token.grant.member, name);
            ended.insert(token);
        }
        assert!(ended.is_disjoint(&after));
    }
    for member in &members {
        client.acknowledge(member).await;
    }
    let share = 17 / members.len();
    assert!(cluster.group("g").unwrap().members.values().all(|owned| (share..=share + 1).contains(&owned.len())));
}

/// A BATCH_COMMIT by `a` of one offset for each token's partition.
fn commit_all(tokens: &[Token], offset: u64) -> String {
    let pairs = Vec::from_iter(tokens.iter().map(|token| format!("P{}:{offset}", token.grant.partition.partition)));
    format!("BATCH_COMMIT topic=t group=g member=a offsets={} ownerships={}", pairs.join(","), encode(tokens))
}

#[tokio::test(start_paused = true)]
async fn a_batch_commit_may_include_revoked_partitions_until_their_release() {
    let (cluster, mut client) = enabled(piped(1)).await;
    let (a, _) = client.begin_handover().await;
    let (all, stored) = (tokens(&a), || Vec::from_iter(cluster.committed("g", "t").into_values()));
    for _ in 0..2 {
        assert_eq!(client.ok(&commit_all(&all, 2)).await, "OK batched=6");
    }
    let kept = tokens(&client.acknowledge(&a).await);
    assert_eq!(client.code(&commit_all(&all, 5)).await, FENCED);
    assert_eq!(stored(), [2; 6]);
    client.ok(&commit_all(&kept, 5)).await;
    assert_eq!(stored(), [5, 5, 5, 2, 2, 2]);
}

#[tokio::test(start_paused = true)]
async fn a_batch_commit_rejects_a_repeated_partition_or_a_token_of_another_topic() {
    let (cluster, mut client) = enabled(piped(1)).await;
    let mut all = tokens(&client.enter("a").await);
    assert_eq!(client.code(&commit_all(&[all[2].clone(), all[2].clone()], 1)).await, INVALID);
    all[5].grant.partition.topic = "u".to_owned();
    assert_eq!(client.code(&commit_all(&all, 1)).await, FENCED);
    assert!(cluster.committed("g", "t").is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_member_that_leaves_and_returns_cannot_use_its_old_session() {
    let (_cluster, mut client) = enabled(piped(1)).await;
    let old = client.enter("a").await;
    client.ok(&line("LEAVE_GROUP", &old, &[])).await;
    let new = client.enter("a").await;
    assert!(new.session > old.session);
    let other_registration = Grants { registration_epoch: new.registration_epoch + 1, ..new.clone() };
    for stale in [old, other_registration] {
        for command in ["HEARTBEAT", "LEAVE_GROUP"] {
            assert_eq!(client.code(&line(command, &stale, &[])).await, FENCED);
        }
        client.assert_rejected(&tokens(&stale)[0], FENCED).await;
    }
    client.ok(&commit_all(&tokens(&new), 1)).await;
}

#[tokio::test(start_paused = true)]
async fn a_repeated_release_is_not_confirmed_before_the_first_is_stored() {
    let (cluster, mut client) = enabled(Options { rebalance_lag: Duration::from_secs(1), ..piped(3) }).await;
    let ((a, b), mut other) = (client.begin_handover().await, Client::connect(&cluster, 0).await);
    let release = line("HEARTBEAT", &a, &revoked(&a));
    cluster.clear_requests();
    other.send(&release).await;
    wait_until(&cluster, "the release", |cluster| !cluster.requests().is_empty()).await;
    assert_eq!(client.code(&release).await, "coordinator_not_available");
    assert_eq!(client.code(&line("HEARTBEAT", &Grants { session: 9, ..a }, &[])).await, FENCED);
    assert!(cluster.group("g").unwrap().members["b"].is_empty());
    other.frame().await.unwrap();
    assert_eq!(epochs(&client.heartbeat(&b).await), [(3, 4), (4, 4), (5, 4)]);
}

#[tokio::test(start_paused = true)]
async fn a_fetch_with_a_token_reads_ahead_without_committing() {
    let (cluster, mut client) = enabled(piped(1)).await;
    let token = tokens(&client.enter("a").await).remove(0);
    client.ok(&with_token("COMMIT_OFFSET", &token, 3)).await;
    let fetch = |offset| format!("{} batch=2 isolation=read_committed", with_token("CONSUME", &token, offset));
    assert!(client.send(&fetch(50)).await.offsets().await.is_empty());
    for expected in [[5, 6], [7, 8]] {
        assert_eq!(client.send(&fetch(5)).await.offsets().await, expected);
    }
    assert_eq!(cluster.committed("g", "t"), [(0, 3)].into());
}

#[tokio::test(start_paused = true)]
async fn a_prepared_transaction_blocks_fetches_and_whole_batches_with_its_partition() {
    let (cluster, mut client) = enabled(piped(3)).await;
    let all = tokens(&client.enter("a").await);
    let mut writer = open(&cluster, 1).await.with_timeout(Duration::from_millis(100));
    writer.send_offsets(&metadata("a", Some(&encode(&all))), [(0, 7)]).await.unwrap();
    cluster.kill_broker(1).await.unwrap();
    assert!(matches!(writer.commit().await, Err(WriterError::OutcomeUnknown { .. })));
    for request in [with_token("CONSUME", &all[0], 8), commit_all(&all, 8)] {
        assert_eq!(client.code(&request).await, "unstable_offset_commit");
    }
    assert!(cluster.committed("g", "t").is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_fetch_with_a_token_is_retryable_while_the_coordinator_is_down() {
    let (cluster, mut client) = enabled(piped(3)).await;
    let a = client.enter("a").await;
    cluster.move_coordinator("g", 1).unwrap();
    cluster.kill_broker(1).await.unwrap();
    let error = client.send(&with_token("CONSUME", &tokens(&a)[0], 0)).await.error().await;
    assert_eq!((&*error.code, error.retryable), ("coordinator_not_available", Some(true)));
}

#[tokio::test(start_paused = true)]
async fn without_a_quorum_commits_and_joins_are_retryable_and_change_nothing() {
    let (cluster, mut client) = enabled(piped(3)).await;
    let a = client.enter("a").await;
    let before = cluster.group("g");
    for broker in [1, 2] {
        cluster.kill_broker(broker).await.unwrap();
    }
    for request in [commit_all(&tokens(&a), 1), format!("{JOIN} member=b")] {
        let error = client.send(&request).await.error().await;
        assert_eq!((&*error.code, error.retryable), ("coordinator_not_available", Some(true)));
    }
    assert_eq!(cluster.group("g"), before);
    assert!(cluster.committed("g", "t").is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_cooperative_group_cannot_be_registered_again() {
    let (_cluster, mut client) = enabled(piped(1)).await;
    client.enter("a").await;
    let error = client.send("REGISTER_GROUP topic=t group=g").await.error().await;
    assert!(error.code == REQUIRED || error.field("reason").is_some_and(|reason| reason.contains(REQUIRED)));
}

#[tokio::test(start_paused = true)]
async fn a_live_member_keeps_its_grants_while_the_expiry_of_another_is_being_stored() {
    for fails in [false, true] {
        let (cluster, mut client) = enabled(Options { rebalance_lag: Duration::from_secs(4), ..piped(3) }).await;
        let (a, b) = client.begin_handover().await;
        let (a, b) = (client.acknowledge(&a).await, client.heartbeat(&b).await);
        if fails {
            cluster.fail_membership_write("g", WriteOutcome::Stored).unwrap();
        }
        let (heartbeat, before) = (line("HEARTBEAT", &a, &[]), cluster.group("g"));
        for _ in 0..40 {
            cluster.advance(Duration::from_millis(500));
            if client.send(&heartbeat).await.frame().await.unwrap().unwrap().0.status != Status::Ok {
                break;
            }
        }
        assert_eq!(client.code(&heartbeat).await, UNAVAILABLE);
        assert_eq!(client.code(&line("HEARTBEAT", &Grants { session: 9, ..a.clone() }, &[])).await, FENCED);
        assert_eq!(client.code(&line("HEARTBEAT", &b, &[])).await, UNAVAILABLE, "too late to prevent the expiry");
        client.ok(&with_token("COMMIT_OFFSET", &tokens(&a)[0], 9)).await;
        client.assert_rejected(&tokens(&b)[0], UNAVAILABLE).await;
        assert_eq!(cluster.group("g"), before);

        cluster.advance(Duration::from_secs(4));
        if fails {
            client.assert_rejected(&tokens(&a)[0], UNAVAILABLE).await;
            cluster.move_coordinator("g", 0).unwrap();
        }
        assert_eq!(client.heartbeat(&a).await.grants.len(), 6);
        client.assert_rejected(&tokens(&b)[0], FENCED).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_failed_write_blocks_the_group_until_a_restart_reveals_its_outcome() {
    for (outcome, members) in [(WriteOutcome::Lost, 1), (WriteOutcome::Stored, 2)] {
        let (cluster, mut client) = enabled(piped(1)).await;
        let (a, before) = (client.enter("a").await, cluster.group("g"));
        cluster.fail_membership_write("g", outcome).unwrap();
        assert_eq!(client.heartbeat(&a).await, a, "a heartbeat that changes nothing writes nothing");
        assert_eq!(client.code(&format!("{JOIN} member=b")).await, "coordinator_error");
        for request in [format!("{JOIN} member=c"), line("HEARTBEAT", &a, &[]), line("LEAVE_GROUP", &a, &[])] {
            assert_eq!(client.code(&request).await, UNAVAILABLE);
        }
        client.assert_rejected(&tokens(&a)[0], UNAVAILABLE).await;
        cluster.advance(Duration::from_secs(60));
        assert_eq!(cluster.group("g"), before, "no member expires meanwhile");

        cluster.kill_broker(0).await.unwrap();
        cluster.restart_broker(0).await.unwrap();
        let mut client = Client::connect(&cluster, 0).await;
        assert_eq!(cluster.group("g").unwrap().members.len(), members);
        let a = client.heartbeat(&a).await;
        client.ok(&with_token("COMMIT_OFFSET", &tokens(&a)[0], 1)).await;
        assert_eq!(client.enter("b").await.session, 3);
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_fault_needs_an_existing_group_and_can_be_cleared() {
    let (cluster, mut client) = enabled(piped(1)).await;
    assert_eq!(cluster.fail_membership_write("g", WriteOutcome::Lost).unwrap_err().kind(), "no_group");
    client.enter("a").await;
    cluster.fail_membership_write("g", WriteOutcome::Lost).unwrap();
    cluster.clear_faults();
    assert_eq!(client.enter("b").await.session, 3);
}

#[tokio::test(start_paused = true)]
async fn a_lost_write_is_reported_even_if_the_replay_precedes_the_reply() {
    let (cluster, mut client) = enabled(Options { rebalance_lag: Duration::from_secs(1), ..piped(3) }).await;
    client.enter("a").await;
    cluster.fail_membership_write("g", WriteOutcome::Lost).unwrap();
    cluster.clear_requests();
    client.send(&format!("{JOIN} member=b")).await;
    wait_until(&cluster, "the join", |cluster| !cluster.requests().is_empty()).await;
    cluster.advance(Duration::from_secs(1));
    cluster.move_coordinator("g", 0).unwrap();
    assert_eq!(client.error().await.code, "coordinator_error");
}

#[tokio::test(start_paused = true)]
async fn a_member_that_is_expired_after_a_failed_write_does_not_return_with_the_replay() {
    let (cluster, mut client) = enabled(piped(1)).await;
    client.enter("a").await;
    cluster.fail_membership_write("g", WriteOutcome::Stored).unwrap();
    assert_eq!(client.code(&format!("{JOIN} member=b")).await, "coordinator_error");
    cluster.expire_member("g", "a").unwrap();
    assert_eq!(client.code(&format!("{JOIN} member=b")).await, UNAVAILABLE);
    cluster.move_coordinator("g", 0).unwrap();
    assert_eq!(cluster.group("g").unwrap().members, [("b".to_owned(), Vec::from_iter(0..6))].into());
}
