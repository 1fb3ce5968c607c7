//! The engine against a real broker, which the environment names; `docs/internals/real-broker.md` says how. Where it names none, every
//! test is ignored, and says why.

include!("shared.rs");

mod transactions;
mod writing;

fn main() -> ExitCode {
    with(vec![transactions::tests(), writing::tests()])
}
