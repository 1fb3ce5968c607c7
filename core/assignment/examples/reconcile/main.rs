//! Computes a group member's next assignment. Reads scenarios from standard input as `[{"name": …, "world": {…}}]` and
//! prints the result of each. `world.rs` defines the format, and `tests/cases` has examples.
//!
//! ```sh
//! cargo run -p cursus-assignment --example reconcile < core/assignment/tests/cases/subscriptions.json
//! ```
//!
//! `--without-rules` turns off subscription consistency, for comparison.

mod world;

use std::env;
use std::io::{self, Write};
use std::process::ExitCode;

use serde::{Deserialize, Serialize};
use world::{Outcome, World};

#[derive(Deserialize)]
struct Case {
    name: String,
    world: World,
}

#[derive(Serialize)]
struct Named {
    name: String,
    #[serde(flatten)]
    outcome: Outcome,
}

fn main() -> ExitCode {
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let _ = writeln!(io::stderr(), "reconcile: {error}");
            ExitCode::FAILURE
        }
    }
}

fn run() -> Result<(), String> {
    let with_rules = match env::args().nth(1).as_deref() {
        None => true,
        Some("--without-rules") => false,
        Some(other) => return Err(format!("unknown option {other:?}; the only option is --without-rules")),
    };
    let cases: Vec<Case> = serde_json::from_reader(io::stdin().lock())
        .map_err(|error| format!("standard input is not a JSON list of scenarios {{\"name\", \"world\"}}: {error}"))?;
    let outcomes = cases.into_iter().map(|Case { name, world }| match world.outcome(with_rules) {
        Ok(outcome) => Ok(Named { name, outcome }),
        Err(error) => Err(format!("{name}: {error}")),
    });
    let outcomes: Vec<Named> = outcomes.collect::<Result<_, _>>()?;
    let text = serde_json::to_string_pretty(&outcomes).map_err(|error| error.to_string())?;
    writeln!(io::stdout(), "{text}").map_err(|error| error.to_string())
}
