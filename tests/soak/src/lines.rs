//! Messages from a member to the orchestrator, as JSON lines on standard output.

use std::collections::BTreeMap;
use std::io::Write as _;

use serde::{Deserialize, Serialize};

/// One line.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Line {
    /// Sent before the commit, so that every committed record has been reported.
    Processed {
        /// Increases with each assignment of the partition.
        assignment: u64,
        /// The processed offsets, in order.
        runs: Vec<Run>,
    },
    /// Periodic metrics.
    Metrics(Box<Metrics>),
    /// The member exits with an error.
    Failed { why: String },
    /// The member has closed on request.
    Closed { given_up: Vec<String> },
}

/// Consecutive records of one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Run {
    pub(crate) partition: u32,
    /// The first offset.
    pub(crate) from: u64,
    /// The last offset plus one.
    pub(crate) to: u64,
}

/// A member's resource usage and consumer statistics.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Metrics {
    pub(crate) rss_kib: u64,
    /// The minimum heap size since the last report, which excludes temporary buffers.
    pub(crate) heap_kib: u64,
    /// Whether the consumer's bounded histories may still be growing.
    pub(crate) is_warming_up: bool,
    pub(crate) sockets: u64,
    pub(crate) threads: u64,
    /// Tasks of the runtime that are alive, the member's own included.
    pub(crate) tasks: u64,
    pub(crate) state: String,
    pub(crate) member: Option<String>,
    pub(crate) generation: Option<u64>,
    pub(crate) rebalances: u64,
    pub(crate) reconnects: u64,
    pub(crate) corrupt_frames: u64,
    pub(crate) dropped_records: u64,
    pub(crate) commits: u64,
    pub(crate) buffered_bytes: u64,
    pub(crate) held_bytes: u64,
    pub(crate) coordinator: Option<String>,
    pub(crate) last_error: Option<String>,
    pub(crate) failing_seconds: Option<f64>,
    /// By partition: position, fetched, committed and leader.
    pub(crate) partitions: BTreeMap<u32, (u64, u64, Option<u64>, Option<String>)>,
    /// Counts of recoverable errors, by name.
    pub(crate) raised: BTreeMap<String, u64>,
}

/// Writes and flushes a whole line, so that it survives a SIGKILL.
pub(crate) fn emit(line: &Line) {
    let Ok(mut text) = serde_json::to_vec(line) else { return };
    text.push(b'\n');
    let mut out = std::io::stdout().lock();
    // If the orchestrator is gone, standard input closes too and ends this process.
    let _ = out.write_all(&text).and_then(|()| out.flush());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_message_round_trips() {
        let partitions = BTreeMap::from([(3, (7, 9, Some(5), Some("h:1".to_owned()))), (4, (0, 0, None, None))]);
        let raised = BTreeMap::from([("Rebalancing".to_owned(), 2)]);
        let member_metrics =
            Metrics { rss_kib: 8000, partitions, raised, failing_seconds: Some(0.5), ..Metrics::default() };
        for line in [
            Line::Processed { assignment: 4, runs: vec![Run { partition: 5, from: 6, to: 7 }] },
            Line::Metrics(Box::new(member_metrics)),
            Line::Failed { why: "because".to_owned() },
            Line::Closed { given_up: vec!["a commit".to_owned()] },
        ] {
            let said = serde_json::to_string(&line).unwrap();
            assert_eq!(serde_json::from_str::<Line>(&said).unwrap(), line);
        }
    }
}
