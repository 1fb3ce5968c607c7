//! The log ends that members have been told of, and are still confirming. If the leadership moves meanwhile, no client can
//! tell whether the broker was the leader when it replied.

use cursus_embedded::Cluster;
use tokio::time::{Duration, Instant};

use super::ledger::Ledger;

/// A member has had its chance to confirm a leader after this time and this many METADATA replies.
const CONFIRMATION_TIME: Duration = Duration::from_secs(1);
const CONFIRMATION_REPLIES: u32 = 3;

struct Report {
    id: usize,
    member: usize,
    broker: usize,
    partition: u32,
    end: u64,
    is_from_leader: bool,
    received: Instant,
    metadata_replies: u32,
}

#[derive(Default)]
pub(super) struct Reports {
    open: Vec<Report>,
    count: usize,
}

fn leads(cluster: &Cluster, broker: usize, partition: u32) -> bool {
    cluster.leader("t", partition).is_ok_and(|leader| leader == broker)
}

impl Reports {
    /// Records that a broker has told a partition's owner where the log ends.
    pub(super) fn on_log_end(
        &mut self,
        cluster: &Cluster,
        ledger: &mut Ledger,
        member: usize,
        broker: usize,
        partition: u32,
        end: u64,
    ) {
        let (id, is_from_leader, received) = (self.count, leads(cluster, broker, partition), Instant::now());
        self.count += 1;
        // Another broker than the leader reports its own copy, which may lag.
        if is_from_leader {
            ledger.on_log_end(member, partition, end, id);
        }
        self.open.push(Report { id, member, broker, partition, end, is_from_leader, received, metadata_replies: 0 });
    }

    pub(super) fn on_metadata(&mut self, cluster: &Cluster, ledger: &mut Ledger, member: usize) {
        self.open.retain(|it| it.metadata_replies < CONFIRMATION_REPLIES || it.received.elapsed() < CONFIRMATION_TIME);
        for report in self.open.iter_mut().filter(|report| report.member == member) {
            report.metadata_replies += 1;
            match (report.is_from_leader, leads(cluster, report.broker, report.partition)) {
                (true, false) => ledger.on_reporter_deposed(report.id),
                (false, true) => ledger.on_reporter_elected(member, report.partition, report.end),
                _ => {}
            }
        }
    }
}
