//! `cursus_consumer_t`, its functions by topic, and its iterations.

mod assignment;
mod callbacks;
mod commit;
mod group;
mod iteration;
mod lifecycle;
mod queries;

pub(crate) use lifecycle::{cursus_consumer_t, cursus_state_t, named_timeout, timeout};
