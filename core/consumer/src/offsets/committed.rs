//! Fetches the committed offsets of several partitions, together where the broker can, and otherwise one by one.

use std::collections::BTreeMap;

use cursus_wire::{BrokerError, command::FetchOffsets};
use futures_util::future::try_join_all;

use super::reset::CONCURRENCY;
use crate::protocol::Protocol;
use crate::transport::{Coordinator, RequestError, is_retryable};

/// The coordinator's answer for each partition. An error is permanent, or says that a transaction is committing the
/// partition's offset.
pub(crate) type Committed = BTreeMap<u32, Result<Option<u64>, BrokerError>>;

/// Whether a caller tells a committed 0 from no commit. A broker's list of offsets shows both as 0.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Zeros {
    /// Each 0 in the list costs a request of its own.
    Exact,
    /// A committed 0 may be returned as `None`.
    AsUncommitted,
}

/// Returns an answer for each partition of `request`. `fetch_one` asks for a single partition.
pub(super) async fn fetch_committed<F: Future<Output = Result<Option<u64>, RequestError>>>(
    protocol: &dyn Protocol,
    coordinator: &Coordinator,
    request: FetchOffsets,
    zeros: Zeros,
    fetch_one: impl Fn(u32) -> F,
) -> Result<Committed, RequestError> {
    let partitions = request.partitions.clone();
    let listed = match partitions.len() {
        0 | 1 => BTreeMap::new(),
        _ => protocol.list_committed(coordinator, request).await?,
    };

    let mut committed = Committed::new();
    let mut remaining = Vec::new();
    for partition in partitions {
        match listed.get(&partition) {
            Some(0) if zeros == Zeros::AsUncommitted => _ = committed.insert(partition, Ok(None)),
            Some(0) | None => remaining.push(partition),
            Some(&offset) => _ = committed.insert(partition, Ok(Some(offset))),
        }
    }

    // A quota may allow only some of the requests at a time. Starting again would then never finish, so the refused ones
    // are repeated for as long as any other succeeds.
    while !remaining.is_empty() {
        let chunk: Vec<_> = remaining.drain(..remaining.len().min(CONCURRENCY)).collect();
        let requests: Vec<_> = chunk.iter().map(|partition| answer(fetch_one(*partition))).collect();
        let answers = try_join_all(requests).await?;
        let has_progress = answers.iter().any(|answer| !answer.as_ref().is_err_and(BrokerError::is_throttled));
        for (partition, answer) in chunk.into_iter().zip(answers) {
            match answer {
                Err(error) if !has_progress => return Err(RequestError::Broker(error)),
                Err(error) if error.is_throttled() => remaining.push(partition),
                answer => _ = committed.insert(partition, answer),
            }
        }
    }
    Ok(committed)
}

/// Separates a refusal that concerns one partition from a failure after which the whole lookup is retried.
async fn answer(
    request: impl Future<Output = Result<Option<u64>, RequestError>>,
) -> Result<Result<Option<u64>, BrokerError>, RequestError> {
    match request.await {
        Err(RequestError::Broker(error))
            if error.is_throttled() || error.is_unstable_offset() || !is_retryable(&error.meaning()) =>
        {
            Ok(Err(error))
        }
        result => result.map(Ok),
    }
}
