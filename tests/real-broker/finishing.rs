//! A loop that acknowledges and a poll program that commits, both without a commit mode.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use cursus_consumer::{Consumer, ErrorKind, Value};
use tokio::time::sleep;

use crate::consumers::{Seen, closed, until, within_timeout};
use crate::fixture::Fixture;

#[derive(Clone, Copy)]
enum Program {
    Loop,
    Poll,
}

fn member(fixture: &Fixture, more: &[(&str, Value)]) -> Arc<Consumer> {
    fixture.consumer(&[&[("enable_auto_commit", "".into()), ("max_poll_records", 10u64.into())], more].concat())
}

async fn consume(program: Program, consumer: &Consumer, seen: &Mutex<Seen>) {
    let mut records = consumer.records();
    let mut step = async || match program {
        Program::Loop => {
            let Some(record) = records.next().await? else { return Ok(false) };
            seen.lock().unwrap().add_record(&record);
            sleep(Duration::from_millis(1)).await;
            consumer.ack(&record).map(|()| true)
        }
        Program::Poll => {
            let batch = consumer.poll(None).await?;
            seen.lock().unwrap().add(&batch);
            sleep(Duration::from_millis(10)).await;
            consumer.commit(&batch, None).await.map(|()| true)
        }
    };
    loop {
        match step().await {
            Ok(true) => {}
            Ok(false) => break,
            Err(error) if error.is_retryable() => {}
            Err(error) if error.kind() == ErrorKind::Closed => break,
            Err(error) => panic!("{error:?}"),
        }
    }
    closed(consumer).await;
}

/// Takes a program through a slow commit, a rebalance, an outage and a stop. A job then reads the rest.
async fn survive(program: Program) {
    let mut fixture = Fixture::own(&[]).await;
    fixture.create(4).await;
    fixture.fill(4, 0..2_000, 50).await;
    let (first, second) = (member(&fixture, &[]), member(&fixture, &[]));
    let seen = Mutex::new(Seen::default());
    let progress = async |what| {
        let before = seen.lock().unwrap().distinct();
        until(what, &first, |_| seen.lock().unwrap().distinct() >= before + 100).await;
    };

    let incidents = async {
        progress("the first records").await;
        fixture.broker().pause();
        sleep(Duration::from_millis(1_500)).await;
        fixture.broker().resume();
        progress("records after the pause").await;

        let leave = async {
            until("the rebalance", &first, |first| first.assignment().len() == 2).await;
            progress("records after the rebalance").await;
            second.stop(None);
        };
        tokio::join!(consume(program, &second, &seen), leave);

        fixture.broker().kill();
        until("the outage", &first, |first| first.statistics().coordinator_unreachable_seconds.is_some()).await;
        fixture.broker().restart().await;
        fixture.fill(4, 2_000..2_500, 50).await;
        progress("records after the outage").await;
        first.stop(None);
    };
    tokio::join!(consume(program, &first, &seen), incidents);

    let job = member(&fixture, &[("stop_at_end", true.into())]);
    within_timeout("the job", consume(program, &job, &seen)).await;
    assert!(job.reached_end());
    let ends = fixture.ends().await;
    Seen::assert_nothing_lost(&[&seen.into_inner().unwrap()], &ends);
    assert_eq!(fixture.all_committed(4).await, ends);
}

async fn a_loop_that_acknowledges_survives_incidents_without_a_commit_mode() {
    survive(Program::Loop).await;
}

async fn a_poll_program_survives_incidents_without_a_commit_mode() {
    survive(Program::Poll).await;
}

crate::harness::tests! {
    two threads:
        a_loop_that_acknowledges_survives_incidents_without_a_commit_mode,
        a_poll_program_survives_incidents_without_a_commit_mode;
}
