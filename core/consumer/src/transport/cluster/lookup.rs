//! Asks the brokers which of them coordinates a group.
//!
//! A broker that is cut off from its peers keeps naming itself, and answers from its old state. A broker that names
//! another one needs no such doubt, because the other one redirects unless it agrees.

use std::collections::BTreeSet;

use cursus_wire::{Group, command::FindCoordinator};
use futures_util::{StreamExt, stream::FuturesUnordered};
use tokio::time::{Duration, timeout};

use super::quorum::{WITNESSES, ensure_discovered};
use crate::address::Address;
use crate::transport::dial::STANDALONE;
use crate::transport::{error::RequestError, pool::ConnectionPool};

/// How long to wait for a second opinion. The other brokers may be down, or out of this client's reach.
const SECOND_OPINION_TIMEOUT: Duration = Duration::from_secs(1);

impl ConnectionPool {
    pub(crate) async fn find_coordinator(&self, group: &Group) -> Result<Address, RequestError> {
        let request = FindCoordinator { group: group.clone() };
        let (found, source) = self.call_any(&request).await?;
        let is_standalone = found.id == STANDALONE;
        let named = self.routes().locate_coordinator(found, &source);
        if is_standalone {
            return Ok(named);
        }

        let opinion = timeout(SECOND_OPINION_TIMEOUT, Box::pin(self.second_opinion(&request, &source, &named))).await;
        Ok(opinion.ok().flatten().unwrap_or(named))
    }

    /// Returns the coordinator according to other brokers, if `source` may have named itself.
    async fn second_opinion(&self, request: &FindCoordinator, source: &Address, named: &Address) -> Option<Address> {
        ensure_discovered(self, source).await;
        let members = self.broker_list(|list| list.members());
        // A bootstrap address that no broker advertises may be another name of the one that was named.
        if source != named && members.contains(source) {
            return None;
        }

        // Without the admin permission, the members that were discovered may not include every bootstrap broker.
        let mut witnesses = self.broker_list(|list| list.ordered());
        witnesses.retain(|broker| broker != named && broker != source);
        witnesses.sort_by_key(|broker| !members.contains(broker));
        let mut answers = FuturesUnordered::new();
        for witness in witnesses.into_iter().take(WITNESSES) {
            answers.push(async move { (self.call(&witness, request, None).await, witness) });
        }

        let mut dissent = BTreeSet::new();
        while let Some((result, witness)) = answers.next().await {
            let Ok(found) = result else { continue };
            let coordinator = self.routes().locate_coordinator(found, &witness);
            if coordinator != witness && members.contains(&witness) {
                return Some(coordinator);
            }
            // Any other answer may be a broker's claim about itself, so it takes two.
            if coordinator != *named && !dissent.insert(coordinator.clone()) {
                return Some(coordinator);
            }
        }
        None
    }
}
