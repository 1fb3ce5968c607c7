//! Draws a slow or pausing service, and its backlog of ten buffers, from a seed.

use std::collections::BTreeMap;

use cursus_consumer::Ordering;
use cursus_embedded::WireVersion;
use tokio::time::Duration;

use super::{Onset, Service, Sizes, Spread, Workload};
use crate::{HandlerOutcome, draw::Draw};

/// Runs one seed, and returns what happened or the violation.
pub fn run_catch_up(seed: u64) -> HandlerOutcome {
    let costs = drawn(&Draw::seeded(seed)).check()?;
    Ok(BTreeMap::from([
        ("kB of backlog", costs.bytes / 1_000),
        ("kB sent", costs.sent / 1_000),
        ("fetches", costs.fetches - costs.empty_fetches),
        ("later connections", costs.later_connections),
    ]))
}

/// The workload of a seed, without its uneven sizes and rates.
pub fn even_workload(seed: u64) -> Workload {
    drawn_even(&Draw::seeded(seed))
}

fn drawn(draw: &Draw) -> Workload {
    let even = drawn_even(draw);
    let spread = draw.pick(&[Spread::Even, Spread::Even, Spread::Hot, Spread::First(1), Spread::Batches(100)]);
    Workload { sizes: drawn_sizes(draw, even.sizes.at(0, 0), even.buffer), spread, ..even }
}

fn drawn_even(draw: &Draw) -> Workload {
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
    let partitions = draw.pick(&[1, 3, 6, 20, 60]);
    let size = draw.pick(&[1_000, 4_000, 16_000]);
    let buffer = draw.pick(&[2 << 20, 4 << 20]);
    Workload {
        service,
        partitions,
        backlog: 10 * buffer,
        sizes: Sizes::Even(size),
        spread: Spread::Even,
        live_partitions: 0,
        buffer,
        max_poll_records: 500,
        mode: draw.pick(&["auto", "auto", "polling", "streaming"]),
        onset: draw.pick(&[Onset::Before, Onset::Before, Onset::within(0), Onset::within(3)]),
        wire_version: draw.pick(&[WireVersion::V1, WireVersion::V2]),
        round_trip: Duration::from_millis(draw.pick(&[0, 10, 30])),
        has_paced_streams: false,
        starts_empty: false,
        trouble: None,
    }
}

/// A large record is to the small buffer what one of 0.5 or 2 MiB is to the default buffer.
fn drawn_sizes(draw: &Draw, size: usize, buffer: u64) -> Sizes {
    let (small, large) = (size.min(4_000), buffer as usize / draw.pick(&[128, 32]));
    match draw.below(6) {
        0 => Sizes::Outliers { small, large, one_in: draw.pick(&[2, 10, 100, 1_000]) },
        1 => Sizes::LongTail { smallest: small / 4, largest: large },
        2 => Sizes::Runs { small, large, length: 8, every: draw.pick(&[100, 1_000]) },
        3 => Sizes::ByPartition { small, large },
        _ => Sizes::Even(size),
    }
}
