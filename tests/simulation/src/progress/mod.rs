//! A model test of the consumer's progress. Each seed mixes polls, loops, runs, acks, nacks, commits, seeks, pauses,
//! stops and rebalances, through the public API. The [`model`] checks that nothing unfinished is committed, that a
//! graceful handover repeats nothing, and that every record is finished in the end. A second sequence of each seed has
//! buffered [`sinks`], whose revocation callbacks can fail.

mod callbacks;
mod group;
mod member;
mod model;
mod run;
mod script;
mod sinks;
mod trial;
mod violation;

use std::collections::BTreeMap;
use std::panic::catch_unwind;
use std::sync::Arc;

use cursus_embedded::{Options, WireVersion};

pub use self::violation::{Fault, Violation};
use self::{group::Group, sinks::SinkGroup, trial::Trial};
use crate::{draw::Draw, scene::play, topics::TOPIC};

/// The result of one seed.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ProgressOutcome {
    /// The first violation of each kind.
    pub violations: Vec<Violation>,
    /// The number of times that each kind of event occurred.
    pub counts: BTreeMap<&'static str, u64>,
    /// Every event, if the sequence was traced. `2@7` is offset 7 of partition 2.
    pub trace: Vec<String>,
}

#[derive(Clone, Copy)]
enum Applications {
    Mixed,
    Sinks,
}

/// Plays the sequences of one seed.
pub fn run_progress(seed: u64, is_traced: bool) -> ProgressOutcome {
    let mut outcome = run_sequence(seed, Applications::Mixed, is_traced);
    crate::fingerprint::restart_clock();
    let sinks = run_sequence(seed, Applications::Sinks, is_traced);
    outcome.violations.extend(sinks.violations);
    outcome.trace.extend(sinks.trace);
    for (kind, count) in sinks.counts {
        *outcome.counts.entry(kind).or_default() += count;
    }
    outcome
}

fn run_sequence(seed: u64, applications: Applications, is_traced: bool) -> ProgressOutcome {
    catch_unwind(|| play_sequence(seed, applications, is_traced)).unwrap_or_else(|_| {
        let violation = Violation { fault: Fault::Error, detail: "the sequence panicked".to_owned() };
        ProgressOutcome { violations: vec![violation], ..ProgressOutcome::default() }
    })
}

fn play_sequence(seed: u64, applications: Applications, is_traced: bool) -> ProgressOutcome {
    let (draw, mut config) = (Draw::seeded(seed), Options::default());
    let is_cooperative = draw.one_in(2);
    let version = if is_cooperative { WireVersion::V2 } else { draw.pick(&[WireVersion::V1, WireVersion::V2]) };
    (config.wire_version, config.cooperative_groups) = (version, is_cooperative);
    config.brokers = 1;
    let partitions = if draw.one_in(50) { draw.between(20, 26) } else { draw.between(1, 3) } as u32;
    play(config, async |scene| {
        scene.cluster.create_topic(TOPIC, partitions).expect("the topic is new");
        let trial = Arc::new(Trial::new(scene.cluster.clone(), draw.fork(), partitions, is_cooperative, is_traced));
        let kind = if is_cooperative { "cooperative group" } else { "classic group" };
        trial.note(kind, format_args!("wire version {version}, {partitions} partitions"));
        match applications {
            Applications::Mixed => Group::new(scene, trial.clone()).play().await,
            Applications::Sinks => SinkGroup::new(scene, trial.clone()).play().await,
        }
        trial.outcome()
    })
}
