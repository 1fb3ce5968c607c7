//! Finds a cluster's brokers, and checks that more than one of them is running. A lone broker has no Raft quorum, so it
//! answers from the state that it had at its last snapshot.

use std::collections::BTreeSet;
use std::pin::pin;

use cursus_wire::command::{FindCoordinator, List, ListCluster, Metadata};
use cursus_wire::{Group, Meaning, Request, Topic, reply};
use futures_util::{StreamExt, future::join_all, stream::FuturesUnordered};
use tokio::time::{Duration, sleep, timeout};

use crate::transport::dial::STANDALONE;
use crate::transport::error::{RequestError, is_retryable};
use crate::transport::pool::ConnectionPool;
use crate::{address::Address, sightings::Subject};

/// How many further brokers are asked at a time. One may be another name of the first broker, and one may be down.
pub(super) const WITNESSES: usize = 3;

/// How long to wait for the other witnesses once enough have responded.
const GRACE: Duration = Duration::from_millis(250);

/// How many made-up groups' coordinators are looked up if the brokers may not be listed.
const COORDINATOR_SAMPLES: usize = 16;

/// The same in a search for the Raft leader, which must miss no broker.
const LEADER_SAMPLES: usize = 128;

/// Lists all topics. In a cluster only the Raft leader answers LIST, so if the known brokers reject it, the remaining
/// brokers are discovered and LIST is tried again.
pub(crate) async fn list_topics(pool: &ConnectionPool) -> Result<reply::Topics, RequestError> {
    let mut result = pool.call_any(&List {}).await;
    if result.as_ref().is_err_and(|error| error.means(&Meaning::Unsupported)) {
        let source = match pool.call_any(&ListCluster {}).await {
            Ok((_, source)) => source,
            Err(error) if is_refusal(&error) => {
                let (_, source) = pool.call_any(&sample_request(0)).await?;
                source
            }
            Err(error) => return Err(error),
        };
        discover(pool, &source, LEADER_SAMPLES).await;
        result = pool.call_any(&List {}).await;
    }
    if result.as_ref().is_err_and(|error| error.means(&Meaning::Transient)) {
        pool.sightings().on_recovering();
    }
    result.map(|(topics, _)| topics)
}

/// Requests a topic's metadata from any broker, and records the evidence by which a denial is judged.
pub(crate) async fn describe_topic(
    pool: &ConnectionPool,
    topic: &Topic,
) -> Result<(reply::Metadata, Address), RequestError> {
    let result = pool.call_any(&Metadata { topic: topic.clone() }).await;
    match &result {
        Ok(_) => pool.sightings().on_seen(Subject::Topic(topic.clone())),
        Err(error) if error.means(&Meaning::TopicNotFound) && Box::pin(is_recovering(pool)).await => {
            pool.sightings().on_recovering();
        }
        Err(_) => {}
    }
    result
}

/// Whether the reachable brokers do not know their cluster yet, or the only reachable one has no quorum.
pub(crate) async fn is_recovering(pool: &ConnectionPool) -> bool {
    let request = sample_request(0);
    match pool.call_any(&request).await {
        Ok((found, _)) if found.id == STANDALONE => false,
        Ok((_, source)) => {
            !has_raft_leader(pool, &source).await && ask_witnesses(pool, &source, &request).await.is_err()
        }
        Err(error) => error.means(&Meaning::Transient),
    }
}

/// Remembers a cluster's brokers, so that the consumer can fail over if all of these `leaders` die.
pub(crate) async fn learn_cluster(pool: &ConnectionPool, source: &Address, leaders: BTreeSet<Address>) {
    if pool.broker_list(|list| list.is_discovered(&leaders)) {
        return;
    }
    if leaders.len() >= WITNESSES {
        pool.broker_list(|list| list.set_members(Some(leaders)));
    } else {
        discover(pool, source, COORDINATOR_SAMPLES).await;
    }
}

/// Asks `source` for the cluster's brokers, unless they are known.
pub(crate) async fn ensure_discovered(pool: &ConnectionPool, source: &Address) {
    if !pool.broker_list(|list| list.is_discovered(&BTreeSet::new())) {
        discover(pool, source, COORDINATOR_SAMPLES).await;
    }
}

/// Asks `source` for the cluster's brokers. A temporary failure leaves the known ones as they are.
async fn discover(pool: &ConnectionPool, source: &Address, samples: usize) {
    let advertised = match pool.call(source, &ListCluster {}, None).await {
        Ok(cluster) => Ok(cluster.brokers.iter().filter_map(|broker| broker.client_addr.parse().ok()).collect()),
        Err(error) if is_refusal(&error) => sample_coordinators(pool, source, samples).await,
        Err(error) => Err(error),
    };
    match advertised {
        Ok(advertised) => {
            let members = advertised.into_iter().map(|broker| pool.routes().locate(broker, source)).collect();
            pool.broker_list(|list| list.set_members(Some(members)));
        }
        Err(error) if is_refusal(&error) => pool.broker_list(|list| list.set_members(None)),
        Err(_) => {}
    }
}

/// Finds brokers without the admin permission. Groups are spread over the brokers, and a lookup creates no group.
async fn sample_coordinators(
    pool: &ConnectionPool,
    source: &Address,
    samples: usize,
) -> Result<Vec<Address>, RequestError> {
    let requests = Vec::from_iter((0..samples).map(sample_request));
    let results = join_all(requests.iter().map(|request| pool.call(source, request, None))).await;
    results.into_iter().map(|result| result.map(|found| Address::new(found.host, found.port))).collect()
}

fn sample_request(number: usize) -> FindCoordinator {
    FindCoordinator { group: Group::new(format!("{number}-broker-discovery")).expect("a valid group name") }
}

fn is_refusal(error: &RequestError) -> bool {
    matches!(error, RequestError::Broker(error) if !is_retryable(&error.meaning()))
}

/// A broker forwards LIST to the Raft leader, and reports a temporary error if there is none. The leader may reject the
/// forwarded command as unknown, which also shows that it runs.
async fn has_raft_leader(pool: &ConnectionPool, broker: &Address) -> bool {
    match pool.call(broker, &List {}, None).await {
        Ok(_) => true,
        Err(error) => error.means(&Meaning::Unsupported),
    }
}

/// Completes if `source` has a Raft leader once the other brokers have had time to answer. They may be running where this
/// client cannot reach them, and waiting for each one's timeout would outlast the caller's.
async fn raft_leader_after_silence(pool: &ConnectionPool, source: &Address) {
    sleep(pool.hedge_delay() + GRACE).await;
    if !has_raft_leader(pool, source).await {
        std::future::pending::<()>().await;
    }
}

/// Repeats a request that `source` has answered on other brokers of its cluster, and returns their replies. Fails unless
/// two different brokers have answered, `source` is in contact with a Raft leader, or the cluster has only one broker.
pub(crate) async fn ask_witnesses<R: Request>(
    pool: &ConnectionPool,
    source: &Address,
    request: &R,
) -> Result<Vec<(R::Reply, Address)>, RequestError> {
    let is_discovered = || pool.broker_list(|list| list.is_discovered(&BTreeSet::new()));
    ensure_discovered(pool, source).await;
    let members = pool.broker_list(|list| list.members());
    if members.len() < 2 && !is_discovered() && !has_raft_leader(pool, source).await {
        let reason = format!("waiting for {source} to list the cluster's brokers. Check that the others are running");
        pool.lone_broker.on_alone(&reason);
        return Err(RequestError::Unsent(reason));
    }

    // A bootstrap address that no broker advertises may be another name of a witness, so it does not count.
    let needed = members.len().min(2) - usize::from(members.contains(source));
    let ask = async |broker: Address| (pool.call(&broker, request, None).await, broker);
    let mut unasked = Vec::from_iter(members.into_iter().filter(|broker| broker != source)).into_iter();
    let mut pending = FuturesUnordered::new();
    for broker in unasked.by_ref().take(WITNESSES) {
        pending.push(ask(broker));
    }

    let mut replies = Vec::new();
    let mut failed = BTreeSet::new();
    let mut raft_leader = pin!(raft_leader_after_silence(pool, source));
    while replies.len() < needed {
        let next = tokio::select! {
            biased;
            next = pending.next() => next,
            () = &mut raft_leader => break,
        };
        match next {
            Some((Ok(reply), broker)) => replies.push((reply, broker)),
            Some((Err(_), broker)) => {
                failed.insert(broker.to_string());
                if let Some(next) = unasked.next() {
                    pending.push(ask(next));
                }
            }
            // The others may be running where this client cannot reach them, as with a tunnel to one broker.
            None if has_raft_leader(pool, source).await => break,
            None => {
                let names = Vec::from_iter(failed.into_iter().take(WITNESSES)).join(", ");
                let reason = format!(
                    "waiting for a second broker, because a lone one may have outdated topics and logs. Check that \
                     these are running and reachable: {names}"
                );
                pool.lone_broker.on_alone(&reason);
                // Brokers may have been added, removed or moved.
                discover(pool, source, COORDINATOR_SAMPLES).await;
                return Err(RequestError::Unsent(reason));
            }
        }
    }

    while let Ok(Some((result, broker))) = timeout(GRACE, pending.next()).await {
        if let Ok(reply) = result {
            replies.push((reply, broker));
        }
    }

    let has_recovered = pool.lone_broker.on_quorum();
    if !has_recovered {
        return Err(RequestError::Unsent("waiting for the brokers that have just returned to recover".to_owned()));
    }
    Ok(replies)
}
