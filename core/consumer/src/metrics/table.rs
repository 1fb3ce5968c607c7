//! The metrics that all language bindings export. If the Cursus project's Go client has a metric with the same meaning,
//! its name is used.

use super::{Metric, Source};

macro_rules! metrics {
    ($(#[doc = $help:literal] $name:ident, $otel_name:literal, $unit:literal = $source:ident($read:expr);)*) => {
        /// The definitions of all metrics.
        pub static METRICS: &[Metric] = &[$(Metric {
            name: concat!("cursus_consumer_", stringify!($name)),
            otel_name: $otel_name,
            unit: $unit,
            help: $help.trim_ascii(),
            source: Source::$source($read),
        },)*];
    };
}

metrics! {
    /// Records delivered to polls, loops and handlers.
    messages_received_total, "messaging.client.consumed.messages", "{message}" = Counter(|it| it.records);
    /// Records that polls and loops have returned, or whose handler has succeeded.
    messages_processed_total, "cursus.consumer.processed", "{message}" = ConsumerCounter(|it| it.monotonic_processed());
    /// Bytes of fetched record batches, after decompression, including those that were discarded.
    bytes_received_total, "cursus.consumer.received", "By" = Counter(|it| it.bytes);
    /// Commits that the broker accepted.
    commit_total, "cursus.consumer.commits", "{commit}" = Counter(|it| it.commits);
    /// Commit requests that failed, including those that were retried.
    commit_errors_total, "cursus.consumer.commit.errors", "{error}" = Counter(|it| it.commit_failures);
    /// Rebalances, excluding the first assignment.
    rebalance_total, "cursus.consumer.rebalances", "{rebalance}" = Counter(|it| it.rebalances);
    /// Offset resets because retention had deleted the next record.
    offset_gap_total, "cursus.consumer.offset.gaps", "{gap}" = Counter(|it| it.offset_gaps);
    /// Offsets skipped by resets after retention had deleted the next record.
    lost_records_total, "cursus.consumer.lost_records", "{message}" = Counter(|it| it.lost_records);
    /// Positions that were moved back because the broker had lost the end of a log.
    log_truncations_total, "cursus.consumer.log_truncations", "{truncation}" = Counter(|it| it.log_truncations);
    /// Offsets skipped because of control records, aborted transactions or compaction.
    skipped_offsets_total, "cursus.consumer.skipped_offsets", "{offset}" = Counter(|it| it.skipped_offsets);
    /// Handler calls that repeated a failed call.
    handler_retries_total, "cursus.consumer.handler.retries", "{call}" = Counter(|it| it.handler_retries);
    /// Handler calls that failed or timed out, including those that were retried.
    handler_failures_total, "cursus.consumer.handler.failures", "{call}" = Counter(|it| it.handler_failures);
    /// Handler calls that exceeded the handler timeout.
    handler_timeouts_total, "cursus.consumer.handler.timeouts", "{call}" = Counter(|it| it.handler_timeouts);
    /// Failed records that were finished by the dead-letter topic or the failure callback.
    dead_letters_total, "cursus.consumer.dead_letters", "{message}" = Counter(|it| it.dead_letters);
    /// Outputs that the brokers have acknowledged.
    outputs_total, "cursus.consumer.outputs", "{message}" = Counter(|it| it.outputs);
    /// Outputs of a run with `exactly_once` that the log already had.
    skipped_outputs_total, "cursus.consumer.output.skipped", "{message}" = Counter(|it| it.skipped_outputs);
    /// Outputs of a run with `exactly_once` that were written without deduplication.
    repeated_outputs_total, "cursus.consumer.output.repeated", "{message}" = Counter(|it| it.repeated_outputs);
    /// Connections that could not be opened, failed while in use or returned a malformed response.
    reconnects_total, "cursus.consumer.reconnects", "{connection}" = Counter(|it| it.reconnects);
    /// Responses with a wrong checksum, length or encoding.
    corrupt_frames_total, "cursus.consumer.corrupt_frames", "{frame}" = Counter(|it| it.corrupt_frames);

    /// 1 if the consumer is live, otherwise 0.
    live, "cursus.consumer.live", "{status}" = Health(|it| it.live);
    /// 1 if the consumer is ready, otherwise 0.
    ready, "cursus.consumer.ready", "{status}" = Health(|it| it.ready);
    /// 1 if the consumer is a job that stops at the end of its partitions, otherwise 0.
    stop_at_end, "cursus.consumer.stop_at_end", "{status}" = Consumer(|it| it.settings().stop_at_end().into());
    /// Partitions assigned to the consumer.
    assigned_partitions, "cursus.consumer.assigned_partitions", "{partition}" = Gauge(|it| it.partitions.len() as f64);
    /// Bytes fetched and not yet delivered.
    buffered_bytes, "cursus.consumer.buffered", "By" = Gauge(|it| it.buffered_bytes as f64);
    /// Bytes of fetch responses kept in memory by batches or records that the application still holds.
    held_bytes, "cursus.consumer.held", "By" = Gauge(|it| it.held_bytes as f64);
    /// Calls of the handler or the failure callback that are running.
    handlers_in_flight, "cursus.consumer.handler.in_flight", "{call}" = Gauge(|it| it.handlers_in_flight as f64);
    /// Measures a wait: how long the oldest record has waited for a dependency or the failure budget, or 0 below 3 s.
    handler_backoff_seconds, "cursus.consumer.handler.backoff", "s" = Gauge(|it| it.handler_backoff_seconds.unwrap_or(0.0));
    /// Memory of the outputs that the brokers have not acknowledged.
    pending_output_bytes, "cursus.consumer.output.pending", "By" = Gauge(|it| it.pending_output_bytes as f64);
    /// How long outputs have waited for a partition of an output topic, or 0 below 3 s.
    output_wait_seconds, "cursus.consumer.output.wait", "s" = Gauge(|it| it.output_wait_seconds.unwrap_or(0.0));
    /// How long the oldest ongoing failure has lasted, or 0. Failures of handlers do not count.
    failing_seconds, "cursus.consumer.failing", "s" = Gauge(|it| it.failing_seconds.unwrap_or(0.0));
    /// Age of the oldest unacknowledged record, or 0.
    oldest_unacknowledged_seconds, "cursus.consumer.oldest_unacknowledged", "s" =
        Gauge(|it| it.oldest_unacknowledged_seconds.unwrap_or(0.0));
    /// How long the oldest record that the application has not received has been known to exist, or 0.
    backlog_seconds, "cursus.consumer.backlog", "s" = Gauge(|it| it.backlog_seconds.unwrap_or(0.0));
    /// 1 for the cause that keeps the consumer behind, and 0 for the others.
    bottleneck, "cursus.consumer.bottleneck", "{status}" = Cause(|it| it.bottleneck.as_deref());
    /// Lasting failures that leave the consumer ready, such as a missing topic or partitions that no member reads.
    warnings, "cursus.consumer.warnings", "{warning}" = Consumer(|it| it.warnings().len() as f64);

    /// Offsets between the position and the end of the log.
    lag, "cursus.consumer.lag", "{offset}" = Partition(|it| Some(it.lag? as f64));
    /// Offsets between the committed offset and the end of the log.
    committed_lag, "cursus.consumer.committed_lag", "{offset}" = Partition(|it| Some(it.committed_lag? as f64));
    /// Time since the last successful request for the end offset from which lag is computed.
    lag_age_seconds, "cursus.consumer.lag_age", "s" = Partition(|it| it.lag_age_seconds);
    /// The next offset to deliver.
    position, "cursus.consumer.position", "{offset}" = Partition(|it| Some(it.position as f64));
    /// The last known committed offset.
    committed_offset, "cursus.consumer.committed_offset", "{offset}" = Partition(|it| Some(it.committed? as f64));
    /// The last known end of the log.
    end_offset, "cursus.consumer.end_offset", "{offset}" = Partition(|it| Some(it.end_offset? as f64));

    /// Duration of successful fetch requests, including the broker's wait for records.
    poll_latency_seconds, "cursus.consumer.fetch.duration", "s" = Histogram(|it| &it.fetch_seconds);
    /// Duration of commit requests.
    commit_latency_seconds, "cursus.consumer.commit.duration", "s" = Histogram(|it| &it.commit_seconds);
    /// Duration of handler calls.
    handler_duration_seconds, "messaging.process.duration", "s" = Histogram(|it| &it.handler_seconds);
    /// Duration of rebalances, excluding the first assignment.
    rebalance_duration_seconds, "cursus.consumer.rebalance.duration", "s" = Histogram(|it| &it.rebalance_seconds);
}
