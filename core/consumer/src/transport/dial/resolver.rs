//! Owns a consumer's name lookups, and remembers which address of each name works.
//!
//! All connections to a broker share one lookup. It runs as a task of its own, so that an answer that is too late for
//! them still serves the next ones.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use cursus_net::Network;
use cursus_nonpoison::Mutex;
use futures_util::{FutureExt, future::Shared};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::{Duration, Instant, timeout, timeout_at};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use crate::{address::Address, environment::Environment};

/// How long a lookup may run before connections use the previous answer.
const SLOW_LOOKUP: Duration = Duration::from_secs(1);

/// An answer is reused for as long as its lookup took, up to this limit. A fast name server is therefore asked for nearly
/// every connection, so a broker's new IP address is found at once.
const MAX_REUSE: Duration = Duration::from_secs(2);

/// How long a lookup may run before another replaces it. This doubles each time, because a stuck one keeps its thread.
const STUCK_LOOKUP: Duration = Duration::from_secs(60);

/// How long an unused name is kept at least.
const RETENTION: Duration = Duration::from_secs(3600);

type Answer = Result<Vec<SocketAddr>, Arc<io::Error>>;

#[derive(Clone)]
struct Lookup {
    started: Instant,
    answer: Shared<oneshot::Receiver<Answer>>,
}

pub(crate) struct Resolver {
    network: Arc<dyn Network>,
    runtime: Handle,
    tasks: TaskTracker,
    cancelled: CancellationToken,
    /// The key includes the port, because a `Network` may answer differently for each.
    names: Mutex<BTreeMap<Address, Arc<Name>>>,
}

impl Resolver {
    pub(crate) fn new(environment: &Environment, tasks: TaskTracker, cancelled: CancellationToken) -> Self {
        let network = Arc::clone(&environment.network);
        let runtime = environment.runtime.clone();
        Self { network, runtime, tasks, cancelled, names: Mutex::default() }
    }

    /// Returns the addresses in the order in which to try them, or `None` if there is no answer within `limit`.
    pub(super) async fn resolve(&self, target: &Address, limit: Duration) -> Option<Answer> {
        let name = self.name(target);
        let Some(mut lookup) = self.join_lookup(target, &name) else { return Some(Ok(name.addresses())) };
        let answer = async {
            let slow_at = lookup.started + SLOW_LOOKUP.min(limit / 2);
            let answer = match timeout_at(slow_at, &mut lookup.answer).await {
                Ok(answer) => answer,
                Err(_) if name.addresses().is_empty() => lookup.answer.await,
                Err(_) => return Some(Ok(name.addresses())),
            };
            answer.ok()
        };
        timeout(limit, answer).await.ok().flatten()
    }

    /// Completes if a lookup is in flight, and finds an address that is not among the `known` ones.
    pub(super) async fn moved(&self, target: &Address, known: &[SocketAddr]) -> Vec<SocketAddr> {
        let in_flight = self.name(target).0.lock().in_flight();
        if let Some(lookup) = in_flight
            && let Ok(Ok(found)) = lookup.answer.await
            && found.iter().any(|address| !known.contains(address))
        {
            return found;
        }
        std::future::pending().await
    }

    pub(super) fn on_connected(&self, target: &Address, address: SocketAddr) {
        self.name(target).0.lock().last_working = Some(address);
    }

    pub(super) fn on_silent(&self, target: &Address, address: SocketAddr) {
        let name = self.name(target);
        let mut state = name.0.lock();
        if state.last_working == Some(address) {
            state.last_working = None;
        }
    }

    fn name(&self, target: &Address) -> Arc<Name> {
        let mut names = self.names.lock();
        if !names.contains_key(target) {
            names.retain(|_, name| Arc::strong_count(name) > 1 || name.0.lock().expires.elapsed() < RETENTION);
        }
        Arc::clone(names.entry(target.clone()).or_insert_with(|| Arc::new(Name::new())))
    }

    /// Returns the lookup in flight, and starts one if necessary. Returns `None` if the last answer is recent enough.
    fn join_lookup(&self, target: &Address, name: &Arc<Name>) -> Option<Lookup> {
        let mut state = name.0.lock();
        let started = Instant::now();
        if started < state.expires {
            return None;
        }
        if let Some(in_flight) = state.in_flight() {
            return Some(in_flight);
        }

        let (sender, receiver) = oneshot::channel();
        let lookup = Lookup { started, answer: receiver.shared() };
        let limit = state.lookup_limit;
        state.lookup = Some(lookup.clone());
        drop(state);

        let network = Arc::clone(&self.network);
        let target = target.clone();
        let name = Arc::clone(name);
        let mut task = Box::pin(self.cancelled.clone().run_until_cancelled_owned(async move {
            let answer = match timeout(limit, network.resolve(&target.host, target.port)).await {
                Ok(result) => name.on_result(result, started),
                Err(_) => name.on_stuck(),
            };
            let _ = sender.send(answer);
        }));
        // An IP address resolves at once, and needs no task.
        if task.as_mut().now_or_never().is_none() {
            self.tasks.spawn_on(task, &self.runtime);
        }
        Some(lookup)
    }
}

/// The resolver's state for one broker's host name.
struct Name(Mutex<NameState>);

struct NameState {
    /// The last answer. It is empty before the first one, and after a failed lookup.
    addresses: Vec<SocketAddr>,
    /// When that answer stops being used without a new lookup.
    expires: Instant,
    last_working: Option<SocketAddr>,
    /// The latest lookup.
    lookup: Option<Lookup>,
    lookup_limit: Duration,
}

impl NameState {
    fn in_flight(&self) -> Option<Lookup> {
        // A lookup whose task has panicked is still here, but has an outcome.
        self.lookup.clone().filter(|lookup| lookup.answer.peek().is_none())
    }
}

impl Name {
    fn new() -> Self {
        Self(Mutex::new(NameState {
            addresses: Vec::new(),
            expires: Instant::now(),
            last_working: None,
            lookup: None,
            lookup_limit: STUCK_LOOKUP,
        }))
    }

    /// The last answer, starting with the address that last worked.
    fn addresses(&self) -> Vec<SocketAddr> {
        let state = self.0.lock();
        let mut addresses = state.addresses.clone();
        addresses.sort_by_key(|address| Some(*address) != state.last_working);
        addresses
    }

    fn on_result(&self, result: io::Result<Vec<SocketAddr>>, started: Instant) -> Answer {
        let mut state = self.0.lock();
        state.lookup = None;
        state.lookup_limit = STUCK_LOOKUP;
        match result {
            Ok(addresses) => {
                state.addresses = addresses;
                state.expires = Instant::now() + started.elapsed().min(MAX_REUSE);
            }
            // No thread could be started for the lookup, which says nothing about the name.
            Err(error) if error.kind() == io::ErrorKind::WouldBlock && !state.addresses.is_empty() => {}
            Err(error) => {
                state.addresses.clear();
                return Err(Arc::new(error));
            }
        }
        drop(state);
        Ok(self.addresses())
    }

    fn on_stuck(&self) -> Answer {
        let mut state = self.0.lock();
        let message = format!("no answer within {:?}. Check the name servers", state.lookup_limit);
        state.lookup = None;
        state.lookup_limit *= 2;
        Err(Arc::new(io::Error::new(io::ErrorKind::TimedOut, message)))
    }
}
