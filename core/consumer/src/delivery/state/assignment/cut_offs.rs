//! Warns when rebalances keep taking a partition away while the application processes the same record.

use std::collections::BTreeMap;

use tokio::time::{Duration, Instant};

use crate::logging::{self, DeferredLog};
use crate::settings::Spelling;
use crate::types::TopicPartition;

/// A deploy may cut off a record twice, when a member leaves and when its replacement joins.
const SUSPICIOUS_COUNT: u32 = 3;

/// The time after its last cut-off at which a record is forgotten.
const RETENTION: Duration = Duration::from_secs(3_600);

const WARNING_INTERVAL: Duration = Duration::from_secs(60);

struct Streak {
    offset: u64,
    count: u32,
    last: Instant,
}

/// The record of each partition that a rebalance last cut off.
#[derive(Default)]
pub(crate) struct CutOffs {
    streaks: BTreeMap<TopicPartition, Streak>,
    warned_at: Option<Instant>,
}

impl CutOffs {
    /// Notes the first record that was being processed in each partition that a rebalance has removed.
    pub(crate) fn on_rebalance(
        &mut self,
        records: BTreeMap<TopicPartition, u64>,
        spelling: Spelling,
        log: &mut DeferredLog,
    ) {
        if records.is_empty() {
            return;
        }

        let now = Instant::now();
        self.streaks.retain(|_, streak| now < streak.last + RETENTION);
        for (partition, offset) in records {
            let earlier = self.streaks.get(&partition).filter(|streak| streak.offset == offset);
            let count = earlier.map_or(1, |streak| streak.count.saturating_add(1));
            let may_warn = self.warned_at.is_none_or(|time| time + WARNING_INTERVAL <= now);
            if count >= SUSPICIOUS_COUNT && may_warn {
                self.warned_at = Some(now);
                let partition = partition.clone();
                log.defer(move || warn(&partition, offset, count, spelling));
            }
            self.streaks.insert(partition, Streak { offset, count, last: now });
        }
    }
}

fn warn(partition: &TopicPartition, offset: u64, count: u32, spelling: Spelling) {
    let protocol = spelling.spell("group_protocol");
    logging::warn!(
        target: "cursus_consumer::stalled",
        "{count} rebalances in a row have cut off the processing of offset {offset} of {partition}, so it is \
         redelivered and never committed: stop the member that keeps joining or leaving the group, finish \
         each record or batch sooner, or use {protocol}=cooperative, whose rebalances wait for running work"
    );
}
