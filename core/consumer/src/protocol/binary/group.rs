//! Coordinator requests that need more than one plain round trip in Wire v2.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use cursus_wire::binary::{MAX_COMMIT_PARTITIONS, MAX_OFFSET_PARTITIONS};
use cursus_wire::command::{BatchCommit, Commits, Fenced, FetchOffsets, Json, MultiTopicCommit, PartitionOffset};
use cursus_wire::reply::BatchCommitted;
use cursus_wire::{BrokerError, Group, Meaning, cooperative};

use crate::error::{Error, ErrorKind};
use crate::protocol::{fencing::Fencing, interface::CommitOutcome};
use crate::settings::cut;
use crate::transport::{Coordinator, Precondition, RequestError, is_retryable};

/// Fetches committed offsets in as many requests as the broker's limit requires, and leaves out those of a refused one.
pub(super) async fn list_committed(
    coordinator: &Coordinator,
    mut request: FetchOffsets,
    is_unsupported: &AtomicBool,
) -> Result<BTreeMap<u32, u64>, RequestError> {
    let mut offsets = BTreeMap::new();
    for chunk in std::mem::take(&mut request.partitions).chunks(MAX_OFFSET_PARTITIONS) {
        if is_unsupported.load(Ordering::Relaxed) {
            break;
        }
        request.partitions = chunk.to_vec();
        // A healthy coordinator may refuse a list, so only the single requests that follow report its failures.
        match coordinator.probe(&request).await {
            Ok(reply) => offsets.extend(reply.offsets),
            Err(RequestError::Broker(error)) if error.code == "missing_partition" => {
                is_unsupported.store(true, Ordering::Relaxed);
            }
            // A refusal may concern only one partition, but single requests would not get past a quota.
            Err(RequestError::Broker(error)) if !error.is_throttled() => {}
            Err(error) => return Err(error),
        }
    }
    Ok(offsets)
}

/// Commits in as many requests as the broker's limit requires. Each request is atomic, but the sequence is not.
pub(super) async fn commit(
    coordinator: &Coordinator,
    mut request: BatchCommit,
    fencing: &Fencing,
    precondition: &Arc<Precondition>,
) -> CommitOutcome {
    let mut count = 0;
    let is_cooperative = matches!(fencing, Fencing::Tokens(_));
    let limit = if is_cooperative { cooperative::MAX_COMMIT_PARTITIONS } else { MAX_COMMIT_PARTITIONS };
    for chunk in std::mem::take(&mut request.commits.0).chunks(limit) {
        request.commits = Commits(chunk.to_vec());
        match send(coordinator, request.clone(), fencing, Arc::clone(precondition)).await {
            Ok(reply) => count += reply.count.min(chunk.len()),
            Err(error) => {
                let may_be_stored = count > 0
                    || matches!(&error, RequestError::Broker(error) if may_follow_append(error, is_cooperative));
                return CommitOutcome { result: Err(error), may_be_stored };
            }
        }
    }
    CommitOutcome { result: Ok(BatchCommitted { count }), may_be_stored: false }
}

async fn send(
    coordinator: &Coordinator,
    request: BatchCommit,
    fencing: &Fencing,
    precondition: Arc<Precondition>,
) -> Result<BatchCommitted, RequestError> {
    let Fencing::Registration(registration_epoch) = *fencing else {
        let tokens = fencing.tokens(request.commits.0.iter().map(|(partition, _)| *partition));
        return coordinator.call_if(&Fenced(request, tokens), precondition).await;
    };

    let BatchCommit { topic, group, member, generation, commits } = request;
    let offsets = commits.0.into_iter().map(|(partition, offset)| PartitionOffset { partition, offset }).collect();
    let topic_offsets = Json([(topic.to_string(), offsets)].into());
    let request = MultiTopicCommit { group, member, generation, registration_epoch, topic_offsets };
    match coordinator.call_if(&request, precondition).await {
        Err(RequestError::Broker(error)) if is_bare_append_failure(&error) => {
            let reason = format!("consumer offset append failed: {error}");
            Err(RequestError::Broker(BrokerError::new("coordinator_error").with("reason", reason)))
        }
        result => result,
    }
}

/// Whether a multi-topic commit has failed in its append, as when the coordinator moves. The broker then omits the
/// `coordinator_error` that makes this failure retryable for other commits.
fn is_bare_append_failure(error: &BrokerError) -> bool {
    let has_bare_code = matches!(error.code.as_str(), "PARTITION_LEADER_FENCED" | "broker_error");
    // A follower's own code passes through too, with the offset of the record that it did not replicate.
    let is_from_follower = error.field("offset").is_some();
    (has_bare_code || is_from_follower) && error.meaning() == Meaning::Permanent
}

/// Whether a commit that failed with this error may have been stored anyway. The broker appends a commit to a
/// replicated log, and reports a failed append under the retryable code of its cause. So a retryable error counts as
/// possibly stored, except for the few that are known to occur before the append.
fn may_follow_append(error: &BrokerError, is_cooperative: bool) -> bool {
    match error.code.as_str() {
        "coordinator_error" | "request_timeout" => error.is_undecided(),
        "consumer_metadata_recovering" => is_cooperative,
        "find_coordinator_failed"
        | "principal_quota_exceeded"
        | "topic_lifecycle_pending"
        | "unstable_offset_commit" => false,
        _ => error.meaning() == Meaning::Transient,
    }
}

/// Fails if an empty assignment is due to having joined a multi-topic group as a single-topic member. Such a group
/// accepts the join and assigns partitions to the member, but reports an empty assignment, so the member would hold
/// those partitions without reading them.
pub(super) async fn reject_multi_topic_group(
    coordinator: &Coordinator,
    group: &Group,
) -> Result<Result<(), Error>, RequestError> {
    let topics = match coordinator.status().await {
        // The broker refuses to describe the group. That must not fail a member that simply has no partitions, so find
        // out the group's kind with another request.
        Err(RequestError::Broker(error)) if !is_retryable(&error.meaning()) => {
            if !coordinator.is_multi_topic().await? {
                return Ok(Ok(()));
            }
            String::new()
        }
        Err(error) => return Err(error),
        Ok(status) => {
            let assigns_nothing = status.members.iter().all(|member| member.assignments.is_empty());
            if status.topics.is_empty() || !assigns_nothing {
                return Ok(Ok(()));
            }
            format!(" (of {:?})", cut(&status.topics.join(", ")))
        }
    };

    let message = format!(
        "group {:?} is a multi-topic group{topics}, but this consumer joined it as a single-topic group: restart the consumer, so that it detects the group's type again",
        group.as_str()
    );
    Ok(Err(Error::new(ErrorKind::Unsupported, message)))
}
