//! Remembers the leaders of the dead-letter topic, so that a write in a series costs one request.

use std::sync::Arc;

use cursus_nonpoison::{Mutex, MutexGuard};
use cursus_wire::Topic;
use tokio::time::{Duration, Instant};

use crate::address::Address;

/// A former leader forwards writes without an error, and the topic may become compacted, so the answer must expire.
const MAX_AGE: Duration = Duration::from_secs(1);

/// Each partition's leader, if it has one.
pub(crate) type Leaders = Arc<[Option<Address>]>;

struct Lookup {
    topic: Topic,
    leaders: Leaders,
    time: Instant,
}

#[derive(Default)]
pub(crate) struct RecentLeaders(Mutex<Option<Lookup>>);

impl RecentLeaders {
    pub(crate) fn get(&self, topic: &Topic) -> Option<Leaders> {
        let last = self.last();
        let usable = last.as_ref().filter(|lookup| lookup.topic == *topic && lookup.time.elapsed() < MAX_AGE);
        usable.map(|lookup| lookup.leaders.clone())
    }

    pub(crate) fn set(&self, topic: Topic, leaders: Leaders) {
        *self.last() = Some(Lookup { topic, leaders, time: Instant::now() });
    }

    pub(crate) fn forget(&self) {
        *self.last() = None;
    }

    fn last(&self) -> MutexGuard<'_, Option<Lookup>> {
        self.0.lock()
    }
}
