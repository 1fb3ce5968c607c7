//! The modules of the npm package that name every setting and every statistic.

use std::fmt::Write as _;

use cursus_consumer::settings::{Kind, SETTINGS, Spelling};
use cursus_consumer::statistics::{Kind as Measured, PARTITION_STATISTICS, STATISTICS, Statistic};

use crate::{NOTICE, lines, literals};

/// The longest line of a comment.
const WIDTH: usize = 130;

pub(crate) fn settings() -> String {
    let mut module = format!("/**\n * A consumer's settings. {NOTICE}\n *\n * @module\n */\n\n");
    module.push_str("/** What a `Consumer` is made with. */\nexport interface ConsumerSettings {\n");
    for row in SETTINGS {
        let kind = match row.kind {
            Kind::Text => "string".to_owned(),
            Kind::Choice(choices) => literals(choices, '\'').join(" | "),
            Kind::List => "readonly string[] | string".to_owned(),
            Kind::Integer { .. } => "number".to_owned(),
            Kind::Boolean => "boolean".to_owned(),
            Kind::Path => "string".to_owned(),
            other => unreachable!("{} is of a kind that TypeScript has no type for: {other:?}", row.name),
        };
        let default = match (row.default, row.kind) {
            (None, _) => String::new(),
            (Some(number), Kind::Integer { min, max }) => format!("{number} by default; from {min} to {max}."),
            (Some(""), _) => "Not given by default.".to_owned(),
            (Some(text), _) => format!("`{text}` by default."),
        };
        comment(&mut module, row.doc, &default);
        let name = Spelling::Camel.spell(row.name);
        let _ = match row.default {
            None => writeln!(module, "  readonly {name}: {kind}"),
            Some(_) => writeln!(module, "  readonly {name}?: {kind} | null | undefined"),
        };
    }
    module.push_str("}\n");
    module
}

pub(crate) fn statistics() -> String {
    let mut module = format!("/**\n * What `Consumer.stats` returns. {NOTICE}\n *\n * @module\n */\n\n");
    module.push_str(
        "import type { State } from './consumer.js'\nimport type { TopicPartition } from './partition.js'\n\n",
    );
    interface(&mut module, "PartitionStatistics", "What a consumer is doing with one partition.", PARTITION_STATISTICS);
    module.push('\n');
    interface(&mut module, "Statistics", "What a consumer is doing, at one moment.", STATISTICS);
    module
}

fn interface(module: &mut String, name: &str, about: &str, rows: &[Statistic]) {
    let _ = writeln!(module, "/** {about} */\nexport interface {name} {{");
    for row in rows {
        let kind = match row.kind {
            Measured::Text => "string",
            Measured::Integer | Measured::Number => "number",
            Measured::Offset => "bigint",
            Measured::State => "State",
            Measured::Texts => "readonly string[]",
            Measured::Partitions => "ReadonlyMap<TopicPartition, PartitionStatistics>",
            other => unreachable!("{} is of a kind that TypeScript has no type for: {other:?}", row.name),
        };
        comment(module, row.doc, "");
        let absent = if row.optional { " | undefined" } else { "" };
        let _ = writeln!(module, "  readonly {}: {kind}{absent}", Spelling::Camel.spell(row.name));
    }
    module.push_str("}\n");
}

/// The documentation of a member. Names in it are as the language spells them.
fn comment(module: &mut String, doc: &str, more: &str) {
    let mut text = spelled(&lines(doc).collect::<Vec<_>>().join(" "));
    if !more.is_empty() {
        text = format!("{text} {more}");
    }
    if text.len() + 9 <= WIDTH {
        let _ = writeln!(module, "  /** {text} */");
        return;
    }
    module.push_str("  /**\n");
    let mut line = "   *".to_owned();
    for word in text.split(' ') {
        if line.len() + 1 + word.len() > WIDTH {
            let _ = writeln!(module, "{line}");
            line = "   *".to_owned();
        }
        line.push(' ');
        line.push_str(word);
    }
    let _ = writeln!(module, "{line}\n   */");
}

/// Code between backticks, where it names settings and statistics, in JavaScript's spelling.
pub(crate) fn spelled(text: &str) -> String {
    let names: Vec<&str> = SETTINGS.iter().map(|row| row.name).collect();
    let statistics = STATISTICS.iter().chain(PARTITION_STATISTICS).map(|row| row.name);
    let names: Vec<&str> = names.into_iter().chain(statistics).collect();
    let parts = text.split('`').enumerate().map(|(i, part)| {
        let name = part.split(['=', ' ']).next().unwrap_or_default();
        if i % 2 == 1 && names.contains(&name) {
            part.replacen(name, &Spelling::Camel.spell(name), 1)
        } else {
            part.to_owned()
        }
    });
    parts.collect::<Vec<_>>().join("`")
}
