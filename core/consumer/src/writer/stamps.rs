//! The producer ids, epochs and sequences by which a broker deduplicates outputs.
//!
//! **All of them are stored data.** A later release must compute the same ones, or an upgrade repeats outputs.

use std::collections::BTreeMap;
use std::hash::Hasher;

use cursus_wire::Group;
use cursus_wire::publish::key_hash;
use twox_hash::XxHash32;

use crate::log_identity::LogIdentity;
use crate::types::TopicPartition;

/// The start of every such producer id. It has the version of these forms.
pub(super) const ID_PREFIX: &str = "once1.";

const DIGEST_BITS: u32 = 16;

/// Returns the producer id of an input partition. Every output stores it, so the names are hashed.
pub(super) fn producer_id(group: &Group, input: &TopicPartition, log: Option<LogIdentity>) -> String {
    let (digest, lifecycle_epoch) = log.map_or((0, 0), LogIdentity::parts);
    let names = format!("{group} {} {digest} {lifecycle_epoch}", input.topic);
    format!("{ID_PREFIX}{:016x}.{}", key_hash(names.as_bytes()), input.partition)
}

/// An output's place among those of its input partition, within one output partition.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Stamp {
    /// The input's offset, followed by 16 bits of its [`Digest`].
    pub(crate) epoch: i64,
    /// Counts the input's outputs to this partition, from 1.
    pub(crate) sequence: u64,
}

impl Stamp {
    pub(crate) fn input_offset(self) -> u64 {
        self.epoch as u64 >> DIGEST_BITS
    }

    /// A stamp that precedes all those of this input, and follows those of earlier ones.
    pub(super) fn before(input_offset: u64) -> Self {
        Self { epoch: (input_offset << DIGEST_BITS) as i64, sequence: 0 }
    }
}

/// Summarises an input and where its outputs go. Two calls with the same digest give each output the same stamp, so one's
/// stored outputs can stand in for the other's. It leaves out the outputs' values, which may differ.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Digest(u32);

impl Digest {
    /// `fields` are the input's key and value, and then each output's topic and key.
    pub(crate) fn of<'a>(fields: impl Iterator<Item = &'a [u8]>) -> Self {
        let mut hasher = XxHash32::with_seed(0);
        for field in fields {
            hasher.write(&(field.len() as u32).to_le_bytes());
            hasher.write(field);
        }
        Self(hasher.finish_32())
    }

    /// Adds the outputs' contents, so that only a call with the same ones, in the same order, gets the same stamps.
    pub(crate) fn with_contents(self, contents: impl Iterator<Item = Contents>) -> Self {
        Self(contents.fold(self.0, |digest, contents| XxHash32::oneshot(digest, &contents.0.to_le_bytes())))
    }

    /// Returns the epoch of the input's outputs. `partition_counts` has the count of each output's topic.
    pub(crate) fn epoch(self, input_offset: u64, partition_counts: impl Iterator<Item = u32>) -> i64 {
        let digest = partition_counts.fold(self.0, |digest, count| XxHash32::oneshot(digest, &count.to_le_bytes()));
        Stamp::before(input_offset).epoch | i64::from(digest as u16)
    }
}

/// Summarises an output's value, event type and metadata.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Contents(u32);

impl Contents {
    pub(crate) fn of(fields: [&[u8]; 3]) -> Self {
        Self(Digest::of(fields.into_iter()).0)
    }
}

/// The outputs of one producer that were found in an output partition.
pub(crate) type StoredOutputs = BTreeMap<Stamp, Contents>;

#[cfg(test)]
mod tests {
    use cursus_wire::Topic;
    use cursus_wire::reply::TopicDefinition;

    use super::*;

    /// Never change these values: brokers have stored them.
    #[test]
    fn the_stored_forms_are_fixed() {
        let group = Group::new("billing").unwrap();
        let input = TopicPartition::new(Topic::new("orders").unwrap(), 7);
        let log = |id: &str, lifecycle_epoch| {
            Some(LogIdentity::of(&TopicDefinition { instance_id: id.into(), lifecycle_epoch }))
        };
        assert_eq!(producer_id(&group, &input, log("A", 1)), "once1.43ace2346dc83f8e.7");
        assert_eq!(producer_id(&group, &input, log("A", 2)), "once1.a6adea18bb75f822.7");
        assert_eq!(producer_id(&group, &input, log("", 1)), "once1.2bcead373b31cfea.7");

        let fields: [&[u8]; 6] = [b"ann", b"two apples", b"orders.eu", b"ann", b"audit", b""];
        assert_eq!(Digest::of(fields.into_iter()).epoch(41, [12, 1].into_iter()), (41 << 16) + 0x1420);
        let contents = [Contents::of([b"one", b"", b""]), Contents::of([b"two", b"Shipped", b"{}"])];
        let digest = Digest::of(fields.into_iter()).with_contents(contents.into_iter());
        assert_eq!(digest.epoch(41, [12, 1].into_iter()), (41 << 16) + 0xced4);
    }
}
