//! Runs every fuzz target on the seeds and saved findings, and on truncated and mutated copies.

use std::path::Path;
use std::{fs, panic};

use cursus_fuzzing::{TARGETS, recorded};

#[test]
fn seeds_and_findings_crash_no_target() {
    let mut inputs: Vec<_> = recorded().into_iter().map(|bytes| (String::from("recorded"), bytes)).collect();
    // The folder exists only if there are findings.
    for file in fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("found")).into_iter().flatten() {
        let path = file.unwrap().path();
        inputs.push((path.display().to_string(), fs::read(path).unwrap()));
    }
    for (name, target) in TARGETS {
        for (from, bytes) in &inputs {
            let mut altered = bytes.clone();
            altered.iter_mut().step_by(7).for_each(|byte| *byte = byte.wrapping_mul(31) ^ 0x80);
            for input in [&bytes[..], &bytes[..bytes.len() / 2], &altered] {
                let taken = panic::catch_unwind(|| target(input));
                assert!(taken.is_ok(), "{name} fails for {from}: {:?}", input.escape_ascii().to_string());
            }
        }
    }
}
