//! Breadth-first search, which makes counterexamples as short as possible.
//!
//! Expanded states are kept only as a 64-bit hash, a parent link and their fault-free edges. Convergence is checked backwards
//! from the stable states, which is exact even with the cycles that heartbeats and backoffs create.

use std::collections::{BTreeMap, VecDeque};
use std::hash::{DefaultHasher, Hasher};

use crate::{Ledger, Property, World};

/// Statistics of a completed search.
#[derive(Debug)]
pub struct Explored<P> {
    /// The number of states.
    pub states: usize,
    /// The number of transitions.
    pub transitions: u64,
    /// The distance of the farthest state.
    pub depth: usize,
    /// How often each property was checked.
    pub ledger: Ledger<P>,
}

struct Search<W: World> {
    first: W,
    /// Each state's parent and the step from it; `None` for the initial state.
    found: Vec<Option<(u32, W::Step)>>,
    /// Fault-free edges: source, destination, and whether the step is non-periodic.
    kind: Vec<(u32, u32, bool)>,
    home: Vec<u32>,
}

/// Explores every state reachable from `first`.
///
/// # Errors
///
/// Returns the shortest path to a violation, or a message if the number of states exceeds the limit.
pub fn explore<W: World>(first: W, most_states: usize) -> Result<Explored<W::Property>, String> {
    let mut search = Search { first: first.clone(), found: vec![None], kind: Vec::new(), home: Vec::new() };
    let mut ledger = Ledger::new();
    let mut seen = BTreeMap::from([(fingerprint(&first), 0u32)]);
    let mut open = VecDeque::from([(0u32, 0usize, first)]);
    let (mut transitions, mut depth) = (0, 0);
    while let Some((at, distance, world)) = open.pop_front() {
        depth = depth.max(distance);
        world.check(&mut ledger);
        if let Some(broken) = ledger.broken {
            return Err(search.tell(broken, at, None));
        }
        if world.is_converged() {
            search.home.push(at);
        }
        for step in world.steps() {
            transitions += 1;
            let next = world.after(step, &mut ledger);
            if let Some(broken) = ledger.broken {
                return Err(search.tell(broken, at, Some(step)));
            }
            let next_at = *seen.entry(fingerprint(&next)).or_insert_with(|| {
                let next_at = u32::try_from(search.found.len()).expect("the state count fits in u32");
                search.found.push(Some((at, step)));
                open.push_back((next_at, distance + 1, next));
                next_at
            });
            if world.is_fault_free(step) {
                search.kind.push((at, next_at, !W::is_periodic(step)));
            }
        }
        if search.found.len() > most_states {
            let tail = search.path(at);
            return Err(format!(
                "more than {most_states} states: the model is too large, or grows without bound as in\n{tail}"
            ));
        }
    }
    let states = search.found.len();
    drop(seen);
    search.check_convergence(&mut ledger)?;
    if let Some(property) = W::TERMINATES {
        search.check_cycles(property, &mut ledger)?;
    }
    Ok(Explored { states, transitions, depth, ledger })
}

fn fingerprint(world: &impl World) -> u64 {
    let mut hasher = DefaultHasher::new();
    world.hash(&mut hasher);
    hasher.finish()
}

impl<W: World> Search<W> {
    /// Checks that fault-free steps can reach a stable state from every state.
    fn check_convergence(&self, ledger: &mut Ledger<W::Property>) -> Result<(), String> {
        let backwards = Edges::new(self.found.len(), self.kind.iter().map(|(from, to, _)| (*to, *from)));
        let mut reached = vec![false; self.found.len()];
        let mut open = self.home.clone();
        while let Some(at) = open.pop() {
            if !std::mem::replace(&mut reached[at as usize], true) {
                open.extend(backwards.from(at));
            }
        }
        for (at, reached) in (0..).zip(reached) {
            ledger.check(W::CONVERGES, reached);
            if !reached {
                return Err(self.tell(W::CONVERGES, at, None));
            }
        }
        Ok(())
    }

    /// Checks that fault-free, non-periodic steps have no cycle. A state that a topological sort leaves over is in or after a
    /// cycle.
    fn check_cycles(&self, property: W::Property, ledger: &mut Ledger<W::Property>) -> Result<(), String> {
        let progress = || self.kind.iter().filter(|(_, _, progress)| *progress);
        let onwards = Edges::new(self.found.len(), progress().map(|(from, to, _)| (*from, *to)));
        let mut before = vec![0u32; self.found.len()];
        progress().for_each(|(_, to, _)| before[*to as usize] += 1);
        let mut open: Vec<u32> = (0..).zip(&before).filter(|(_, before)| **before == 0).map(|(at, _)| at).collect();
        while let Some(at) = open.pop() {
            for next in onwards.from(at) {
                before[next as usize] -= 1;
                if before[next as usize] == 0 {
                    open.push(next);
                }
            }
        }
        for (at, before) in (0..).zip(before) {
            ledger.check(property, before == 0);
            if before > 0 {
                return Err(self.tell(property, at, None));
            }
        }
        Ok(())
    }

    fn tell(&self, property: W::Property, at: u32, step: Option<W::Step>) -> String {
        let mut path = self.path(at);
        if let Some(step) = step {
            let world = self.walk(at).1;
            let next = world.after(step, &mut Ledger::new());
            path += &format!("  {}\n      {}\n", world.describe(step), next.summary());
        }
        format!("{property:?} is broken: {} The shortest way there:\n{path}", property.says())
    }

    fn path(&self, at: u32) -> String {
        let (lines, world) = self.walk(at);
        format!("{lines}  in full: {world:?}\n")
    }

    fn walk(&self, at: u32) -> (String, W) {
        let mut steps = Vec::new();
        let mut from = at;
        while let Some((before, step)) = self.found[from as usize] {
            steps.push(step);
            from = before;
        }
        let (mut lines, mut world) = (String::new(), self.first.clone());
        for step in steps.into_iter().rev() {
            let next = world.after(step, &mut Ledger::new());
            lines += &format!("  {}\n      {}\n", world.describe(step), next.summary());
            world = next;
        }
        (lines, world)
    }
}

/// A graph's edges, sorted by source.
struct Edges {
    begins: Vec<u32>,
    ends: Vec<u32>,
}

impl Edges {
    fn new(nodes: usize, edges: impl Iterator<Item = (u32, u32)> + Clone) -> Self {
        let mut begins = vec![0u32; nodes + 1];
        edges.clone().for_each(|(from, _)| begins[from as usize + 1] += 1);
        for at in 0..nodes {
            begins[at + 1] += begins[at];
        }
        let mut ends = vec![0; begins[nodes] as usize];
        let mut next = begins.clone();
        for (from, to) in edges {
            ends[next[from as usize] as usize] = to;
            next[from as usize] += 1;
        }
        Self { begins, ends }
    }

    fn from(&self, at: u32) -> impl Iterator<Item = u32> + '_ {
        self.ends[self.begins[at as usize] as usize..self.begins[at as usize + 1] as usize].iter().copied()
    }
}
