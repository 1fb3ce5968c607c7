//! The group's coordinator: finding it, keeping up with its moves, asking it.

use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use cursus_wire::command::{FindCoordinator, JoinGroup};
use cursus_wire::{Group, Meaning, Request};
use tokio::time::{Instant, timeout};

use super::address::Address;
use super::call::{CallError, Conditions, Still, first_answer};
use super::link::Link;
use super::links::{Links, Purpose};
use crate::health::{Health, Part};

/// How many redirects are followed before the cluster counts as unsure of itself.
const REDIRECTS: usize = 4;

pub(crate) struct Coordinator {
    group: Group,
    links: Arc<Links>,
    health: Arc<Health>,
    /// How soon it is expected to answer.
    patience: Mutex<Duration>,
    address: Mutex<Option<Address>>,
    /// Held while somebody looks for it: the others wait for what is found.
    finding: tokio::sync::Mutex<()>,
}

impl Coordinator {
    pub(crate) fn new(group: Group, links: Arc<Links>, health: Arc<Health>) -> Self {
        let patience = Mutex::new(links.soon());
        Self { group, links, health, patience, address: Mutex::new(None), finding: tokio::sync::Mutex::new(()) }
    }

    fn known(&self) -> Option<Address> {
        self.address.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn patience(&self) -> MutexGuard<'_, Duration> {
        self.patience.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn set(&self, address: Option<Address>) {
        let coordinators = &mut self.health.facts().coordinators;
        match &address {
            Some(address) => coordinators.insert(self.group.clone(), address.to_string()),
            None => coordinators.remove(&self.group),
        };
        *self.address.lock().unwrap_or_else(PoisonError::into_inner) = address;
    }

    /// The link to the coordinator, where it is known; nothing is looked up.
    pub(crate) fn link(&self) -> Option<Link> {
        self.known().map(|address| self.links.control(&address, Purpose::Membership))
    }

    async fn find(&self) -> Result<Address, CallError> {
        let _finding = self.finding.lock().await;
        if let Some(address) = self.known() {
            return Ok(address);
        }
        let request = FindCoordinator { group: self.group.clone() };
        let (found, speaker) = self.links.ask_any(&request).await.map_err(|error| match error {
            // Nobody has refused what the coordinator was to be asked: it wasn't sent.
            CallError::Refused(refused) if refused.meaning() == Meaning::Permanent => {
                CallError::Unsent(refused.to_string())
            }
            error => error,
        })?;
        let address = Address::new(found.host, found.port).seen_from(&speaker);
        self.set(Some(address.clone()));
        Ok(address)
    }

    /// Asks the coordinator, wherever it is. Redirects are followed, with an address in them or without.
    pub(crate) async fn call<R: Request>(&self, request: &R) -> Result<R::Reply, CallError> {
        self.call_for(Purpose::Questions, request, None).await
    }

    /// The same, where it is still right once it can be written.
    pub(crate) async fn call_while<R: Request>(&self, request: &R, still: Arc<Still>) -> Result<R::Reply, CallError> {
        self.call_for(Purpose::Questions, request, Some(still)).await
    }

    /// Joins, on a link of its own, where nothing slow stands before it. It is asked once, and waited for as long as anything: a
    /// join that is asked twice, or given up, leaves a ghost behind.
    pub(crate) async fn join(&self, request: &JoinGroup) -> Result<<JoinGroup as Request>::Reply, CallError> {
        self.begin_anew();
        self.call_for(Purpose::Membership, request, None).await
    }

    /// The same for what keeps, changes and ends a membership, and may be asked twice. Where it isn't answered soon, it goes over a
    /// fresh connection too, since nobody tells where one is dead, and there may be little time left. The first answer counts: a
    /// coordinator that only is slow is not given up for that.
    pub(crate) async fn call_as_member<R: Request>(&self, request: &R) -> Result<R::Reply, CallError> {
        let asked = Instant::now();
        let mut first = pin!(self.call_for(Purpose::Membership, request, None));
        let soon = *self.patience();
        let result = match timeout(soon, &mut first).await {
            Ok(result) => result,
            Err(_) => {
                self.begin_anew();
                first_answer(first, pin!(self.call_for(Purpose::Membership, request, None))).await
            }
        };
        if result.is_ok() {
            // Twice as long as it has just taken is enough the next time.
            *self.patience() = (asked.elapsed() * 2).max(self.links.soon());
        }
        result
    }

    /// Later questions don't wait for the answers to earlier ones.
    pub(crate) fn set_questions_aside(&self) {
        if let Some(address) = self.known() {
            self.links.begin_anew(&address, Purpose::Questions);
        }
    }

    fn begin_anew(&self) {
        if let Some(address) = self.known() {
            self.links.begin_anew(&address, Purpose::Membership);
        }
    }

    async fn call_for<R: Request>(
        &self,
        purpose: Purpose,
        request: &R,
        still: Option<Arc<Still>>,
    ) -> Result<R::Reply, CallError> {
        let result = self.call_unreported(purpose, request, still).await;
        match &result {
            Err(CallError::Withdrawn(_)) => {}
            Err(CallError::Unsent(why) | CallError::Lost(why) | CallError::Corrupt(why)) => {
                self.health.unreachable(Part::Coordinator(self.group.clone()), why);
            }
            // It answers, and knows what it is talking about.
            Ok(_) => self.health.recovered(&Part::Coordinator(self.group.clone())),
            Err(CallError::Refused(error)) => match error.meaning() {
                Meaning::GenerationMismatch { .. }
                | Meaning::MemberNotFound
                | Meaning::NotOwner
                | Meaning::OffsetRegression
                | Meaning::OtherTopic { .. } => self.health.recovered(&Part::Coordinator(self.group.clone())),
                _ if error.is_unstable_offset() => self.health.recovered(&Part::Coordinator(self.group.clone())),
                _ => self.health.trouble(Part::Coordinator(self.group.clone()), &error.to_string()),
            },
        }
        result
    }

    async fn call_unreported<R: Request>(
        &self,
        purpose: Purpose,
        request: &R,
        still: Option<Arc<Still>>,
    ) -> Result<R::Reply, CallError> {
        let time = self.links.request_timeout();
        let mut last = String::new();
        for _ in 0..REDIRECTS {
            let address = match self.known() {
                Some(address) => address,
                // Another broker may well have answered, and still nobody can say where the coordinator is.
                None => self.find().await.inspect_err(|error| {
                    self.health.unreachable(Part::Coordinator(self.group.clone()), &error.to_string());
                })?,
            };
            let answer = match purpose {
                Purpose::Membership => {
                    let link = self.links.control(&address, purpose);
                    link.call_within(request, time, Conditions::default()).await
                }
                Purpose::Questions => self.links.ask(&address, request, still.as_ref()).await,
            };
            match answer {
                Err(CallError::Refused(error)) => match error.meaning() {
                    Meaning::NotCoordinator(hint) => {
                        last = error.to_string();
                        let hint = hint.map(|(host, port)| Address::new(host, port).seen_from(&address));
                        // Being sent to where we already are is not progress: ask anew.
                        self.set(hint.filter(|hint| *hint != address));
                    }
                    _ => {
                        self.health.reached(&Part::Coordinator(self.group.clone()));
                        return Err(CallError::Refused(error));
                    }
                },
                Err(withdrawn @ CallError::Withdrawn(_)) => return Err(withdrawn),
                Err(error) => {
                    // It may have moved: the next request asks where it is, unless somebody has found out by now.
                    if self.known().as_ref() == Some(&address) {
                        self.set(None);
                    }
                    return Err(error);
                }
                Ok(reply) => return Ok(reply),
            }
        }
        Err(CallError::Unsent(format!("the brokers send us around in circles: {last}")))
    }
}
