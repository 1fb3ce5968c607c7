//! Turns the addresses that brokers advertise into ones that this client can reach.

use std::collections::BTreeMap;

use cursus_nonpoison::Mutex;
use cursus_wire::reply::Coordinator;

use crate::address::Address;
use crate::settings::{AddressMap, Settings};

/// The id under which a broker without a cluster reports itself.
pub(in crate::transport) const STANDALONE: &str = "standalone";

pub(crate) struct Routes {
    map: AddressMap,
    /// The advertised address of each standalone broker, by the address at which it responded.
    standalone: Mutex<BTreeMap<Address, Address>>,
}

impl Routes {
    pub(crate) fn new(settings: &Settings) -> Self {
        Self { map: settings.mapped_addresses(), standalone: Mutex::default() }
    }

    /// Returns the address to dial for a broker. Everything else, TLS included, uses the broker's unmapped address.
    pub(crate) fn target<'a>(&'a self, address: &'a Address) -> &'a Address {
        self.map.get(address).unwrap_or(address)
    }

    /// Returns the address to use for one that the broker at `source` advertised. A standalone broker can only mean
    /// itself, whatever it advertises.
    pub(crate) fn locate(&self, advertised: Address, source: &Address) -> Address {
        if self.map.get(&advertised).is_some() {
            advertised
        } else if self.standalone.lock().get(source) == Some(&advertised) {
            source.clone()
        } else {
            advertised.relative_to(source)
        }
    }

    /// Like [`locate`](Self::locate), and records whether the broker at `source` is standalone.
    pub(crate) fn locate_coordinator(&self, found: Coordinator, source: &Address) -> Address {
        let advertised = Address::new(found.host, found.port);
        if found.id == STANDALONE {
            self.mark_standalone(source, advertised.clone());
        } else {
            self.mark_clustered(source);
        }
        self.locate(advertised, source)
    }

    /// Returns whether [`locate`](Self::locate) would give another address if `source` were known to be standalone.
    pub(in crate::transport) fn depends_on_standalone(&self, advertised: &Address, source: &Address) -> bool {
        self.locate(advertised.clone(), source) != *source && self.map.get(advertised).is_none()
    }

    /// Records that the broker at `source` is standalone, and calls itself `advertised`.
    pub(in crate::transport) fn mark_standalone(&self, source: &Address, advertised: Address) {
        self.standalone.lock().insert(source.clone(), advertised);
    }

    /// Records that the broker at `source` is part of a cluster.
    pub(in crate::transport) fn mark_clustered(&self, source: &Address) {
        self.standalone.lock().remove(source);
    }
}
