//! Questions: to one broker, and to any of them.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use cursus_wire::command::{List, ListCluster};
use cursus_wire::{Meaning, Request, reply};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::time::Instant;

use super::address::Address;
use super::call::{CallError, Conditions, Still, first_answer};
use super::codec::UNSUPPORTED_COMMAND;
use super::links::{Links, Purpose};

/// How long one broker may take to answer a question that any broker can answer before the next is asked too.
const HEDGE: Duration = Duration::from_millis(500);

impl Links {
    /// Asks for the topics that there are. In a cluster only the broker that leads it tells them, and that one may be a stranger yet.
    pub(crate) async fn topics(&self) -> Result<reply::Topics, CallError> {
        match self.ask_any(&List {}).await {
            Err(CallError::Refused(error)) if error.meaning() == Meaning::Unsupported => {}
            result => return result.map(|(topics, _)| topics),
        }
        let (cluster, speaker) = self.ask_any(&ListCluster {}).await?;
        let addresses = cluster.brokers.iter().filter_map(|broker| broker.client_addr.parse::<Address>().ok());
        let addresses: Vec<_> = addresses.map(|address| address.seen_from(&speaker)).collect();
        self.learn(&addresses);
        self.ask_any(&List {}).await.map(|(topics, _)| topics)
    }

    /// Asks a broker what may be asked twice. Where the link stays silent it is asked over a fresh one too, which serves whoever comes
    /// then; the first answer counts.
    pub(crate) async fn ask<R: Request>(
        &self,
        address: &Address,
        request: &R,
        still: Option<&Arc<Still>>,
    ) -> Result<R::Reply, CallError> {
        let (link, time) = (self.control(address, Purpose::Questions), self.request_timeout());
        let conditions = || Conditions { still: still.cloned(), ..Conditions::default() };
        let (asked, mut first) = (Instant::now(), pin!(link.call_within(request, time, conditions())));
        tokio::select! {
            biased;
            result = &mut first => return result,
            () = link.silence(asked, self.soon()) => {}
        }
        let other = self.control(address, Purpose::Questions);
        first_answer(first, pin!(other.call_within(request, time, conditions()))).await
    }

    /// Asks a question that any broker can answer. Brokers are asked one after the other, the next one when the one before
    /// has failed or has been silent for a while; the first real answer counts. Where all fail, an answer that is an error
    /// says more than silence, and "there is no such topic" counts only where every broker in reach says it.
    pub(crate) async fn ask_any<R: Request>(&self, request: &R) -> Result<(R::Reply, Address), CallError> {
        let mut waiting = self.pool().known.in_turn().into_iter();
        let mut last = None;
        let mut open = FuturesUnordered::new();
        let mut telling: Option<CallError> = None;
        let mut launch = true;
        loop {
            if launch && let Some(address) = waiting.next() {
                last = Some(address.clone());
                open.push(async move { (self.ask(&address, request, None).await, address) });
            }
            if open.is_empty() {
                return Err(telling.unwrap_or_else(|| CallError::Unsent("no broker is known".to_owned())));
            }
            launch = true;
            let more = waiting.len() > 0;
            tokio::select! {
                biased;
                Some((result, address)) = open.next() => match result {
                    Ok(reply) => {
                        self.pool().known.answered(&address);
                        return Ok((reply, address));
                    }
                    // All brokers of a cluster speak the same wire version.
                    Err(CallError::Refused(error)) if error.code == UNSUPPORTED_COMMAND => {
                        return Err(CallError::Refused(error));
                    }
                    Err(error) => {
                        if !matches!(error, CallError::Refused(_)) {
                            self.pool().known.was_silent(&address);
                        }
                        if telling.as_ref().is_none_or(|other| weight(other) < weight(&error)) {
                            telling = Some(error);
                        }
                    }
                },
                () = tokio::time::sleep(HEDGE), if more => {
                    last.iter().for_each(|address| self.pool().known.was_silent(address));
                }
            }
        }
    }
}

/// How much a failed answer says about the cluster.
fn weight(error: &CallError) -> u32 {
    match error {
        CallError::Unsent(_) | CallError::Withdrawn(_) | CallError::Lost(_) => 0,
        CallError::Corrupt(_) => 1,
        CallError::Refused(error) if error.meaning() == Meaning::TopicNotFound => 2,
        CallError::Refused(_) => 3,
    }
}
