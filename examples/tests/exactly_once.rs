//! Kills the exactly-once example between its writes and its commit, and checks that its successor repeats no output.

use std::process::{Child, Command};
use std::time::Duration;

use cursus_consumer::{Consumer, Environment, Settings};
use cursus_embedded::{Cluster, Options};
use tokio::time::timeout;

const TIMEOUT: Duration = Duration::from_secs(60);

/// The example's process, which is killed on drop.
struct Stage(Child);

impl Stage {
    fn start(cluster: &Cluster, commit_interval_ms: &str) -> Self {
        let mut command = Command::new(env!("CARGO_BIN_EXE_exactly_once"));
        for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("CURSUS_CONSUMER_"))
        {
            command.env_remove(name);
        }
        command.env("CURSUS_CONSUMER_BROKERS", cluster.brokers().join(","));
        command.env("CURSUS_CONSUMER_AUTO_COMMIT_INTERVAL_MS", commit_interval_ms);
        Self(command.spawn().unwrap())
    }
}

impl Drop for Stage {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_stage_stores_each_output_once() {
    let cluster = Cluster::start(Options::default()).await.unwrap();
    for topic in ["orders", "orders.upper", "orders.failed"] {
        cluster.create_topic(topic, 1).unwrap();
    }
    cluster.produce("orders", 0, [("ACME Corp", " one "), ("ACME Corp", "two")]).unwrap();
    let first = Stage::start(&cluster, "600000");
    let written = cluster.wait_for("the outputs", |cluster| cluster.end_offsets("orders.upper")[&0] == 2);
    timeout(TIMEOUT, written).await.unwrap();
    drop(first);
    for member in cluster.group("shout").unwrap().members.keys() {
        cluster.expire_member("shout", member).unwrap();
    }
    assert!(cluster.committed("shout", "orders").values().all(|offset| *offset == 0));

    cluster.produce("orders", 0, [("ACME Corp", "three")]).unwrap();
    let _second = Stage::start(&cluster, "50");
    let committed = cluster.wait_for("the commit", |cluster| cluster.committed("shout", "orders").get(&0) == Some(&3));
    timeout(TIMEOUT, committed).await.unwrap();
    assert_eq!(cluster.end_offsets("orders.upper")[&0], 3);

    let settings = Settings::builder().brokers(cluster.brokers().join(",")).topic("orders.upper").group_id("audit");
    let reader = Consumer::new(settings.build().unwrap(), Environment::current());
    for value in [" ONE ", "TWO", "THREE"] {
        let batch = reader.poll_at_most(1, Some(TIMEOUT)).await.unwrap();
        let output = batch.get(0).unwrap();
        assert_eq!((output.key(), output.value()), ("ACME Corp".as_bytes(), value.as_bytes()));
        reader.commit(&batch, Some(TIMEOUT)).await.unwrap();
    }
    reader.close(None).await;
}
