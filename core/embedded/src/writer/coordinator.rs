//! Finds a writer's transaction coordinator, and sends it requests with retries and redirects.

use std::sync::Arc;
use std::time::Duration;

use cursus_net::Network;
use cursus_wire::command::FindTransactionCoordinator;
use cursus_wire::{BrokerError, Meaning, Text, WireVersion};
use tokio::time::{Instant, sleep, timeout_at};

use super::connection::{ATTEMPT, Address, AttemptFailure, Connection};
use super::request::Encode;

/// How long to retry `topic_not_found`, since a new topic takes time to propagate.
const NEW_TOPIC: Duration = Duration::from_secs(1);

/// How long to retry while the broker reports the transaction as unknown, since a restarted broker takes time to
/// recover its state.
const CATCHING_UP: Duration = Duration::from_secs(5);

/// The pause before the next attempt, doubled each time up to [`MAX_BACKOFF`].
const INITIAL_BACKOFF: Duration = Duration::from_millis(20);
const MAX_BACKOFF: Duration = Duration::from_millis(500);

/// The final failure of a request, after any retries.
#[derive(Debug)]
pub(super) enum CallError {
    /// The broker rejected the request. `lost` means that an earlier attempt may nevertheless have been applied, for
    /// example because its reply was lost.
    Refused { error: BrokerError, lost: bool },
    /// The deadline passed.
    TimedOut { last: String, lost: bool },
}

/// The client for one transactional id's coordinator.
pub(super) struct TransactionCoordinator {
    pub(super) network: Arc<dyn Network>,
    pub(super) brokers: Vec<Address>,
    pub(super) id: Text,
    /// The number of requests sent, answered or not.
    pub(super) sent: u64,
    /// The coordinator's address from the last redirect, to use for the next connection.
    address: Option<Address>,
    connection: Option<Connection>,
    /// The wire version of the broker that answered the last lookup.
    version: WireVersion,
    /// Whether that broker is standalone.
    is_standalone: bool,
}

impl TransactionCoordinator {
    pub(super) fn new(network: Arc<dyn Network>, brokers: Vec<Address>, id: Text) -> Self {
        let version = WireVersion::V1;
        Self { network, brokers, id, sent: 0, address: None, connection: None, version, is_standalone: false }
    }

    /// Whether the broker refuses `acks=all` permanently. It flags the error as retryable, but a standalone broker never
    /// gains a replica.
    pub(super) fn refuses_acks_all(&self, error: &BrokerError) -> bool {
        self.is_standalone && error.code == "insufficient_in_sync_replicas"
    }

    /// Whether one epoch counter may serve all transactional ids, so that an id's epoch grows by any amount.
    pub(super) fn shares_epochs(&self) -> bool {
        self.version != WireVersion::V1
    }

    async fn open(
        &mut self,
        address: &Address,
        version: WireVersion,
        deadline: Instant,
    ) -> Result<Connection, AttemptFailure> {
        let until = deadline.min(Instant::now() + ATTEMPT);
        let Address { host, port } = address;
        match timeout_at(until, Connection::open(&*self.network, address, version)).await {
            Ok(Ok(connection)) => Ok(connection),
            Ok(Err(error)) => Err(AttemptFailure::Unsent(format!("{host}:{port}: {error}"))),
            Err(_) => Err(AttemptFailure::Unsent(format!("{host}:{port}: timed out while connecting"))),
        }
    }

    /// Asks the bootstrap brokers in turn for the coordinator's address. This also detects the wire version: Wire v1 is
    /// tried first, and a v2 broker reads that request as an invalid header and closes the connection at once, after
    /// which Wire v2 is tried.
    async fn find(&mut self, deadline: Instant) -> Result<Address, AttemptFailure> {
        let request = FindTransactionCoordinator { transactional_id: self.id.clone() };
        let mut last = AttemptFailure::Unsent("there are no brokers".to_owned());
        for broker in self.brokers.clone() {
            for version in WireVersion::ALL {
                let asked = match self.open(&broker, version, deadline).await {
                    Ok(connection) => connection.request(&request, deadline).await.1,
                    Err(failure) => Err(failure),
                };
                let try_next_version = matches!(asked, Err(AttemptFailure::Closed(_)));
                last = match asked {
                    Ok(found) => {
                        self.version = version;
                        self.is_standalone = found.id == "standalone";
                        // A standalone broker may be behind a mapped port, so ignore the address that it advertises.
                        if self.is_standalone {
                            return Ok(broker);
                        }
                        return Ok(Address { host: found.host, port: found.port }.seen_from(&broker));
                    }
                    // The lookup has no side effects, so a lost reply is harmless.
                    Err(AttemptFailure::Lost(why) | AttemptFailure::Closed(why)) => AttemptFailure::Unsent(why),
                    Err(failure) => failure,
                };
                if !try_next_version {
                    break;
                }
            }
        }
        Err(last)
    }

    async fn attempt<R: Encode>(&mut self, request: &R, deadline: Instant) -> Result<R::Reply, AttemptFailure> {
        let connection = match self.connection.take() {
            Some(connection) => connection,
            None => {
                // Use a redirect's address only once, so that a failed connection leads to a new lookup.
                let coordinator = match self.address.take() {
                    Some(coordinator) => coordinator,
                    None => self.find(deadline).await?,
                };
                self.open(&coordinator, self.version, deadline).await?
            }
        };

        let reporter = connection.address.clone();
        self.sent += 1;
        let (connection, answer) = connection.request(request, deadline).await;
        match &answer {
            Err(AttemptFailure::Refused(error)) if matches!(error.meaning(), Meaning::NotCoordinator(_)) => {
                if let Meaning::NotCoordinator(Some((host, port))) = error.meaning() {
                    self.address = Some(Address { host, port }.seen_from(&reporter));
                }
            }
            _ => self.connection = connection,
        }
        answer
    }

    /// Sends a request, and retries temporary failures until the deadline.
    pub(super) async fn call<R: Encode>(&mut self, request: &R, deadline: Instant) -> Result<R::Reply, CallError> {
        let mut reachable_since = Instant::now();
        let mut pause = INITIAL_BACKOFF;
        let mut lost = false;
        loop {
            let last = match self.attempt(request, deadline).await {
                Ok(reply) => return Ok(reply),
                Err(AttemptFailure::Refused(error))
                    if is_retryable(&error, reachable_since, lost) && !self.refuses_acks_all(&error) =>
                {
                    // After a `transaction_*` error the request may be partly applied, unless the transaction is
                    // reported as still open.
                    let may_be_partly_applied =
                        error.code.starts_with("transaction_") && error.field("state") != Some("open");
                    lost |= may_be_partly_applied || error.field("outcome") == Some("unknown");
                    if matches!(error.meaning(), Meaning::Transient | Meaning::NotCoordinator(_)) {
                        reachable_since = Instant::now();
                    }
                    error.to_string()
                }
                Err(AttemptFailure::Refused(error)) => return Err(CallError::Refused { error, lost }),
                Err(AttemptFailure::Unsent(why)) => {
                    reachable_since = Instant::now();
                    why
                }
                Err(AttemptFailure::Lost(why) | AttemptFailure::Closed(why)) => {
                    reachable_since = Instant::now();
                    lost = true;
                    why
                }
            };

            if Instant::now() + pause >= deadline {
                return Err(CallError::TimedOut { last, lost });
            }
            sleep(pause).await;
            pause = MAX_BACKOFF.min(2 * pause);
        }
    }
}

/// Whether to retry after an error. `lost` means that an earlier attempt of the same request may have been applied, for
/// example because its reply was lost.
fn is_retryable(error: &BrokerError, reachable_since: Instant, lost: bool) -> bool {
    let reason = error.field("reason").unwrap_or_default();
    match (error.meaning(), error.code.as_str()) {
        (Meaning::Transient | Meaning::NotCoordinator(_), _) => true,
        (Meaning::TopicNotFound, _) => reachable_since.elapsed() < NEW_TOPIC,
        (Meaning::ProducerFenced, _) => false,
        // The writer has begun this transaction, and may have committed it. A broker that reports it as unknown or
        // aborted is probably still recovering its state after a restart.
        (_, "transaction_not_found") => reachable_since.elapsed() < CATCHING_UP,
        (_, "transaction_aborted") => lost && reachable_since.elapsed() < CATCHING_UP,
        // The coordinator is still committing an earlier transaction with this transactional id, possibly from this
        // program's previous run. INIT_PRODUCER_ID can succeed once that is complete.
        (_, "init_producer_failed") => {
            reason.contains("is committing") || reason.contains("offset reservations must be resolved")
        }
        _ => {
            let denied = reason.ends_with(" not found") || reason.contains("is not initialized");
            reason.starts_with("transaction ") && denied && reachable_since.elapsed() < CATCHING_UP
        }
    }
}
