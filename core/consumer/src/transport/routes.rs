//! Turns the addresses that brokers advertise into ones that this client can reach.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use cursus_wire::command::FindCoordinator;
use cursus_wire::reply::{Coordinator, Metadata};
use cursus_wire::{Group, Meaning};

use super::error::{RequestError, is_retryable};
use super::pool::ConnectionPool;
use crate::address::Address;
use crate::settings::{AddressMap, Settings};

/// The id under which a broker without a cluster reports itself.
const STANDALONE: &str = "standalone";

pub(crate) struct Routes {
    map: AddressMap,
    /// The advertised address of each standalone broker, by the address at which it responded.
    standalone: Mutex<BTreeMap<Address, Address>>,
}

impl Routes {
    pub(crate) fn new(settings: &Settings) -> Self {
        Self { map: settings.mapped_addresses(), standalone: Mutex::default() }
    }

    fn standalone(&self) -> MutexGuard<'_, BTreeMap<Address, Address>> {
        self.standalone.lock().unwrap_or_else(PoisonError::into_inner)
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
        } else if self.standalone().get(source) == Some(&advertised) {
            source.clone()
        } else {
            advertised.relative_to(source)
        }
    }

    /// Like [`locate`](Self::locate), and records whether the broker at `source` is standalone.
    pub(crate) fn locate_coordinator(&self, found: Coordinator, source: &Address) -> Address {
        let advertised = Address::new(found.host, found.port);
        if found.id == STANDALONE {
            self.standalone().insert(source.clone(), advertised.clone());
        } else {
            self.standalone().remove(source);
        }
        self.locate(advertised, source)
    }
}

impl ConnectionPool {
    /// Returns the address of each partition's leader in a response from `source`.
    ///
    /// METADATA does not say whether a broker is standalone, so this asks with FIND_COORDINATOR if that could matter.
    pub(crate) async fn locate_leaders(
        &self,
        metadata: &Metadata,
        source: &Address,
    ) -> Result<Vec<Option<Address>>, RequestError> {
        let routes = self.routes();
        // In a cluster, leader epochs start at 1.
        if metadata.epochs.iter().any(|epoch| *epoch > 0) {
            routes.standalone().remove(source);
        } else if let Some(leader) = sole_leader(metadata)
            && routes.locate(leader.clone(), source) != *source
            && routes.map.get(&leader).is_none()
            && self.is_standalone(source).await?
        {
            routes.standalone().insert(source.clone(), leader);
        }
        Ok(metadata.leaders.iter().map(|leader| Some(routes.locate(leader.parse().ok()?, source))).collect())
    }

    async fn is_standalone(&self, address: &Address) -> Result<bool, RequestError> {
        let request = FindCoordinator { group: Group::new("standalone-check").expect("a valid group name") };
        match self.call(address, &request, None).await {
            Ok(found) => Ok(found.id == STANDALONE),
            // A principal without the group permission cannot ask, and has to rely on the leader epochs.
            Err(RequestError::Broker(error)) if !is_retryable(&error.meaning()) => {
                Ok(error.meaning() == Meaning::Unauthorized)
            }
            Err(error) => Err(error),
        }
    }
}

/// Returns the broker that leads every partition, if there is one.
fn sole_leader(metadata: &Metadata) -> Option<Address> {
    let first = metadata.leaders.first()?;
    first.parse().ok().filter(|_| metadata.leaders.iter().all(|leader| leader == first))
}
