//! Measures the coordinator's cost of validating assignments against subscriptions, with 1,000 members and 1,000 topics of 10
//! partitions.
//!
//! By default it times heartbeats with and without validation. The argument `with` or `without` runs one variant, for `make
//! instructions`.
#![forbid(unsafe_code)]
#![allow(clippy::print_stdout)]

use std::collections::BTreeSet;
use std::env;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cursus_assignment::{Group, GroupSettings, Heartbeat, Subscription, TopicId, Topics};

const TOPICS: u64 = 1000;
const PARTITIONS: u32 = 10;
const ROUNDS: usize = 31;

/// A group whose members have reached their target assignments.
struct Settled {
    group: Group,
    subscription: Subscription,
    members: Vec<String>,
    sequence: u64,
}

impl Settled {
    fn new(members: usize, subscription_consistency: bool) -> Self {
        let mut topics = Topics::default();
        for topic in 0..TOPICS {
            topics.insert(TopicId(topic), &format!("a-topic-of-a-usual-name-{topic}"), PARTITIONS);
        }
        let settings = GroupSettings { subscription_consistency, ..GroupSettings::default() };
        let mut settled = Self {
            subscription: Subscription::to(topics.names()),
            group: Group::new(settings, Arc::new(topics)),
            members: (0..members).map(|member| format!("member-{member}")).collect(),
            sequence: 0,
        };
        settled.round(&settled.subscription.clone());
        let target = settled.group.assignment_due().expect("members have joined").compute();
        settled.group.assigned(target);
        settled.round(&settled.subscription.clone());
        settled
    }

    /// Times one heartbeat from each member, which reports its last assignment as owned.
    fn round(&mut self, subscription: &Subscription) -> Duration {
        self.sequence += 1;
        let heartbeat = |member: &String| {
            let current =
                self.group.members().get(&**member).map(|member| member.current().clone()).unwrap_or_default();
            let owned: BTreeSet<_> = current.assigned.into_keys().collect();
            let (epoch, sequence) = (current.epoch, self.sequence);
            Heartbeat { epoch, sequence, subscription: subscription.clone(), owned: Some(owned) }
        };
        let heartbeats: Vec<_> = self.members.iter().map(heartbeat).collect();
        let begun = Instant::now();
        for (member, heartbeat) in self.members.iter().zip(heartbeats) {
            self.group.heartbeat(member, heartbeat).expect("it is a member");
        }
        begun.elapsed()
    }
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

fn compare() {
    let (mut with, mut without) = (Settled::new(1000, true), Settled::new(1000, false));
    let wanted = with.subscription.clone();
    let pairs: Vec<_> = (0..ROUNDS).map(|_| (with.round(&wanted), without.round(&wanted))).collect();
    let per_heartbeat = |duration: Duration| duration.as_secs_f64() * 1e6 / 1000.0;
    let ratios = pairs.iter().map(|(with, without)| with.as_secs_f64() / without.as_secs_f64()).collect();
    println!(
        "a heartbeat that changes nothing: {:.2} µs with the check, {:.2} µs without; the median of {ROUNDS} ratios is {:.3}",
        median(pairs.iter().map(|(with, _)| per_heartbeat(*with)).collect()),
        median(pairs.iter().map(|(_, without)| per_heartbeat(*without)).collect()),
        median(ratios),
    );
}

/// Times heartbeats that unsubscribe from one topic.
fn shrink() {
    for (members, topics) in [(1000, 10), (100, 100), (10, 1000)] {
        let mut costs = Vec::new();
        for topic in 0..ROUNDS {
            let mut settled = Settled::new(members, true);
            let mut fewer = settled.subscription.clone();
            fewer.names.remove(&*format!("a-topic-of-a-usual-name-{topic}"));
            costs.push(settled.round(&fewer).as_secs_f64() * 1e6 / members as f64);
        }
        println!("a heartbeat that drops one of {topics} topics: {:.1} µs", median(costs));
    }
}

fn main() {
    match env::args().nth(1).as_deref() {
        Some(which @ ("with" | "without")) => {
            let mut settled = Settled::new(1000, which == "with");
            let wanted = settled.subscription.clone();
            for _ in 0..3 {
                settled.round(&wanted);
            }
        }
        _ => {
            compare();
            shrink();
        }
    }
}
