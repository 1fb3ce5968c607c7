//! A topic is deleted and created again, or truncated, while something still has a position in its log.

use std::time::Duration;

use cursus_consumer::Value;
use cursus_wire::command::{Delete, Metadata};

use crate::client::{Client, ask};
use crate::consumers::{Seen, closed, read, until, within_timeout};
use crate::destination::{Destination, assert_gap};
use crate::fixture::Fixture;
use crate::harness::ignore;

const REPLACED: &str = "the topic was recreated or truncated";

#[derive(Debug, Clone, Copy)]
enum Change {
    Recreated,
    Truncated,
}

const CHANGES: [Change; 2] = [Change::Recreated, Change::Truncated];

impl Change {
    /// Empties the log, and writes `count` records that equal the old ones.
    async fn apply(self, fixture: &Fixture, count: u64) {
        match self {
            Self::Recreated => {
                fixture.ask(&Delete { topic: fixture.topic.clone() }).await;
                fixture.create(1).await;
            }
            Self::Truncated => {
                let question = Metadata { topic: fixture.topic.clone() };
                let old_epochs = fixture.ask(&question).await.epochs;
                let mut client = Client::connect(&fixture.leader(0).await).await.unwrap();
                client.tell(&format!("TRUNCATE topic={} expected_revision=1", fixture.topic)).await;
                // A cluster answers before each broker has emptied its log, and loses what is written until then.
                within_timeout("every log to be empty", async {
                    for broker in fixture.brokers.iter().filter(|_| fixture.brokers.len() > 1) {
                        while !ask(broker, &question).await.is_ok_and(|found| found.epochs != old_epochs) {
                            tokio::time::sleep(Duration::from_millis(50)).await;
                        }
                    }
                    while fixture.ends().await[&0] > 0 {
                        tokio::time::sleep(Duration::from_millis(50)).await;
                    }
                })
                .await;
            }
        }
        if count > 0 {
            fixture.fill(1, 0..count, 50).await;
        }
    }
}

/// A topic of 100 records, on a broker that identifies its logs.
async fn filled() -> Fixture {
    let fixture = Fixture::any().await;
    if !fixture.is_v2() {
        ignore("Wire v1 brokers do not identify their logs".to_owned());
    }
    fixture.create(1).await;
    fixture.fill(1, 0..100, 50).await;
    fixture
}

/// Replacing a streamed topic can crash the broker.
fn polling() -> (&'static str, Value) {
    ("mode", "polling".into())
}

async fn a_reader_without_a_group_gets_every_record_of_the_new_log() {
    for change in CHANGES {
        for count in [100, 150] {
            let fixture = filled().await;
            let consumer = fixture.alone(&[polling(), ("metadata_refresh_ms", 2_000u64.into())]);
            consumer.assign([(fixture.tp(0), Some(0))]).unwrap();
            read(&consumer, &mut Seen::default(), 100).await;

            // Otherwise a fetch might find the new log while it is still short.
            consumer.pause(&[fixture.tp(0)]).unwrap();
            change.apply(&fixture, count).await;
            consumer.resume(&[fixture.tp(0)]).unwrap();

            read(&consumer, &mut Seen::default(), count).await;
            let statistics = consumer.statistics();
            assert_eq!(statistics.log_truncations, 1, "{change:?} with {count} records");
            closed(&consumer).await;
        }
    }
}

async fn a_job_with_a_checkpoint_of_the_old_log_ends_before_any_write() {
    for change in CHANGES {
        let fixture = filled().await;
        let destination = Destination::default();
        destination.job(&fixture).await.unwrap();

        fixture.await_end_of_streams().await;
        change.apply(&fixture, 150).await;
        assert_gap(destination.job(&fixture).await, REPLACED);
        assert_eq!(destination.offsets(0), Vec::from_iter(0..100));
    }
}

async fn a_running_sink_without_a_group_ends_before_any_write() {
    for change in CHANGES {
        let fixture = filled().await;
        let destination = Destination::default();
        let consumer = fixture.alone(&[polling()]);
        consumer.assign([(fixture.tp(0), None)]).unwrap();
        let run = destination.run(&consumer);
        until("the rows", &consumer, |_| destination.offsets(0).len() == 100).await;

        change.apply(&fixture, 150).await;
        assert_gap(within_timeout("the run to end", run).await.unwrap(), REPLACED);
        assert_eq!(destination.offsets(0), Vec::from_iter(0..100));
        closed(&consumer).await;
    }
}

async fn a_service_ends_at_once_on_an_emptied_topic() {
    let fixture = filled().await;
    let destination = Destination::default();
    destination.job(&fixture).await.unwrap();

    fixture.await_end_of_streams().await;
    Change::Truncated.apply(&fixture, 0).await;
    let consumer = fixture.consumer(&[]);
    assert_gap(within_timeout("the run to end", destination.run(&consumer)).await.unwrap(), REPLACED);
    closed(&consumer).await;
}

async fn a_seek_past_the_end_is_reported_without_a_periodic_check() {
    let fixture = Fixture::any().await;
    fixture.create(1).await;
    fixture.fill(1, 0..5, 50).await;
    let consumer = fixture.consumer(&[("metadata_refresh_ms", 3_600_000u64.into())]);
    read(&consumer, &mut Seen::default(), 5).await;

    consumer.seek(&fixture.tp(0), 50).unwrap();
    let warning = format!("position 50 of {} is past the log end 5", fixture.tp(0));
    until("the warning", &consumer, |it| it.statistics().last_error.is_some_and(|error| error.contains(&warning)))
        .await;
    assert!(consumer.poll(Some(Duration::ZERO)).await.unwrap().is_empty());
    closed(&consumer).await;
}

crate::harness::tests! {
    one thread:
        a_reader_without_a_group_gets_every_record_of_the_new_log,
        a_job_with_a_checkpoint_of_the_old_log_ends_before_any_write,
        a_running_sink_without_a_group_ends_before_any_write,
        a_service_ends_at_once_on_an_emptied_topic,
        a_seek_past_the_end_is_reported_without_a_periodic_check;
}
