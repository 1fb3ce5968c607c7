//! An assignment callback that reads its offsets from a database, which is down at first.

use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cursus_consumer::{Consumer, ErrorKind, Failure, Handler, Record, RunOptions, TopicPartition};
use cursus_embedded::Options;
use cursus_simulation::{Scene, play};
use tokio::time::{Instant, sleep, timeout};

const SECOND: Duration = Duration::from_secs(1);
const STORED_OFFSET: u64 = 7;

type Calls = Arc<Mutex<Vec<Vec<TopicPartition>>>>;

fn fill(scene: &Scene, partitions: u32) {
    scene.cluster.create_topic("t", partitions).unwrap();
    scene.cluster.create_topic("dead", 1).unwrap();
    scene.cluster.fill("t", 10 * u64::from(partitions), 10).unwrap();
}

/// Registers a callback that fails for this long, and then seeks to the stored offset. Returns its calls.
fn seek_after(consumer: &Consumer, outage: Duration, error: fn() -> anyhow::Error) -> Calls {
    let (calls, repair) = (Calls::default(), Instant::now() + outage);
    let own = calls.clone();
    let registered = consumer.on_assigned(move |consumer, partitions| {
        own.lock().unwrap().push(partitions.clone());
        async move {
            if Instant::now() < repair {
                return Err(error());
            }
            for partition in &partitions {
                consumer.seek(partition, STORED_OFFSET)?;
            }
            Ok(())
        }
    });
    registered.unwrap();
    calls
}

fn refused() -> anyhow::Error {
    io::Error::from(io::ErrorKind::ConnectionRefused).into()
}

fn unavailable() -> anyhow::Error {
    Failure::unavailable("the database is down").into()
}

/// Runs a job, and returns the offsets that it has handled.
async fn run(consumer: &Consumer, options: RunOptions) -> Result<Vec<u64>, String> {
    let offsets = Arc::new(Mutex::new(Vec::new()));
    let own = offsets.clone();
    let handler = Handler::each_record(move |record: Record| {
        own.lock().unwrap().push(record.offset());
        async { anyhow::Ok(()) }
    });
    consumer.run_with(options, handler).await.map_err(|error| error.to_string())?;
    Ok(offsets.lock().unwrap().clone())
}

#[test]
fn each_poll_repeats_a_failed_callback_until_it_succeeds() {
    play(Options::default(), async |scene| {
        fill(scene, 1);
        let consumer = scene.consumer(&[]);
        let calls = seek_after(&consumer, 10 * SECOND, unavailable);
        for _ in 0..3 {
            assert_eq!(consumer.poll(None).await.unwrap_err().kind(), ErrorKind::HandlerFailed);
        }
        sleep(10 * SECOND).await;
        assert_eq!(consumer.poll(None).await.unwrap().get(0).unwrap().offset(), STORED_OFFSET);
        assert_eq!(calls.lock().unwrap().len(), 4);
    });
}

#[test]
fn the_next_run_repeats_a_callback_that_has_ended_a_run() {
    play(Options::default(), async |scene| {
        fill(scene, 1);
        let consumer = scene.consumer(&[("stop_at_end", true.into())]);
        let calls = seek_after(&consumer, 10 * SECOND, refused);
        assert!(run(&consumer, RunOptions::default()).await.unwrap_err().contains("on_assigned failed"));
        sleep(10 * SECOND).await;
        assert_eq!(run(&consumer, RunOptions::default()).await.unwrap(), [7, 8, 9]);
        assert_eq!((calls.lock().unwrap().len(), consumer.reached_end()), (2, true));
    });
}

#[test]
fn a_run_waits_out_an_outage_of_the_callback() {
    let runs: [(RunOptions, fn() -> anyhow::Error); 2] =
        [(RunOptions::default(), unavailable), (RunOptions::default().dead_letter_topic("dead"), refused)];
    for (options, error) in runs {
        play(Options::default(), async |scene| {
            fill(scene, 1);
            let consumer = scene.consumer(&[("stop_at_end", true.into()), ("max_poll_interval_ms", 20_000u64.into())]);
            let calls = seek_after(&consumer, 60 * SECOND, error);
            let check = async {
                sleep(50 * SECOND).await;
                let health = consumer.health();
                assert!(health.live && health.reason.unwrap().contains("assignment callback is waiting"));
            };
            let (offsets, ()) = tokio::join!(run(&consumer, options), check);
            assert_eq!(offsets.unwrap(), [7, 8, 9]);
            assert!((10..25).contains(&calls.lock().unwrap().len()));
        });
    }
}

#[test]
fn a_waiting_callback_holds_up_neither_a_handover_nor_a_stop() {
    for protocol in ["classic", "cooperative"] {
        let config = Options { cooperative_groups: true, ..Options::default() };
        play(config, async |scene| {
            fill(scene, 2);
            let [first, second] = [(); 2].map(|()| scene.consumer(&[("group_protocol", protocol.into())]));
            let calls = seek_after(&first, 1_000 * SECOND, unavailable);
            let checks = async {
                sleep(30 * SECOND).await;
                let batch = timeout(9 * SECOND, second.poll(None)).await.expect(protocol).unwrap();
                assert_eq!(batch.get(0).unwrap().offset(), 0);

                sleep(20 * SECOND).await;
                assert_eq!(calls.lock().unwrap().last().unwrap(), &first.assignment(), "{protocol}");
                assert_eq!(first.assignment().len(), 1);
                first.stop(None);
                Instant::now()
            };
            let (offsets, stopped) = tokio::join!(run(&first, RunOptions::default()), checks);
            assert!(offsets.unwrap().is_empty() && stopped.elapsed() < SECOND, "{protocol}");
        });
    }
}
