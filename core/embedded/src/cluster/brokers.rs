//! Stops, pauses and restarts brokers, and advances their clock.

use std::net::SocketAddr;
use std::time::Duration;

use super::handle::Cluster;
use super::lookup::check_broker;
use crate::error::ControlError;
use crate::server::{self, Shutdown};
use crate::state::{Pause, Recovery, State};

/// How long a restarting broker retries binding its previous port.
const REBIND: Duration = Duration::from_secs(5);

impl Cluster {
    /// Whether a broker is running. A paused broker counts as running.
    pub fn is_running(&self, broker: usize) -> bool {
        self.shared().read(|state| state.brokers.get(broker).is_some_and(|broker| broker.running.is_some()))
    }

    /// Whether a broker is paused.
    pub fn is_paused(&self, broker: usize) -> bool {
        self.shared().read(|state| state.is_paused(broker))
    }

    /// Returns the number of open client connections of a broker.
    pub fn connections(&self, broker: usize) -> usize {
        self.shared().read(|state| state.brokers.get(broker).map_or(0, |broker| broker.connections.len()))
    }

    /// Stops a broker as SIGTERM does. Requests in progress get one second to finish, and streams end without a close
    /// frame. Its partitions fail over after [`leader_election`](crate::Options::leader_election). On Wire v2 the
    /// groups that it coordinates fail over at the same time; on Wire v1 they are unavailable until it restarts.
    ///
    /// # Errors
    ///
    /// No such broker, or it is already down.
    pub async fn stop_broker(&self, broker: usize) -> Result<(), ControlError> {
        self.take_down(broker, Shutdown::Graceful).await
    }

    /// Kills a broker: its connections are cut at once, requests in flight may or may not have been executed, and
    /// their replies are lost. Otherwise like [`Cluster::stop_broker`].
    ///
    /// # Errors
    ///
    /// No such broker, or it is down already.
    pub async fn kill_broker(&self, broker: usize) -> Result<(), ControlError> {
        self.take_down(broker, Shutdown::Immediate).await
    }

    async fn take_down(&self, broker: usize, shutdown: Shutdown) -> Result<(), ControlError> {
        self.shared().read(|state| check_broker(state, broker))?;
        let running = server::take_down(self.shared(), broker);
        let running = running.ok_or(ControlError::BrokerState { broker, state: "down" })?;
        server::end(running, shutdown).await;
        self.shared().changed();
        Ok(())
    }

    /// Pauses a broker as SIGSTOP does: connecting still succeeds, but the broker does no work once this returns. Its
    /// partitions fail over after [`leader_election`](crate::Options::leader_election). On Wire v2 the groups that it
    /// coordinates fail over too; on Wire v1 they are unavailable until it resumes, and no member expires meanwhile.
    ///
    /// # Errors
    ///
    /// No such broker, or it is down or already paused.
    pub fn pause_broker(&self, broker: usize) -> Result<(), ControlError> {
        let shared = self.shared();
        let switch = shared.change(|state| {
            check_broker(state, broker)?;
            let found = state.brokers.get_mut(broker).filter(|found| found.running.is_some());
            let found = found.ok_or(ControlError::Down { broker })?;
            if found.paused.is_some() {
                return Err(ControlError::BrokerState { broker, state: "paused" });
            }

            found.paused = Some(Pause::default());
            found.unavailable_since = shared.clock.now();
            let switch = found.running.as_ref().map(|running| running.paused.clone());
            state.elect_raft_leader(shared.clock.now());
            Ok(switch)
        })?;

        // Set the broker's `paused` flag outside the state lock, to avoid a deadlock: `send_replace` blocks while a
        // connection's task is being polled, and that task may need the lock.
        if let Some(switch) = switch {
            switch.send_replace(true);
        }
        Ok(())
    }

    /// Resumes a paused broker, which then handles the requests sent in the meantime. If a check for expired group
    /// members came due during the pause, it runs first, so a member can expire even though its heartbeat is waiting to
    /// be read.
    ///
    /// # Errors
    ///
    /// No such broker, or it is down or not paused.
    pub fn resume_broker(&self, broker: usize) -> Result<(), ControlError> {
        let shared = self.shared();
        let switch = shared.change(|state| {
            check_broker(state, broker)?;
            let found = state.brokers.get_mut(broker).filter(|found| found.running.is_some());
            let found = found.ok_or(ControlError::Down { broker })?;
            let pause = found.paused.take().ok_or(ControlError::BrokerState { broker, state: "running" })?;
            let switch = found.running.as_ref().map(|running| running.paused.clone());
            state.elect_raft_leader(shared.clock.now());
            if pause.missed_check {
                state.expire(shared.clock.now(), |_, coordinator| coordinator == broker);
            }
            Ok(switch)
        })?;
        if let Some(switch) = switch {
            switch.send_replace(false);
        }
        Ok(())
    }

    /// Cuts a broker off from its peers, but not from clients. Its partitions and groups fail over after
    /// [`leader_election`](crate::Options::leader_election). It still names itself as their leader and coordinator, and
    /// describes its groups as they were. Joins and commits that reach it time out. A restart ends the cut.
    ///
    /// # Errors
    ///
    /// No such broker, it is down or already cut off, or it is not part of a Wire v2 cluster.
    pub fn cut_off_broker(&self, broker: usize) -> Result<(), ControlError> {
        self.control(|state| {
            check_broker(state, broker)?;
            if !state.is_cluster() || !state.options.is_v2() {
                return Err(ControlError::NoPeers { broker });
            }
            if state.brokers[broker].running.is_none() {
                return Err(ControlError::Down { broker });
            }
            if state.is_cut_off(broker) {
                return Err(ControlError::BrokerState { broker, state: "cut off" });
            }
            state.cut_off(broker, self.shared().clock.now());
            Ok(())
        })
    }

    /// Restarts a broker on its previous port. In a cluster, groups and offsets survive, and members have one session
    /// timeout to send a heartbeat. A standalone Wire v1 broker keeps offsets but loses members and generations.
    ///
    /// # Errors
    ///
    /// No such broker, it is running or paused, the cluster was stopped, or its port cannot be bound (a port that is in
    /// use is retried for 5 s).
    pub async fn restart_broker(&self, broker: usize) -> Result<(), ControlError> {
        let shared = self.shared();
        let address = shared.read(|state| {
            check_broker(state, broker)?;
            if state.is_paused(broker) {
                return Err(ControlError::Paused { broker });
            }
            if state.brokers.get(broker).is_some_and(|found| found.running.is_some()) {
                return Err(ControlError::BrokerState { broker, state: "running" });
            }
            Ok(SocketAddr::new(shared.options.host, state.port(broker)))
        })?;
        if shared.root.is_cancelled() {
            return Err(ControlError::Stopped);
        }

        let listener = server::listen(&shared.options.network, address, REBIND).await;
        let refused = |source| ControlError::Listen { broker, address: address.to_string(), source };
        let listener = listener.map_err(refused)?;

        let now = shared.clock.now();
        shared.change(|state| {
            if shared.options.is_cluster() {
                let timeout = shared.options.session_timeout;
                let of_this = groups_of(state, broker);
                state.groups.on_coordinator_change(now, timeout, |name| of_this.iter().any(|group| group == name));
                state.subscriptions.on_coordinator_change(now, |name| of_this.iter().any(|group| group == name));
                if let Some(found) = state.brokers.get_mut(broker) {
                    found.recovery = Some(Recovery { from: now, until: now + shared.options.recovery });
                    found.awaits_quorum = shared.options.recovery_needs_quorum;
                }
            } else if shared.options.is_v2() {
                state.groups.on_coordinator_change(now, shared.options.session_timeout, |_| true);
            } else {
                state.groups.forget_members();
                state.subscriptions.forget_members();
            }
        });

        server::launch(shared, broker, listener);
        shared.change(|state| state.elect_raft_leader(now));
        Ok(())
    }

    /// Advances the brokers' clock, by at most 100 years in total. This affects the brokers' timers, such as session
    /// expiry, leader election, idle and transaction timeouts, stream keep-alives, the waits of CONSUME and JOIN_GROUP,
    /// replication lags and delayed replies. Expiry and elections are complete on return, except that a cooperative
    /// group then needs `rebalance_lag` to store an expiry. Effects on connections follow shortly; use
    /// [`Cluster::wait_for`] for those.
    ///
    /// Clients keep their own clock, so advancing by more than the session timeout also expires healthy members. Use
    /// [`Cluster::expire_member`] to expire just one.
    pub fn advance(&self, by: Duration) {
        let shared = self.shared();
        // Hold the lock for both steps, so that no heartbeat is handled between the advance and the expiry check.
        shared.change(|state| {
            shared.clock.advance(by);
            state.run_timers(shared.clock.now());
        });
    }
}

fn groups_of(state: &State, broker: usize) -> Vec<String> {
    state
        .groups
        .names()
        .chain(state.subscriptions.names())
        .filter(|name| state.coordinator(name) == broker)
        .cloned()
        .collect()
}
