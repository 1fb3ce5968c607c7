//! A stage whose outputs follow from its inputs, and a check of what its output topic holds. The simulation's scenes use
//! it too. The check knows only the inputs and the log, and nothing of what the stage has done.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cursus_consumer::{Consumer, Failure, Handler, HandlerContext, HandlerError, Output, Record, RunOptions};

const KEYS_PER_PARTITION: u64 = 16;

/// The start of the keys that depend on the member.
const VARYING: &str = "varying ";

/// An output's input partition, input offset, and position among that input's outputs.
type OutputId = (u32, u64, u64);

fn key(partition: u32, offset: u64) -> String {
    format!("customer {partition}-{}", offset % KEYS_PER_PARTITION)
}

/// The keys and values of an input partition.
pub(crate) fn inputs(partition: u32, count: u64) -> Vec<(Vec<u8>, Vec<u8>)> {
    (0..count).map(|offset| (key(partition, offset).into(), offset.to_string().into())).collect()
}

fn is_bad(offset: u64) -> bool {
    offset % 100 == 37
}

pub(crate) fn bad_records(count: u64) -> u64 {
    (0..count).filter(|offset| is_bad(*offset)).count() as u64
}

fn output_count(offset: u64) -> u64 {
    match offset % 10 {
        _ if is_bad(offset) => 0,
        3 => 0,
        7 => 3,
        _ => 1,
    }
}

/// How one member's handler behaves.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Behaviour {
    /// A call takes between one and three times this long.
    pub(crate) pace: Duration,
    /// It is part of each value, so that members write different values for the same input.
    pub(crate) member: u64,
    /// One record in seven gets keys that depend on the member.
    pub(crate) varies_keys: bool,
}

impl From<Duration> for Behaviour {
    fn from(pace: Duration) -> Self {
        Self { pace, ..Self::default() }
    }
}

/// Runs the stage. One record in fifty fails at its first attempt.
pub(crate) async fn run_stage(
    consumer: &Consumer,
    options: RunOptions,
    behaviour: impl Into<Behaviour>,
) -> Result<(), HandlerError> {
    let Behaviour { pace, member, varies_keys } = behaviour.into();
    let transform = move |record: Record| async move {
        let partition = record.partition().partition;
        let offset = record.offset();
        if !pace.is_zero() {
            tokio::time::sleep(pace * (1 + offset % 3) as u32).await;
        }
        if is_bad(offset) {
            return Err(Failure::permanent("a bad record"));
        }
        if offset % 50 == 11 && HandlerContext::current().is_some_and(|call| call.attempt == 1) {
            return Err(Failure::new("a brief failure"));
        }
        let output = |index| {
            let output = Output::new(format!("{partition} {offset} {index} {member}"));
            let varies = varies_keys && offset.is_multiple_of(7);
            if varies { output.with_key(format!("{VARYING}{member}-{offset}-{index}")) } else { output }
        };
        Ok(Vec::from_iter((0..output_count(offset)).map(output)))
    };
    consumer.run_with(options, Handler::transform_record(transform)).await
}

pub(crate) struct Ledger {
    /// The outputs in each partition of the output topic, in their order.
    pub(crate) partitions: BTreeMap<u32, Vec<OutputId>>,
    /// The outputs that do not have their input's key.
    varying: BTreeSet<OutputId>,
}

impl Ledger {
    /// Reads with a job of the output topic, and checks that each output has the right key.
    pub(crate) async fn read(job: &Consumer) -> Self {
        let mut partitions = BTreeMap::<u32, Vec<OutputId>>::new();
        let mut varying = BTreeSet::new();
        let mut records = job.records();
        while let Some(record) = records.next().await.unwrap() {
            let text = str::from_utf8(record.value()).unwrap();
            let numbers: Vec<u64> = text.split(' ').map(|number| number.parse().unwrap()).collect();
            let id = (numbers[0] as u32, numbers[1], numbers[2]);
            if record.key().starts_with(VARYING.as_bytes()) {
                varying.insert(id);
            } else {
                assert_eq!(record.key(), key(id.0, id.1).as_bytes());
            }
            partitions.entry(record.partition().partition).or_default().push(id);
            job.ack(&record).unwrap();
        }
        assert!(job.reached_end());
        Self { partitions, varying }
    }

    /// Asserts that exactly the outputs of these inputs are stored, each key's in order. Returns the number of repeats.
    pub(crate) fn check(&self, partitions: u32, count: u64) -> usize {
        let mut places = BTreeMap::<OutputId, BTreeSet<u32>>::new();
        for (partition, outputs) in &self.partitions {
            for id in outputs {
                places.entry(*id).or_default().insert(*partition);
            }
        }

        let mut expected = BTreeSet::new();
        for partition in 0..partitions {
            for offset in 0..count {
                expected.extend((0..output_count(offset)).map(|index| (partition, offset, index)));
            }
        }
        let lost: Vec<_> = expected.iter().filter(|id| !places.contains_key(id)).collect();
        assert!(lost.is_empty(), "{} outputs are lost, first {:?}", lost.len(), lost[0]);
        assert_eq!(places.len(), expected.len(), "the topic has outputs that no call should have returned");

        for (partition, outputs) in &self.partitions {
            let mut seen = BTreeSet::new();
            let mut newest = BTreeMap::new();
            // After the topic has grown, a repeat of an old output can be the first copy in its key's new partition.
            for id in outputs.iter().filter(|id| places[id].len() == 1 && !self.varying.contains(id)) {
                if seen.insert(id) {
                    let previous = newest.insert(key(id.0, id.1), id);
                    assert!(previous < Some(id), "partition {partition} has {id:?} after {previous:?}");
                }
            }
        }
        self.partitions.values().map(Vec::len).sum::<usize>() - expected.len()
    }
}
