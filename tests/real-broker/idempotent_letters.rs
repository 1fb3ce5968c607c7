//! Dead letters on a standalone broker whose topic, or whose every write, is idempotent.

use std::future::ready;

use cursus_consumer::{Failure, Handler, HandlerError, Record, RunOptions, Value};

use crate::client::Client;
use crate::consumers::within_timeout;
use crate::fixture::Fixture;
use crate::harness::ignore;

/// Runs a job whose handler fails.
async fn run(fixture: &Fixture) -> Result<(), HandlerError> {
    let consumer = fixture.consumer(&[("stop_at_end", true.into()), ("enable_auto_commit", Value::Unset)]);
    let handler = Handler::each_record(|_: Record| ready(Err::<(), _>(Failure::new("not JSON"))));
    let options = RunOptions::default().max_retries(0).dead_letter_topic("dead");
    within_timeout("the run", consumer.run_with(options, handler)).await
}

async fn tell(fixture: &Fixture, command: &str) -> String {
    within_timeout("a connection", Client::connect(&fixture.brokers[0])).await.unwrap().tell(command).await
}

/// Returns a broker with one record, and the dead-letter topic.
async fn prepared(topic_settings: &str) -> Fixture {
    let fixture = Fixture::own(&[]).await;
    if !fixture.is_v2() {
        drop(fixture);
        ignore("only Wire v2 brokers refuse acks=all");
    }
    fixture.create(1).await;
    fixture.fill(1, 0..1, 50).await;
    tell(&fixture, &format!("CREATE topic=dead partitions=1 {topic_settings}")).await;
    fixture
}

/// Returns the error of a run, after checking that its remedy works.
async fn fail_and_follow_the_remedy(fixture: &Fixture) -> String {
    let error = run(fixture).await.unwrap_err().to_string();
    assert!(error.contains("min_in_sync_replicas=1") && !error.contains("seek"), "{error}");
    tell(fixture, "ALTER_TOPIC_CONFIG topic=dead min_in_sync_replicas=1").await;
    run(fixture).await.unwrap();
    assert!(tell(fixture, "LIST_OFFSETS topic=dead").await.contains("leo=1"));
    error
}

async fn an_idempotent_topic_is_refused_at_the_start() {
    let error = fail_and_follow_the_remedy(&prepared("idempotent=true").await).await;
    assert!(error.contains("cannot write to"), "{error}");
}

async fn an_idempotent_broker_is_refused_at_the_first_letter() {
    let mut fixture = prepared("").await;
    fixture.broker().reconfigure(&["enable_idempotence: true"]);
    fixture.broker().restart().await;
    let error = fail_and_follow_the_remedy(&fixture).await;
    assert!(error.contains("cannot write offset 0"), "{error}");
}

crate::harness::tests! {
    one thread:
        an_idempotent_topic_is_refused_at_the_start,
        an_idempotent_broker_is_refused_at_the_first_letter;
}
