//! Records that always time out are given up on an ordinary day, and outages still cost no letter. Each scene has a second
//! topic and steady brief errors, and all times are the defaults.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cursus_consumer::{Handler, Ordering, Record, RunOptions, Value};
use cursus_embedded::Options;
use cursus_simulation::{Scene, play};
use tokio::time::{Instant, sleep};

use crate::safe_defaults::{fill, letters, number, scatter};

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);
const INTERVAL: Duration = Duration::from_secs(300);

/// A service that reads `t` and `u`. Each gets one record a second, whose number is the second of its arrival.
///
/// In both topics, a tenth of the records fail once. In `u`, one record in each minute also fails for 20 s.
#[derive(Debug, Clone, Copy)]
struct Service {
    ordering: Option<Ordering>,
    partitions: u32,
    /// How long a call takes to time out.
    timeout: Duration,
    duration: Duration,
}

/// The records of `t` that the run has handled or given up.
#[derive(Debug, Default)]
struct Outcome {
    /// Each record that was given up, and the time since the start.
    letters: Vec<(u64, Duration)>,
    handled: usize,
}

impl Service {
    /// `times_out` gets the number of a record of `t`, and the time since the start.
    fn run(self, times_out: fn(u64, Duration) -> bool) -> Outcome {
        play(Options::default(), async |scene| {
            fill(scene, self.partitions, 0, scatter);
            scene.cluster.create_topic("u", 2).unwrap();
            let start = Instant::now();
            let outcome = Arc::new(Mutex::new(Outcome::default()));
            let first_calls = Arc::new(Mutex::new(BTreeMap::new()));

            let own = outcome.clone();
            let handler = Handler::each_record(move |record: Record| {
                let (outcome, first_calls) = (own.clone(), first_calls.clone());
                async move {
                    let number = number(record.value());
                    let is_of_t = record.partition().topic.as_str() == "t";
                    let now = Instant::now();
                    let first_call = *first_calls.lock().unwrap().entry((is_of_t, number)).or_insert(now);
                    if is_of_t && times_out(number, start.elapsed()) {
                        sleep(self.timeout).await;
                        return Err(io::Error::from(io::ErrorKind::TimedOut));
                    }

                    sleep(SECOND / 50).await;
                    let fails_once = scatter(number).is_multiple_of(10) && now == first_call;
                    let fails_for_a_while = !is_of_t && number % 60 == 30 && now < first_call + 20 * SECOND;
                    if fails_once || fails_for_a_while {
                        return Err(io::Error::from(io::ErrorKind::ConnectionReset));
                    }
                    outcome.lock().unwrap().handled += usize::from(is_of_t);
                    Ok(())
                }
            });
            let own = outcome.clone();
            let handler = handler.on_failure(move |record: Record, _| {
                own.lock().unwrap().letters.push((number(record.value()), start.elapsed()));
                std::future::ready(Ok(()))
            });

            let mut options = RunOptions::default().dead_letter_topic("dead");
            if let Some(ordering) = self.ordering {
                options = options.ordering(ordering);
            }
            let consumer = scene.consumer(&[
                ("topic", Value::Unset),
                ("topics", Value::List(vec!["t".into(), "u".into()])),
                ("group_template", "{group}.{topic}".into()),
                // The checks of the logs' ends would take most of the simulation's time.
                ("mode", "streaming".into()),
            ]);
            tokio::select! {
                result = consumer.run_with(options, handler) => panic!("{result:?}"),
                () = self.produce(scene) => {}
            }
            let outcome = std::mem::take(&mut *outcome.lock().unwrap());
            assert_eq!(letters(scene), outcome.letters.len() as u64);
            outcome
        })
    }

    async fn produce(self, scene: &Scene) {
        for number in 0..self.duration.as_secs() {
            for (topic, partitions) in [("t", self.partitions), ("u", 2)] {
                let record = (number.to_string(), number.to_string());
                scene.cluster.produce(topic, (number % u64::from(partitions)) as u32, [record]).unwrap();
            }
            sleep(SECOND).await;
        }
        sleep(MINUTE).await;
    }
}

#[test]
fn brief_errors_and_the_waits_of_another_topic_do_not_prolong_the_wait_of_a_record() {
    for ordering in [None, Some(Ordering::Partition), Some(Ordering::Key)] {
        for timeout in [SECOND / 50, 10 * SECOND] {
            let service = Service { ordering, partitions: 4, timeout, duration: 8 * MINUTE };
            let outcome = service.run(|number, _| number == 20);
            let [(20, time)] = outcome.letters[..] else { panic!("{service:?}: {outcome:?}") };
            assert!((INTERVAL..INTERVAL + 2 * MINUTE).contains(&time), "{service:?}: {outcome:?}");
            assert_eq!(outcome.handled, 479, "{service:?}");
        }
    }
}

/// Until a partial outage ends, it looks like bad records that keep arriving, so the run must give up no record in
/// either case.
#[test]
fn an_outage_of_one_record_in_ten_costs_no_letter() {
    let is_down = |number: u64, time| number % 10 == 5 && time < 12 * MINUTE;
    let service = Service { ordering: Some(Ordering::Key), partitions: 1, timeout: SECOND / 50, duration: 14 * MINUTE };
    let outcome = service.run(is_down);
    assert_eq!((&outcome.letters[..], outcome.handled), (&[][..], 840));
}

#[test]
fn an_outage_costs_no_letter_although_the_records_that_the_handler_ignores_succeed() {
    let is_down = |number: u64, time| number % 2 == 1 && (2 * MINUTE..20 * MINUTE).contains(&time);
    for timeout in [SECOND / 50, 2 * SECOND] {
        let service = Service { ordering: Some(Ordering::Key), partitions: 3, timeout, duration: 22 * MINUTE };
        let outcome = service.run(is_down);
        assert_eq!((&outcome.letters[..], outcome.handled), (&[][..], 1_320), "{service:?}");
    }
}

#[test]
fn a_recovery_that_takes_longer_than_the_interval_costs_no_letter() {
    // The dependency is down for six minutes. Its shards then return one by one, over twelve minutes.
    let is_down = |number, time: Duration| {
        let back_at = 8 * MINUTE + SECOND * (scatter(number + 1) % 720) as u32;
        (2 * MINUTE..back_at).contains(&time)
    };
    for (ordering, partitions) in [(None, 6), (Some(Ordering::Partition), 12), (Some(Ordering::Key), 3)] {
        for timeout in [SECOND / 50, 2 * SECOND] {
            let service = Service { ordering, partitions, timeout, duration: 25 * MINUTE };
            let outcome = service.run(is_down);
            assert_eq!((&outcome.letters[..], outcome.handled), (&[][..], 1_500), "{service:?}");
        }
    }
}
