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

pub(in crate::transport) struct BrokerList {
    /// The known brokers, with the one that responded most recently first.
    brokers: Vec<Broker>,
    discovery: Discovery,
}

/// The result of asking the cluster for its brokers.
#[derive(PartialEq, Eq)]
enum Discovery {
    Pending,
    Done,
    Forbidden,
}

struct Broker {
    address: Address,
    /// Whether this is a bootstrap broker. Those are never removed from the list, because their host name may later
    /// resolve to another broker.
    bootstrap: bool,
    /// Listed in the last METADATA response.
    listed: bool,
    /// Among the brokers that the cluster last named as its own.
    member: bool,
    /// The coordinator that was found last.
    coordinator: bool,
    silent_since: Option<Instant>,
}

impl BrokerList {
    pub(super) fn new(bootstrap: Vec<Address>) -> Self {
        let broker = |address| Broker { bootstrap: true, ..Broker::new(address) };
        Self { brokers: bootstrap.into_iter().map(broker).collect(), discovery: Discovery::Pending }
    }

    pub(super) fn contains(&self, address: &Address) -> bool {
        self.brokers.iter().any(|broker| broker.address == *address)
    }

    /// Returns the brokers in the order in which to try them.
    pub(in crate::transport) fn ordered(&self) -> Vec<Address> {
        let (demoted, others): (Vec<_>, Vec<_>) = self.brokers.iter().partition(|broker| broker.is_demoted());
        others.into_iter().chain(demoted).map(|broker| broker.address.clone()).collect()
    }

    /// Adds the leaders of a METADATA response. Brokers that are no longer advertised stay only while they are
    /// connected and responsive.
    pub(super) fn update(&mut self, listed: &BTreeSet<&Address>, is_connected: impl Fn(&Address) -> bool) {
        if listed.is_empty() {
            return;
        }
        for address in listed {
            self.add(address);
        }

        let mut spare = 0;
        self.brokers.retain_mut(|broker| {
            broker.listed = listed.contains(&broker.address);
            if broker.bootstrap || broker.is_advertised() {
                return true;
            }
            spare += 1;
            spare <= MAX_SPARE && broker.silent_since.is_none() && is_connected(&broker.address)
        });
    }

    fn add(&mut self, address: &Address) {
        if self.brokers.len() < MAX_BROKERS && !self.contains(address) {
            self.brokers.push(Broker::new(address.clone()));
        }
    }

    pub(in crate::transport) fn set_coordinator(&mut self, address: &Address) {
        self.add(address);
        for broker in &mut self.brokers {
            broker.coordinator = broker.address == *address;
        }
    }

    /// Replaces the cluster's brokers with these and the current leaders. `None` means that the consumer may not ask.
    pub(in crate::transport) fn set_members(&mut self, members: Option<BTreeSet<Address>>) {
        self.discovery = if members.is_some() { Discovery::Done } else { Discovery::Forbidden };
        let members = members.unwrap_or_default();
        for address in &members {
            self.add(address);
        }
        for broker in &mut self.brokers {
            broker.member = broker.listed || members.contains(&broker.address);
        }
    }

    /// Whether the cluster has been asked for its brokers, and none of these leaders has appeared since.
    pub(in crate::transport) fn is_discovered(&self, leaders: &BTreeSet<Address>) -> bool {
        let known = self.brokers.iter().filter(|broker| broker.member && leaders.contains(&broker.address));
        self.discovery != Discovery::Pending && known.count() == leaders.len()
    }

    /// Returns the cluster's brokers, in the order in which to try them. Until the cluster has named them, every known
    /// address counts as one.
    pub(in crate::transport) fn members(&self) -> Vec<Address> {
        let is_member = |broker: &&Broker| self.discovery != Discovery::Done || broker.is_advertised();
        let mut members = Vec::from_iter(self.brokers.iter().filter(is_member));
        members.sort_by_key(|broker| broker.is_demoted());
        members.into_iter().map(|broker| broker.address.clone()).collect()
    }

    /// Moves the broker that would be tried first to the end of the list, so that the next request starts with another.
    pub(super) fn rotate(&mut self) {
        if let Some(at) = self.brokers.iter().position(|broker| !broker.is_demoted()) {
            let first = self.brokers.remove(at);
            self.brokers.push(first);
        }
    }

    pub(in crate::transport) fn on_response(&mut self, address: &Address) {
        if let Some(at) = self.brokers.iter().position(|broker| broker.address == *address) {
            self.brokers[at].silent_since = None;
            self.brokers[..=at].rotate_right(1);
        }
    }

    /// Records that a broker is unreachable or slow.
    pub(super) fn on_silence(&mut self, address: &Address) {
        self.brokers.retain(|broker| broker.bootstrap || broker.is_advertised() || broker.address != *address);
        if let Some(broker) = self.brokers.iter_mut().find(|broker| broker.address == *address) {
            broker.silent_since = Some(Instant::now());
        }
    }
}

impl Broker {
    fn new(address: Address) -> Self {
        Self { address, bootstrap: false, listed: false, member: false, coordinator: false, silent_since: None }
    }

    fn is_advertised(&self) -> bool {
        self.listed || self.member || self.coordinator
    }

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
