//! The offsets of one partition that were sent to the coordinator or learned from it.

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct CommitHistory {
    /// The group's last known committed offset.
    committed: Option<u64>,
    /// The highest offset that this consumer has committed, or else the group's committed offset when the assignment
    /// began.
    own: Option<u64>,
    /// The highest offset that was committed or submitted for a commit.
    submitted: u64,
    /// The value of `submitted` at the last seek or rewind, or a higher offset that another member has committed since.
    submitted_at_seek: u64,
    /// During this assignment, a seek or a backwards offset reset has moved the position, or a redelivery (such as a
    /// `nack`) has rewound it to below an offset already submitted for a commit.
    has_seeked: bool,
    /// The highest offset that was submitted for records which the log has since lost, or 0.
    lost: u64,
    /// The offset after the records that the application had received when the log lost them, or 0.
    read_before_reset: u64,
    /// Set while the log may be truncated, to the end of its verified part. No higher offset is committed.
    pub(crate) limit: Option<u64>,
    /// The highest offset that `limit` has kept from being committed. An automatic commit makes up for it.
    withheld: Option<u64>,
}

impl CommitHistory {
    pub(super) fn new(committed: Option<u64>) -> Self {
        let submitted = committed.unwrap_or(0);
        Self { committed, own: committed, submitted, submitted_at_seek: submitted, ..Self::default() }
    }

    pub(crate) fn committed(&self) -> Option<u64> {
        self.committed
    }

    pub(crate) fn submitted(&self) -> u64 {
        self.submitted
    }

    pub(crate) fn has_seeked(&self) -> bool {
        self.has_seeked
    }

    pub(crate) fn lost(&self) -> u64 {
        self.lost
    }

    pub(crate) fn read_before_reset(&self) -> u64 {
        self.read_before_reset
    }

    /// The lowest offset that the application may commit without an offset regression error. Commits of other members
    /// raise it only after a seek.
    pub(crate) fn floor(&self) -> Option<u64> {
        if self.has_seeked { self.committed } else { self.own }
    }

    /// Whether a commit of this offset covers the records delivered since the last seek or rewind.
    pub(crate) fn is_since_seek(&self, offset: u64) -> bool {
        offset > self.submitted_at_seek
    }

    /// Whether the position was moved, and no commit has passed those from before that yet.
    pub(crate) fn is_replaying(&self) -> bool {
        self.has_seeked && !self.is_since_seek(self.submitted)
    }

    pub(super) fn withheld(&self) -> Option<u64> {
        self.withheld
    }

    pub(crate) fn withhold(&mut self, offset: u64) {
        self.withheld = self.withheld.max(Some(offset));
    }

    /// Lifts the limit, without making up for the commits that it has withheld.
    pub(crate) fn forget_limit(&mut self) {
        self.limit = None;
        self.withheld = None;
    }

    pub(crate) fn submit(&mut self, offset: u64) {
        self.submitted = self.submitted.max(offset);
    }

    /// Records a successful commit by this consumer.
    pub(super) fn confirm(&mut self, offset: u64) {
        self.own = self.own.max(Some(offset));
        self.learn(offset);
    }

    /// Records the group's committed offset.
    pub(super) fn learn(&mut self, offset: u64) {
        if self.has_seeked && self.own < Some(offset) {
            // Another member committed this offset. It must not cover the records that this consumer is reading again
            // after its seek.
            self.submitted_at_seek = self.submitted_at_seek.max(offset);
        }
        self.committed = self.committed.max(Some(offset));
        self.submit(offset);
    }

    /// Records that the log has lost its records from `offset` on, of which the application has those below `read`.
    pub(in crate::delivery::state) fn on_reset(&mut self, offset: u64, read: u64) {
        self.read_before_reset = self.read_before_reset.max(read);
        self.limit = None;
        self.withheld = self.withheld.min(Some(offset));
        if offset < self.submitted {
            self.lost = self.submitted;
        }
    }

    pub(in crate::delivery::state) fn on_seek(&mut self) {
        self.submitted_at_seek = self.submitted;
        self.has_seeked = true;
    }

    pub(in crate::delivery::state) fn on_rewind(&mut self, offset: u64) {
        self.submitted_at_seek = self.submitted;
        self.has_seeked |= offset < self.submitted;
    }
}
