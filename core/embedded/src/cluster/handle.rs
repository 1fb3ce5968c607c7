//! Starts and stops a cluster.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use cursus_net::Listener;

use crate::clock::Clock;
use crate::error::ControlError;
use crate::options::Options;
use crate::server::{self, Shutdown};
use crate::shared::Shared;
use crate::state::{Endpoint, INTERNAL_TOPIC, State, is_host};

/// A handle to a cluster that runs in this process. Clones are cheap and control the same cluster. All of the cluster's
/// tasks end when the last clone is dropped or [`Cluster::stop`] is called.
#[derive(Clone)]
pub struct Cluster {
    handle: Arc<Handle>,
}

struct Handle {
    shared: Arc<Shared>,
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.shared.root.cancel();
    }
}

/// How long to retry binding a port that is in use.
const BIND: Duration = Duration::from_secs(1);

/// The maximum cluster size.
const MAX_BROKERS: usize = 1000;

impl Cluster {
    /// Starts the brokers on the current runtime. They accept connections once this returns.
    ///
    /// # Errors
    ///
    /// The number of brokers, an advertised address or the record version is invalid, a port cannot be bound, or the
    /// wire version lacks a kind of group or a delay that is enabled.
    pub async fn start(options: Options) -> io::Result<Self> {
        let invalid = |what: String| Err(io::Error::new(io::ErrorKind::InvalidInput, what));
        if options.brokers == 0 {
            return invalid("a cluster needs at least one broker".to_owned());
        }
        if options.brokers > MAX_BROKERS {
            return invalid(format!("a cluster of {} brokers is over the limit of {MAX_BROKERS}", options.brokers));
        }
        if options.is_v2() && options.subscription_groups.is_some() {
            return invalid("subscription groups are not available with wire_version 2: use wire_version 1 or turn subscription_groups off".to_owned());
        }
        if options.is_v2() && options.lags_only_in_commits() {
            return invalid(
                "commits do not lag with wire_version 2: use wire_version 1 or set coordinator_commit_lag to 0"
                    .to_owned(),
            );
        }
        if options.cooperative_groups && !options.is_v2() {
            return invalid("cooperative groups are not available with wire_version 1: use wire_version 2 or turn cooperative_groups off".to_owned());
        }
        if options.min_in_sync_replicas == 0 {
            return invalid("min_in_sync_replicas is 0: use 1 or more".to_owned());
        }
        if !matches!(options.record_version, 2 | 3) {
            return invalid(format!("record_version {} is not supported: use 2 or 3", options.record_version));
        }
        if let Some(host) = &options.advertised_host
            && !is_host(host)
        {
            return invalid(format!("the advertised host {host:?} is not a host name or IP address"));
        }

        let mut advertised = BTreeMap::new();
        for (broker, address) in &options.advertised {
            if *broker >= options.brokers {
                return invalid(format!("there is no broker {broker} to advertise as {address:?}"));
            }
            let endpoint = match Endpoint::parse(address) {
                Ok(endpoint) => endpoint,
                Err(error) => return invalid(format!("broker {broker}: {error}")),
            };
            advertised.insert(*broker, endpoint);
        }

        let mut listeners: Vec<Box<dyn Listener>> = Vec::with_capacity(options.brokers);
        let mut addresses = Vec::with_capacity(options.brokers);
        for index in 0..options.brokers {
            let port = match options.port {
                None | Some(0) => 0,
                Some(first) => match u16::try_from(usize::from(first) + index) {
                    Ok(port) => port,
                    Err(_) => {
                        return invalid(format!(
                            "there is no port for broker {index}: {first} + {index} exceeds 65535"
                        ));
                    }
                },
            };
            let address = SocketAddr::new(options.host, port);
            let listener = server::listen(&options.network, address, BIND)
                .await
                .map_err(|error| io::Error::new(error.kind(), format!("broker {index} on {address}: {error}")))?;
            addresses.push(listener.local_address()?);
            listeners.push(listener);
        }

        let clock = Clock::new();
        let state = State::new(Arc::new(options.bounded()), addresses, advertised, clock.now());
        let shared = Arc::new(Shared::new(state, clock));

        // Reserve the ports until the cluster stops. Otherwise a stopped broker's port could go to another test's
        // cluster, and this test's clients would connect to it.
        let reservations: Vec<_> = listeners.iter().filter_map(|listener| listener.reserve_port()).collect();
        let stopped = shared.root.clone().cancelled_owned();
        shared.tasks.spawn(async move {
            stopped.await;
            drop(reservations);
        });

        for (index, listener) in listeners.into_iter().enumerate() {
            server::launch(&shared, index, listener);
        }
        shared.tasks.spawn(run_timers(shared.clone()));
        Ok(Self { handle: Arc::new(Handle { shared }) })
    }

    pub(crate) fn shared(&self) -> &Arc<Shared> {
        &self.handle.shared
    }

    /// Applies a control operation to the state. Fails if the cluster was stopped.
    pub(super) fn control<T>(
        &self,
        change: impl FnOnce(&mut State) -> Result<T, ControlError>,
    ) -> Result<T, ControlError> {
        self.check_running()?;
        self.shared().change(change)
    }

    pub(super) fn check_running(&self) -> Result<(), ControlError> {
        if self.shared().root.is_cancelled() { Err(ControlError::Stopped) } else { Ok(()) }
    }

    /// Returns the brokers' listen addresses as `host:port`, by index. Only [`Cluster::swap_addresses`] changes them.
    pub fn brokers(&self) -> Vec<String> {
        self.shared().read(|state| state.brokers.iter().map(|broker| broker.address.to_string()).collect())
    }

    /// Returns the options that the cluster was started with.
    pub fn options(&self) -> &Options {
        &self.shared().options
    }

    /// Stops all brokers immediately and waits for their tasks to exit.
    pub async fn stop(&self) {
        let shared = self.shared();
        shared.root.cancel();
        shared.tasks.close();
        let count = shared.read(|state| state.brokers.len());
        for index in 0..count {
            if let Some(running) = server::take_down(shared, index) {
                server::end(running, Shutdown::Immediate).await;
            }
        }
        shared.tasks.wait().await;
        shared.changed();
    }
}

/// Runs the timers for member expiry and leader election.
async fn run_timers(shared: Arc<Shared>) {
    loop {
        let due = shared.read(|state| state.next_due());
        tokio::select! {
            biased;
            () = shared.root.cancelled() => return,
            () = shared.timers.notified() => {}
            () = shared.clock.sleep_until(due) => {
                let has_changed = shared.change_quietly(|state| state.run_timers(shared.clock.now()));
                if has_changed {
                    shared.changed();
                }
            }
        }
    }
}

/// Summarizes the brokers, topics, groups and timed-out [`Cluster::wait_for`] calls, for test failure messages.
impl fmt::Debug for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shared = self.shared();
        shared.read(|state| {
            let brokers: Vec<String> = state
                .brokers
                .iter()
                .map(|broker| {
                    let is = match &broker.running {
                        None => "down",
                        Some(_) if broker.paused.is_some() => "paused",
                        Some(_) => "running",
                    };
                    format!("{} {is}, {} connections", broker.address, broker.connections.len())
                })
                .collect();

            let topics: Vec<String> = state
                .topics
                .iter()
                .filter(|(name, _)| *name != INTERNAL_TOPIC)
                .map(|(name, topic)| {
                    let ends: Vec<u64> = topic.partitions.iter().map(|partition| partition.log_handle.end()).collect();
                    format!("{name} up to {ends:?}")
                })
                .collect();

            let groups: Vec<String> = state
                .groups
                .iter()
                .map(|(name, group)| {
                    let members: Vec<_> = group.members.iter().map(|(id, member)| (id, &member.partitions)).collect();
                    format!(
                        "{name} generation {} {members:?} committed {:?}",
                        group.generation,
                        group.committed_by_slot()
                    )
                })
                .collect();

            let now = shared.clock.now();
            let subscriptions: BTreeMap<_, _> =
                state.subscriptions.names().map(|name| (name, state.subscription_group(name, now))).collect();
            f.debug_struct("Cluster")
                .field("brokers", &brokers)
                .field("topics", &topics)
                .field("groups", &groups)
                .field("subscription_groups", &subscriptions)
                .field("timed_out_waits", &state.timed_out_waits)
                .finish()
        })
    }
}
