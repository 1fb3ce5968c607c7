//! Draws a slow or pausing service, and its backlog, from a seed.

use std::collections::BTreeMap;

use cursus_consumer::Ordering;
use cursus_embedded::WireVersion;
use tokio::time::Duration;

use super::{CatchUp, Onset, Service};
use crate::{HandlerOutcome, draw::Draw};

/// Runs one seed, and returns what happened or the violation.
pub fn run_catch_up(seed: u64) -> HandlerOutcome {
    let plan = drawn(&Draw::seeded(seed));
    let traffic = plan.check().map_err(|violation| format!("{violation}, in {plan:?}"))?;
    Ok(BTreeMap::from([
        ("kB of backlog", traffic.backlog / 1_000),
        ("kB sent", traffic.sent / 1_000),
        ("later connections", traffic.later_connections),
    ]))
}

fn drawn(draw: &Draw) -> CatchUp {
    let time = Duration::from_millis(draw.between(2, 40));
    let service = match draw.below(8) {
        0 | 1 => Service::Handler(draw.pick(&[Ordering::Partition, Ordering::Key]), time),
        2 => Service::Batches(100 * time),
        3 => Service::RateLimited(draw.pick(&[100, 500])),
        4 => Service::PartlyUnavailable(time),
        5 => Service::Loop(time / 4),
        6 => Service::PausesAll(time / 4),
        _ => Service::PausesEach(time, draw.pick(&[10, 100])),
    };
    CatchUp {
        service,
        partitions: draw.pick(&[1, 3, 6, 20, 60]),
        value_bytes: draw.pick(&[1_000, 4_000, 16_000]),
        buffer: draw.pick(&[2 << 20, 4 << 20]),
        mode: draw.pick(&["auto", "auto", "polling", "streaming"]),
        onset: draw.pick(&[Onset::Before, Onset::Before, Onset::Within(0), Onset::Within(3)]),
        wire_version: draw.pick(&[WireVersion::V1, WireVersion::V2]),
        round_trip: Duration::from_millis(draw.pick(&[0, 10, 30])),
    }
}
