//! Engine behaviour that is specific to Wire v2. The shared cases cover the behaviour that both versions have.

mod added_partitions;
mod auto_protocol;
mod bad_frames;
mod batched_commits;
mod committed_offsets;
mod connect;
mod cooperative;
mod cut_off;
mod dead_letters;
mod extension;
mod fetch;
mod final_commits;
mod group_origin;
mod group_protocols;
mod groups;
mod logging;
mod multi_topic;
mod offsets;
mod proxy;
mod quotas;
mod support;
