//! How much memory a reply may take while it is parsed.
#![allow(unreachable_pub)]

use cursus_wire::reply::MOST_ENTRIES;

/// Returns the peak number of bytes that `work` allocates.
pub fn peak_allocation<T>(work: impl FnOnce() -> T) -> usize {
    allocation_counter::measure(|| drop(work())).bytes_max as usize
}

/// The memory limit for a text reply. The worst case is a list of empty strings, each one byte on the wire and 24 in
/// memory, up to the list limit.
pub fn text_memory_limit(length: usize) -> usize {
    /// The largest member list while its vector is being reallocated.
    const LONGEST_LIST: usize = 160 * MOST_ENTRIES;
    (32 * length + 4096).min(4 * length + LONGEST_LIST)
}
