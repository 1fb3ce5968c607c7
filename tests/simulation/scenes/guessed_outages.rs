//! An outage that the run has only guessed expires, but a real one costs no letter. All times are the defaults.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cursus_consumer::{
    Batch, Batching, Consumer, Failure, Handler, HandlerContext, HandlerError, Ordering, RunOptions,
};
use cursus_embedded::Options;
use cursus_simulation::{Scene, play};
use tokio::time::{Instant, sleep, timeout};

use crate::safe_defaults::{committed, fill, job, letters, number, scatter, services};
use crate::warnings::Warnings;

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);
const INTERVAL: Duration = Duration::from_secs(300);

fn timed_out() -> anyhow::Result<()> {
    Err(io::Error::from(io::ErrorKind::TimedOut).into())
}

/// Runs a handler whose result is that of `call` for the numbers of its records. A batch size of 1 stands for `run`.
async fn serve(
    consumer: &Consumer,
    options: RunOptions,
    batch_size: usize,
    call: impl Fn(&[u64]) -> anyhow::Result<()> + Clone + Send + Sync + 'static,
) -> Result<(), HandlerError> {
    let handle = move |batch: Batch| {
        let call = call.clone();
        async move {
            sleep(SECOND / 50).await;
            let numbers: Vec<_> = batch.iter().map(|record| number(record.value())).collect();
            call(&numbers)
        }
    };
    if batch_size == 1 {
        let handler = Handler::each_record(move |record| handle(Batch::from_records([&record]).unwrap()));
        return consumer.run_with(options, handler).await;
    }
    consumer.run_with(options, Handler::each_batch(Batching::new(batch_size, SECOND / 5)?, handle)).await
}

/// Adds a record to a partition every second. Their numbers start at `first`.
async fn produce(scene: &Scene, partitions: u32, first: u64) {
    for number in first..u64::MAX {
        let record = (scatter(number).to_string(), number.to_string());
        scene.cluster.produce("t", (number % u64::from(partitions)) as u32, [record]).unwrap();
        sleep(SECOND).await;
    }
}

/// The numbers of the records in the dead-letter topic.
async fn given_up(scene: &Scene) -> Vec<u64> {
    let reader = scene.consumer(&[("topic", "dead".into()), ("group_id", "readers".into())]);
    let mut numbers = Vec::new();
    while (numbers.len() as u64) < letters(scene) {
        let batch = reader.poll(None).await.unwrap();
        numbers.extend(batch.iter().map(|letter| number(letter.value())));
        reader.ack_batch(&batch).unwrap();
    }
    numbers
}

#[test]
fn a_record_that_causes_an_outages_error_is_given_up_while_others_succeed() {
    let [by_partition, by_key] = services();
    for (options, partitions, batch_size) in
        [(&by_partition, 4, 1), (&by_key, 1, 1), (&by_partition, 1, 500), (&by_key, 4, 8)]
    {
        play(Options::default(), async |scene| {
            fill(scene, partitions, 2_000, scatter);
            let (warnings, start) = (Warnings::capture(), Instant::now());
            let call = |numbers: &[u64]| if numbers.contains(&101) { timed_out() } else { Ok(()) };
            let served = timeout(4 * INTERVAL, serve(&job(scene), options.clone(), batch_size, call)).await;
            assert!(matches!(served, Ok(Ok(()))), "{served:?}: {partitions} partitions, batches of {batch_size}");

            // A batch first waits for an interval, and is then halved.
            let least = if batch_size == 1 { INTERVAL } else { 2 * INTERVAL };
            assert!((least..least + 3 * MINUTE).contains(&start.elapsed()), "{:?}, {options:?}", start.elapsed());
            assert_eq!((given_up(scene).await, committed(scene)), (vec![101], 2_000));
            assert_eq!(warnings.of_handlers("takes the record for bad").len(), 1);
            assert!(warnings.of_handlers("refuses large batches").is_empty());
        });
    }
}

#[test]
fn the_applications_own_claim_never_expires() {
    for batch_size in [1, 500] {
        play(Options::default(), async |scene| {
            fill(scene, 2, 2_000, scatter);
            let call = move |numbers: &[u64]| {
                assert_eq!(numbers.len(), batch_size, "the batch is not halved");
                if numbers.contains(&1) { Err(Failure::unavailable("down").into()) } else { Ok(()) }
            };
            let [options, _] = services();
            timeout(30 * MINUTE, serve(&job(scene), options, batch_size, call)).await.unwrap_err();
            assert_eq!((letters(scene), committed(scene)), (0, 1_000));
        });
    }
}

#[test]
fn without_another_record_to_try_the_run_keeps_waiting_and_names_the_remedy() {
    play(Options::default(), async |scene| {
        fill(scene, 1, 20, scatter);
        let (warnings, consumer, [options, _]) = (Warnings::capture(), job(scene), services());
        let call = |numbers: &[u64]| if numbers == [5] { timed_out() } else { Ok(()) };
        let check = async {
            sleep(30 * MINUTE).await;
            assert!(!consumer.health().ready);
        };
        tokio::select! {
            result = serve(&consumer, options, 1, call) => panic!("{result:?}"),
            () = check => {}
        }
        assert_eq!((letters(scene), committed(scene)), (0, 5));
        let lines = warnings.of_handlers("records are waiting");
        assert!(!lines.is_empty() && lines.iter().all(|line| line.contains("permanent_on")), "{lines:?}");
    });
}

#[test]
fn a_key_that_stays_down_costs_one_letter_an_interval() {
    play(Options::default(), async |scene| {
        fill(scene, 1, 100, |number| number % 2);
        let [_, by_key] = services();
        let call =
            |numbers: &[u64]| if numbers[0] < 100 && numbers[0].is_multiple_of(2) { timed_out() } else { Ok(()) };
        let consumer = scene.consumer(&[]);
        // Such records do not count towards this limit.
        let options = by_key.max_consecutive_failures(1);
        tokio::select! {
            result = serve(&consumer, options, 1, call) => panic!("{result:?}"),
            _ = timeout(30 * MINUTE, produce(scene, 1, 100)) => {}
        }
        assert_eq!(given_up(scene).await, [0, 2, 4, 6, 8]);
    });
}

#[test]
fn a_handler_that_limits_the_wait_of_a_key_also_counts_the_time_before_an_expiry() {
    play(Options::default(), async |scene| {
        fill(scene, 1, 100, |number| number % 2);
        let ([_, by_key], start) = (services(), Instant::now());
        let handler = Handler::each_record(async |record| {
            sleep(SECOND / 50).await;
            if number(record.value()) % 2 == 1 {
                return Ok(());
            }
            let is_too_long = HandlerContext::current().unwrap().waited > 8 * MINUTE;
            if is_too_long { Err(Failure::permanent("down for too long").into()) } else { timed_out() }
        });
        job(scene).run_with(by_key.max_failures_per_minute(100), handler).await.unwrap();
        assert_eq!((letters(scene), start.elapsed().as_secs() / 60), (50, 8));
    });
}

#[test]
fn several_such_records_are_given_up_an_interval_apart() {
    play(Options::default(), async |scene| {
        fill(scene, 4, 2_000, scatter);
        let ([options, _], start) = (services(), Instant::now());
        let call = |numbers: &[u64]| if numbers[0] < 3 { timed_out() } else { Ok(()) };
        serve(&job(scene), options, 1, call).await.unwrap();
        assert!((3 * INTERVAL..4 * INTERVAL).contains(&start.elapsed()), "{:?}", start.elapsed());
        assert_eq!(letters(scene), 3);
    });
}

#[test]
fn a_record_keeps_waiting_if_the_failure_callback_fails_after_its_guess_has_expired() {
    play(Options::default(), async |scene| {
        fill(scene, 2, 200, scatter);
        let start = Instant::now();
        let reports = Arc::new(Mutex::new(Vec::new()));
        let own = reports.clone();
        let handler = Handler::each_record(async |record| {
            sleep(SECOND / 50).await;
            if number(record.value()) == 1 { timed_out() } else { Ok(()) }
        });
        let handler = handler.on_failure(move |_, _| {
            let mut reports = own.lock().unwrap();
            reports.push(start.elapsed().as_secs() / INTERVAL.as_secs());
            std::future::ready(if reports.len() == 1 { Err("cannot store the failure".into()) } else { Ok(()) })
        });
        job(scene).run_with(RunOptions::default(), handler).await.unwrap();
        assert_eq!((reports.lock().unwrap().clone(), committed(scene)), (vec![1, 2], 200));
    });
}

#[test]
fn a_batch_that_is_too_large_is_halved_and_one_warning_names_the_size() {
    play(Options::default(), async |scene| {
        fill(scene, 1, 5_000, scatter);
        let (warnings, [options, _]) = (Warnings::capture(), services());
        let stored = Arc::new(Mutex::new(Vec::new()));
        let own = stored.clone();
        let refusals = Arc::new(Mutex::new(Vec::new()));
        let own_refusals = refusals.clone();
        let call = move |numbers: &[u64]| {
            if numbers.len() > 100 {
                own_refusals.lock().unwrap().push((numbers[0], numbers.len()));
                return timed_out();
            }
            own.lock().unwrap().extend_from_slice(numbers);
            Ok(())
        };
        // Only the first batch waits for an interval.
        timeout(2 * INTERVAL, serve(&job(scene), options, 500, call)).await.unwrap().unwrap();
        assert_eq!((stored.lock().unwrap().clone(), letters(scene)), ((0..5_000).collect(), 0));
        let later = refusals.lock().unwrap().iter().filter(|(first, _)| *first >= 500).map(|(_, size)| *size).max();
        assert_eq!(later, Some(126), "later batches try only twice the size that works");
        let advice = warnings.of_handlers("refuses large batches");
        assert!(matches!(&advice[..], [line] if line.contains("max_records=63")), "{advice:?}");
    });
}

#[test]
fn without_split_on_failure_a_waiting_batch_stays_whole() {
    play(Options::default(), async |scene| {
        fill(scene, 2, 100, scatter);
        let [options, _] = services();
        let call = |numbers: &[u64]| {
            assert_eq!(numbers.len(), 5);
            if numbers.contains(&3) { timed_out() } else { Ok(()) }
        };
        serve(&job(scene), options.split_on_failure(false), 5, call).await.unwrap();
        assert_eq!(given_up(scene).await, [1, 3, 5, 7, 9]);
    });
}

#[test]
fn a_rate_limit_does_not_cut_batches() {
    play(Options::default(), async |scene| {
        fill(scene, 2, 30_000, scatter);
        let next_allowed = Arc::new(Mutex::new(Instant::now()));
        let call = move |numbers: &[u64]| {
            assert_eq!(numbers.len(), 500);
            let mut next_allowed = next_allowed.lock().unwrap();
            if Instant::now() < *next_allowed {
                return timed_out();
            }
            *next_allowed = Instant::now() + 10 * SECOND;
            Ok(())
        };
        let [options, _] = services();
        serve(&job(scene), options, 500, call).await.unwrap();
        assert_eq!(letters(scene), 0);
    });
}

#[test]
fn the_delay_that_a_guessed_outage_asks_for_holds_only_its_record_and_at_most_a_minute() {
    for (asked, expected) in [(8 * SECOND, 8), (60 * MINUTE, 60)] {
        play(Options::default(), async |scene| {
            fill(scene, 2, 2, scatter);
            let calls = Arc::new(Mutex::new(BTreeMap::<u64, Vec<Instant>>::new()));
            let own = calls.clone();
            let call = move |numbers: &[u64]| {
                let mut calls = own.lock().unwrap();
                let is_first = calls.is_empty();
                calls.entry(numbers[0]).or_default().push(Instant::now());
                if is_first { Err(Failure::new("429").suspecting_outage_for(asked).into()) } else { Ok(()) }
            };
            let [options, _] = services();
            serve(&job(scene), options, 1, call).await.unwrap();

            let mut times: Vec<_> = calls.lock().unwrap().values().flatten().copied().collect();
            times.sort();
            let seconds: Vec<_> = times.iter().map(|time| (*time - times[0]).as_secs()).collect();
            assert_eq!(seconds, [0, 0, expected]);
        });
    }
}

#[test]
fn a_record_whose_server_names_a_delay_gets_thirty_retries() {
    for (refusals, expected) in [(30, 0), (usize::MAX, 1)] {
        play(Options::default(), async |scene| {
            fill(scene, 2, 20, scatter);
            let calls = Arc::new(Mutex::new(0));
            let call = move |numbers: &[u64]| {
                let mut calls = calls.lock().unwrap();
                *calls += usize::from(numbers == [1]);
                let is_refused = numbers == [1] && *calls <= refusals;
                if is_refused { Err(Failure::new("429").suspecting_outage_for(MINUTE).into()) } else { Ok(()) }
            };
            let [_, by_key] = services();
            serve(&job(scene), by_key.concurrency(1), 1, call).await.unwrap();
            assert_eq!((letters(scene), committed(scene)), (expected, 20));
        });
    }
}

/// How a server comes back after a total outage.
#[derive(Debug, Clone, Copy)]
enum Recovery {
    AtOnce,
    /// Over four minutes, it accepts a growing share of the calls.
    ByCalls,
    /// Over four minutes, it accepts a growing share of the records, as when its shards start one by one.
    ByShards,
    /// It works for 20 s, and is then down for as long as before.
    Flapping,
}

/// A service's incident, drawn from a seed: a total outage, records that cause its error, or both.
#[derive(Debug, Clone, Copy)]
struct Incident {
    partitions: u32,
    ordering: Ordering,
    batch_size: usize,
    outage: Duration,
    /// The server refuses a growing share of the records in the half minute before the outage.
    has_gradual_onset: bool,
    recovery: Recovery,
    /// A record that always times out. It arrives before the outage begins.
    culprit: Option<u64>,
}

impl Incident {
    const ONSET: Duration = Duration::from_secs(120);

    fn draw(seed: u64) -> Self {
        let below = |choice: u64, count: u64| scatter(scatter(seed + 1) ^ (choice << 20)) % count;
        let has_culprit = seed.is_multiple_of(3);
        let has_outage = !seed.is_multiple_of(6);
        Self {
            partitions: [3, 6, 12][below(1, 3) as usize],
            ordering: [Ordering::Partition, Ordering::Key][below(2, 2) as usize],
            batch_size: [1, 1, 100][below(3, 3) as usize],
            outage: if has_outage { MINUTE * (6 + below(4, 7) as u32) } else { Duration::ZERO },
            has_gradual_onset: has_outage && seed % 2 == 1,
            recovery: [Recovery::AtOnce, Recovery::ByCalls, Recovery::ByShards, Recovery::Flapping]
                [below(5, 4) as usize],
            culprit: has_culprit.then(|| 10 + below(6, 50)),
        }
    }

    /// Whether the server accepts these records at this time since the start.
    fn accepts(self, numbers: &[u64], time: Duration) -> bool {
        if self.culprit.is_some_and(|culprit| numbers.contains(&culprit)) {
            return false;
        }
        if self.has_gradual_onset && time < Self::ONSET {
            return numbers.iter().all(|number| scatter(*number) % 30 < (Self::ONSET - time).as_secs());
        }
        if time < Self::ONSET || self.outage.is_zero() {
            return true;
        }
        let Some(since_repair) = time.checked_sub(Self::ONSET + self.outage) else { return false };
        let is_back = |draw: u64| scatter(draw) % 240 < since_repair.as_secs();
        match self.recovery {
            Recovery::AtOnce => true,
            Recovery::ByCalls => is_back(time.as_millis() as u64),
            Recovery::ByShards => numbers.iter().all(|number| is_back(*number)),
            Recovery::Flapping => !(20 * SECOND..20 * SECOND + self.outage).contains(&since_repair),
        }
    }
}

#[test]
fn seeded_outages_cost_no_letter_and_only_the_records_that_cause_their_error_are_given_up() {
    let seeds = std::env::var("CURSUS_TEST_SEEDS").map_or(12, |count| count.parse().unwrap());
    for seed in 0..seeds {
        let incident = Incident::draw(seed);
        play(Options::default(), async |scene| {
            fill(scene, incident.partitions, 0, scatter);
            let start = Instant::now();
            let call =
                move |numbers: &[u64]| if incident.accepts(numbers, start.elapsed()) { Ok(()) } else { timed_out() };
            let options = RunOptions::default().dead_letter_topic("dead").ordering(incident.ordering);
            let consumer = scene.consumer(&[]);
            let traffic = async {
                let time = Incident::ONSET + 2 * incident.outage + 3 * INTERVAL;
                timeout(time, produce(scene, incident.partitions, 0)).await.unwrap_err();
                sleep(MINUTE).await;
            };
            tokio::select! {
                result = serve(&consumer, options, incident.batch_size, call) => panic!("{result:?}"),
                () = traffic => {}
            }
            let produced: u64 = scene.cluster.end_offsets("t").values().sum();
            let expected = (Vec::from_iter(incident.culprit), produced);
            assert_eq!((given_up(scene).await, committed(scene)), expected, "seed {seed}: {incident:?}");
        });
    }
}
