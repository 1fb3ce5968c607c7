//! What the engine does on an embedded cluster, polled. `streaming` has most of these tests once more.

mod common;

mod access;
mod addresses;
mod bounds;
mod closing;
mod committing;
mod connections;
mod control;
mod coordinators;
mod front_example;
mod giving_up;
mod handlers;
mod leaderless;
mod leaders;
mod membership;
mod questions;
mod reach;
mod reading;
mod rebalancing;
mod recovery;
mod redelivery;
mod saved_files;
mod starting;
mod subscribing;
mod subscription_groups;
mod transactions;
mod visibility;
mod wire_v2;
