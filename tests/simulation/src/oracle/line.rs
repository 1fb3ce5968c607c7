//! Reads the requests of cooperative and multi-topic groups, and translates them for the checks that all groups share.

use std::collections::BTreeMap;

use cursus_wire::command::PartitionOffset;
use cursus_wire::cooperative::decode;
use serde::de::DeserializeOwned;

use crate::topics::{GROUP, TOPIC, index};

/// A command line.
#[derive(Clone, Copy)]
pub(crate) struct Line<'a>(pub(crate) &'a str);

impl<'a> Line<'a> {
    pub(crate) fn command(self) -> &'a str {
        self.0.split(' ').next().unwrap_or_default()
    }

    pub(crate) fn get(self, key: &str) -> Option<&'a str> {
        self.0.split(' ').find_map(|word| word.strip_prefix(key)?.strip_prefix('='))
    }

    pub(crate) fn json<T: DeserializeOwned>(self, key: &'static str) -> Option<T> {
        decode(key, self.get(key)?).ok()
    }

    /// The partition indexes and offsets of a fetch or commit.
    pub(crate) fn offsets(self) -> Vec<(u32, u64)> {
        if let Some(topics) = self.json::<BTreeMap<String, Vec<PartitionOffset>>>("topic_offsets") {
            return topics
                .iter()
                .flat_map(|(topic, all)| all.iter().map(|one| (index(topic, one.partition), one.offset)))
                .collect();
        }
        let pairs = self
            .get("offsets")
            .unwrap_or_default()
            .split(',')
            .filter_map(|pair| pair.strip_prefix('P')?.split_once(':'));
        let parse = |(number, offset): (&str, &str)| {
            Some((index(self.get("topic")?, number.parse().ok()?), offset.parse().ok()?))
        };
        pairs.chain(self.get("partition").zip(self.get("offset"))).filter_map(parse).collect()
    }

    /// The equivalent request in a classic group. A cooperative session takes the place of the generation.
    pub(crate) fn to_classic(self) -> Option<String> {
        let offsets = match self.command() {
            "JOIN_GROUP" | "SYNC_GROUP" | "HEARTBEAT" | "LEAVE_GROUP" => String::new(),
            "COMMIT_OFFSET" => {
                self.offsets().first().map(|(number, offset)| format!(" partition={number} offset={offset}"))?
            }
            "BATCH_COMMIT" => {
                let pairs = Vec::from_iter(self.offsets().iter().map(|(number, offset)| format!("P{number}:{offset}")));
                format!(" {}", pairs.join(","))
            }
            _ => return None,
        };
        let generation = self.get("session").or(self.get("generation")).map(|number| format!(" generation={number}"));
        let (command, member, generation) = (self.command(), self.get("member")?, generation.unwrap_or_default());
        Some(format!("{command} topic={TOPIC} group={GROUP} member={member}{generation}{offsets}"))
    }
}
