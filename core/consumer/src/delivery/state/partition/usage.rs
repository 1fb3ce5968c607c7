//! Measures how much the application reads from a partition, which determines its read-ahead.

/// The bytes and records that one partition has received, and that the application has taken from it.
#[derive(Debug, Default)]
pub(in crate::delivery::state) struct Usage {
    /// The bytes taken up to `period`. They count half as much in each later one.
    bytes: u64,
    period: u64,
    /// The size of the last response or frame, which may have had no records. `None` before the first.
    pub(in crate::delivery::state) last_response_bytes: Option<u64>,
    /// `None` if there was no seek or `nack`.
    pub(in crate::delivery::state) records_since_seek: Option<u64>,
}

impl Usage {
    pub(in crate::delivery::state) fn recent_bytes(&self, period: u64) -> u64 {
        self.bytes >> (period - self.period).min(63)
    }

    pub(in crate::delivery::state) fn on_taken(&mut self, period: u64, records: u64, bytes: u64) {
        self.bytes = self.recent_bytes(period) + bytes;
        self.period = period;
        if let Some(since_seek) = &mut self.records_since_seek {
            *since_seek += records;
        }
    }

    pub(in crate::delivery::state) fn on_seek(&mut self) {
        self.records_since_seek = Some(0);
    }
}
