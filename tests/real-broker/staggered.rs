//! A restart of the whole cluster, from which one broker returns a minute early. The consumers have default settings.

use std::future::ready;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cursus_consumer::{Consumer, Failure, Handler, Record, RunOptions, Topic, Value};
use tokio::time::sleep;

use crate::consumers::{Seen, until, within_timeout};
use crate::fixture::{Fixture, unique};

const PARTITIONS: u32 = 3;
const RECORDS_PER_WRITE: u64 = 100;
const HEAD_START: Duration = Duration::from_secs(60);

fn member(fixture: &Fixture, more: &[(&str, Value)]) -> Arc<Consumer> {
    fixture.alone(&[&[("group_id", unique("staggered").as_str().into())], more].concat())
}

/// Polls until the consumer closes.
async fn poll_loop(consumer: Arc<Consumer>) -> Seen {
    let mut seen = Seen::default();
    loop {
        match consumer.poll(None).await {
            Ok(batch) => {
                seen.add(&batch);
                consumer.ack_batch(&batch).unwrap();
            }
            Err(error) if error.is_retryable() => {}
            Err(_) => return seen,
        }
    }
}

/// Handles records until the consumer closes. The last record of each write becomes a dead letter.
async fn serve(consumer: Arc<Consumer>, letters: Topic) -> Seen {
    let seen = Arc::new(Mutex::new(Seen::default()));
    let shared = Arc::clone(&seen);
    let handler = Handler::each_record(move |record: Record| {
        shared.lock().unwrap().add_record(&record);
        let is_bad = (record.offset() + 1).is_multiple_of(RECORDS_PER_WRITE);
        ready(if is_bad { Err(Failure::new("a bad record")) } else { Ok(()) })
    });
    let options = RunOptions::default().max_retries(0).dead_letter_topic(letters.as_str());
    consumer.run_with(options, handler).await.unwrap();
    std::mem::take(&mut seen.lock().unwrap())
}

async fn wait_committed(consumers: &[Arc<Consumer>], offset: u64) {
    for consumer in consumers {
        until("the commits", consumer, |consumer| {
            let partitions = consumer.statistics().partitions;
            !partitions.is_empty() && partitions.values().all(|partition| partition.committed == Some(offset))
        })
        .await;
    }
}

async fn consumers_and_jobs_outlast_a_staggered_restart() {
    let (fixture, letters) = (Fixture::with_faults().await, Topic::new(unique("letters")).unwrap());
    let (cluster, brokers) = (fixture.cluster(), &fixture.brokers);
    fixture.create(PARTITIONS).await;
    fixture.create_topic(&letters, 1).await;
    fixture.fill(PARTITIONS, 0..RECORDS_PER_WRITE, 50).await;
    let services = [member(&fixture, &[]), member(&fixture, &[])];
    let service_tasks =
        [tokio::spawn(poll_loop(services[0].clone())), tokio::spawn(serve(services[1].clone(), letters))];
    wait_committed(&services, RECORDS_PER_WRITE).await;

    brokers.iter().for_each(|broker| cluster.kill(broker));
    cluster.start(&brokers[0]);
    let jobs = [Value::Unset, "{group}.{topic}".into()]
        .map(|template| member(&fixture, &[("stop_at_end", true.into()), ("group_template", template)]));
    let job_tasks = jobs.clone().map(|job| tokio::spawn(poll_loop(job)));
    sleep(HEAD_START).await;
    for health in services.iter().chain(&jobs).map(|consumer| consumer.health()) {
        assert!(health.live && !health.ready, "{health:?}");
    }

    brokers[1..].iter().for_each(|broker| cluster.start(broker));
    for (job, task) in jobs.iter().zip(job_tasks) {
        let seen = within_timeout("the end of a job", task).await.unwrap();
        job.close(None).await;
        assert!(job.reached_end(), "{:#?}", job.statistics());
        assert_eq!(seen.distinct(), u64::from(PARTITIONS) * RECORDS_PER_WRITE);
    }
    cluster.settled(&fixture).await;
    fixture.fill(PARTITIONS, RECORDS_PER_WRITE..2 * RECORDS_PER_WRITE, 50).await;
    wait_committed(&services, 2 * RECORDS_PER_WRITE).await;
    assert_eq!(services[1].statistics().dead_letters, 2 * u64::from(PARTITIONS));
    let ends = fixture.ends().await;
    for (service, task) in services.iter().zip(service_tasks) {
        service.close(None).await;
        task.await.unwrap().assert_each_once_in_order(&ends);
    }
}

crate::harness::tests! {
    two threads: consumers_and_jobs_outlast_a_staggered_restart;
}
