//! The identity of a topic's logs, which changes when the topic is recreated or truncated and its offsets restart at 0.

use std::num::NonZeroU32;

use cursus_wire::reply::TopicDefinition;
use twox_hash::XxHash32;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LogIdentity {
    digest: Option<NonZeroU32>,
    lifecycle_epoch: u64,
}

impl LogIdentity {
    pub(crate) fn of(definition: &TopicDefinition) -> Self {
        let TopicDefinition { instance_id, lifecycle_epoch } = definition;
        let hash = XxHash32::oneshot(*lifecycle_epoch as u32, instance_id.as_bytes());
        let digest = if instance_id.is_empty() { None } else { NonZeroU32::new(hash.max(1)) };
        Self { digest, lifecycle_epoch: *lifecycle_epoch }
    }

    /// The XXH32 hash of the topic's id, with its lifecycle epoch as the seed, or `None` for an older topic that has no
    /// id. Checkpoints contain it, so it must never change.
    pub(crate) fn digest(self) -> Option<NonZeroU32> {
        self.digest
    }

    /// The [digest](Self::digest) or 0, and the lifecycle epoch. Producer ids contain both.
    pub(crate) fn parts(self) -> (u32, u64) {
        (self.digest.map_or(0, NonZeroU32::get), self.lifecycle_epoch)
    }

    /// Whether `later` certainly identifies other logs. A topic that gains an id may be the same, because a broker gives
    /// it one at any CREATE.
    pub(crate) fn is_replaced_by(self, later: Self) -> bool {
        self.lifecycle_epoch != later.lifecycle_epoch || (self.digest.is_some() && self.digest != later.digest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_id_or_epoch_replaces_a_log_but_a_first_id_does_not() {
        let identity = |(id, lifecycle_epoch): (&str, u64)| {
            LogIdentity::of(&TopicDefinition { instance_id: id.into(), lifecycle_epoch })
        };
        for (before, after, is_replaced) in [
            (("A", 1), ("A", 1), false),
            (("A", 1), ("B", 1), true),
            (("A", 1), ("A", 2), true),
            (("A", 1), ("", 1), true),
            (("", 1), ("", 2), true),
            (("", 2), ("A", 1), true),
            (("", 1), ("A", 1), false),
        ] {
            assert_eq!(identity(before).is_replaced_by(identity(after)), is_replaced, "{before:?} and {after:?}");
        }
    }
}
