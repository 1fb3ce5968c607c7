//! Discovers a group's coordinator, follows redirects, and sends requests to it.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use cursus_nonpoison::Mutex;
use cursus_wire::command::{GroupStatus, Help, MultiTopicSync};
use cursus_wire::cooperative::GROWTH_FEATURE;
use cursus_wire::{BrokerError, Group, Meaning, Member, Request, reply};
use tokio::time::{Instant, timeout};

use crate::address::Address;
use crate::health::{Health, Operation};
use crate::sightings::Subject;
use crate::transport::connection::{Conditions, ErasedReply, ErasedRequest, Precondition, first_response};
use crate::transport::error::{RequestError, is_retryable};
use crate::transport::pool::{ConnectionPool, Purpose};

const MAX_REDIRECTS: usize = 4;

pub(crate) struct Coordinator {
    group: Group,
    pool: Arc<ConnectionPool>,
    health: Arc<Health>,
    /// How long to wait for the response to a membership request before repeating it on a new connection. It adapts to
    /// the coordinator's latency.
    hedge_delay: Mutex<Duration>,
    address: Mutex<Option<Address>>,
    /// Held during discovery, so that concurrent requests share one lookup.
    discovery: tokio::sync::Mutex<()>,
    /// A commit has failed, and none has succeeded since. Heartbeats can work meanwhile, because they store nothing.
    has_commit_failed: AtomicBool,
    /// The last membership request was redirected to the address that it was sent to.
    is_redirected_to_self: AtomicBool,
}

impl Coordinator {
    pub(crate) fn new(group: Group, pool: Arc<ConnectionPool>, health: Arc<Health>) -> Self {
        let hedge_delay = Mutex::new(pool.hedge_delay());
        Self {
            group,
            pool,
            health,
            hedge_delay,
            address: Mutex::default(),
            discovery: tokio::sync::Mutex::default(),
            has_commit_failed: AtomicBool::new(false),
            is_redirected_to_self: AtomicBool::new(false),
        }
    }

    fn known(&self) -> Option<Address> {
        self.address.lock().clone()
    }

    fn set(&self, address: Option<Address>) {
        if let Some(address) = &address {
            self.pool.broker_list(|list| list.set_coordinator(address));
        }
        let coordinators = &mut self.health.status().coordinators;
        match &address {
            Some(address) => coordinators.insert(self.group.clone(), address.to_string()),
            None => coordinators.remove(&self.group),
        };
        *self.address.lock() = address;
    }

    /// Has the next request look the coordinator up again, unless another request has already replaced this address.
    fn forget(&self, address: &Address) {
        if self.known().as_ref() == Some(address) {
            self.set(None);
        }
    }

    /// Has the next request look the coordinator up again, because a broker that was cut off denies newer groups.
    pub(crate) fn doubt(&self) {
        self.set(None);
    }

    /// Sends a membership request without waiting, if the coordinator is already known.
    pub(crate) fn send<R: Request>(&self, request: &R) {
        if let Some(address) = self.known() {
            self.pool.control(&address, Purpose::Membership).send(request);
        }
    }

    pub(crate) fn group(&self) -> &Group {
        &self.group
    }

    /// Describes the group. A missing group is an expected result here, so error responses are not recorded as failures.
    pub(crate) async fn status(&self) -> Result<reply::GroupStatus, RequestError> {
        self.probe(&GroupStatus { group: self.group.clone() }).await
    }

    /// Identifies a multi-topic group on Wire v2 without GROUP_STATUS, by a SYNC_GROUP that names no topic and a
    /// made-up member. The coordinator answers "member not found" only for a multi-topic group; for other groups it
    /// reports the missing topic.
    pub(crate) async fn is_multi_topic(&self) -> Result<bool, RequestError> {
        let member = Member::new("probe").expect("the name is valid");
        match self.probe(&MultiTopicSync { group: self.group.clone(), member, generation: 0 }).await {
            Err(RequestError::Broker(error)) if !is_retryable(&error.meaning()) => {
                Ok(error.meaning() == Meaning::MemberNotFound)
            }
            result => result.map(|_| true),
        }
    }

    /// Whether a Wire v2 coordinator gives a cooperative group the partitions that are added to its topic. It does so at
    /// the next join or heartbeat, and describes the group with its former partitions until then.
    pub(crate) async fn grows_cooperative_groups(&self) -> Result<bool, RequestError> {
        let features = self.probe(&Help {}).await?.features;
        Ok(features.iter().any(|feature| feature == GROWTH_FEATURE))
    }

    /// Sends a request whose error responses are expected, so they do not count as failures of the coordinator.
    pub(crate) async fn probe<R: Request>(&self, request: &R) -> Result<R::Reply, RequestError> {
        let result = self.call_unreported(Purpose::General, &ErasedRequest::new(request), None).await;
        if let Err(RequestError::Unsent(reason) | RequestError::Lost(reason)) = &result {
            self.health.unreachable(Operation::Coordinator(self.group.clone()), reason);
        }
        result.map(ErasedReply::typed::<R>)
    }

    /// Why requests to the coordinator currently fail, if they do.
    pub(crate) fn last_failure(&self) -> Option<String> {
        let status = self.health.status();
        let failure = status.failures.get(&Operation::Coordinator(self.group.clone()))?;
        Some(failure.reason.clone())
    }

    async fn find(&self) -> Result<Address, RequestError> {
        let _guard = self.discovery.lock().await;
        if let Some(address) = self.known() {
            return Ok(address);
        }

        let address = self.pool.find_coordinator(&self.group).await.map_err(|error| match error {
            // Report this as unsent: the broker rejected the coordinator lookup, not the caller's request.
            RequestError::Broker(error) if error.meaning() == Meaning::Permanent => {
                RequestError::Unsent(error.to_string())
            }
            error => error,
        })?;
        self.set(Some(address.clone()));
        Ok(address)
    }

    /// Sends an idempotent request to the coordinator.
    pub(crate) async fn call<R: Request>(&self, request: &R) -> Result<R::Reply, RequestError> {
        self.call_for(Purpose::General, &ErasedRequest::new(request), None).await.map(ErasedReply::typed::<R>)
    }

    /// Like [`call`](Self::call), but checks `precondition` just before the request is written, and fails without
    /// sending it if the check fails.
    pub(crate) async fn call_if<R: Request>(
        &self,
        request: &R,
        precondition: Arc<Precondition>,
    ) -> Result<R::Reply, RequestError> {
        let result = self.call_for(Purpose::General, &ErasedRequest::new(request), Some(precondition)).await;
        result.map(ErasedReply::typed::<R>)
    }

    /// Sends JOIN_GROUP on a new connection. It is never repeated on a second connection, because a second join would
    /// leave a stale member that holds partitions.
    pub(crate) async fn join<R: Request>(&self, request: &R) -> Result<R::Reply, RequestError> {
        // After a redirect to itself the connection is known to work, and the pool limits how often it is replaced.
        if !self.is_redirected_to_self.load(Relaxed) {
            self.reconnect();
        }
        let request = ErasedRequest::new(request);
        let send = || self.call_for(Purpose::Membership, &request, None);
        self.pool.quota().join(self.pool.request_timeout(), send).await.map(ErasedReply::typed::<R>)
    }

    /// Sends an idempotent membership request. If the response is slow, the request is repeated on a new connection,
    /// because the session could expire before a dead connection is detected.
    pub(crate) async fn call_as_member<R: Request>(&self, request: &R) -> Result<R::Reply, RequestError> {
        let request = ErasedRequest::new(request);
        let send = || self.call_hedged(&request);
        self.pool.quota().call_as_member(self.pool.request_timeout(), send).await.map(ErasedReply::typed::<R>)
    }

    async fn call_hedged(&self, request: &ErasedRequest) -> Result<ErasedReply, RequestError> {
        let sent = Instant::now();
        let mut first = pin!(self.call_for(Purpose::Membership, request, None));
        let hedge_delay = *self.hedge_delay.lock();
        let result = match timeout(hedge_delay, &mut first).await {
            Ok(result) => result,
            Err(_) => {
                self.reconnect();
                first_response(first, pin!(self.call_for(Purpose::Membership, request, None))).await
            }
        };
        if result.is_ok() {
            *self.hedge_delay.lock() = (sent.elapsed() * 2).max(self.pool.hedge_delay());
        }
        result
    }

    /// Moves later offset requests to a new connection, so that they do not wait behind those in flight.
    pub(crate) fn bypass_requests_in_flight(&self) {
        if let Some(address) = self.known() {
            self.pool.reconnect(&address, Purpose::General);
        }
    }

    fn reconnect(&self) {
        if let Some(address) = self.known() {
            self.pool.reconnect(&address, Purpose::Membership);
        }
    }

    async fn call_for(
        &self,
        purpose: Purpose,
        request: &ErasedRequest,
        precondition: Option<Arc<Precondition>>,
    ) -> Result<ErasedReply, RequestError> {
        // Only commits have a precondition.
        let is_commit = precondition.is_some();
        let result = self.call_unreported(purpose, request, precondition).await;

        let operation = Operation::Coordinator(self.group.clone());
        if purpose == Purpose::Membership && result.is_ok() {
            self.health.sightings.on_seen(Subject::Group(self.group.clone()));
        }
        match &result {
            Err(RequestError::Withdrawn(_)) => {}
            Err(RequestError::Unsent(reason) | RequestError::Lost(reason) | RequestError::Corrupt(reason)) => {
                self.has_commit_failed.fetch_or(is_commit, Relaxed);
                self.health.unreachable(operation, reason);
            }
            Err(RequestError::Broker(error)) if !is_routine(error) => {
                self.has_commit_failed.fetch_or(is_commit, Relaxed);
                self.health.refused(operation, error);
            }
            Ok(_) if is_commit || !self.has_commit_failed.load(Relaxed) => {
                self.has_commit_failed.store(false, Relaxed);
                self.health.recovered(&operation);
            }
            _ => self.health.answered(&operation),
        }
        result
    }

    async fn call_unreported(
        &self,
        purpose: Purpose,
        request: &ErasedRequest,
        precondition: Option<Arc<Precondition>>,
    ) -> Result<ErasedReply, RequestError> {
        let time = self.pool.request_timeout();
        let mut last = String::new();
        for _ in 0..MAX_REDIRECTS {
            let address = match self.known() {
                Some(address) => address,
                // Record the coordinator as unreachable if its lookup fails, even if the broker that was asked did
                // respond.
                None => match self.find().await {
                    Ok(address) => address,
                    Err(error) => {
                        self.health.unreachable(Operation::Coordinator(self.group.clone()), &error.to_string());
                        return Err(error);
                    }
                },
            };

            let result = match purpose {
                Purpose::Membership => {
                    let connection = self.pool.control(&address, purpose);
                    let result = connection.call_erased(request, time, Conditions::default()).await;
                    self.is_redirected_to_self.store(connection.is_redirect_to_self(&result), Relaxed);
                    result
                }
                Purpose::General
                | Purpose::DeadLetters
                | Purpose::Outputs(_)
                | Purpose::Positions
                | Purpose::LogEnds => self.pool.call_erased(&address, request, precondition.as_ref()).await,
            };

            match result {
                Err(RequestError::Broker(error)) => match error.meaning() {
                    Meaning::NotCoordinator(hint) => {
                        last = error.to_string();
                        let hint =
                            hint.map(|(host, port)| self.pool.routes().locate(Address::new(host, port), &address));
                        // After a redirect to the same address, discover the coordinator again. The pool replaces the
                        // connection.
                        self.set(hint.filter(|hint| *hint != address));
                    }
                    _ => {
                        self.health.reached(&Operation::Coordinator(self.group.clone()), &error);
                        // A coordinator that is cut off from its peers cannot finish a write, and has been replaced.
                        if error.code == "request_timeout" {
                            self.forget(&address);
                        }
                        return Err(RequestError::Broker(error));
                    }
                },
                Err(withdrawn @ RequestError::Withdrawn(_)) => return Err(withdrawn),
                Err(error) => {
                    // The coordinator may have moved.
                    self.forget(&address);
                    return Err(error);
                }
                Ok(reply) => return Ok(reply),
            }
        }
        Err(RequestError::Unsent(format!("too many coordinator redirects: {last}")))
    }
}

/// Whether an error is about the member or its request, and is no failure of the coordinator.
fn is_routine(error: &BrokerError) -> bool {
    match error.meaning() {
        Meaning::GenerationMismatch { .. }
        | Meaning::MemberNotFound
        | Meaning::NotOwner
        | Meaning::OffsetRegression
        | Meaning::OtherTopic { .. } => true,
        _ => error.is_unstable_offset() || error.requires_cooperative_protocol(),
    }
}
