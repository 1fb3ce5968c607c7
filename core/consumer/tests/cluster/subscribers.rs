//! A `tracing` subscriber is application code, which may call the consumer or block.

use std::fmt::Debug;
use std::io;
use std::sync::{Arc, Mutex, mpsc};
use std::thread;

use cursus_consumer::{Consumer, Value};
use cursus_embedded::Cluster;
use futures_util::FutureExt;
use tokio::runtime::{Builder, Runtime};
use tracing::{Dispatch, Event, field::Field};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};
use tracing_subscriber::registry::Registry;

use crate::common::*;

/// Reads the consumer's state on every event, and keeps the events' messages.
#[derive(Clone)]
struct Inspector {
    consumer: Arc<Consumer>,
    messages: Arc<Mutex<Vec<String>>>,
}

impl Inspector {
    async fn wait_for(&self, text: &str) {
        let is_logged = |_: &Consumer| self.messages.lock().unwrap().iter().any(|message| message.contains(text));
        wait_until(text, &self.consumer, is_logged).await;
    }
}

impl Layer<Registry> for Inspector {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, Registry>) {
        self.consumer.state();
        self.consumer.health();
        self.consumer.statistics();
        event.record(&mut |_: &Field, value: &dyn Debug| self.messages.lock().unwrap().push(format!("{value:?}")));
    }
}

/// Runs a scenario with an [`Inspector`] on a thread of its own, so that a deadlock fails the test.
#[expect(clippy::disallowed_methods, reason = "a deadlock would also block a timeout on the same runtime")]
fn inspect(settings: Vec<(&'static str, Value)>, scenario: impl AsyncFn(&Cluster, &Inspector) + Send + 'static) {
    let (finished, has_finished) = mpsc::channel();
    thread::spawn(move || {
        Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
            let cluster = cluster_with(1, 1, 10).await;
            let inspector = Inspector { consumer: consumer_with(&cluster, &settings), messages: Arc::default() };
            // With only one subscriber, `tracing` disables a message permanently if another test's thread reaches it first.
            let _second = Dispatch::new(Registry::default());
            let _guard = tracing::subscriber::set_default(Registry::default().with(inspector.clone()));
            scenario(&cluster, &inspector).await;
            closed(&inspector.consumer).await;
        });
        finished.send(()).unwrap();
    });
    has_finished.recv_timeout(TIMEOUT).expect("the scenario has deadlocked or failed");
}

#[test]
fn a_layer_may_call_the_consumer_when_a_broker_fails_and_recovers() {
    inspect(vec![], async |cluster, inspector| {
        let batch = inspector.consumer.poll(None).await.unwrap();
        cluster.fail_next("BATCH_COMMIT", 1, "coordinator_not_available").unwrap();
        inspector.consumer.commit(&batch, Some(TIMEOUT)).await.unwrap();
        inspector.wait_for("failed").await;
        inspector.wait_for("works again").await;
    });
}

#[test]
fn a_layer_may_call_the_consumer_when_a_job_is_incomplete() {
    inspect(vec![("stop_at_end", true.into())], async |_, inspector| {
        started(&inspector.consumer).await;
        closed(&inspector.consumer).await;
        inspector.wait_for("the job is incomplete").await;
    });
}

#[test]
fn a_layer_may_call_the_consumer_when_handlers_stall() {
    inspect(vec![("max_poll_interval_ms", 300u64.into())], async |_, inspector| {
        let run = inspector.consumer.run(|_| std::future::pending::<Result<(), String>>());
        tokio::select! {
            result = run => panic!("the run has ended: {result:?}"),
            () = inspector.wait_for("no handler returned within") => {}
        }
    });
}

/// Blocks each write until the cluster has received three more heartbeats.
struct BlockingWriter {
    cluster: Cluster,
    runtime: Runtime,
    written: Mutex<String>,
}

impl io::Write for &BlockingWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let awaited = received(&self.cluster, "HEARTBEAT") + 3;
        let heartbeats = self.cluster.wait_for("heartbeats", |cluster| received(cluster, "HEARTBEAT") >= awaited);
        self.runtime.block_on(within_timeout("heartbeats during a blocked write", heartbeats));
        self.written.lock().unwrap().push_str(&String::from_utf8_lossy(bytes));
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[test]
fn heartbeats_continue_while_the_log_writer_of_an_application_thread_blocks() {
    let [brokers, engine] =
        [(); 2].map(|()| Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap());
    let cluster = brokers.block_on(cluster_with(1, 1, 0));
    let consumer = engine.block_on(async { consumer_with(&cluster, &[("stop_at_end", true.into())]) });
    engine.block_on(started(&consumer));

    let writer = Arc::new(BlockingWriter { cluster, runtime: brokers, written: Mutex::default() });
    let _second = Dispatch::new(Registry::default());
    let subscriber = tracing_subscriber::fmt().with_writer(Arc::clone(&writer)).finish();
    tracing::subscriber::with_default(subscriber, || consumer.close(None).now_or_never());

    assert!(writer.written.lock().unwrap().contains("the job is incomplete"));
    engine.block_on(closed(&consumer));
}
