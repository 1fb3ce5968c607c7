//! Checks a call's outputs and finds their topics. This happens on the worker's thread, without the delivery lock.

use cursus_wire::publish::{MAX_FIELD_BYTES, NewEvent, key_hash};
use cursus_wire::{Topic, replication};

use crate::output::Output;
use crate::settings::Settings;
use crate::writer::{Contents, Digest, TopicFacts};

/// An output that a broker would accept.
pub(crate) struct CheckedOutput {
    /// The index of its topic among the run's output topics.
    pub(crate) topic: usize,
    /// Its partition is this number modulo the topic's count.
    pub(crate) hash: u64,
    pub(crate) event: NewEvent,
}

/// The outputs of a successful call, of which there is at least one.
pub(crate) struct Returned {
    pub(crate) outputs: Vec<CheckedOutput>,
    /// Only a run with `exactly_once` has one.
    pub(crate) digest: Option<Digest>,
    pub(crate) fan_out: FanOut,
}

/// The contents of a deduplicated call's outputs, if these have several keys or topics.
#[derive(Default)]
pub(crate) struct FanOut(Box<[Contents]>);

impl FanOut {
    fn of(outputs: &[CheckedOutput]) -> Self {
        if outputs.array_windows().all(|[first, second]| (first.topic, first.hash) == (second.topic, second.hash)) {
            return Self::default();
        }
        let mut contents: Box<_> = outputs.iter().map(|output| Contents::of(output.event.contents())).collect();
        contents.sort_unstable();
        Self(contents)
    }

    pub(crate) fn contains(&self, contents: Contents) -> bool {
        self.0.binary_search(&contents).is_ok()
    }
}

impl Returned {
    pub(crate) fn new(outputs: Vec<CheckedOutput>, digest: Option<Digest>) -> Self {
        let fan_out = if digest.is_some() { FanOut::of(&outputs) } else { FanOut::default() };
        Self { outputs, digest, fan_out }
    }

    pub(crate) fn cost(&self) -> usize {
        self.outputs.iter().map(|output| cost(&output.event)).sum()
    }
}

/// The memory that an output needs, rounded up. It also limits the records of a request.
pub(crate) fn cost(event: &NewEvent) -> usize {
    event.size() + 320
}

/// The result that the running call has given so far.
#[derive(Default)]
pub(crate) enum CallResult {
    #[default]
    Nothing,
    Outputs(Vec<CheckedOutput>),
    /// The cause of the record's permanent failure.
    Refused(String),
    /// The program is wrong, so the run must end with this message.
    Mistake(String),
}

impl CallResult {
    pub(crate) fn add(&mut self, checked: Result<CheckedOutput, String>) {
        match (&mut *self, checked) {
            (Self::Nothing, Ok(output)) => *self = Self::Outputs(vec![output]),
            (Self::Outputs(outputs), Ok(output)) => outputs.push(output),
            (Self::Nothing | Self::Outputs(_), Err(cause)) => *self = Self::Refused(cause),
            (Self::Refused(_) | Self::Mistake(_), _) => {}
        }
    }
}

/// The defaults that an output takes from its input.
#[derive(Clone, Copy)]
pub(crate) struct Input<'a> {
    pub(crate) key: &'a [u8],
    pub(crate) partition: u32,
}

/// One of a run's output topics.
pub(crate) struct OutputTopic<'a> {
    pub(crate) index: usize,
    pub(crate) name: &'a Topic,
    pub(crate) facts: TopicFacts,
    /// Whether to refuse the outputs that a cluster's replication would damage.
    pub(crate) checks_replication: bool,
}

impl OutputTopic<'_> {
    /// The error is the cause of a permanent failure. It quotes nothing of the output.
    pub(crate) fn check(&self, output: Output, input: Input<'_>, settings: &Settings) -> Result<CheckedOutput, String> {
        let Output { value, key, event_type, metadata, .. } = output;
        let key_name = if key.is_some() { "key" } else { "key, which is that of its input," };
        let key = key.unwrap_or_else(|| input.key.to_vec());

        let fields = [(key_name, &key[..]), ("event type", &event_type), ("metadata", &metadata), ("value", &value)];
        if let Some(problem) = self.size_problem(&fields).or_else(|| self.replication_problem(&fields, settings)) {
            return Err(format!("an output cannot be written to {}: {problem}", self.name));
        }

        let hash = if key.is_empty() { input.partition.into() } else { key_hash(&key) };
        let event = NewEvent::from_parts(key, value, event_type).with_metadata(metadata);
        Ok(CheckedOutput { topic: self.index, hash, event })
    }

    fn size_problem(&self, fields: &[(&str, &[u8]); 4]) -> Option<String> {
        let [short_fields @ .., _value] = fields;
        if let Some((name, field)) = short_fields.iter().find(|(_, field)| field.len() > MAX_FIELD_BYTES) {
            let length = field.len();
            return Some(format!("its {name} has {length} bytes, and brokers accept {MAX_FIELD_BYTES}. Shorten it"));
        }

        let limit = NewEvent::max_size(self.facts.version, self.name);
        let size: usize = fields.iter().map(|(_, field)| field.len()).sum();
        (size > limit)
            .then(|| format!("it has {size} bytes, and brokers accept {limit}. Split it into several outputs"))
    }

    fn replication_problem(&self, fields: &[(&str, &[u8]); 4], settings: &Settings) -> Option<String> {
        if !self.checks_replication || !self.facts.is_in_cluster {
            return None;
        }
        let limit = NewEvent::max_size(self.facts.version, self.name);
        let problem = if let Some((name, field)) = fields.iter().find(|(_, field)| !replication::survives(field)) {
            let defect = match replication::command_part(field) {
                Some(part) => format!("contains {part:?}"),
                None => "is not UTF-8".to_owned(),
            };
            format!("its {name} {defect}, so the cluster's replication would damage it. Encode it, as with base64")
        } else if !replication::fits(fields.map(|(_, field)| field), limit) {
            format!(
                "the cluster replicates it as JSON, which would exceed {limit} bytes. Split it into several outputs"
            )
        } else {
            return None;
        };
        let option = settings.spelled("output_replication_check");
        Some(format!("{problem}, or turn {option} off if the brokers have been repaired"))
    }
}

#[cfg(test)]
mod tests {
    use cursus_wire::WireVersion;

    use super::*;

    fn check(output: Output, is_in_cluster: bool) -> Result<CheckedOutput, String> {
        let settings = Settings::builder().brokers("127.0.0.1:9000").topic("t").build().unwrap();
        let facts = TopicFacts { partitions: 12, is_in_cluster, version: WireVersion::V1 };
        let topic = OutputTopic { index: 0, name: &Topic::new("out").unwrap(), facts, checks_replication: true };
        topic.check(output, Input { key: b"order-1", partition: 17 }, &settings)
    }

    #[test]
    fn a_key_chooses_the_partition_that_the_broker_would_choose() {
        let partition = |output| check(output, true).unwrap().hash % 12;
        assert_eq!(partition(Output::new("v")), 9);
        assert_eq!(partition(Output::new("v").with_key("a")), 4);
        assert_eq!(partition(Output::new("v").with_key("customer-42")), 2);
        assert_eq!(partition(Output::new("v").with_key("")), 5);
    }

    #[test]
    fn only_a_cluster_refuses_what_replication_would_damage() {
        for (output, expected) in [
            (Output::new(*b"\x08\x96\x01"), "its value is not UTF-8"),
            (Output::new("400, message=bad"), "its value contains \" message=\""),
            (Output::new("").with_metadata("a internal_token=b"), "its metadata contains \"internal_token=\""),
            (Output::new("").with_key([0xff]), "its key is not UTF-8"),
            (Output::new("<".repeat(3 << 20)), "the cluster replicates it as JSON"),
        ] {
            assert!(check(output.clone(), false).is_ok());
            let cause = check(output, true).err().unwrap();
            assert!(cause.contains(expected) && cause.contains("output_replication_check"), "{cause}");
        }
    }

    #[test]
    fn an_oversized_field_is_refused_everywhere() {
        assert!(check(Output::new("v").with_key("k".repeat(65_535)), false).is_ok());
        for (output, expected) in [
            (Output::new("v").with_key("k".repeat(65_536)), "its key has 65536 bytes"),
            (Output::new("v").with_event_type("e".repeat(65_536)), "its event type has 65536 bytes"),
            (Output::new("v").with_metadata("m".repeat(65_536)), "its metadata has 65536 bytes"),
            (Output::new(vec![b'v'; 16 << 20]), "it has 16777223 bytes"),
        ] {
            let cause = check(output, false).err().unwrap();
            assert!(cause.contains(expected), "{cause}");
        }
    }
}
