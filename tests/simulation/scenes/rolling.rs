//! Rolling restarts of consumers and of brokers, under load.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::time::Duration;

use cursus_consumer::{Consumer, Value};
use cursus_embedded::{Options, WireVersion};
use cursus_simulation::{Scene, play};
use tokio::task::{JoinHandle, LocalSet, spawn_local};
use tokio::time::{Instant, sleep};

const MEMBERS: usize = 8;

/// The number of member restarts, one every two seconds.
const TURNS: usize = 40;

/// Each record's write time and processing count, and the longest latency.
#[derive(Default)]
struct Work {
    written: BTreeMap<u32, Vec<Instant>>,
    processed: BTreeMap<(u32, u64), u32>,
    longest: Duration,
}

impl Work {
    fn written(&mut self, ends: &BTreeMap<u32, u64>) {
        for (partition, end) in ends {
            self.written.entry(*partition).or_default().resize(*end as usize, Instant::now());
        }
    }

    fn process(&mut self, partition: u32, offset: u64) {
        let times = self.processed.entry((partition, offset)).or_insert(0);
        *times += 1;
        if *times == 1 {
            let waited = self.written[&partition][offset as usize].elapsed();
            self.longest = self.longest.max(waited);
        }
    }
}

fn member(scene: &Scene, settings: &[(&str, Value)], work: &Rc<RefCell<Work>>) -> (Consumer, JoinHandle<()>) {
    let consumer = scene.consumer(settings);
    let (mut records, work) = (consumer.records(), Rc::clone(work));
    let own = consumer.clone();
    let loops = spawn_local(async move {
        while let Some(record) = records.next().await.expect("an iteration goes through rebalances") {
            work.borrow_mut().process(record.partition().partition, record.offset());
            own.ack(&record).unwrap();
        }
    });
    (consumer, loops)
}

#[test]
fn a_rolling_consumer_restart_causes_few_duplicates_and_little_delay() {
    let options = Options { coordinator_commit_lag: Duration::from_millis(50), ..crate::wire_v1() };
    play(options, async |scene: &Scene| {
        LocalSet::new()
            .run_until(async {
                scene.cluster.create_topic("t", 16).unwrap();
                let work = Rc::new(RefCell::new(Work::default()));
                let settings = [("auto_commit_interval_ms", 5000u64.into()), ("heartbeat_interval_ms", 500u64.into())];
                let mut members: VecDeque<_> = (0..MEMBERS).map(|_| member(scene, &settings, &work)).collect();
                sleep(Duration::from_secs(62)).await;
                // Restart the members in turn, with half a second of downtime.
                for turn in 0..TURNS * 20 {
                    scene.cluster.fill("t", 100, 100).unwrap();
                    let ends = scene.cluster.end_offsets("t");
                    work.borrow_mut().written(&ends);
                    match turn % 20 {
                        0 => {
                            let (old, loops) = members.pop_front().unwrap();
                            spawn_local(async move {
                                old.close(None).await;
                                loops.await.unwrap();
                            });
                        }
                        5 => members.push_back(member(scene, &settings, &work)),
                        _ => {}
                    }
                    sleep(Duration::from_millis(100)).await;
                }
                sleep(Duration::from_secs(30)).await;
                let work = work.borrow();
                let (written, all) = (work.written.values().map(Vec::len).sum(), work.processed.len());
                let twice = work.processed.values().filter(|times| **times > 1).count();
                assert_eq!((all, all), (written, TURNS * 2000), "nothing is lost");
                assert!(twice * 20 <= all, "{twice} of {all} records were processed more than once");
                assert!(work.longest <= Duration::from_millis(700), "a new record waited for {:?}", work.longest);
            })
            .await;
    });
}

#[test]
fn a_rolling_broker_restart_loses_nothing() {
    play(Options { wire_version: WireVersion::V1, ..Options::realistic() }, async |scene: &Scene| {
        LocalSet::new()
            .run_until(async {
                scene.cluster.create_topic("t", 6).unwrap();
                let work = Rc::new(RefCell::new(Work::default()));
                let members: Vec<_> = (0..3).map(|_| member(scene, &[], &work)).collect();
                sleep(Duration::from_secs(60)).await;
                for turn in 0..900 {
                    scene.cluster.fill("t", 60, 100).unwrap();
                    work.borrow_mut().written(&scene.cluster.end_offsets("t"));
                    // Each broker is down for ten seconds, and the next follows twenty seconds later.
                    let (broker, second) = (turn / 300, turn % 300);
                    match second {
                        0 => scene.cluster.stop_broker(broker).await.unwrap(),
                        100 => scene.cluster.restart_broker(broker).await.unwrap(),
                        _ => {}
                    }
                    sleep(Duration::from_millis(100)).await;
                }
                // Wait for the auto-commit.
                sleep(Duration::from_secs(10)).await;
                for (consumer, loops) in members {
                    consumer.close(None).await;
                    loops.await.unwrap();
                    let given_up = consumer.statistics().given_up;
                    assert!(given_up.is_empty(), "{given_up:?}");
                }
                let work = work.borrow();
                let (written, all) = (work.written.values().map(Vec::len).sum(), work.processed.len());
                let twice = work.processed.values().filter(|times| **times > 1).count();
                assert_eq!((all, all), (written, 900 * 60), "nothing is lost");
                assert_eq!(twice, 0, "no partition was revoked");
                // An election takes five seconds.
                assert!(work.longest <= Duration::from_secs(7), "a new record waited for {:?}", work.longest);
                let committed: u64 = scene.cluster.committed("g", "t").values().sum();
                assert_eq!(committed as usize, written, "processed records are committed");
            })
            .await;
    });
}
