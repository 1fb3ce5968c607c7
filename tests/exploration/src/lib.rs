//! A small model checker. It checks properties in every reachable state, and reports the shortest path to a violation.
//!
//! A state machine's tests model its environment as a [`World`], declare [`properties!`](crate::properties), and call
//! [`explore`].

mod properties;
mod search;

use std::fmt::Debug;
use std::hash::Hash;

pub use properties::{Ledger, Property};
pub use search::{Explored, explore};

/// One state of the model. States with equal hashes are treated as equal.
pub trait World: Clone + Debug + Hash {
    /// An event.
    type Step: Copy + Debug;
    /// The properties to check.
    type Property: Property;

    /// The property that fault-free steps can reach a stable state from every state. The search checks it.
    const CONVERGES: Self::Property;
    /// The property that fault-free, non-periodic steps terminate in any order. The search checks it if it is set.
    const TERMINATES: Option<Self::Property> = None;

    /// The enabled steps.
    fn steps(&self) -> Vec<Self::Step>;

    /// The world after a step.
    fn after(&self, step: Self::Step, ledger: &mut Ledger<Self::Property>) -> Self;

    /// Checks the state's invariants.
    fn check(&self, ledger: &mut Ledger<Self::Property>);

    /// Whether this is a stable state, which the model should reach once faults stop.
    fn is_converged(&self) -> bool;

    /// Whether a step is fault-free.
    fn is_fault_free(&self, step: Self::Step) -> bool;

    /// Whether a step is periodic, like a heartbeat, and so need not terminate.
    fn is_periodic(_: Self::Step) -> bool {
        false
    }

    /// Describes a step in a counterexample.
    fn describe(&self, step: Self::Step) -> String {
        format!("{step:?}")
    }

    /// Describes the state in one line.
    fn summary(&self) -> String;
}
