//! Owns the subscribed topics, the state of their assignments, and the changes that the application has yet to see.

mod cut_offs;
mod events;
mod manual;
mod topics;

pub(super) use cut_offs::CutOffs;
pub(super) use events::PendingEvents;
pub(crate) use events::{CallbackEvent, CallbackOutage};
pub(super) use manual::PendingAssignment;
pub(crate) use topics::SubscribedPattern;
pub(super) use topics::Topics;
