//! An append to a partition, which can be repeated to recreate its log.

use std::ops::Range;

use cursus_embedded::Cluster;

pub(super) enum Write {
    /// Records whose values contain their partition and offset, padded to `size`.
    Records {
        offsets: Range<u64>,
        size: usize,
    },
    Marker,
    Aborted(u64),
}

impl Write {
    /// Appends to a topic's partition, which has this `index` among those of the group. Returns whether it exists.
    pub(super) fn apply(&self, cluster: &Cluster, (topic, number): (&str, u32), index: u32) -> bool {
        let result = match self {
            Self::Records { offsets, size } => {
                let records = offsets.clone().map(|offset| {
                    let mut value = format!("{index}:{offset}").into_bytes();
                    value.resize(value.len().max(*size), b' ');
                    ("", value)
                });
                cluster.produce(topic, number, records)
            }
            Self::Marker => cluster.append_marker(topic, number),
            Self::Aborted(count) => cluster.append_aborted(topic, number, (0..*count).map(|_| ("", "aborted"))),
        };
        result.is_ok()
    }
}
