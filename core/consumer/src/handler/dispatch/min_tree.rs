//! A table of optional values that knows the lowest of them.

/// A value of a [`MinTree`].
pub(super) trait Entry: Copy + Ord {
    /// Stands for no value, and is higher than all others.
    const VACANT: Self;
}

/// A tournament tree: a change takes logarithmic time, and reading the minimum constant time.
pub(super) struct MinTree<T> {
    /// The second half has the values. Each other node `i` has the lower of the nodes `2i` and `2i + 1`, so node 1 has the
    /// minimum. Node 0 is unused.
    nodes: Vec<T>,
}

impl<T> Default for MinTree<T> {
    fn default() -> Self {
        Self { nodes: Vec::new() }
    }
}

impl<T: Entry> MinTree<T> {
    #[inline]
    pub(super) fn min(&self) -> Option<T> {
        self.nodes.get(1).copied().filter(|lowest| *lowest != T::VACANT)
    }

    pub(super) fn values(&self) -> impl Iterator<Item = T> {
        self.nodes[self.nodes.len() / 2..].iter().copied().filter(|value| *value != T::VACANT)
    }

    #[inline]
    pub(super) fn set(&mut self, index: usize, value: T) {
        if index >= self.nodes.len() / 2 {
            self.grow(index + 1);
        }
        let mut node = self.nodes.len() / 2 + index;
        let mut lowest = value;
        while node > 1 {
            self.nodes[node] = lowest;
            let sibling = self.nodes[node ^ 1];
            if sibling < lowest {
                lowest = sibling;
            }
            node /= 2;
        }
        self.nodes[1] = lowest;
    }

    #[cold]
    fn grow(&mut self, len: usize) {
        let old = std::mem::replace(&mut self.nodes, vec![T::VACANT; 2 * len.next_power_of_two()]);
        for (index, value) in old[old.len() / 2..].iter().enumerate() {
            self.set(index, *value);
        }
    }
}

#[cfg(test)]
mod tests {
    use cursus_net::{Randomness, SplitMix};

    use super::*;

    impl Entry for u64 {
        const VACANT: Self = Self::MAX;
    }

    #[test]
    fn the_minimum_follows_every_change_and_growth() {
        let (random, mut tree, mut values) = (SplitMix::seeded(1), MinTree::default(), [None; 50]);
        assert_eq!(tree.min(), None);
        for step in 0..5_000 {
            let index = random.below(step / 100 + 1) as usize;
            values[index] = Some(random.below(200)).filter(|value| *value < 100);
            tree.set(index, values[index].unwrap_or(u64::VACANT));
            assert_eq!(tree.min(), values.iter().flatten().min().copied(), "step {step}");
        }
    }
}
