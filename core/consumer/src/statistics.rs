//! The statistics tables, from which the structs and the bindings' types are generated.

use std::collections::BTreeMap;

use crate::histogram::Histogram;
use crate::types::{State, TopicPartition};

/// The type of a statistic's value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Kind {
    /// Text.
    Text,
    /// An integer.
    Integer,
    /// An offset. It needs all 64 bits, so JavaScript uses a `bigint`.
    Offset,
    /// A floating-point number.
    Number,
    /// A lifecycle state.
    State,
    /// A list of strings.
    Texts,
    /// A map of per-partition statistics.
    Partitions,
    /// A distribution of durations.
    Histogram,
}

/// The definition of one statistic.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct Statistic {
    /// The name, including any unit (`_seconds`, `_bytes`).
    pub name: &'static str,
    /// The type of the value.
    pub kind: Kind,
    /// Whether the statistic's value may be absent.
    pub optional: bool,
    /// The statistic's documentation text.
    pub doc: &'static str,
}

/// A statistic's value, for code that iterates over all statistics.
#[derive(Debug, Clone, Copy, PartialEq)]
#[non_exhaustive]
pub enum Measure<'a> {
    /// The statistic currently has no value.
    Absent,
    /// Text.
    Text(&'a str),
    /// An integer.
    Integer(u64),
    /// A floating-point number.
    Number(f64),
    /// A lifecycle state.
    State(State),
    /// A list of strings.
    Texts(&'a [String]),
    /// A map of per-partition statistics.
    Partitions(&'a BTreeMap<TopicPartition, PartitionStatistics>),
    /// A distribution of durations.
    Histogram(&'a Histogram),
}

trait Measured {
    const OPTIONAL: bool = false;

    fn measure(&self) -> Measure<'_>;
}

macro_rules! measured {
    ($($type:ty: |$value:ident| $measure:expr;)*) => {
        $(impl Measured for $type {
            fn measure(&self) -> Measure<'_> {
                let $value = self;
                $measure
            }
        })*
    };
}

measured! {
    String: |text| Measure::Text(text);
    u64: |number| Measure::Integer(*number);
    f64: |number| Measure::Number(*number);
    Histogram: |histogram| Measure::Histogram(histogram);
    State: |state| Measure::State(*state);
    Vec<String>: |texts| Measure::Texts(texts);
    BTreeMap<TopicPartition, PartitionStatistics>: |partitions| Measure::Partitions(partitions);
}

impl<T: Measured> Measured for Option<T> {
    const OPTIONAL: bool = true;

    fn measure(&self) -> Measure<'_> {
        self.as_ref().map_or(Measure::Absent, Measured::measure)
    }
}

macro_rules! statistics {
    ($table:ident, $struct:ident, $about:literal: $($(#[doc = $doc:literal])+ $name:ident: $type:ty = $kind:ident;)*) => {
        #[doc = concat!("The table behind [`", stringify!($struct), "`].")]
        pub const $table: &[Statistic] = &[$(Statistic {
            name: stringify!($name),
            kind: Kind::$kind,
            optional: <$type as Measured>::OPTIONAL,
            doc: concat!($($doc, "\n"),+),
        },)*];

        #[doc = $about]
        #[derive(Debug, Clone, PartialEq)]
        #[non_exhaustive]
        pub struct $struct { $($(#[doc = $doc])+ pub $name: $type,)* }

        impl $struct {
            /// Every statistic's name and value, in the table's order.
            pub fn values(&self) -> impl Iterator<Item = (&'static str, Measure<'_>)> {
                [$((stringify!($name), self.$name.measure()),)*].into_iter()
            }
        }
    };
}

statistics! {
    STATISTICS, Statistics, "A snapshot of a consumer's statistics.":
    /// The lifecycle state.
    state: State = State;
    /// The member id, once joined; absent if the consumer is in several groups.
    member: Option<String> = Text;
    /// The group's generation, once joined; absent if the consumer is in several groups.
    generation: Option<u64> = Integer;
    /// A counter that increases whenever this consumer receives an assignment. Unlike `generation`, it is kept by the
    /// client.
    local_generation: u64 = Integer;
    /// The coordinator's address, once discovered; absent if the consumer is in several groups.
    coordinator: Option<String> = Text;
    /// How long the coordinator has been unreachable, in seconds; absent while it responds, even with errors.
    coordinator_unreachable_seconds: Option<f64> = Number;
    /// The statistics of each assigned partition.
    partitions: BTreeMap<TopicPartition, PartitionStatistics> = Partitions;
    /// The number of rebalances, excluding the first assignment.
    rebalances: u64 = Integer;
    /// The number of connections that could not be opened, failed while in use or returned a malformed response.
    reconnects: u64 = Integer;
    /// The number of responses with a wrong checksum, length or encoding. Each closed its connection.
    corrupt_frames: u64 = Integer;
    /// The number of records delivered to polls, loops and handlers.
    records: u64 = Integer;
    /// The number of fetched records that were discarded because they were below the position.
    dropped_records: u64 = Integer;
    /// The number of offsets skipped because of control records, aborted transactions or compaction.
    skipped_offsets: u64 = Integer;
    /// The number of commits that the broker accepted.
    commits: u64 = Integer;
    /// The number of commits treated as successful because the group's offset was already higher. This happens if
    /// the previous owner's last commit becomes visible after the assignment starts.
    overtaken_commits: u64 = Integer;
    /// Bytes fetched and not yet returned by poll.
    buffered_bytes: u64 = Integer;
    /// Bytes of fetch responses that stay in memory because the application still holds batches or records from them.
    held_bytes: u64 = Integer;
    /// The current or most recent error.
    last_error: Option<String> = Text;
    /// How long the oldest ongoing failure has lasted, in seconds; absent while nothing is failing. Failures of handlers do not count.
    failing_seconds: Option<f64> = Number;
    /// The commits and group leave requests that close could not complete, for example because of its timeout or a
    /// rebalance, and the last 1,000 partitions in which a stop or graceful revocation left work to be repeated.
    given_up: Vec<String> = Texts;
    /// The wire protocol version that the brokers speak, 1 or 2; absent until a handshake has succeeded.
    wire_version: Option<u64> = Integer;
    /// The age of the oldest delivered record that waits for its acknowledgement or handler, in seconds; absent if there
    /// is none, or neither `ack` nor handlers are used.
    oldest_unacknowledged_seconds: Option<f64> = Number;
    /// Bytes of fetched record batches, after decompression, including those that were discarded.
    bytes: u64 = Integer;
    /// The number of commit requests that failed, including those that were retried.
    commit_failures: u64 = Integer;
    /// The number of offset resets that skipped unread records: after retention, or with `latest` in a topic that a
    /// pattern has found.
    offset_gaps: u64 = Integer;
    /// The number of offsets skipped by the resets in `offset_gaps`.
    lost_records: u64 = Integer;
    /// The number of handler calls that repeated a failed call.
    handler_retries: u64 = Integer;
    /// The duration of successful fetch requests, including the broker's wait for records. Streams are not timed.
    fetch_seconds: Histogram = Histogram;
    /// The duration of commit requests, including failed ones.
    commit_seconds: Histogram = Histogram;
    /// The duration of handler calls. While calls take less than a millisecond, up to 257 are timed together, and each
    /// is recorded as their mean duration.
    handler_seconds: Histogram = Histogram;
    /// The duration of each period in the state `rebalancing`, excluding the first assignment.
    rebalance_seconds: Histogram = Histogram;
    /// The number of handler calls that failed or timed out, including those that were retried.
    handler_failures: u64 = Integer;
    /// The number of handler calls that exceeded the handler timeout.
    handler_timeouts: u64 = Integer;
    /// The number of failed records that were finished by the dead-letter topic or the failure callback.
    dead_letters: u64 = Integer;
    /// The number of calls of the handler or the failure callback that are running.
    handlers_in_flight: u64 = Integer;
    /// How often a position was moved back because the broker had lost the end of a partition's log.
    log_truncations: u64 = Integer;
    /// How long the oldest waiting record has waited for an unavailable dependency or the failure budget, in seconds;
    /// absent if none has waited for 3 s.
    handler_backoff_seconds: Option<f64> = Number;
    /// How long the oldest record that the application has not received has been known to exist, in seconds; absent if
    /// there is none. Brokers send no timestamps, so the record may be older. It is updated once a second.
    backlog_seconds: Option<f64> = Number;
    /// Why the consumer is behind: `waiting`, `stuck`, `paused`, `fetching`, `cpu`, `event_loop`, `rate_limit`,
    /// `concurrency`, `retries`, `ordering`, `outputs`, `application` or `unknown`; absent while it keeps up.
    bottleneck: Option<String> = Text;
    /// The evidence for `bottleneck`, and the remedy. It never has a key, a value or an error's message.
    bottleneck_detail: Option<String> = Text;
    /// The number of outputs that the brokers have acknowledged.
    outputs: u64 = Integer;
    /// The memory of the outputs that the brokers have not acknowledged. No call starts while it is half of
    /// `max_buffered_bytes` or more.
    pending_output_bytes: u64 = Integer;
    /// For how long a partition of an output topic has acknowledged none of the outputs that wait for it, in seconds;
    /// absent below 3 s.
    output_wait_seconds: Option<f64> = Number;
    /// With `exactly_once`, the number of outputs that were not written, because the log already had them.
    skipped_outputs: u64 = Integer;
    /// With `exactly_once`, the number of `outputs` that were written without deduplication, and so may be duplicates.
    repeated_outputs: u64 = Integer;
}

statistics! {
    PARTITION_STATISTICS, PartitionStatistics, "The statistics of one assigned partition.":
    /// The first offset that the application has not received from a poll or loop, or in a handler.
    position: u64 = Offset;
    /// The next offset to fetch. Records between the position and this offset are buffered or queued for handlers.
    fetched: u64 = Offset;
    /// The last known committed offset; absent if there is none.
    committed: Option<u64> = Offset;
    /// Bytes fetched and not yet returned by poll.
    buffered_bytes: u64 = Integer;
    /// The address of the partition's leader; absent while it is unknown.
    leader: Option<String> = Text;
    /// The offset of the oldest delivered record that waits for its acknowledgement or handler, which commits cannot
    /// pass; absent if there is none, or neither `ack` nor handlers are used.
    unacknowledged_offset: Option<u64> = Offset;
    /// The last known end of the log. It is requested every `metadata_refresh_ms`, and fetched records raise it. This
    /// offset and the lag are absent until the first response, and while the position is past the end.
    end_offset: Option<u64> = Offset;
    /// The number of retained offsets between the position and `end_offset`. Control records and aborted records at the end
    /// of the log stop counting once a fetch has found no record there.
    lag: Option<u64> = Offset;
    /// Like `lag`, but counted from the committed offset, or from the start offset or the last seek if nothing is
    /// committed. Offsets committed by a producer's transaction are reflected only if commits are manual and the
    /// application reads or exports `metrics`.
    committed_lag: Option<u64> = Offset;
    /// The time since the last successful request for `end_offset`, in seconds.
    lag_age_seconds: Option<f64> = Number;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_value_is_of_the_kind_that_its_row_names() {
        let partition = TopicPartition::new(cursus_wire::Topic::new("t").unwrap(), 0);
        let of_partition = PartitionStatistics {
            position: 7,
            fetched: 9,
            committed: None,
            buffered_bytes: 0,
            leader: Some("h:1".to_owned()),
            unacknowledged_offset: Some(3),
            end_offset: Some(9),
            lag: Some(2),
            committed_lag: Some(9),
            lag_age_seconds: Some(0.5),
        };
        let statistics = Statistics {
            state: State::Running,
            member: Some("m".to_owned()),
            generation: Some(1),
            local_generation: 1,
            coordinator: None,
            coordinator_unreachable_seconds: Some(0.5),
            partitions: BTreeMap::from([(partition, of_partition.clone())]),
            rebalances: 0,
            reconnects: 0,
            corrupt_frames: 0,
            records: 0,
            dropped_records: 0,
            skipped_offsets: 0,
            commits: 0,
            overtaken_commits: 0,
            buffered_bytes: 0,
            held_bytes: 0,
            last_error: None,
            failing_seconds: None,
            given_up: Vec::new(),
            wire_version: Some(2),
            oldest_unacknowledged_seconds: Some(0.5),
            bytes: 0,
            commit_failures: 0,
            offset_gaps: 0,
            lost_records: 0,
            log_truncations: 0,
            handler_retries: 0,
            handler_failures: 0,
            handler_timeouts: 0,
            dead_letters: 0,
            handlers_in_flight: 0,
            handler_backoff_seconds: None,
            backlog_seconds: Some(12.0),
            bottleneck: Some("unknown".to_owned()),
            bottleneck_detail: None,
            outputs: 0,
            skipped_outputs: 0,
            repeated_outputs: 0,
            pending_output_bytes: 0,
            output_wait_seconds: None,
            fetch_seconds: Histogram::default(),
            commit_seconds: Histogram::default(),
            handler_seconds: Histogram::default(),
            rebalance_seconds: Histogram::default(),
        };
        let rows = STATISTICS.iter().zip(statistics.values());
        for (row, (name, value)) in rows.chain(PARTITION_STATISTICS.iter().zip(of_partition.values())) {
            let fits = match value {
                Measure::Absent => row.optional,
                Measure::Text(_) => row.kind == Kind::Text,
                Measure::Integer(_) => matches!(row.kind, Kind::Integer | Kind::Offset),
                Measure::Number(_) => row.kind == Kind::Number,
                Measure::State(_) => row.kind == Kind::State,
                Measure::Texts(_) => row.kind == Kind::Texts,
                Measure::Partitions(_) => row.kind == Kind::Partitions,
                Measure::Histogram(_) => row.kind == Kind::Histogram,
            };
            assert!(fits && row.name == name, "{name} is {value:?}, and its row says {row:?}");
        }
    }
}
