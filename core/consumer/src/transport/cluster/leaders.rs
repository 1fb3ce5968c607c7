//! Finds reachable addresses for the partition leaders in a METADATA response.

use cursus_wire::command::FindCoordinator;
use cursus_wire::reply::Metadata;
use cursus_wire::{Group, Meaning};

use crate::address::Address;
use crate::transport::dial::STANDALONE;
use crate::transport::error::{RequestError, is_retryable};
use crate::transport::pool::ConnectionPool;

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
            routes.mark_clustered(source);
        } else if let Some(leader) = sole_leader(metadata)
            && routes.depends_on_standalone(&leader, source)
            && self.is_standalone(source).await?
        {
            routes.mark_standalone(source, leader);
        }

        let advertised = metadata.leaders.iter().map(|leader| leader.parse().ok());
        Ok(advertised.map(|leader| Some(routes.locate(leader?, source))).collect())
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
    if metadata.leaders.iter().any(|leader| leader != first) {
        return None;
    }
    first.parse().ok()
}
