//! Tests of the engine against an embedded cluster. `CURSUS_TEST_MODE` selects the fetch mode; `make/test.mk` lists the modules that run
//! only in the default mode, polling.

mod common;
mod log;

mod access;
mod addresses;
mod bounds;
mod callbacks;
mod checkpoints;
mod close;
mod commit;
mod connections;
mod control;
mod coordinators;
mod credential_files;
mod default_warnings;
mod executors;
mod finishing;
mod front_example;
mod handler_errors;
mod handlers;
mod health;
mod leaderless;
mod leaders;
mod mapped_ports;
mod membership;
mod monitoring;
mod offset_reset;
mod poll;
mod poll_program;
mod promises;
mod queries;
mod reachability;
mod rebalance;
mod record_stream;
mod recovery;
mod redelivery;
mod revocation;
mod signals;
mod streams;
mod subscribers;
mod subscription;
mod subscription_groups;
mod transactions;
mod wire_v2;
mod wrapped_errors;
