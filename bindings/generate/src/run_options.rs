//! Generates the run options of every language, and their reference page. The output matches each language's formatter.

use std::fmt::Write as _;

use cursus_consumer::settings::{OptionKind, RUN_OPTIONS, RunOption, Spelling};

use crate::option_text::limits_and_default;
use crate::pages::{cell, page, with_separators};
use crate::{NOTICE, c, literals, node, paragraph, python, wrap};

/// The `ColumnLimit` of .clang-format.
const CPP_WIDTH: usize = 120;

pub(crate) fn python() -> String {
    let mut module = format!("\"\"\"Type hints for the run options. {NOTICE}\"\"\"\n\n");
    module.push_str("from collections.abc import Sequence\nfrom datetime import timedelta\nfrom typing import Literal, TypedDict\n\n\n");
    module.push_str("class RunOptions(TypedDict, total=False):\n");
    module.push_str("    \"\"\"The keyword arguments of `run` and `run_batches`. Times are in seconds.\n\n");
    module.push_str(
        "    An omitted option comes from the consumer's settings, or has its default.\n    None, where its type allows it, counts as omitted.\n",
    );
    module.push_str("    \"\"\"\n\n");
    for row in RUN_OPTIONS {
        let kind = match row.kind {
            OptionKind::Size | OptionKind::Count => "int".to_owned(),
            OptionKind::Number => "float".to_owned(),
            OptionKind::Duration => "float | timedelta".to_owned(),
            OptionKind::Boolean => "bool".to_owned(),
            OptionKind::Choice(choices) => format!("Literal[{}]", literals(choices, '"').join(", ")),
            OptionKind::Text | OptionKind::Topic => "str".to_owned(),
            OptionKind::Topics => "str | Sequence[str]".to_owned(),
            other => unreachable!("no Python type for {}: {other:?}", row.name),
        };
        let _ = writeln!(module, "    {}: {kind}{}", row.name, if row.is_nullable() { " | None" } else { "" });
        python::docstring(&mut module, row.doc, &limits_and_default(row));
    }
    module
}

pub(crate) fn node() -> String {
    let mut module = format!("/**\n * The run options. {NOTICE}\n *\n * @module\n */\n");
    for row in RUN_OPTIONS {
        if let OptionKind::Choice(choices) = row.kind {
            let _ = writeln!(module, "\n/**\n{} */", wrap(&paragraph(row.doc), " * ", node::WIDTH));
            let _ = writeln!(module, "export type {} = {}", pascal_case(row.name), literals(choices, '\'').join(" | "));
        }
    }
    let interfaces = [
        (
            "HandlerOptions",
            false,
            "The options of `run` and `runBatches` that the consumer's settings can also supply.",
        ),
        ("BatchHandlerOptions", true, "The further options of `runBatches` that the settings can also supply."),
    ];
    for (name, is_for_batches, about) in interfaces {
        let _ = writeln!(module, "\n/** {about} */\nexport interface {name} {{");
        for row in RUN_OPTIONS.iter().filter(|row| row.is_for_batches == is_for_batches) {
            let kind = match row.kind {
                OptionKind::Choice(_) => pascal_case(row.name),
                OptionKind::Topics => "string | readonly string[]".to_owned(),
                _ => type_of(row).to_owned(),
            };
            let unlimited = if row.kind == OptionKind::Count { "May be `Infinity`. " } else { "" };
            node::comment(&mut module, row.doc, &format!("{unlimited}{}", limits_and_default(row)));
            let _ = writeln!(module, "  readonly {}?: {kind} | undefined", row.argument_name(Spelling::Camel));
        }
        module.push_str("}\n");
    }
    module.push_str(
        "\n/** How to check the type of an option. @internal */\nexport interface OptionRule {\n  \
         readonly name: keyof HandlerOptions | keyof BatchHandlerOptions\n  \
         readonly kind: 'count' | 'duration' | 'number' | 'boolean' | 'string' | 'topics'\n  readonly min: number\n  \
         readonly choices?: readonly string[]\n  readonly isForBatches: boolean\n}\n\n\
         /** @internal */\nexport const RUN_OPTIONS: readonly OptionRule[] = [\n",
    );
    for row in RUN_OPTIONS {
        let (kind, choices) = match row.kind {
            OptionKind::Size | OptionKind::Count => ("count", String::new()),
            OptionKind::Duration => ("duration", String::new()),
            OptionKind::Choice(choices) => ("string", format!(", choices: [{}]", literals(choices, '\'').join(", "))),
            OptionKind::Topics => ("topics", String::new()),
            _ => (type_of(row), String::new()),
        };
        let name = row.argument_name(Spelling::Camel);
        let min = u8::from(row.is_positive);
        let batches = row.is_for_batches;
        let _ =
            writeln!(module, "  {{ name: '{name}', kind: '{kind}', min: {min}{choices}, isForBatches: {batches} }},");
    }
    module + "]\n"
}

/// Returns JavaScript's `typeof` of an option's values.
fn type_of(row: &RunOption) -> &'static str {
    match row.kind {
        OptionKind::Size | OptionKind::Count | OptionKind::Number | OptionKind::Duration => "number",
        OptionKind::Boolean => "boolean",
        OptionKind::Choice(_) | OptionKind::Text | OptionKind::Topic => "string",
        other => unreachable!("no TypeScript type for {}: {other:?}", row.name),
    }
}

fn pascal_case(name: &str) -> String {
    Spelling::Camel.spell(&format!("_{name}")).into_owned()
}

pub(crate) fn c() -> String {
    let mut module = format!("//! Setters for the run options. {NOTICE}\n\nuse cursus_c_pointers::Text;\n\n");
    module.push_str("use crate::handlers::run_options::{cursus_run_options_t, set, set_milliseconds, set_text};\n");
    for row in RUN_OPTIONS {
        let (argument, setter, note) = match row.kind {
            OptionKind::Size => ("usize", "set", ""),
            OptionKind::Count => ("u32", "set", ""),
            OptionKind::Number => ("f64", "set", ""),
            OptionKind::Duration => ("i64", "set_milliseconds", "`CURSUS_WAIT_FOREVER` means no limit. "),
            OptionKind::Boolean => ("bool", "set", ""),
            OptionKind::Choice(_) | OptionKind::Text | OptionKind::Topic | OptionKind::Topics => {
                ("Text<'_>", "set_text", "NULL selects the default. ")
            }
            other => unreachable!("no C type for {}: {other:?}", row.name),
        };
        let more = wrap(&format!("{note}{}", limits_and_default(row)), "", 116);
        let docs: Vec<_> = crate::lines(row.doc).chain([""]).chain(more.lines()).collect();
        let arguments = ["options: Option<&cursus_run_options_t>", &format!("value: {argument}")];
        let body = format!("{setter}(options, \"{}\", value);", row.name);
        c::function(&mut module, &docs, &c_setter(row), &arguments, "", &body);
    }
    module
}

fn c_setter(row: &RunOption) -> String {
    format!("cursus_run_options_set_{}", row.name_with_unit)
}

/// The limits of a batch, which only C and C++ keep among the run options. They follow `max_pending`.
const CPP_BATCHING: &str = "  /** The maximum number of records in a batch. Only for batch handlers. */
  std::optional<std::size_t> max_records{};
  /** How long a batch waits to fill after its first record. Only for batch handlers. */
  std::optional<timeout> max_wait{};
";

/// The classification of exceptions, which only C++ has. Its position is after `max_calls_per_second`.
const CPP_PREDICATES: &str = "  /**
   * Returns true for an exception of the handler or the failure callback to treat like `unavailable_error`. To match
   * types, use `is_any_of`. It runs on several threads at once, and is not asked about an `unavailable_error`, a
   * `permanent_error` or a `retry_after_error`. If it throws, the run is aborted and that exception is rethrown.
   * If an exception is not classified, this also sees its nested causes, up to the first one that is. A throw on a
   * nested cause counts as no match.
   *
   * With a dead-letter topic or a failure callback, an unclassified `std::system_error` of the network or of a full
   * disk is an outage without this option, also if it is nested. See `cursus_call_fail_with_errno`.
   */
  mutable detail::predicate unavailable_on{};
  /** Like `unavailable_on`, which is asked first, for exceptions to treat like `permanent_error`. */
  mutable detail::predicate permanent_on{};
";

const CPP_CHECKPOINTS_AND_STOP: &str = "  /**
   * Makes the writes of `run_batches` exactly once: see `cursus_run_options_set_load_checkpoint`. It returns a
   * partition's stored checkpoint, the digits of a plain offset, or nothing to start at the oldest record. It runs on the
   * handler's threads, and its exceptions are classified and retried like the handler's.
   */
  std::function<std::optional<std::string>(const topic_partition &)> load_checkpoint{};
  /**
   * A stop request on this token, such as that of a `std::jthread`, calls `consumer::stop` with its default timeout. The
   * run then finishes its calls, commits and returns, and the consumer is closed.
   */
  std::stop_token stop_token{};
";

pub(crate) fn cpp() -> String {
    let mut enums = String::new();
    let mut fields = String::new();
    let mut setters = String::new();
    for row in RUN_OPTIONS {
        let name = row.name;
        let kind = cpp_type(row);
        if let OptionKind::Choice(choices) = row.kind {
            enums.push_str(&cpp_comment(&paragraph(row.doc), ""));
            let _ = writeln!(enums, "enum class {name} {{ {} }};\n", choices.join(", "));
        }
        fields.push_str(&cpp_comment(&format!("{} {}", paragraph(row.doc), limits_and_default(row)), "  "));
        let _ = writeln!(fields, "  std::optional<{kind}> {name}{{}};");
        if name == "max_pending" {
            fields.push_str(CPP_BATCHING);
        } else if name == "max_calls_per_second" {
            fields.push_str(CPP_PREDICATES);
        } else if name == "assume_outage_for" {
            fields.push_str(CPP_CHECKPOINTS_AND_STOP);
        }
        setters.push_str(&cpp_setter(row));
    }
    format!(
        "// The run options. Part of cursus_consumer.hpp.
// {NOTICE}

#pragma once

#include <cstddef>
#include <cstdint>
#include <exception>
#include <functional>
#include <optional>
#include <stop_token>
#include <string>

#include \"types.hpp\"

namespace [[gnu::visibility(\"default\")]] cursus {{

{enums}/** The options of `consumer::run` and `runner`. An empty field comes from the settings, or has its default. */
struct run_options {{
{fields}}};

namespace detail {{

inline auto to_c(const run_options &source) {{
  unique<cursus_run_options_t, cursus_run_options_free> owner(cursus_run_options_new());
  auto *options = owner.get();
{setters}  if (source.max_records) cursus_run_options_set_max_records(options, *source.max_records);
  if (source.max_wait) cursus_run_options_set_max_wait_ms(options, source.max_wait->milliseconds());
  return owner;
}}

}}  // namespace detail

}}  // namespace cursus
"
    )
}

fn cpp_type(row: &RunOption) -> String {
    match row.kind {
        OptionKind::Size => "std::size_t".to_owned(),
        OptionKind::Count => "std::uint32_t".to_owned(),
        OptionKind::Number => "double".to_owned(),
        OptionKind::Duration => "timeout".to_owned(),
        OptionKind::Boolean => "bool".to_owned(),
        OptionKind::Choice(_) => format!("cursus::{}", row.name),
        OptionKind::Text | OptionKind::Topic | OptionKind::Topics => "std::string".to_owned(),
        other => unreachable!("no C++ type for {}: {other:?}", row.name),
    }
}

/// Returns the statements that pass one field of `source` to its C setter, if it has a value.
fn cpp_setter(row: &RunOption) -> String {
    let field = format!("source.{}", row.name);
    let setter = c_setter(row);
    let argument = match row.kind {
        OptionKind::Choice(choices) => {
            let set = |choice| {
                cpp_if(&format!("{field} == {}::{choice}", cpp_type(row)), &format!("{setter}(options, \"{choice}\");"))
            };
            return choices.iter().map(set).collect();
        }
        OptionKind::Duration => format!("{field}->milliseconds()"),
        OptionKind::Text | OptionKind::Topic | OptionKind::Topics => format!("{field}->c_str()"),
        _ => format!("*{field}"),
    };
    cpp_if(&field, &format!("{setter}(options, {argument});"))
}

fn cpp_if(condition: &str, statement: &str) -> String {
    let one = format!("  if ({condition}) {statement}");
    if one.len() <= CPP_WIDTH { one + "\n" } else { format!("  if ({condition}) {{\n    {statement}\n  }}\n") }
}

fn cpp_comment(text: &str, indent: &str) -> String {
    let one = format!("{indent}/** {text} */");
    if one.len() <= CPP_WIDTH {
        return one + "\n";
    }
    format!("{indent}/**\n{}{indent} */\n", wrap(text, &format!("{indent} * "), CPP_WIDTH))
}

/// Generates the part of the C++ runner of the shared cases that sets a field by name. The other runners need no list.
pub(crate) fn cpp_cases() -> String {
    let mut branches = String::new();
    for row in RUN_OPTIONS {
        let name = row.name;
        let kind = cpp_type(row);
        let is_named = format!("name == \"{}\"", row.name_with_unit);
        let mut branch = |condition: &str, value: &str| {
            let _ = write!(branches, "if ({condition}) {{\n    options.{name} = {value};\n  }} else ");
        };
        match row.kind {
            OptionKind::Choice(choices) => {
                for choice in choices {
                    branch(&format!("{is_named} && value == \"{choice}\""), &format!("{kind}::{choice}"));
                }
            }
            OptionKind::Duration => branch(&is_named, "std::chrono::milliseconds(value.get<std::int64_t>())"),
            _ => branch(&is_named, &format!("value.get<{kind}>()")),
        }
    }
    format!(
        "// Sets a run option from the `options` of a `run` step.
// {NOTICE}

#pragma once

#include \"cases.hpp\"

inline void set_option(cursus::run_options &options, const std::string &name, const json &value) {{
  {branches}{{
    throw mismatch(\"there is no run option \" + name + \" with the value \" + value.dump());
  }}
}}
"
    )
}

pub(crate) fn reference() -> String {
    let mut page = page(
        "Run options",
        "These are the options of `run` and `run_batches`. [Handlers](handlers.md) has examples.\n\n\
         | Language | Example |\n| --- | --- |\n\
         | Python | `handler_timeout=30`, in seconds or as a `timedelta` |\n\
         | Node | `handlerTimeoutMs: 30_000` |\n\
         | Rust | `RunOptions::default().handler_timeout(Duration::from_secs(30))` |\n\
         | C | `cursus_run_options_set_handler_timeout_ms(options, 30000)` |\n\
         | C++ | `options.handler_timeout = 30s` |",
    );
    page.push_str("\n## Options\n\n| Option | Values | Default | Description |\n| --- | --- | --- | --- |\n");
    for row in RUN_OPTIONS {
        let min = u8::from(row.is_positive);
        let positive = if row.is_positive { "positive " } else { "" };
        let values = match row.kind {
            OptionKind::Size | OptionKind::Count => {
                row.max.map_or(format!("{min} or more"), |max| format!("{min} to {}", with_separators(max)))
            }
            OptionKind::Number => row.max.map_or(format!("{positive}number"), |max| format!("0 to {max}")),
            OptionKind::Duration => format!("{positive}duration"),
            OptionKind::Boolean => "true or false".to_owned(),
            OptionKind::Choice(choices) => literals(choices, '`').join(", "),
            OptionKind::Text => "string".to_owned(),
            OptionKind::Topic => "topic name".to_owned(),
            OptionKind::Topics => "topic names".to_owned(),
            other => unreachable!("no description for the type of {}: {other:?}", row.name),
        };
        let _ = writeln!(page, "| `{}` | {values} | {} | {} |", row.name, row.default, cell(&paragraph(row.doc)));
    }
    page.push_str(
        "\n## Options that are not settings\n\n\
         | Option | In Node | Description |\n| --- | --- | --- |\n\
         | `on_failure` | `onFailure` | A [function that receives](failures.md#the-failure-callback) a record or batch \
         after its last failed attempt |\n\
         | `unavailable_on`, `permanent_on` | `unavailableOn`, `permanentOn` | They \
         [classify errors](failures.md#classifying-errors) as an outage to wait for, or as a bad record |\n\
         | `max_records` | `maxRecords` | The largest batch of `run_batches`. The default is `max_poll_records` |\n\
         | `max_wait` | `maxWaitMs` | How long `run_batches` waits for a batch to fill. The default is 0 |\n\
         | `load_checkpoint` | `loadCheckpoint` | Makes `run_batches` continue at the [checkpoints](sinks.md#checkpoints) that \
         its destination stores |\n\
         | `processes`, `initializer`, `max_calls_per_process` | | Only in Python's `Consumer`: the number of \
         [worker processes](processes.md), a function that each calls first, and the calls after which one is replaced |\n\n\
         In C and C++, `on_failure` is a separate argument. C has no `unavailable_on` or `permanent_on`. \
         Rust sets the functions on the `Handler`, and the batch limits with `Batching::new`.\n\n\
         ## Settings and environment variables\n\n\
         Each option in the first table is also a setting of the consumer, which its runs use \
         [unless they pass the option](operations.md#configuration). Its variable is \
         `CURSUS_CONSUMER_` and the setting in upper case. Node's settings are in camelCase.\n\n\
         Durations are whole milliseconds. Only these options have other names as settings. The setting `retry_backoff_ms` applies \
         to requests to the brokers.\n\n\
         | Option | Setting, and key in a settings file | Environment variable |\n| --- | --- | --- |\n",
    );
    for row in RUN_OPTIONS.iter().filter(|row| row.name != row.setting_name) {
        let name = row.name;
        let setting = row.setting_name;
        let _ = writeln!(page, "| `{name}` | `{setting}` | `CURSUS_CONSUMER_{}` |", setting.to_uppercase());
    }
    page
}
