//! Short-lived connections that concurrent checks of logs share. A broker keeps a read position per connection and
//! partition, so each connection serves a partition only once.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError, Weak};

use super::{connection::Connection, pool::ConnectionPool};
use crate::{address::Address, types::TopicPartition};

/// The newest connection to each broker.
#[derive(Default)]
pub(crate) struct ProbeConnections(Mutex<BTreeMap<Address, ProbeConnection>>);

struct ProbeConnection {
    connection: Weak<Connection>,
    served: BTreeSet<TopicPartition>,
}

impl ProbeConnections {
    /// Returns a connection that has not served this partition. It closes when its last user drops it.
    pub(crate) fn get(&self, pool: &ConnectionPool, broker: &Address, partition: &TopicPartition) -> Arc<Connection> {
        let mut brokers = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        brokers.retain(|_, shared| shared.connection.strong_count() > 0);
        if let Some(ProbeConnection { connection, served }) = brokers.get_mut(broker)
            && let Some(connection) = connection.upgrade().filter(|connection| !connection.is_dead())
            && served.insert(partition.clone())
        {
            return connection;
        }
        let connection = Arc::new(pool.fresh(broker));
        let served = BTreeSet::from([partition.clone()]);
        brokers.insert(broker.clone(), ProbeConnection { connection: Arc::downgrade(&connection), served });
        connection
    }
}
