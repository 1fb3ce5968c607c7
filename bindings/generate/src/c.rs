//! Generates the C library's error codes, setters and statistics accessors. The output matches `cargo fmt`.

use std::fmt::Write as _;

use cursus_consumer::error::ERRORS;
use cursus_consumer::settings::{Kind, SETTINGS, Setting};
use cursus_consumer::statistics::{Kind as StatisticKind, PARTITION_STATISTICS, STATISTICS, Statistic};

use crate::{NOTICE, lines, shown_default};

/// The `max_width` of rustfmt.toml.
const WIDTH: usize = 120;

/// Appends the Rust source of an `extern "C"` function and its doc comment to `module`.
pub(crate) fn function(module: &mut String, docs: &[&str], name: &str, arguments: &[&str], returns: &str, body: &str) {
    module.push('\n');
    for doc in docs {
        let _ = writeln!(module, "{}", format!("/// {doc}").trim_end());
    }
    let returns = if returns.is_empty() { String::new() } else { format!(" -> {returns}") };
    let head = format!("pub extern \"C\" fn {name}(");
    let one = format!("{head}{}){returns} {{", arguments.join(", "));
    let head =
        if one.len() <= WIDTH { one } else { format!("{head}\n    {},\n){returns} {{", arguments.join(",\n    ")) };
    let _ = writeln!(module, "#[unsafe(no_mangle)]\n{head}\n    {body}\n}}");
}

pub(crate) fn codes() -> String {
    let mut module = format!("//! Error codes. {NOTICE}\n\nuse cursus_consumer::ErrorKind;\n");
    module.push_str("\n/// An error code. Values are never reused, and later versions may add more.\n#[repr(C)]\n");
    module.push_str("#[derive(Clone, Copy, Debug, PartialEq, Eq)]\npub enum cursus_code_t {\n");
    module.push_str("    /// Success: the code of a NULL error.\n    CURSUS_OK = 0,\n");
    for row in ERRORS {
        for line in lines(row.doc) {
            let _ = writeln!(module, "    /// {line}");
        }
        let _ = writeln!(module, "    CURSUS_{} = {},", row.name, row.number);
    }
    module.push_str(
        "}\n\nimpl From<ErrorKind> for cursus_code_t {\n    fn from(kind: ErrorKind) -> Self {\n        match kind {\n",
    );
    for row in ERRORS {
        let _ = writeln!(module, "            ErrorKind::{:?} => Self::CURSUS_{},", row.kind, row.name);
    }
    module.push_str("            other => unreachable!(\"{other:?} has no C error code\"),\n        }\n    }\n}\n");
    module
}

pub(crate) fn setters() -> String {
    let mut module = format!("//! Typed setters for the settings. {NOTICE}\n\nuse cursus_c_pointers::Text;\n\n");
    module.push_str("use crate::values::settings::cursus_settings_t;\n");
    for row in SETTINGS {
        let argument = match row.kind {
            Kind::Text | Kind::Choice(_) | Kind::List | Kind::Path => "Text<'_>",
            Kind::Integer { .. } => "u64",
            Kind::Boolean => "bool",
            other => unreachable!("no C type for {}: {other:?}", row.name),
        };
        let accepted = accepted(row);
        let docs: Vec<_> = lines(row.doc).chain(["", &accepted]).collect();
        let name = format!("cursus_settings_set_{}", row.name);
        let arguments = ["settings: Option<&cursus_settings_t>", &format!("value: {argument}")];
        let body = format!("cursus_settings_t::set_deferred(settings, \"{}\", value);", row.name);
        function(&mut module, &docs, &name, &arguments, "", &body);
    }
    module
}

/// Describes a setting's valid values and its default.
fn accepted(row: &Setting) -> String {
    let values = match row.kind {
        Kind::Choice(choices) => format!("One of {}. ", choices.join(", ")),
        Kind::List => "A comma-separated list. ".to_owned(),
        Kind::Integer { min, max } => format!("From {min} to {max}. "),
        _ => String::new(),
    };
    match shown_default(row) {
        None => format!("{values}Required."),
        Some("") => format!("{values}Not set by default."),
        Some(default) => format!("{values}Default: {default}."),
    }
}

pub(crate) fn statistics() -> String {
    let mut module =
        format!("//! Typed accessors for the statistics. {NOTICE}\n\nuse cursus_c_pointers::{{Out, Text}};\n\n");
    module.push_str(
        "use crate::consumer::cursus_state_t;\nuse crate::monitoring::{cursus_histogram_t, cursus_partition_stats_t, cursus_stats_t};\n",
    );
    for (owner, rows) in [("stats", STATISTICS), ("partition_stats", PARTITION_STATISTICS)] {
        for row in rows {
            getter(&mut module, owner, row);
        }
    }
    module
}

/// Appends the accessor of one statistic.
fn getter(module: &mut String, owner: &str, row: &Statistic) {
    use StatisticKind::{Histogram, Integer, Number, Offset, Partitions, State, Text, Texts};
    const BORROWED: &str = "Valid until the statistics are freed.";
    const NULLABLE: &str = "Returns NULL if absent. Valid until the statistics are freed.";
    const OPTIONAL: &str = "Returns false, and leaves `value` unchanged, if absent.";
    const INDEXED: &str = "Returns entry `i`, or NULL if `i` is out of range. Valid until the statistics are freed.";

    let mut name = row.name;
    let or = |default: &str, call: String| format!("stats.map_or({default}, |stats| stats.{call})");
    let put = |method: &str| format!("value.put_some(stats.and_then(|stats| stats.{method}({name:?})))");
    let (note, argument, returns, body) = match (row.kind, row.optional) {
        (Text, false) => (Some(BORROWED), None, "Text<'_>", or("Text::NULL", format!("text({name:?})"))),
        (Text, true) => (Some(NULLABLE), None, "Text<'_>", or("Text::NULL", format!("text({name:?})"))),
        (Texts, false) => (Some(INDEXED), Some("i: usize"), "Text<'_>", or("Text::NULL", format!("nth({name:?}, i)"))),
        (Integer | Offset, false) => (None, None, "u64", or("0", format!("integer({name:?}).unwrap_or_default()"))),
        (Integer | Offset, true) => (Some(OPTIONAL), Some("value: Out<'_, u64>"), "bool", put("integer")),
        (Number, true) => (Some(OPTIONAL), Some("value: Out<'_, f64>"), "bool", put("number")),
        (Histogram, false) => {
            (Some(BORROWED), None, "Option<&cursus_histogram_t>", format!("stats?.histogram({name:?})"))
        }
        (State, false) => {
            let body = "stats.map_or(cursus_state_t::CURSUS_STATE_CLOSED, cursus_stats_t::state)";
            (None, None, "cursus_state_t", body.to_owned())
        }
        (Partitions, false) => {
            name = name.strip_suffix('s').expect("the name is a plural");
            (Some(INDEXED), Some("i: usize"), "Option<&cursus_partition_stats_t>", "stats?.partition(i)".to_owned())
        }
        other => unreachable!("no C type for {name}: {other:?}"),
    };

    let mut docs: Vec<_> = lines(row.doc).collect();
    if let Some(note) = note {
        docs.extend(["", note]);
    }
    let stats = format!("stats: Option<&cursus_{owner}_t>");
    let mut arguments = vec![stats.as_str()];
    if let Some(argument) = argument {
        arguments.push(argument);
    }
    function(module, &docs, &format!("cursus_{owner}_{name}"), &arguments, returns, &body);
}
