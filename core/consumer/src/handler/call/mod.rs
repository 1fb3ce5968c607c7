//! Describes one handler call: its records, the state of its failures, and the options that apply to it.

mod failed;
mod failure_state;
mod item;
pub(crate) mod messages;
mod outputs;
mod policy;
mod wait;

pub(super) use failed::{Failed, FailingSince, KeptError, Kind};
pub(super) use failure_state::{Attempts, Ending, Phase};
pub use item::Action;
pub(super) use item::{Halving, Item, Load, Task};
pub(super) use outputs::{CallResult, CheckedOutput, FanOut, Input, OutputTopic, Returned, cost};
pub(crate) use policy::Policy;
pub(super) use policy::{CANCEL_GRACE, timeout_name};
pub(super) use wait::{BRIEF, Guess, Wait, WaitReason};
