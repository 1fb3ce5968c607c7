//! Owns the background task of `stop_at_end`, which finds out when a job is finished, commits and begins the stop.
//!
//! `end_watch` is the task. It asks `end_probe` whether records are left, `consumer::last_commits` whether everything is
//! committed, and `peer_wait` whether other members may still hand over partitions. The job's verdict is kept in
//! [`end_outcome`](crate::end_outcome).

mod end_probe;
mod end_watch;
mod peer_wait;

pub(super) use end_watch::stop_at_end;
