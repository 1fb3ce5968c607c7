//! Generates the TypeScript types for settings and statistics.

use std::fmt::Write as _;

use cursus_consumer::settings::{Kind, RUN_OPTIONS, SETTINGS, Setting, Spelling};
use cursus_consumer::statistics::{Kind as StatisticKind, PARTITION_STATISTICS, STATISTICS, Statistic};

use crate::option_text::{describe_setting, limits_and_default};
use crate::{NOTICE, literals, paragraph, shown_default};

/// The maximum width of a comment line.
pub(crate) const WIDTH: usize = 130;

pub(crate) fn settings() -> String {
    let mut module = format!("/**\n * A consumer's settings. {NOTICE}\n *\n * @module\n */\n\n");
    module.push_str("/** The options of the `Consumer` constructor. */\nexport interface ConsumerSettings {\n");
    for row in SETTINGS {
        let kind = setting_type(row);
        let default = match (shown_default(row), row.kind) {
            (None, _) => String::new(),
            (Some(""), Kind::Integer { min, max }) => format!("Not set by default; from {min} to {max}."),
            (Some(number), Kind::Integer { min, max }) => format!("{number} by default; from {min} to {max}."),
            (Some(""), _) => "Not set by default.".to_owned(),
            (Some(text), _) => format!("`{text}` by default."),
        };
        comment(&mut module, row.doc, &default);
        let name = Spelling::Camel.spell(row.name);
        let _ = match row.default {
            None => writeln!(module, "  readonly {name}: {kind}"),
            Some(_) => writeln!(module, "  readonly {name}?: {kind} | null | undefined"),
        };
    }
    for row in RUN_OPTIONS {
        comment(&mut module, &describe_setting(row, &row.argument_name(Spelling::Camel)), &limits_and_default(row));
        let name = Spelling::Camel.spell(row.setting_name);
        let kind = setting_type(&row.setting());
        let _ = writeln!(module, "  readonly {name}?: {kind} | null | undefined");
    }
    module.push_str("}\n");
    module
}

fn setting_type(row: &Setting) -> String {
    match row.kind {
        Kind::Text => "string".to_owned(),
        Kind::Choice(choices) => literals(choices, '\'').join(" | "),
        Kind::List => "readonly string[] | string".to_owned(),
        Kind::Integer { .. } => "number".to_owned(),
        Kind::Number => "number".to_owned(),
        Kind::Boolean => "boolean".to_owned(),
        Kind::Path => "string".to_owned(),
        other => unreachable!("no TypeScript type for {}: {other:?}", row.name),
    }
}

pub(crate) fn statistics() -> String {
    let mut module = format!("/**\n * The result of `Consumer.stats`. {NOTICE}\n *\n * @module\n */\n\n");
    module.push_str("import type { Histogram } from '../base/monitoring.js'\n");
    module.push_str(
        "import type { State } from '../base/state.js'\nimport type { TopicPartition } from '../base/partition.js'\n\n",
    );
    interface(&mut module, "PartitionStatistics", "The statistics of one partition.", PARTITION_STATISTICS);
    module.push('\n');
    interface(&mut module, "Statistics", "A snapshot of a consumer's statistics.", STATISTICS);
    module
}

fn interface(module: &mut String, name: &str, about: &str, rows: &[Statistic]) {
    let _ = writeln!(module, "/** {about} */\nexport interface {name} {{");
    for row in rows {
        let kind = match row.kind {
            StatisticKind::Text => "string",
            StatisticKind::Integer | StatisticKind::Number => "number",
            StatisticKind::Offset => "bigint",
            StatisticKind::Histogram => "Histogram",
            StatisticKind::State => "State",
            StatisticKind::Texts => "readonly string[]",
            StatisticKind::Partitions => "ReadonlyMap<TopicPartition, PartitionStatistics>",
            other => unreachable!("no TypeScript type for {}: {other:?}", row.name),
        };
        comment(module, row.doc, "");
        let absent = if row.optional { " | undefined" } else { "" };
        let _ = writeln!(module, "  readonly {}: {kind}{absent}", Spelling::Camel.spell(row.name));
    }
    module.push_str("}\n");
}

/// Appends a member's doc comment, with setting and statistic names in camelCase.
pub(crate) fn comment(module: &mut String, doc: &str, more: &str) {
    let mut text = to_camel_case(&paragraph(doc));
    if !more.is_empty() {
        text = format!("{text} {more}");
    }
    if text.len() + 9 <= WIDTH {
        let _ = writeln!(module, "  /** {text} */");
        return;
    }
    let _ = writeln!(module, "  /**\n{}   */", crate::wrap(&text, "   * ", WIDTH));
}

/// Converts setting and statistic names between backticks to camelCase.
pub(crate) fn to_camel_case(text: &str) -> String {
    let settings = SETTINGS.iter().map(|row| row.name);
    let statistics = STATISTICS.iter().chain(PARTITION_STATISTICS).map(|row| row.name);
    let names: Vec<&str> = settings.chain(statistics).collect();

    let parts = text.split('`').enumerate().map(|(i, part)| {
        let name = part.split(['=', ' ']).next().unwrap_or_default();
        let is_quoted = i % 2 == 1;
        if is_quoted && names.contains(&name) {
            part.replacen(name, &Spelling::Camel.spell(name), 1)
        } else {
            part.to_owned()
        }
    });
    parts.collect::<Vec<_>>().join("`")
}
