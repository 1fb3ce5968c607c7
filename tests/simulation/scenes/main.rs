//! Scripted scenarios that random schedules rarely produce.

mod assignment_callbacks;
mod beyond;
mod cluster_restarts;
mod connections;
mod cut_offs;
mod dead_letters;
mod diagnosis;
mod fast_handlers;
mod finishing;
mod guessed_outages;
mod half_open;
mod handlers;
mod hung_callbacks;
mod idle;
mod incidents;
mod incomplete_jobs;
mod job_timers;
mod job_verdicts;
mod jobs;
mod letter_contents;
mod lost_tail;
mod lost_tail_commits;
mod lost_tail_contents;
mod many_topics;
mod name_lookups;
mod no_progress;
mod outputs;
mod overruns;
mod patterns;
mod read_ahead;
mod refused_commits;
mod replication;
mod restarts;
mod retention;
mod rolling;
mod safe_defaults;
mod sessions;
mod slow;
mod stalls;
mod streams;
mod timing_out;
mod topics;
mod unread;
mod warnings;
mod windows;
mod workloads;

use cursus_embedded::{Options, WireVersion};

/// The cluster of the scenes that need Wire v1, such as those in which a group outlives its topic.
fn wire_v1() -> Options {
    Options { wire_version: WireVersion::V1, ..Options::default() }
}
