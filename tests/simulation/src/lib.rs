//! Deterministic simulation of the engine and the embedded cluster. A seed determines a schedule of work and faults, and an
//! oracle checks every event against the brokers' state.
//!
//! It uses tokio's single-threaded scheduler and paused clock, which jumps to the next timer. A fixed-tick clock would spend most
//! of its time between faults. Network and randomness are injected, and the core's `select!` calls have a fixed order.

mod application;
mod draw;
pub mod failure_costs;
mod fingerprint;
mod handlers;
mod incidents;
mod lost_tails;
mod network;
mod oracle;
mod pattern_jobs;
mod plan;
mod progress;
mod scene;
mod shrink;
mod starvation;
mod topics;
pub mod workloads;
mod world;

pub use fingerprint::fingerprinted;
pub use handlers::{HandlerOutcome, run_handlers};
pub use incidents::run_incidents;
pub use lost_tails::run_lost_tails;
pub use oracle::Checks;
pub use pattern_jobs::run_pattern_jobs;
pub use plan::{Action, MemberPlan, Plan, Step, Style};
pub use progress::{Fault, ProgressOutcome, Violation, run_progress};
pub use scene::{Scene, connection_limit, play};
pub use shrink::shrink;
pub use world::{Outcome, run};
