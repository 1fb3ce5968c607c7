//! Tests of the engine against a real broker; see this folder's README. Without a broker, they are reported as ignored.

use std::process::ExitCode;

mod broker;
mod client;
mod cluster;
mod consumers;
mod destination;
mod fixture;
mod harness;
mod ledger;

mod access;
mod agreement;
mod checkpoints;
mod closing;
mod command;
mod committing;
mod controlling;
mod cut_off;
mod dead_letters;
mod failures;
mod finishing;
mod group_kinds;
mod growing;
mod handling;
mod idempotent_letters;
mod leading;
mod markers;
mod outputs;
mod quotas;
mod reading;
mod rebalancing;
mod redrive;
mod replaced_logs;
mod replication;
mod restarting;
mod rolling;
mod staggered;
mod starting;
mod streams;
mod subscribing;
mod transactions;
mod truncation;
mod watching;
mod writing;

fn main() -> ExitCode {
    if let Some(status) = command::run_if_asked().or_else(outputs::run_if_asked) {
        return status;
    }

    let shared = [
        access::tests(),
        checkpoints::tests(),
        closing::tests(),
        command::tests(),
        committing::tests(),
        controlling::tests(),
        cut_off::tests(),
        dead_letters::tests(),
        failures::tests(),
        finishing::tests(),
        group_kinds::tests(),
        growing::tests(),
        handling::tests(),
        idempotent_letters::tests(),
        leading::tests(),
        markers::tests(),
        outputs::tests(),
        quotas::tests(),
        reading::tests(),
        rebalancing::tests(),
        redrive::tests(),
        replaced_logs::tests(),
        replication::tests(),
        restarting::tests(),
        rolling::tests(),
        staggered::tests(),
        starting::tests(),
        subscribing::tests(),
        truncation::tests(),
        watching::tests(),
    ];
    let mode_specific = match fixture::mode() {
        "polling" => vec![agreement::tests(), transactions::tests(), writing::tests()],
        "streaming" => vec![streams::tests()],
        _ => vec![],
    };
    harness::run(shared.into_iter().chain(mode_specific))
}
