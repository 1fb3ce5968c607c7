//! Resolves a pattern subscription against the cluster's topics.

use std::{collections::BTreeSet, sync::Arc};

use cursus_assignment::Pattern;
use cursus_wire::command::{List, ListCluster};
use cursus_wire::{Meaning, Topic, reply};
use tokio::time::{Instant, sleep};

use crate::context::{Context, Spawner};
use crate::transport::{ConnectionPool, RequestError, quorum};
use crate::{absence::Absence, sightings::Subject};
use crate::{address::Address, backoff::Backoff, health::Operation};

pub(crate) enum Response {
    Listed(Pattern, Result<reply::Topics, RequestError>),
    RetryDue,
}

pub(crate) struct PatternResolver {
    cx: Arc<Context>,
    spawner: Spawner<Response>,
    backoff: Backoff,
    is_listing: bool,
}

impl PatternResolver {
    pub(crate) fn new(cx: Arc<Context>, spawner: Spawner<Response>) -> Self {
        Self { backoff: cx.backoff(), cx, spawner, is_listing: false }
    }

    /// Starts to list the cluster's topics, if the subscription is a pattern and no listing is in flight.
    pub(crate) fn refresh(&mut self) {
        let Some((pattern, is_resolved)) = self.cx.delivery.subscription.pattern() else {
            return self.cx.health.cancelled(&Operation::Topics);
        };
        if !std::mem::replace(&mut self.is_listing, true) {
            let cx = Arc::clone(&self.cx);
            self.spawner.spawn(async move {
                let result = if cx.settings.stop_at_end() && !is_resolved {
                    list_for_job(&cx, &pattern).await
                } else {
                    list_topics(&cx.pool).await
                };
                Response::Listed(pattern, result)
            });
        }
    }

    /// Subscribes to the listed topics that match the pattern. The `existing` topics stay even if they are not listed,
    /// because a restarted broker does not know all topics yet.
    pub(crate) fn on_response(&mut self, response: Response, existing: Vec<Topic>) {
        let Response::Listed(requested, result) = response else { return self.refresh() };
        self.is_listing = false;
        let Some((pattern, is_resolved)) = self.cx.delivery.subscription.pattern() else { return };
        match result {
            _ if pattern != requested => self.refresh(),
            Ok(listed) => {
                self.cx.health.recovered(&Operation::Topics);
                self.backoff.reset();
                let listed = listed.topics.iter().filter_map(|name| Topic::new(name).ok());
                let mut topics: BTreeSet<_> = listed.chain(existing).collect();
                topics.retain(|topic| pattern.matches(topic.as_str()) && self.cx.settings.group_of(topic).is_ok());
                self.cx.delivery.subscription.resolve(&pattern, topics);
            }
            Err(error) => {
                self.cx.health.failed(Operation::Topics, &error.to_string());
                // Retry only until the pattern has been resolved once. After that, the next periodic refresh is soon
                // enough.
                if !is_resolved {
                    self.spawner.after(self.backoff.next(), Response::RetryDue);
                }
            }
        }
    }
}

/// Lists the topics until one matches, or until that counts as missing. A job without topics ends at once, and a
/// recovering broker lists none.
async fn list_for_job(cx: &Context, pattern: &Pattern) -> Result<reply::Topics, RequestError> {
    let (mut absence, mut backoff) = (Absence::of(Subject::MatchingTopic), cx.backoff());
    loop {
        let requested = Instant::now();
        let listed = list_topics(&cx.pool).await?;
        if listed.topics.iter().any(|topic| pattern.matches(topic)) {
            return Ok(listed);
        }
        if quorum::is_recovering(&cx.pool).await {
            cx.health.sightings.on_recovering();
        }
        if absence.on_denial(cx, requested) {
            tracing::warn!(
                target: "cursus_consumer::stalled",
                "the job has nothing to read, because no topic matches {:?}. Check the pattern and the permissions",
                pattern.as_str()
            );
            absence.leave_job_incomplete_if_restarted(cx);
            return Ok(listed);
        }
        sleep(absence.limit_delay(cx, backoff.next())).await;
    }
}

/// Lists all topics. In a cluster only the Raft leader answers LIST, so if the known brokers reject it, the remaining
/// brokers are discovered with LIST_CLUSTER and LIST is tried again.
pub(crate) async fn list_topics(pool: &ConnectionPool) -> Result<reply::Topics, RequestError> {
    match pool.call_any(&List {}).await {
        Err(RequestError::Broker(error)) if error.meaning() == Meaning::Unsupported => {}
        result => return result.map(|(topics, _)| topics),
    }
    let (cluster, source) = pool.call_any(&ListCluster {}).await?;
    let addresses = cluster.brokers.iter().filter_map(|broker| broker.client_addr.parse::<Address>().ok());
    let addresses: Vec<_> = addresses.map(|address| pool.routes().locate(address, &source)).collect();
    pool.add_brokers(&addresses);
    pool.call_any(&List {}).await.map(|(topics, _)| topics)
}
