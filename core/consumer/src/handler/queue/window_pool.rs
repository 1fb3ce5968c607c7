//! Divides the windows' memory among the partitions, so that a busy one can use what idle ones do not need.
//!
//! A stuck partition never returns its memory. Each partition therefore keeps half of its equal share for itself, and only
//! the other halves form the *pool*.
//!
//! A window *needs more* while it has too few records for its calls: one batch, or two records for each slot if calls
//! can overlap.

#[derive(Default)]
pub(super) struct WindowPool {
    /// The bytes that each window may hold whatever the others do.
    reserved: usize,
    size: usize,
    partitions: usize,
    /// The bytes that the windows hold beyond their reserves.
    lent: usize,
}

impl WindowPool {
    pub(super) fn new(bytes: usize, partitions: usize) -> Self {
        let reserved = bytes / partitions.max(1) / 2;
        Self { reserved, size: bytes - reserved * partitions, partitions, lent: 0 }
    }

    pub(super) fn partitions(&self) -> usize {
        self.partitions
    }

    pub(super) fn equal_share(&self) -> usize {
        2 * self.reserved
    }

    /// The size of frames of which a window can hold two, so that it need not copy their records.
    pub(super) fn frame_bytes(&self) -> usize {
        self.equal_share() / 3
    }

    /// Replaces a window's `loan` with the one for the bytes that it holds now, and returns the most that it may hold.
    /// That is its equal share if the pool has enough left. If it `needs_more`, it may take half of what the others leave.
    #[inline]
    pub(super) fn lend(&mut self, loan: &mut usize, held: usize, needs_more: bool) -> usize {
        self.lent -= *loan;
        let available = self.size.saturating_sub(self.lent);
        *loan = held.saturating_sub(self.reserved);
        self.lent += *loan;
        let wanted = if needs_more { self.reserved.max(available / 2) } else { self.reserved };
        self.reserved + wanted.min(available)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Fills each window to its limit in turn, and returns what they hold.
    fn fill(pool: &mut WindowPool, loans: &mut [usize], needs_more: bool) -> Vec<usize> {
        let fill_one = |loan: &mut usize| {
            let limit = pool.lend(loan, 0, needs_more);
            pool.lend(loan, limit, needs_more);
            limit
        };
        loans.iter_mut().map(fill_one).collect()
    }

    #[test]
    fn windows_borrow_only_what_they_need_and_never_exceed_the_total() {
        let table: [(bool, &[usize]); 4] = [
            (true, &[1_600]),
            (true, &[800, 800]),
            (false, &[200; 8]),
            (true, &[500, 300, 200, 200, 100, 100, 100, 100]),
        ];
        for (needs_more, expected) in table {
            let mut pool = WindowPool::new(1_600, expected.len());
            assert_eq!(fill(&mut pool, &mut vec![0; expected.len()], needs_more), expected);
        }
    }

    #[test]
    fn equally_busy_windows_return_to_equal_shares() {
        let (mut pool, mut loans) = (WindowPool::new(1_600, 8), [0; 8]);
        let rounds = [(); 5].map(|()| fill(&mut pool, &mut loans, true));
        assert_eq!(rounds[4], [200; 8]);
    }
}
