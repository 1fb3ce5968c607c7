//! A job with a pattern starts before, during or after restarts of the whole cluster, whose Raft leader lists its topics
//! only as it replays them. No topic is deleted, so the job must end as complete, and must have read every record.

use std::collections::BTreeMap;

use cursus_consumer::{Consumer, TopicPartition, Value};
use cursus_embedded::{Options, WireVersion};
use tokio::time::{Duration, Instant, sleep, timeout};

use crate::{HandlerOutcome, Scene, connection_limit, draw::Draw, fingerprint, play};

const BROKERS: usize = 3;
const RECORDS_PER_TOPIC: u64 = 10;

/// How long a job may take after the last recovery: a minute to trust a listing, plus its work and a session timeout.
const MAX_DELAY: Duration = Duration::from_secs(100);

/// How often each record was delivered.
type Deliveries = BTreeMap<(TopicPartition, u64), u64>;

/// Runs one seed, and returns what happened or the violation.
pub fn run_pattern_jobs(seed: u64) -> HandlerOutcome {
    let draw = Draw::seeded(seed);
    let version = if draw.one_in(4) { WireVersion::V2 } else { WireVersion::V1 };
    let mut config = Options { brokers: BROKERS, wire_version: version, ..Options::default() };
    // Topics are replayed less than 5 s apart. A job that starts in a longer gap sees no sign of a restart.
    let topics = draw.between(3, 8);
    let recovery = up_to(&draw, 8 * topics);
    (config.recovery_needs_quorum, config.recovery) = (true, recovery);
    play(config, async |scene| {
        for number in 0..topics {
            let topic = format!("t{number}");
            scene.cluster.create_topic(&topic, draw.between(1, 3) as u32).expect("a new topic");
            scene.cluster.fill(&topic, RECORDS_PER_TOPIC, 10).expect("an existing topic");
        }
        let job = scene.consumer(&[
            ("brokers", Value::List(scene.cluster.brokers()[..draw.pick(&[1, BROKERS])].to_vec())),
            ("topic", Value::Unset),
            ("group_template", "{group}.{topic}".into()),
            ("stop_at_end", true.into()),
        ]);
        let (restarts, start, work) = (draw.between(1, 2), up_to(&draw, 40), draw.pick(&[0, 0, 200]));
        let outages = async {
            for _ in 0..restarts {
                restart_all(scene, &draw, recovery).await;
            }
            Instant::now()
        };
        let reading = async {
            sleep(start).await;
            let started = Instant::now();
            (started, timeout(10 * MAX_DELAY, read(&job, Duration::from_millis(work))).await, Instant::now())
        };
        let (recovered, (started, result, ended)) = tokio::join!(outages, reading);
        let deliveries = result.map_err(|_| "the job does not end")??;
        let (read, expected) = (deliveries.len() as u64, topics * RECORDS_PER_TOPIC);
        if read != expected || !job.reached_end() {
            return Err(format!("the job read {read} of {expected} records, and reached_end is {}", job.reached_end()));
        }
        let delay = ended - recovered.max(started);
        if delay > MAX_DELAY {
            return Err(format!("the job ended {delay:?} after the recovery"));
        }
        if let Some((record, count)) = deliveries.iter().find(|(_, count)| **count > 1 + restarts) {
            return Err(format!("{record:?} was delivered {count} times in {restarts} restarts"));
        }
        if scene.peak_connections(0) > connection_limit(job.settings()) {
            return Err(format!("the job had {} connections to one broker", scene.peak_connections(0)));
        }
        Ok(BTreeMap::from([
            ("cluster restarts", restarts),
            ("jobs that started before the last recovery", u64::from(started < recovered)),
            ("jobs that ended over 30 s after it", u64::from(delay > Duration::from_secs(30))),
            ("records", read),
            ("repeats", deliveries.values().sum::<u64>() - read),
        ]))
    })
}

fn up_to(draw: &Draw, seconds: u64) -> Duration {
    Duration::from_millis(draw.below(1_000 * seconds))
}

async fn restart_all(scene: &Scene, draw: &Draw, recovery: Duration) {
    sleep(up_to(draw, 3)).await;
    for broker in 0..BROKERS {
        scene.cluster.kill_broker(broker).await.expect("a running broker");
    }
    let (first, stagger) = (draw.below(BROKERS as u64) as usize, draw.pick(&[1, 15]));
    for broker in first..first + BROKERS {
        sleep(up_to(draw, stagger)).await;
        scene.cluster.restart_broker(broker % BROKERS).await.expect("a stopped broker");
    }
    sleep(recovery).await;
}

async fn read(job: &Consumer, work: Duration) -> Result<Deliveries, String> {
    job.subscribe_pattern("t.*").expect("a valid pattern");
    let (mut records, mut deliveries) = (job.records(), Deliveries::new());
    while let Some(record) = records.next().await.map_err(|error| format!("the job failed: {error}"))? {
        fingerprint::add_record(&record);
        *deliveries.entry((record.partition().clone(), record.offset())).or_default() += 1;
        sleep(work).await;
        job.ack(&record).map_err(|error| format!("an ack failed: {error}"))?;
    }
    Ok(deliveries)
}
