//! Describes one handler call: its records, the state of its failures, and the options that apply to it.

mod failure_state;
mod item;
mod kind;
pub(crate) mod messages;
mod policy;
mod wait;

pub(super) use failure_state::{Ending, Failed, Fate, Halving, KeptError, Waiting};
pub use item::Action;
pub(super) use item::Item;
pub(super) use kind::{FailingSince, Kind};
pub(crate) use policy::Policy;
pub(super) use policy::{CANCEL_GRACE, timeout_name};
pub(super) use wait::{BRIEF, Guess, Wait, WaitReason};
