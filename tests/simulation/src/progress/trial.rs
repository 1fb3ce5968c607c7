//! The state that all tasks of one sequence share: the cluster, the model and the trace.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use cursus_embedded::Cluster;
use tokio::time::{Instant, sleep};

use super::{ProgressOutcome, model::Model};
use crate::draw::Draw;
use crate::fingerprint;
use crate::topics::{GROUP, TOPIC};

const COMMIT_TIMEOUT: Duration = Duration::from_millis(200);

pub(super) struct Trial {
    pub(super) cluster: Cluster,
    pub(super) draw: Draw,
    pub(super) partitions: u32,
    pub(super) is_cooperative: bool,
    /// Hundreds of records arrive at once and few handler calls are unusual, so that leases reach their full size.
    pub(super) has_bursts: bool,
    /// The coordinator refuses some commits, so no handover is certain to be graceful.
    pub(super) has_refusals: bool,
    is_traced: bool,
    began: Instant,
    is_settling: AtomicBool,
    model: Mutex<Model>,
    outcome: Mutex<ProgressOutcome>,
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("nothing panics under this lock")
}

impl Trial {
    pub(super) fn new(cluster: Cluster, draw: Draw, partitions: u32, is_cooperative: bool, is_traced: bool) -> Self {
        Self {
            cluster,
            has_bursts: partitions <= 4 && draw.one_in(30),
            has_refusals: draw.one_in(6),
            draw,
            partitions,
            is_cooperative,
            is_traced,
            began: Instant::now(),
            is_settling: AtomicBool::new(false),
            model: Mutex::new(Model::new(partitions)),
            outcome: Mutex::default(),
        }
    }

    /// Returns the model, after showing it the committed offsets. It therefore sees a premature commit before it
    /// learns that the record was finished after all.
    pub(super) fn model(&self) -> MutexGuard<'_, Model> {
        let mut model = lock(&self.model);
        for (partition, offset) in self.committed() {
            model.observe_commit(partition, offset);
        }
        model
    }

    pub(super) fn committed(&self) -> BTreeMap<u32, u64> {
        self.cluster.committed(GROUP, TOPIC)
    }

    pub(super) fn generation(&self) -> u64 {
        self.cluster.group(GROUP).map_or(0, |group| group.generation)
    }

    /// Counts an event, and adds it to the trace.
    pub(super) fn note(&self, kind: &'static str, detail: fmt::Arguments<'_>) {
        fingerprint::add(kind);
        let mut outcome = lock(&self.outcome);
        *outcome.counts.entry(kind).or_default() += 1;
        if self.is_traced {
            let (millis, committed) = (self.began.elapsed().as_millis(), self.committed());
            outcome.trace.push(format!("{millis:>6} ms  {kind}: {detail}; committed {committed:?}"));
        }
    }

    /// From now on the members only consume, without failures, seeks or pauses.
    pub(super) fn settle(&self) {
        self.note("settle", format_args!("all members"));
        self.cluster.clear_faults();
        self.is_settling.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_settling(&self) -> bool {
        self.is_settling.load(Ordering::Relaxed)
    }

    /// Returns the timeout for an application's commit, and may arrange that the commit fails.
    pub(super) fn prepare_commit(&self) -> Duration {
        if self.is_settling() {
            return COMMIT_TIMEOUT;
        }
        if self.has_refusals && self.draw.one_in(2) {
            self.cluster.fail_next("BATCH_COMMIT", 1, "disk_full").expect("a known command");
        }
        if self.draw.one_in(5) { Duration::ZERO } else { COMMIT_TIMEOUT }
    }

    pub(super) fn millis(&self, choices: &[u64]) -> Duration {
        Duration::from_millis(self.draw.pick(choices))
    }

    /// Waits for one of these times. Zero does not yield, so that the engine's lock-free paths are used too.
    pub(super) async fn spend(&self, choices: &[u64]) {
        let time = self.millis(choices);
        if !time.is_zero() {
            sleep(time).await;
        }
    }

    pub(super) fn outcome(&self) -> ProgressOutcome {
        let violations = self.model().violations().to_vec();
        ProgressOutcome { violations, ..std::mem::take(&mut lock(&self.outcome)) }
    }
}
