//! What the log says about failures and their end.

use std::fmt::Debug;
use std::sync::{Arc, Mutex};

use tracing::{Dispatch, Event, field::Field};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};
use tracing_subscriber::registry::Registry;

use super::support::*;
use crate::common::*;

#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<String>>>);

impl Log {
    fn containing(&self, text: &str) -> Vec<String> {
        self.0.lock().unwrap().iter().filter(|line| line.contains(text)).cloned().collect()
    }
}

impl Layer<Registry> for Log {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, Registry>) {
        event.record(&mut |_: &Field, value: &dyn Debug| self.0.lock().unwrap().push(format!("{value:?}")));
    }
}

#[tokio::test]
async fn failing_commits_are_said_to_work_again_only_after_one_has_succeeded() {
    // With only one subscriber, `tracing` disables a message permanently if another test's thread reaches it first.
    let _second = Dispatch::new(Registry::default());
    let log = Log::default();
    let _guard = tracing::subscriber::set_default(Registry::default().with(log.clone()));
    let cluster = start(options(), 1, 1).await;
    let consumer = consumer(&cluster);
    let batch = within_timeout("a record", consumer.poll(None)).await.unwrap();

    cluster.fail_next("BATCH_COMMIT", 1, "coordinator_error").unwrap();
    consumer.commit(&batch, Some(TIMEOUT)).await.unwrap_err();
    cluster.fail_next("BATCH_COMMIT", 1_000, "coordinator_not_available").unwrap();
    let check = async {
        wait_for_requests(&cluster, "BATCH_COMMIT", 3).await;
        wait_for_requests(&cluster, "HEARTBEAT", received(&cluster, "HEARTBEAT") + 2).await;
        assert_eq!(log.containing("works again"), [""; 0]);
        cluster.clear_faults();
    };
    tokio::join!(consumer.commit(&batch, Some(TIMEOUT)), check).0.unwrap();
    assert_eq!(log.containing("offset commit works again").len(), 1);
    finish(&cluster, &[consumer]).await;
}
