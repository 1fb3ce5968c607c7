//! Tests of the engine against an embedded cluster. `CURSUS_TEST_MODE` selects the fetch mode; `make/test.mk` lists the modules that run
//! only in the default mode, polling.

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
mod readme;
mod rebalancing;
mod recovery;
mod redelivery;
mod released_api;
mod saved_files;
mod starting;
mod streams;
mod subscribing;
mod subscription_groups;
mod transactions;
mod visibility;
mod wire_v2;
