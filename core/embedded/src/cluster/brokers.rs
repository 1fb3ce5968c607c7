//! The brokers' lives, and their clock.

use std::net::SocketAddr;
use std::time::Duration;

use super::finding::check_broker;
use super::handle::Cluster;
use crate::error::ControlError;
use crate::serving;
use crate::state::{Pause, State};

/// How long a broker that restarts tries to get its port back.
const REBIND: Duration = Duration::from_secs(5);

impl Cluster {
    /// Whether a broker runs; one that is paused does.
    pub fn is_running(&self, broker: usize) -> bool {
        self.shared().read(|state| state.brokers.get(broker).is_some_and(|broker| broker.running.is_some()))
    }

    /// Whether a broker is paused.
    pub fn is_paused(&self, broker: usize) -> bool {
        self.shared().read(|state| state.is_paused(broker))
    }

    /// How many connections a broker has.
    pub fn connections(&self, broker: usize) -> usize {
        self.shared().read(|state| state.brokers.get(broker).map_or(0, |broker| broker.connections.len()))
    }

    /// Stops a broker as SIGTERM does: its connections finish what they are at, within a second, and are closed; its
    /// streams end without a word. What it leads goes to another broker after
    /// [`leader_election`](crate::Options::leader_election). Its groups fail over at the same time on Wire v2, and wait
    /// for its return on Wire v1.
    ///
    /// # Errors
    ///
    /// No such broker, or it is down already.
    pub async fn stop_broker(&self, broker: usize) -> Result<(), ControlError> {
        self.take_down(broker, true).await
    }

    /// Kills a broker: its connections are cut at once, requests in flight may or may not have been carried out, and
    /// their replies are lost. Otherwise like [`Cluster::stop_broker`].
    ///
    /// # Errors
    ///
    /// No such broker, or it is down already.
    pub async fn kill_broker(&self, broker: usize) -> Result<(), ControlError> {
        self.take_down(broker, false).await
    }

    async fn take_down(&self, broker: usize, gracefully: bool) -> Result<(), ControlError> {
        self.shared().read(|state| check_broker(state, broker))?;
        let running = serving::take_down(self.shared(), broker);
        let running = running.ok_or(ControlError::BrokerState { broker, state: "down" })?;
        serving::end(running, gracefully).await;
        self.shared().changed();
        Ok(())
    }

    /// Pauses a broker as SIGSTOP does: it reads, answers and closes nothing any more, and accepts nothing, though it can
    /// still be connected to. What it leads goes to another broker after
    /// [`leader_election`](crate::Options::leader_election). Its groups fail over on Wire v2; on Wire v1 they wait, and
    /// no member expires meanwhile. Once this
    /// has returned nothing moves in that broker.
    ///
    /// # Errors
    ///
    /// No such broker, it is down, or it is paused already.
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
            found.away_since = shared.clock.now();
            let switch = found.running.as_ref().map(|running| running.paused.clone());
            state.elect_raft_leader(shared.clock.now());
            Ok(switch)
        })?;
        // Not under the lock: this waits for what a connection is just doing, which may take the lock.
        if let Some(switch) = switch {
            switch.send_replace(true);
        }
        Ok(())
    }

    /// Lets a paused broker go on where it was: it reads what was sent to it meanwhile and answers. If it should have
    /// looked for members to expire while it was paused, it does so before anything else, so that whoever was silent for
    /// longer than the session timeout is gone, though its heartbeat may be what is read next.
    ///
    /// # Errors
    ///
    /// No such broker, it is down, or it isn't paused.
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

    /// Starts a broker again, on the port it had. In a cluster groups, members and offsets are all there, and members
    /// have one session timeout to be heard again; a standalone Wire v1 broker keeps offsets but loses members and
    /// generations.
    ///
    /// # Errors
    ///
    /// No such broker, it runs already, the cluster was stopped, or the port is taken, which is tried for 5 s.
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
        let listener = serving::listen(&*shared.options.network, address, REBIND).await;
        let refused = |source| ControlError::Listen { broker, address: address.to_string(), source };
        let listener = listener.map_err(refused)?;
        let now = shared.clock.now();
        shared.change(|state| {
            if shared.options.is_cluster() {
                let timeout = shared.options.session_timeout;
                let of_this = groups_of(state, broker);
                state.groups.taken_over(now, timeout, |name| of_this.iter().any(|group| group == name));
                state.subscriptions.taken_over(now, |name| of_this.iter().any(|group| group == name));
                if let Some(found) = state.brokers.get_mut(broker) {
                    found.recovery = Some((now, now + shared.options.recovery));
                }
            } else if shared.options.is_v2() {
                state.groups.taken_over(now, shared.options.session_timeout, |_| true);
            } else {
                state.groups.forget_members();
                state.subscriptions.forget_members();
            }
        });
        serving::launch(shared, broker, listener);
        shared.change(|state| state.elect_raft_leader(now));
        Ok(())
    }

    /// Puts the clock of the brokers forward. All that they do by time goes by this clock: session expiry and its checks,
    /// leader election, idle connections, a stream's signs of life, the waits of CONSUME and JOIN_GROUP, commit lag and
    /// delayed replies. Members have expired and leaders are elected once this returns; what concerns a connection is
    /// about to happen, and [`Cluster::wait_for`] waits for it. It can be put forward by a hundred years in all.
    ///
    /// Clients don't notice: their heartbeats come by their own clock. Put forward by more than the session timeout at once,
    /// it expires healthy members too. To lose one of several, [`Cluster::expire_member`].
    pub fn advance(&self, by: Duration) {
        let shared = self.shared();
        // Under one lock, so that no heartbeat comes between the new time and what is due by then.
        shared.change(|state| {
            shared.clock.advance(by);
            state.keep(shared.clock.now());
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
