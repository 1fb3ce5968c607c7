//! Looks up the [identity](LogIdentity) of a topic's logs. All the topic's fetchers share one request at a time.

use tokio::sync::Mutex;
use tokio::time::Instant;

use super::client::LogClient;
use crate::log_identity::LogIdentity;
use crate::transport::RequestError;

struct Lookup {
    requested: Instant,
    result: Result<Option<LogIdentity>, RequestError>,
}

pub(crate) struct IdentityLookup {
    client: LogClient,
    /// Locked while a request is in flight.
    last: Mutex<Option<Lookup>>,
}

impl IdentityLookup {
    pub(crate) fn new(client: LogClient) -> Self {
        Self { client, last: Mutex::default() }
    }

    /// Returns the identity that the logs have had at some time after `time`, or `None` if the brokers report none.
    pub(crate) async fn after(&self, time: Instant) -> Result<Option<LogIdentity>, RequestError> {
        let called = Instant::now();
        let mut last = self.last.lock().await;
        if let Some(Lookup { requested, result }) = &*last {
            // A failure answers only the callers that were waiting for it.
            let earliest = if result.is_ok() { time } else { called };
            if *requested > earliest {
                return result.clone();
            }
        }

        let requested = Instant::now();
        let LogClient { pool, topic, negotiator, .. } = &self.client;
        let definition = negotiator.protocol().topic_definition(pool, topic).await;
        let result = definition.map(|definition| definition.as_ref().map(LogIdentity::of));
        *last = Some(Lookup { requested, result: result.clone() });
        result
    }
}
