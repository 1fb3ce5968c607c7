//! Injects connection faults and changes broker addresses.

use std::time::Duration;

use crate::watch;

use super::handle::Cluster;
use super::lookup::check_broker;
use crate::error::ControlError;
use crate::options::MAX_DURATION;
use crate::state::{Broker, Endpoint, State};

impl Cluster {
    /// Immediately closes all connections of one broker, or of all brokers if `broker` is `None`. Replies in flight are
    /// lost. New connections are still accepted.
    ///
    /// # Errors
    ///
    /// No such broker.
    pub fn cut_connections(&self, broker: Option<usize>) -> Result<(), ControlError> {
        self.shared().change(|state| {
            for broker in chosen(state, broker)? {
                cut(broker);
            }
            Ok(())
        })
    }

    /// Makes the existing connections of one broker, or of all, half-open: they stay open, but nothing is read or
    /// written. New connections work. A frozen connection ends when its broker stops or on
    /// [`Cluster::cut_connections`].
    ///
    /// # Errors
    ///
    /// No such broker.
    pub fn freeze_connections(&self, broker: Option<usize>) -> Result<(), ControlError> {
        let switches: Vec<watch::Sender<bool>> = self.shared().read(|state| {
            let links = chosen(state, broker)?.flat_map(|broker| broker.connections.values());
            Ok(links.map(|link| link.freeze.clone()).collect())
        })?;
        // Set the connections' `freeze` flags outside the state lock, to avoid a deadlock: `send_replace` blocks while
        // a connection's task is being polled, and that task may need the lock.
        for switch in switches {
            switch.send_replace(true);
        }
        self.shared().changed();
        Ok(())
    }

    /// Delays every reply and stream frame of one broker, or of all. Requests still execute immediately, and replies
    /// stay in order. Zero removes the delay. It uses the cluster's clock (see [`Cluster::advance`]) and is capped at
    /// ten years.
    ///
    /// # Errors
    ///
    /// No such broker.
    pub fn delay(&self, broker: Option<usize>, delay: Duration) -> Result<(), ControlError> {
        self.shared().change(|state| {
            for broker in chosen(state, broker)? {
                broker.delay.send_replace(delay.min(MAX_DURATION));
            }
            Ok(())
        })
    }

    /// Sets the `host:port` that METADATA, FIND_COORDINATOR and redirects report for a broker, without changing where
    /// it listens. `None` removes this override.
    ///
    /// # Errors
    ///
    /// No such broker, or the address is not `host:port`.
    pub fn advertise(&self, broker: usize, address: Option<&str>) -> Result<(), ControlError> {
        let endpoint = address.map(Endpoint::parse).transpose()?;
        self.shared().change(|state| {
            check_broker(state, broker)?;
            if let Some(found) = state.brokers.get_mut(broker) {
                found.advertised = endpoint;
            }
            Ok(())
        })
    }

    /// Swaps the listen addresses of two brokers and cuts their connections, as when restarted hosts receive each
    /// other's IP address. [`Cluster::brokers`], METADATA and redirects report the new addresses. Those set by
    /// [`Cluster::advertise`] do not change.
    ///
    /// # Errors
    ///
    /// No such broker, or one of them is down.
    pub fn swap_addresses(&self, a: usize, b: usize) -> Result<(), ControlError> {
        self.shared().change(|state| {
            let acceptor = |broker: usize| {
                check_broker(state, broker)?;
                let found = state.brokers.get(broker).and_then(|broker| broker.acceptor.as_ref());
                found.map(|acceptor| acceptor.borrow().clone()).ok_or(ControlError::Down { broker })
            };
            let listener_a = acceptor(a)?;
            let listener_b = acceptor(b)?;
            if a == b {
                return Ok(());
            }

            let address = |broker: usize| state.brokers.get(broker).map(|broker| broker.address);
            let address_of_a = address(a);
            let address_of_b = address(b);
            for (broker, address, acceptor) in [(a, address_of_b, listener_b), (b, address_of_a, listener_a)] {
                if let (Some(found), Some(address)) = (state.brokers.get_mut(broker), address) {
                    found.address = address;
                    if let Some(current) = &found.acceptor {
                        current.send_replace(acceptor);
                    }
                    cut(found);
                }
            }
            Ok(())
        })
    }
}

fn cut(broker: &Broker) {
    for connection in broker.connections.values() {
        connection.cut.cancel();
    }
}

/// Returns the given broker, or all brokers if `broker` is `None`.
fn chosen(state: &State, broker: Option<usize>) -> Result<impl Iterator<Item = &Broker>, ControlError> {
    if let Some(broker) = broker {
        check_broker(state, broker)?;
    }
    let is_chosen = move |(index, _): &(usize, &Broker)| broker.is_none_or(|broker| broker == *index);
    Ok(state.brokers.iter().enumerate().filter(is_chosen).map(|(_, broker)| broker))
}
