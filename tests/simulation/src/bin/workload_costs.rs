//! Prints what each workload costs the brokers and a simulated service, with the control of each uneven one.
#![allow(clippy::print_stdout)]

use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use cursus_simulation::workloads::{Outcome, Workload, rows};

/// Prints what each workload costs the brokers and a simulated service.
#[derive(Parser)]
struct Arguments {
    /// Only the workloads whose names start with one of these, such as "sizes".
    names: Vec<String>,
}

fn main() -> ExitCode {
    let Arguments { names } = Arguments::parse();
    let mut rows = rows();
    rows.retain(|row| names.is_empty() || names.iter().any(|name| row.name.starts_with(name)));
    if rows.is_empty() {
        println!("No workload's name starts with any of {names:?}. Without arguments, all are printed.");
        return ExitCode::FAILURE;
    }
    println!(
        "| Workload | Records/s | Fetches per MB | Sent per byte | Refused per byte | Connections | Mean delay | \
         Longest delay | Violation |"
    );
    println!("| --- | --- | --- | --- | --- | --- | --- | --- | --- |");
    for row in rows {
        print(row.name, row.workload);
        if let Some(control) = row.control {
            print("(control)", control);
        }
    }
    ExitCode::SUCCESS
}

fn print(name: &str, workload: Workload) {
    let Outcome { costs, violation } = workload.measure();
    let delay = |time: Duration| if time.is_zero() { String::new() } else { format!("{} ms", time.as_millis()) };
    println!(
        "| {name} | {:.0} | {:.2} | {:.2} | {:.2} | {} | {} | {} | {} |",
        costs.records_per_second(),
        costs.fetches_per_mb(),
        costs.sent_per_byte(),
        costs.refused_per_byte(),
        costs.connections,
        delay(costs.mean_delay),
        delay(costs.longest_delay),
        violation.unwrap_or_default()
    );
}
