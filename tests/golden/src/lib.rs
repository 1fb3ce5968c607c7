//! Plays the scripts in `wire2` on a real broker or on the embedded cluster, and compares the replies. This folder's
//! README describes a script.

mod notation;
mod player;
mod script;
mod varying;

pub use player::{play_on_broker, play_on_embedded};
pub use script::{Replies, Script};
