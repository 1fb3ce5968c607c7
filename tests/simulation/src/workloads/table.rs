//! The workloads that `workload-costs` prints and the scenes check.
//!
//! Only the rows `slow broker` and `false alarm` have faults. The printed fetches include empty ones and checks of
//! positions.

use cursus_consumer::Ordering;
use cursus_embedded::WireVersion;
use tokio::time::Duration;

use super::{DEFAULT_BUFFER, Onset, Service, Sizes, Spread, Trouble, Workload};

const MS: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);
const MB: u64 = 1_000_000;

/// A named workload.
#[derive(Debug, Clone, Copy)]
pub struct Row {
    /// The group that a scene checks, a colon, and what sets this row apart.
    pub name: &'static str,
    /// The workload itself.
    pub workload: Workload,
    /// The workload to compare an uneven one with.
    pub control: Option<Workload>,
}

/// A fast loop with default settings.
const FAST: Workload = Workload {
    service: Service::Loop(Duration::from_micros(2)),
    partitions: 6,
    backlog: 100 * MB,
    sizes: Sizes::Even(1_000),
    spread: Spread::Even,
    onset: Onset::Before,
    live_partitions: 0,
    buffer: DEFAULT_BUFFER,
    mode: "auto",
    max_poll_records: 500,
    wire_version: WireVersion::V2,
    round_trip: Duration::ZERO,
    has_paced_streams: false,
    starts_empty: false,
    trouble: None,
};

/// A slow service. Most have a quarter of the default buffer, because the cluster keeps their backlogs in memory.
const SLOW: Workload = ten_buffers(16 << 20, Workload { service: handler(10), partitions: 20, ..FAST });

const RARE_OUTLIERS: Sizes = Sizes::Outliers { small: 200, large: 500_000, one_in: 1_000 };
const OUTLIERS: Sizes = Sizes::Outliers { small: 200, large: 50_000, one_in: 100 };

const fn handler(milliseconds: u64) -> Service {
    Service::Handler(Ordering::Partition, Duration::from_millis(milliseconds))
}

const fn ten_buffers(buffer: u64, workload: Workload) -> Workload {
    Workload { buffer, backlog: 10 * buffer, ..workload }
}

fn paced(workload: Workload) -> Workload {
    Workload { has_paced_streams: true, ..workload }
}

fn even(name: &'static str, workload: Workload) -> Row {
    Row { name, workload, control: None }
}

fn uneven(name: &'static str, workload: Workload) -> Row {
    beside(name, workload, workload.even())
}

fn beside(name: &'static str, workload: Workload, control: Workload) -> Row {
    Row { name, workload, control: Some(control) }
}

/// All rows, in the order of the table.
pub fn rows() -> Vec<Row> {
    [slow_services(), pausing_services(), streams(), uneven_sizes(), uneven_rates(), late_replies()].concat()
}

fn slow_services() -> Vec<Row> {
    let small = Workload { service: handler(20), partitions: 6, sizes: Sizes::Even(100), ..SLOW };
    let large = Workload { service: handler(1_000), partitions: 100, sizes: Sizes::Even(250_000), ..SLOW };
    let outage = Workload { service: Service::PartlyUnavailable(10 * MS), ..SLOW };
    let nacks = |one_in| Workload { service: Service::Nacks(MS, one_in), ..SLOW };
    vec![
        even("slow handler: default buffer", ten_buffers(DEFAULT_BUFFER, SLOW)),
        even("slow handler: 100-byte records", ten_buffers(12 << 20, small)),
        even("slow handler: records larger than a share", large),
        even("slow handler: batches", Workload { service: Service::Batches(SECOND), ..SLOW }),
        even("slow handler: rate limit", Workload { service: Service::RateLimited(500), ..SLOW }),
        even("outage: a quarter of the partitions", ten_buffers(DEFAULT_BUFFER, outage)),
        even("nack: 1 in 100", nacks(100)),
        even("nack: 1 in 100, streaming", Workload { mode: "streaming", ..nacks(100) }),
        even("nack: 1 in 5,000", nacks(5_000)),
    ]
}

fn pausing_services() -> Vec<Row> {
    let all = Workload { service: Service::PausesAll(MS), ..SLOW };
    let each = |ahead| Workload { service: Service::PausesEach(10 * MS, ahead), ..SLOW };
    vec![
        even("pause all: 20 partitions", all),
        even("pause all: 200 partitions", Workload { partitions: 200, ..all }),
        even("pause all: 200 streams", paced(Workload { partitions: 200, mode: "streaming", ..all })),
        even("pause all: 200 that had caught up", Workload { partitions: 200, onset: Onset::within(0), ..all }),
        uneven("pause all: 1 % have 50 kB", Workload { partitions: 60, sizes: OUTLIERS, ..all }),
        even("pause each: 20 partitions", each(1_000)),
        even("pause each: 200 partitions", Workload { partitions: 200, ..each(100) }),
    ]
}

fn streams() -> Vec<Row> {
    let behind = |mode, seconds| Workload { mode, onset: Onset::within(seconds), partitions: 60, ..SLOW };
    let bursts = |mode| Workload { service: Service::Loop(MS), mode, onset: Onset::Parts(10, 25 * SECOND), ..SLOW };
    let at_capacity =
        Workload { service: Service::Loop(10 * MS), sizes: Sizes::Even(16_000), onset: Onset::within(100), ..SLOW };
    let streamed = Workload { mode: "streaming", partitions: 60, ..SLOW };
    vec![
        even("streamed backlog: default buffer", ten_buffers(DEFAULT_BUFFER, streamed)),
        even("streamed backlog: of two buffers", paced(Workload { backlog: 2 * SLOW.buffer, ..streamed })),
        even("falling behind: at once", behind("auto", 0)),
        even("falling behind: at once, streaming", behind("streaming", 0)),
        even("falling behind: by two buffers", paced(Workload { backlog: 2 * SLOW.buffer, ..behind("streaming", 0) })),
        even("falling behind: within 30 s", behind("auto", 30)),
        even("falling behind: within 30 s, streaming", behind("streaming", 30)),
        even("bursts: every 25 s", bursts("auto")),
        even("bursts: every 25 s, streaming", bursts("streaming")),
        even("bursts: a service at its capacity", at_capacity),
    ]
}

fn uneven_sizes() -> Vec<Row> {
    let sized = |sizes| Workload { sizes, ..FAST };
    let halves = Sizes::Outliers { small: 200, large: 200_000, one_in: 2 };
    // Only Wire v1 refuses responses of this size.
    let runs = |large, length, every| Workload {
        partitions: 2,
        backlog: 200 * MB,
        wire_version: WireVersion::V1,
        ..sized(Sizes::Runs { small: 200, large, length, every })
    };
    let live = Workload { backlog: 20 * MB, onset: Onset::within(30), partitions: 20, ..sized(RARE_OUTLIERS) };
    vec![
        uneven("sizes: 0.1 % have 500 kB", sized(RARE_OUTLIERS)),
        uneven("sizes: 1 % have 50 kB", sized(OUTLIERS)),
        uneven("sizes: the same on 200 partitions", Workload { partitions: 200, ..sized(OUTLIERS) }),
        uneven("sizes: half have 200 kB", Workload { partitions: 60, ..sized(halves) }),
        uneven("sizes: a long tail up to 1 MB", sized(Sizes::LongTail { smallest: 100, largest: 1_000_000 })),
        uneven(
            "sizes: one partition has 20 kB",
            Workload { backlog: 400 * MB, ..sized(Sizes::ByPartition { small: 200, large: 20_000 }) },
        ),
        uneven("sizes: live, 0.1 % have 500 kB", live),
        uneven("runs: 120 of 200 kB in 20,000", runs(200_000, 120, 20_000)),
        uneven("runs: 120 of 200 kB in 2,000", runs(200_000, 120, 2_000)),
        uneven(
            "runs: all grow to 20 kB",
            Workload { partitions: 10, backlog: 250 * MB, ..runs(20_000, 2_000, 12_000) },
        ),
    ]
}

fn uneven_rates() -> Vec<Row> {
    let distant = Workload { round_trip: 30 * MS, ..FAST };
    let hot = Workload {
        partitions: 1_000,
        backlog: 200 * MB,
        spread: Spread::First(1),
        onset: Onset::within(0),
        live_partitions: 999,
        ..distant
    };
    let batches = Workload {
        mode: "streaming",
        partitions: 90,
        backlog: 30 * MB,
        sizes: Sizes::Even(10_000),
        spread: Spread::Batches(100),
        onset: Onset::Parts(30, SECOND),
        ..paced(FAST)
    };
    let after_one_record = Workload {
        mode: "streaming",
        partitions: 1,
        backlog: 16 * MB,
        sizes: Sizes::Even(40_000),
        onset: Onset::Parts(20, SECOND),
        ..paced(FAST)
    };
    let first_read = Workload { partitions: 1, backlog: 52 * MB, sizes: Sizes::Even(200), ..distant };
    let single_records = Workload {
        service: Service::Loop(10 * MS),
        partitions: 13,
        backlog: 12 * MB,
        spread: Spread::First(12),
        onset: Onset::within(0),
        live_partitions: 1,
        max_poll_records: 1,
        ..FAST
    };
    vec![
        beside("hot partition: among 1,000 live ones", hot, Workload { buffer: 4 << 30, ..hot }),
        uneven(
            "skew: one of 200 has half of the backlog",
            Workload { partitions: 200, spread: Spread::Hot, ..distant },
        ),
        uneven("producer batches: 100 records of 10 kB", batches),
        uneven(
            "larger batches: 200 records of 10 kB",
            Workload { backlog: 60 * MB, spread: Spread::Batches(200), ..batches },
        ),
        beside(
            "empty partition: then batches of 20 records of 40 kB",
            Workload { starts_empty: true, ..after_one_record },
            after_one_record,
        ),
        beside(
            "seek: to the beginning, with a full buffer",
            Workload { onset: Onset::BeforeSeek, ..first_read },
            first_read,
        ),
        beside(
            "single records: 12 backlogs and a live one",
            single_records,
            Workload { onset: Onset::within(200), ..single_records },
        ),
    ]
}

fn late_replies() -> Vec<Row> {
    // A real broker with a tenth of a core builds about 10 MB a second.
    let jump = |small_records: u64| Workload {
        partitions: 4,
        backlog: 4 * (small_records * 150 + 70 * MB),
        sizes: Sizes::Runs { small: 100, large: 1_000_000, length: 70, every: small_records + 70 },
        trouble: Some(Trouble::SlowBrokers(10 * MB)),
        ..FAST
    };
    let streamed = Workload { mode: "streaming", onset: Onset::within(0), ..jump(1_000) };
    let healthy = Workload { service: Service::Loop(MS / 10), round_trip: 30 * MS, ..FAST };
    let with = |trouble| Workload { trouble: Some(trouble), ..healthy };
    vec![
        uneven("slow broker: from 100 bytes to 1 MB", jump(10_000)),
        uneven("slow broker: the same on streams", streamed),
        beside("false alarm: a broker is silent for 10 s", with(Trouble::SilentBroker(10 * SECOND)), healthy),
        beside("false alarm: half-open connections", with(Trouble::HalfOpenConnections), healthy),
    ]
}
