//! Detects from metadata that a topic's offsets have restarted at 0.

/// How many consecutive responses with a lower epoch are attributed to a lagging broker. After that, the topic counts as
/// recreated.
const MAX_STALE_RESPONSES: u32 = 3;

/// The last accepted lifecycle epoch of a topic: a counter that the broker increments when the topic is truncated and
/// its offsets restart at 0.
#[derive(Default)]
pub(crate) struct LifecycleEpoch {
    epoch: Option<u64>,
    stale_responses: u32,
}

impl LifecycleEpoch {
    /// Records the epoch of a metadata response. Returns true if the epoch has changed, which invalidates all earlier
    /// offsets of the topic.
    pub(super) fn update(&mut self, reported: Option<u64>) -> bool {
        let Some(reported) = reported else { return false };
        if Some(reported) < self.epoch && self.stale_responses < MAX_STALE_RESPONSES {
            self.stale_responses += 1;
            return false;
        }
        self.stale_responses = 0;
        let previous = self.epoch.replace(reported);
        previous.is_some_and(|known| known != reported)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_higher_epoch_counts_immediately_and_a_lower_one_only_if_it_persists() {
        let mut lifecycle = LifecycleEpoch::default();
        let changes = [1, 1, 2, 1, 1, 2, 1, 1, 1, 1].map(|epoch| u8::from(lifecycle.update(Some(epoch))));
        assert_eq!(changes, [0, 0, 1, 0, 0, 0, 0, 0, 0, 1]);
        assert!(!lifecycle.update(None));
        assert_eq!(lifecycle.epoch, Some(1));
    }
}
