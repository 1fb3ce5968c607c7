//! What is fuzzed: each function takes any bytes, and panics where something is wrong. `fuzz_targets/` hands them to libFuzzer, `tests/`
//! what was recorded and found.

mod binary;
mod c;
mod recorded;
mod replies;
mod requests;
mod settings;

pub use c::c;
pub use recorded::recorded;
pub use replies::replies;
pub use requests::requests;
pub use settings::settings;

/// Something that takes any bytes.
pub type Target = fn(&[u8]);

/// All of them by their names, which are those of the files in `fuzz_targets` too.
pub const TARGETS: [(&str, Target); 4] =
    [("replies", replies), ("requests", requests), ("settings", settings), ("c", c)];
