//! The bootstrap brokers and the discovered ones, ordered for requests that any broker can serve.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::Instant;

use crate::address::Address;

/// For how long a broker that did not respond is tried after all the others.
const DEMOTION: Duration = Duration::from_secs(5);

/// How many brokers are kept after they disappear from METADATA, which lists only leaders.
const MAX_SPARE: usize = 8;

/// The most brokers in the list. It bounds the memory use if a faulty or hostile broker advertises very many.
const MAX_BROKERS: usize = 1000;

/// The known brokers, with the one that responded most recently first.
pub(super) struct BrokerList(Vec<Broker>);

struct Broker {
    address: Address,
    /// Whether this is a bootstrap broker. Those are never removed from the list, because their host name may later
    /// resolve to another broker.
    bootstrap: bool,
    /// Listed in the last METADATA response.
    listed: bool,
    silent_since: Option<Instant>,
}

impl BrokerList {
    pub(super) fn new(bootstrap: Vec<Address>) -> Self {
        let broker = |address| Broker { address, bootstrap: true, listed: false, silent_since: None };
        Self(bootstrap.into_iter().map(broker).collect())
    }

    pub(super) fn contains(&self, address: &Address) -> bool {
        self.0.iter().any(|broker| broker.address == *address)
    }

    /// Returns the brokers in the order in which to try them.
    pub(super) fn ordered(&self) -> Vec<Address> {
        let (demoted, others): (Vec<_>, Vec<_>) = self.0.iter().partition(|broker| broker.is_demoted());
        others.into_iter().chain(demoted).map(|broker| broker.address.clone()).collect()
    }

    /// Adds the leaders of a METADATA response. Other discovered brokers stay only while they are connected and
    /// responsive.
    pub(super) fn update(&mut self, listed: &BTreeSet<&Address>, is_connected: impl Fn(&Address) -> bool) {
        if listed.is_empty() {
            return;
        }
        let mut spare = 0;
        self.0.retain_mut(|broker| {
            broker.listed = listed.contains(&broker.address);
            if broker.bootstrap || broker.listed {
                return true;
            }
            spare += 1;
            spare <= MAX_SPARE && broker.silent_since.is_none() && is_connected(&broker.address)
        });
        for address in listed {
            if !self.contains(address) && self.0.len() < MAX_BROKERS {
                let address = (*address).clone();
                self.0.push(Broker { address, bootstrap: false, listed: true, silent_since: None });
            }
        }
    }

    /// Moves the broker that would be tried first to the end of the list, so that the next request starts with another.
    pub(super) fn rotate(&mut self) {
        if let Some(at) = self.0.iter().position(|broker| !broker.is_demoted()) {
            let first = self.0.remove(at);
            self.0.push(first);
        }
    }

    pub(super) fn on_response(&mut self, address: &Address) {
        if let Some(at) = self.0.iter().position(|broker| broker.address == *address) {
            self.0[at].silent_since = None;
            self.0[..=at].rotate_right(1);
        }
    }

    /// Records that a broker is unreachable or slow.
    pub(super) fn on_silence(&mut self, address: &Address) {
        self.0.retain(|broker| broker.bootstrap || broker.listed || broker.address != *address);
        if let Some(broker) = self.0.iter_mut().find(|broker| broker.address == *address) {
            broker.silent_since = Some(Instant::now());
        }
    }
}

impl Broker {
    fn is_demoted(&self) -> bool {
        self.silent_since.is_some_and(|since| since.elapsed() < DEMOTION)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(port: u16) -> Address {
        Address::new("h", port)
    }

    fn ports(known: &BrokerList) -> Vec<u16> {
        known.ordered().into_iter().map(|address| address.port).collect()
    }

    fn update(known: &mut BrokerList, listed: &[u16], connected: &[u16]) {
        let listed: Vec<_> = listed.iter().copied().map(at).collect();
        known.update(&listed.iter().collect(), |address| connected.contains(&address.port));
    }

    #[tokio::test(start_paused = true)]
    async fn an_unresponsive_broker_is_temporarily_tried_last() {
        let mut known = BrokerList::new(vec![at(1), at(2), at(3)]);
        known.on_silence(&at(1));
        assert_eq!(ports(&known), [2, 3, 1]);
        known.rotate();
        assert_eq!(ports(&known), [3, 2, 1], "rotation skips unresponsive brokers");
        known.on_response(&at(1));
        assert_eq!(ports(&known), [1, 3, 2]);
        known.on_silence(&at(1));
        tokio::time::advance(DEMOTION).await;
        assert_eq!(ports(&known), [1, 3, 2], "it may be back");
    }

    #[tokio::test(start_paused = true)]
    async fn unused_discovered_brokers_are_removed_but_bootstrap_brokers_stay() {
        let mut known = BrokerList::new(vec![at(1)]);
        update(&mut known, &[2, 3, 4], &[]);
        known.on_silence(&at(1));
        known.on_silence(&at(2));
        assert_eq!(ports(&known), [3, 4, 1, 2]);
        update(&mut known, &[5], &[2, 3]);
        assert_eq!(ports(&known), [3, 5, 1], "3 is no longer a leader but is still connected");
        known.on_silence(&at(3));
        assert_eq!(ports(&known), [5, 1]);
        update(&mut known, &[], &[]);
        assert_eq!(ports(&known), [5, 1], "metadata without leaders is ignored");
        for port in 10..100 {
            update(&mut known, &[port], &(10..100).collect::<Vec<_>>());
        }
        assert_eq!(ports(&known).len(), 2 + MAX_SPARE, "{:?}", ports(&known));
    }
}
