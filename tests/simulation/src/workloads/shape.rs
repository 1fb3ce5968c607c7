//! The sizes of a workload's records, and how they are spread over its partitions.

use crate::draw::Draw;

/// The sizes of the records' values, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum Sizes {
    /// All records have this size.
    Even(usize),
    /// One record in `one_in` is large, at random.
    Outliers { small: usize, large: usize, one_in: u64 },
    /// Half of the records are the smallest, a quarter twice as large, and so on up to the largest.
    LongTail { smallest: usize, largest: usize },
    /// In each partition, the last `length` of `every` so many records are large.
    Runs { small: usize, large: usize, length: u64, every: u64 },
    /// Only the first partition has large records.
    ByPartition { small: usize, large: usize },
}

impl Sizes {
    pub(super) fn at(self, partition: u32, offset: u64) -> usize {
        let draw = || Draw::seeded(u64::from(partition) << 32 | offset);
        let (small, large, is_large) = match self {
            Self::Even(size) => return size,
            Self::LongTail { smallest, largest } => {
                let doublings = draw().between(1, 1 << 20).trailing_zeros();
                return largest.min(smallest << doublings);
            }
            Self::Outliers { small, large, one_in } => (small, large, draw().one_in(one_in)),
            Self::Runs { small, large, length, every } => (small, large, offset % every >= every - length),
            Self::ByPartition { small, large } => (small, large, partition == 0),
        };
        if is_large { large } else { small }
    }
}

/// Which partitions get the backlog's records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Spread {
    /// All partitions, in turn.
    Even,
    /// Only this many partitions, in turn.
    First(u32),
    /// All partitions in turn, this many records at a time.
    Batches(u64),
    /// The first partition gets half of the records, and all partitions share the others.
    Hot,
}

impl Spread {
    /// The partition of the backlog's record number `index`.
    pub(super) fn partition(self, index: u64, partitions: u32) -> u32 {
        let turn = match self {
            Self::Even => index,
            Self::First(count) => index % u64::from(count),
            Self::Batches(records) => index / records,
            Self::Hot if index.is_multiple_of(2) => 0,
            Self::Hot => index / 2,
        };
        (turn % u64::from(partitions)) as u32
    }
}
