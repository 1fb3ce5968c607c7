//! Runs a service through its trouble, the noise around it and the remedy, and judges the diagnosis every second.

use std::time::Duration;

use cursus_consumer::{Consumer, Statistics, Value};
use cursus_embedded::Options;
use cursus_simulation::{Scene, play};
use tokio::time::sleep;

use super::service::{Description, SECOND, SECRET, Service, Trouble, Way};

/// The time from the start of the trouble in which the diagnosis must name its cause.
const DEADLINE: u32 = 40;

const MAX_STEPS: usize = 4;

/// The events that accompany a scene's bottleneck.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Noise {
    None,
    /// Bad records throughout, and a rebalance of this kind of group once the cause is known.
    BadRecordsAndRebalance(&'static str),
}

const NOISES: [Noise; 3] =
    [Noise::None, Noise::BadRecordsAndRebalance("classic"), Noise::BadRecordsAndRebalance("cooperative")];

/// How the advice is followed. Each function gets the detail.
#[derive(Clone, Copy)]
pub(super) enum Remedy {
    Repair(fn(&mut Description, &str)),
    Redeploy(fn(&mut Description, &str)),
    /// Redeploys for as long as the detail says that the slots do not suffice.
    RedeployInSteps(fn(&mut Description, &str)),
}

struct Trial<'a> {
    scene: &'a Scene,
    service: Service,
    noise: Noise,
}

fn with_trials(description: &Description, test: impl AsyncFn(&Trial<'_>, Description) + Copy) {
    for noise in NOISES {
        let cluster = Options { cooperative_groups: true, ..Options::default() };
        play(cluster, async |scene| {
            scene.cluster.create_topic("t", description.partitions).unwrap();
            let description = Description { has_bad_records: noise != Noise::None, ..description.clone() };
            let trial = Trial { scene, service: Service::default(), noise };
            tokio::select! {
                biased;
                () = test(&trial, description) => {}
                never = trial.service.produce(scene) => never,
            }
        });
    }
}

/// Checks that the diagnosis names `cause` in time, with these parts in its detail, and keeps doing so until the remedy.
pub(super) fn check_slow(description: &Description, cause: &str, parts: &[&str], remedy: Remedy) {
    with_trials(description, async |trial, mut description| {
        let quiet = Description {
            rate: 2.0,
            call_time: description.earlier_call_time.unwrap_or(description.call_time),
            trouble: Trouble::None,
            round_trip: Duration::ZERO,
            bandwidth: None,
            ..description.clone()
        };
        trial.service.change(trial.scene, quiet);

        let scenario = async |consumer: &Consumer| {
            trial.expect(consumer, None, 33).await;
            trial.service.change(trial.scene, description.clone());
            trial.await_cause(consumer, cause).await;
            trial.expect(consumer, Some(cause), 20).await;
            let starves_calls = description.pool != usize::MAX && !description.is_pool_fair;
            if starves_calls && trial.noise == Noise::BadRecordsAndRebalance("classic") {
                // The rebalance cancels the starving calls. Until others have starved for 20 s, none is stuck.
                trial.rebalance().await;
                sleep(30 * SECOND).await;
                trial.expect(consumer, Some(cause), 30).await;
            } else {
                tokio::join!(trial.rebalance(), trial.expect(consumer, Some(cause), 60));
            }

            let detail = consumer.statistics().bottleneck_detail.unwrap();
            assert!(parts.iter().all(|part| detail.contains(part)), "{parts:?} in {detail:?}, with {:?}", trial.noise);
            let (Remedy::Repair(follow) | Remedy::Redeploy(follow) | Remedy::RedeployInSteps(follow)) = remedy;
            follow(&mut description, &detail);
            trial.service.change(trial.scene, description.clone());
            if matches!(remedy, Remedy::Repair(_)) {
                trial.expect_recovery(consumer).await;
            }
        };
        trial.serve(scenario).await;
        if let Remedy::RedeployInSteps(follow) = remedy {
            trial.follow_in_steps(follow).await;
        }
        if !matches!(remedy, Remedy::Repair(_)) {
            trial.serve(async |consumer| trial.expect_recovery(consumer).await).await;
        }
    });
}

/// Checks that the diagnosis names no cause at any time.
pub(super) fn check_healthy(description: &Description) {
    with_trials(description, async |trial, description| {
        trial.service.change(trial.scene, description);
        let scenario = async |consumer: &Consumer| {
            trial.expect(consumer, None, 130).await;
            tokio::join!(trial.rebalance(), trial.expect(consumer, None, 170));
        };
        trial.serve(scenario).await;
    });
}

impl Trial<'_> {
    fn consumer(&self) -> Consumer {
        let description = self.service.description();
        let protocol = if let Noise::BadRecordsAndRebalance(protocol) = self.noise { protocol } else { "classic" };
        let commit_mode = if matches!(description.way, Way::Acks | Way::Sink(_)) { "ack" } else { "auto" };
        let own: [(&str, Value); 2] = [("group_protocol", protocol.into()), ("commit_mode", commit_mode.into())];
        self.scene.consumer(&[&own[..], &description.settings].concat())
    }

    /// Runs a new consumer of the service during `scenario`.
    async fn serve(&self, scenario: impl AsyncFnOnce(&Consumer)) {
        let consumer = self.consumer();
        tokio::select! {
            biased;
            () = scenario(&consumer) => {}
            () = self.service.consume(&consumer) => panic!("the service has ended"),
            never = self.service.control_flow(&consumer) => never,
        }
        consumer.close(None).await;
        assert_eq!(consumer.statistics().bottleneck, None);
    }

    async fn follow_in_steps(&self, follow: fn(&mut Description, &str)) {
        for _ in 0..MAX_STEPS {
            let mut detail = None;
            let observe = async |consumer: &Consumer| {
                sleep(DEADLINE * SECOND).await;
                detail = consumer.statistics().bottleneck_detail;
            };
            self.serve(observe).await;
            let Some(detail) = detail.filter(|detail| detail.contains("Raise concurrency")) else { return };
            let mut description = self.service.description();
            follow(&mut description, &detail);
            self.service.change(self.scene, description);
        }
        panic!("the advice does not come to an end, with {:?}", self.noise);
    }

    /// Another member joins, and leaves without consuming.
    async fn rebalance(&self) {
        if self.noise != Noise::None {
            let other = self.consumer();
            let _ = other.start(Some(2 * SECOND)).await;
            other.close(None).await;
        }
    }

    async fn next_statistics(&self, consumer: &Consumer) -> Statistics {
        sleep(SECOND).await;
        let statistics = consumer.statistics();
        assert_eq!(statistics.bottleneck.is_some(), statistics.bottleneck_detail.is_some());
        assert!(!statistics.bottleneck_detail.as_ref().is_some_and(|detail| detail.contains(SECRET)));
        statistics
    }

    async fn expect(&self, consumer: &Consumer, cause: Option<&str>, seconds: u32) {
        for second in 1..=seconds {
            let Statistics { bottleneck, bottleneck_detail, .. } = self.next_statistics(consumer).await;
            let noise = self.noise;
            assert_eq!(
                bottleneck.as_deref(),
                cause,
                "in second {second} of {seconds}, with {noise:?}: {bottleneck_detail:?}"
            );
        }
    }

    async fn await_cause(&self, consumer: &Consumer, cause: &str) {
        for second in 1..=DEADLINE {
            let Statistics { bottleneck, bottleneck_detail, .. } = self.next_statistics(consumer).await;
            if let Some(named) = bottleneck {
                assert_eq!(named, cause, "after {second} s, with {:?}: {bottleneck_detail:?}", self.noise);
                return;
            }
        }
        panic!("no cause after {DEADLINE} s, with {:?}: {:?}", self.noise, consumer.statistics());
    }

    /// Waits until the service has committed all but its newest records, and checks that the diagnosis then stays silent.
    async fn expect_recovery(&self, consumer: &Consumer) {
        let allowed = 15.0 * self.service.description().rate;
        for _ in 0..600 {
            let statistics = self.next_statistics(consumer).await;
            let written: u64 = self.scene.cluster.end_offsets("t").values().sum();
            let committed: u64 = self.scene.cluster.committed("g", "t").values().sum();
            if (written - committed) as f64 <= allowed && statistics.backlog_seconds < Some(2.0) {
                sleep(10 * SECOND).await;
                return self.expect(consumer, None, 60).await;
            }
        }
        panic!("the remedy has not helped, with {:?}: {:?}", self.noise, consumer.statistics().bottleneck_detail);
    }
}
