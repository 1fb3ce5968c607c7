//! Generates the Markdown reference pages for settings, errors and statistics.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use cursus_consumer::error::ERRORS;
use cursus_consumer::metrics::{METRICS, Metric};
use cursus_consumer::settings::{Kind, SETTINGS, Setting};
use cursus_consumer::statistics::{Kind as StatisticKind, PARTITION_STATISTICS, STATISTICS, Statistic};

use crate::{NOTICE, paragraph, shown_default};

pub(crate) fn page(title: &str, about: &str) -> String {
    format!("<!-- {NOTICE} -->\n# {title}\n\n{about}\n")
}

/// Escapes text for a Markdown table cell.
pub(crate) fn cell(text: &str) -> String {
    text.replace('|', "\\|")
}

/// The sections of the settings page, with the common settings first. The table itself keeps the order in which the
/// settings were added.
const SETTING_GROUPS: [(&str, &str); 6] = [
    ("Common settings", "brokers topic topics group_id commit_mode auto_offset_reset stop_at_end"),
    (
        "Polls and commits",
        "max_poll_records max_poll_bytes max_poll_interval_ms auto_commit_interval_ms enable_auto_commit",
    ),
    (
        "Groups",
        "group_protocol group_template topic_glob require_existing_group consumer_id heartbeat_interval_ms \
         expected_session_timeout_ms revocation_timeout_ms",
    ),
    ("Fetching", "mode max_buffered_bytes read_isolation compression fetch_batch_size fetch_wait_ms"),
    (
        "TLS and authentication",
        "tls tls_ca_file tls_cert_file tls_key_file tls_server_name tls_min_version principal auth_token \
         auth_token_file send_token_unencrypted",
    ),
    (
        "Connections",
        "address_map wire_version required_features connect_timeout_ms request_timeout_ms retry_backoff_ms \
         retry_backoff_max_ms metadata_refresh_ms topic_missing_timeout_ms max_connections_per_broker \
         max_streams_per_broker",
    ),
];

pub(crate) fn settings() -> String {
    let mut page = page(
        "Settings",
        "These are the names in Rust, Python and C. Node uses camelCase, such as `groupId`. \
         Creating a consumer fails for an unknown name, an invalid value or conflicting settings. \
         The [run options](run-options.md#settings-and-environment-variables) can be given as settings too.\n\n\
         Every language also accepts values as text, and ignores surrounding whitespace:\n\n\
         - An empty string or the language's null value leaves a setting unset. The text `\"null\"` does not.\n\
         - Booleans are `true`, `yes`, `on`, `1` and their opposites. Booleans and choices ignore case.\n\
         - Numbers are digits and underscores, without a unit. A whole number may have an exponent, as in Helm's `1.8e+06`.\n\
         - Brokers are a list, a JSON array, or text separated by commas or spaces. `tcp://` is optional.",
    );
    let mut unlisted: BTreeMap<_, _> = SETTINGS.iter().map(|row| (row.name, row)).collect();
    for (title, names) in SETTING_GROUPS {
        let _ = writeln!(page, "\n## {title}\n\n| Setting | Values | Default | Description |\n|---|---|---|---|");
        for name in names.split(' ') {
            let row = unlisted.remove(name).unwrap_or_else(|| panic!("{name} is no setting, or is in two groups"));
            page.push_str(&setting_row(row));
        }
    }
    assert!(unlisted.is_empty(), "add {:?} to SETTING_GROUPS in {}", unlisted.keys(), file!());
    page
}

fn setting_row(row: &Setting) -> String {
    let values = match row.kind {
        Kind::Text => "string".to_owned(),
        Kind::Choice(choices) => choices.iter().map(|choice| format!("`{choice}`")).collect::<Vec<_>>().join(", "),
        Kind::List => "list of strings, or a comma-separated string".to_owned(),
        Kind::Integer { min, max } => format!("{} to {}", with_separators(min), with_separators(max)),
        Kind::Boolean => "true or false".to_owned(),
        Kind::Path => "file path".to_owned(),
        other => unreachable!("no description for the type of {}: {other:?}", row.name),
    };
    let default = match (shown_default(row), row.kind) {
        (Some(""), _) => "none".to_owned(),
        (None, _) => "required".to_owned(),
        (Some(number), Kind::Integer { .. }) => number.parse().map_or(number.to_owned(), with_separators),
        (Some(text), _) => format!("`{text}`"),
    };
    format!("| `{}` | {values} | {default} | {} |\n", row.name, cell(&paragraph(row.doc)))
}

pub(crate) fn errors() -> String {
    let mut page = page(
        "Errors",
        "Each error has a stable code and a number that is never reused. *Retryable* means that repeating the call may succeed. \
         Those errors derive from `RetryableError`, or `retryable_error` in C++. C has `cursus_error_is_retryable`, and Rust `is_retryable`. \
         *Fatal* means that the error closes the consumer. If an error of another kind closes it, that error reports itself as fatal too. \
         C codes have the form `CURSUS_ERR_REBALANCING`, and C++ classes the form `rebalancing_error`.",
    );
    page.push_str("\n| Number | Code | Python, Node | Rust | Retryable | Fatal | Cause |\n");
    page.push_str("| --- | --- | --- | --- | --- | --- | --- |\n");
    let yes = |flag| if flag { "yes" } else { "" };
    for row in ERRORS {
        let _ = writeln!(
            page,
            "| {} | `{}` | `{}` | `{:?}` | {} | {} | {} |",
            row.number,
            row.name,
            row.class,
            row.kind,
            yes(row.retryable),
            yes(row.fatal),
            cell(&paragraph(row.doc))
        );
    }
    page
}

/// The statistics whose metric is not named after them, with that metric's name.
const RENAMED_METRICS: [(&str, &str); 11] = [
    ("records", "messages_received_total"),
    ("bytes", "bytes_received_total"),
    ("commits", "commit_total"),
    ("commit_failures", "commit_errors_total"),
    ("rebalances", "rebalance_total"),
    ("offset_gaps", "offset_gap_total"),
    ("committed", "committed_offset"),
    ("fetch_seconds", "poll_latency_seconds"),
    ("commit_seconds", "commit_latency_seconds"),
    ("handler_seconds", "handler_duration_seconds"),
    ("rebalance_seconds", "rebalance_duration_seconds"),
];

pub(crate) fn statistics() -> String {
    let mut page = page(
        "Statistics and metrics",
        "`stats()` returns a snapshot of these statistics without blocking. In Node, names are in camelCase and offsets are `bigint`. \
         In C, each has an accessor such as `cursus_stats_records`.\n\n\
         `metrics()` and the exporters report the metrics. Each has a Prometheus name, and below it an OpenTelemetry name. \
         A metric is a counter if its name ends in `_total`, and otherwise a histogram or a gauge.",
    );
    let mut unlisted = Vec::from_iter(METRICS);
    page.push_str("\n## Consumer statistics\n\nThe gauge of an absent statistic is 0.\n\n");
    table(&mut page, STATISTICS, None, &mut unlisted);
    page.push_str("\n## Partition statistics\n\nA partition's series end when it is revoked.\n\n");
    table(&mut page, PARTITION_STATISTICS, Some("partition"), &mut unlisted);
    page.push_str("\n## Other metrics\n\n| Metric | Description |\n| --- | --- |\n");
    for metric in unlisted {
        let _ = writeln!(page, "| {} | {} |", metric_names(metric), cell(metric.help));
    }
    let bounds =
        Vec::from_iter(cursus_consumer::Histogram::default().buckets().map(|(bound, _)| bound.to_string())).join(", ");
    page.push_str("\n## Histograms\n\nA histogram has a `count`, a `sum` and cumulative `buckets`. ");
    let _ = writeln!(page, "The upper bounds in seconds are {bounds}.");
    page.push_str(
        "\n## Labels\n\n| Prometheus | OpenTelemetry | Value, which is always text |\n| --- | --- | --- |\n\
         | `group` | `messaging.consumer.group.name` | The consumer's group |\n\
         | `consumer` | `messaging.client.id` | A number from 0 that tells the consumers of one process apart |\n\
         | `topic` | `messaging.destination.name` | The partition's topic. In any other metric, the `topic` setting, which may be empty |\n\
         | `partition` | `messaging.destination.partition.id` | The partition, in its own metrics |\n\
         | `cause` | `cursus.consumer.bottleneck.cause` | The bottleneck, in that metric |\n\
         | | `messaging.operation.name` | `receive` for the count of consumed messages, and `process` for the handler's duration |\n",
    );
    page
}

fn metric_names(metric: &Metric) -> String {
    format!("`{}`<br>`{}`", metric.name, metric.otel_name)
}

/// Returns the label that divides a consumer's metric into several series.
fn dividing_label(metric: &Metric) -> Option<&'static str> {
    metric.label_names().iter().copied().find(|name| matches!(*name, "partition" | "cause"))
}

fn exports(metric: &Metric, statistic: &str) -> bool {
    let name = metric.name.trim_start_matches("cursus_consumer_");
    name.trim_end_matches("_total") == statistic || RENAMED_METRICS.contains(&(statistic, name))
}

/// Writes a row for each statistic and its metric with that `label`, which it removes from `unlisted`.
fn table(page: &mut String, rows: &[Statistic], label: Option<&str>, unlisted: &mut Vec<&Metric>) {
    page.push_str("| Statistic | Metric | Type | Description |\n| --- | --- | --- | --- |\n");
    for row in rows {
        let value = match row.kind {
            StatisticKind::Text => "string",
            StatisticKind::Integer | StatisticKind::Offset => "integer",
            StatisticKind::Number => "number",
            StatisticKind::Histogram => "histogram",
            StatisticKind::State => "state",
            StatisticKind::Texts => "list of strings",
            StatisticKind::Partitions => "statistics by partition",
            other => unreachable!("no description for the type of {}: {other:?}", row.name),
        };
        let absent = if row.optional { ", or absent" } else { "" };
        let index = unlisted.iter().position(|metric| dividing_label(metric) == label && exports(metric, row.name));
        let metric = match index {
            Some(index) => metric_names(unlisted.remove(index)),
            None => String::new(),
        };
        let _ = writeln!(page, "| `{}` | {metric} | {value}{absent} | {} |", row.name, cell(&paragraph(row.doc)));
    }
}

/// Formats a number with thousands separators.
pub(crate) fn with_separators(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::new();
    for (i, digit) in digits.chars().enumerate() {
        if i > 0 && (digits.len() - i).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}
