//! Generates the Python types for settings and statistics. The output matches `ruff format`.

use std::fmt::Write as _;

use cursus_consumer::settings::{Kind, RUN_OPTIONS, SETTINGS, Setting};
use cursus_consumer::statistics::{Kind as StatisticKind, PARTITION_STATISTICS, STATISTICS, Statistic};

use crate::option_text::{describe_setting, limits_and_default};
use crate::{NOTICE, literals, paragraph, shown_default};

/// The `line-length` of ruff.toml.
const WIDTH: usize = 120;

pub(crate) fn settings() -> String {
    let mut module = format!("\"\"\"Type hints for the consumer settings. {NOTICE}\"\"\"\n\n");
    module.push_str(
        "from collections.abc import Sequence\nfrom collections.abc import Set as AbstractSet\nfrom os import PathLike\nfrom typing import Literal, TypedDict\n",
    );
    let (needed, optional): (Vec<_>, Vec<_>) = SETTINGS.iter().partition(|row| row.default.is_none());
    // The required settings go in a subclass, because `load_settings` takes only the others.
    module.push_str("\n\nclass OptionalSettings(TypedDict, total=False):\n");
    module.push_str("    \"\"\"The optional keys of `ConsumerSettings`.\"\"\"\n");
    entries(&mut module, &optional);
    for row in RUN_OPTIONS {
        let _ = writeln!(module, "    {}: {} | None", row.setting_name, setting_type(&row.setting()));
        docstring(&mut module, &describe_setting(row, row.name), &limits_and_default(row));
    }
    module.push_str("\n\nclass ConsumerSettings(OptionalSettings):\n");
    module.push_str("    \"\"\"The keyword arguments of `Consumer`, as a typed dictionary.\"\"\"\n");
    entries(&mut module, &needed);
    module
}

fn entries(module: &mut String, rows: &[&Setting]) {
    module.push('\n');
    for row in rows {
        let kind = setting_type(row);
        let unset = if row.default.is_some() { " | None" } else { "" };
        let _ = writeln!(module, "    {}: {kind}{unset}", row.name);
        let default = match (shown_default(row), row.kind) {
            (None, _) => String::new(),
            (Some(""), Kind::Integer { min, max }) => format!("Not set by default; from {min} to {max}."),
            (Some(number), Kind::Integer { min, max }) => format!("{number} by default; from {min} to {max}."),
            (Some(flag), Kind::Boolean) => format!("{} by default.", if flag == "true" { "True" } else { "False" }),
            (Some(""), _) => "Not set by default.".to_owned(),
            (Some(text), _) => format!("`{text}` by default."),
        };
        docstring(module, row.doc, &default);
    }
}

fn setting_type(row: &Setting) -> String {
    match row.kind {
        Kind::Text => "str".to_owned(),
        Kind::Choice(choices) => format!("Literal[{}]", literals(choices, '"').join(", ")),
        Kind::List if row.name == "topics" => "Sequence[str] | AbstractSet[str] | str".to_owned(),
        Kind::List => "Sequence[str] | str".to_owned(),
        Kind::Integer { .. } => "int".to_owned(),
        Kind::Number => "float".to_owned(),
        Kind::Boolean => "bool".to_owned(),
        Kind::Path => "str | PathLike[str]".to_owned(),
        other => unreachable!("no Python type for {}: {other:?}", row.name),
    }
}

pub(crate) fn statistics() -> String {
    let mut module = format!("\"\"\"The result of `Consumer.stats`. {NOTICE}\"\"\"\n\n");
    module.push_str("from dataclasses import dataclass, field\n\nfrom cursus_consumer._histogram import Histogram\n");
    module.push_str("from cursus_consumer._json import JsonForm\n");
    module.push_str("from cursus_consumer._native import TopicPartition\nfrom cursus_consumer._state import State\n");
    class(&mut module, "PartitionStatistics", "The statistics of one partition.", PARTITION_STATISTICS);
    class(&mut module, "Statistics", "A snapshot of a consumer's statistics.", STATISTICS);
    module
}

fn class(module: &mut String, name: &str, about: &str, rows: &[Statistic]) {
    let _ = writeln!(
        module,
        "\n\n@dataclass(frozen=True, kw_only=True)\nclass {name}(JsonForm):\n    \"\"\"{about}\"\"\"\n"
    );
    for row in rows {
        let kind = match row.kind {
            StatisticKind::Text => "str",
            StatisticKind::Integer | StatisticKind::Offset => "int",
            StatisticKind::Number => "float",
            StatisticKind::Histogram => "Histogram",
            StatisticKind::State => "State",
            StatisticKind::Texts => "list[str]",
            StatisticKind::Partitions => "dict[TopicPartition, PartitionStatistics]",
            other => unreachable!("no Python type for {}: {other:?}", row.name),
        };
        // The defaults keep existing calls of the dataclass constructor valid when a statistic is added.
        let default = match row.kind {
            _ if row.optional => " | None = None",
            StatisticKind::Integer => " = 0",
            StatisticKind::Histogram => " = field(default_factory=Histogram)",
            _ => "",
        };
        let _ = writeln!(module, "    {}: {kind}{default}", row.name);
        docstring(module, row.doc, "");
    }
}

/// Appends an attribute's docstring.
pub(crate) fn docstring(module: &mut String, doc: &str, more: &str) {
    let text = paragraph(doc);
    let one = format!("    \"\"\"{text}{}{more}\"\"\"", if more.is_empty() { "" } else { " " });
    if one.len() <= WIDTH {
        let _ = writeln!(module, "{one}");
        return;
    }
    module.push_str(&crate::wrap(&format!("\"\"\"{text}"), "    ", WIDTH));
    if !more.is_empty() {
        module.push_str(&crate::wrap(more, "    ", WIDTH));
    }
    module.push_str("    \"\"\"\n");
}
