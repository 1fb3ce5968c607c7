//! Fuzz targets: each accepts arbitrary bytes and panics on a bug. `fuzz_targets/` connects them to libFuzzer, and `tests/`
//! replays saved inputs.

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

/// A fuzz target.
pub type Target = fn(&[u8]);

/// All targets, named like their files in `fuzz_targets`.
pub const TARGETS: [(&str, Target); 4] =
    [("replies", replies), ("requests", requests), ("settings", settings), ("c", c)];
