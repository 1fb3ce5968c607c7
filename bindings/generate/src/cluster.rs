//! Generates Python, TypeScript and C wrappers for the embedded cluster's control commands.

use std::fmt::Write as _;

use cursus_consumer::settings::Spelling;
use cursus_embedded::control_port::{Answer, Argument, Command, Kind, TABLE};

use crate::NOTICE;

/// The commands that get no generated wrapper in any language, because their arguments or results need bytes or custom
/// types.
const SKIPPED: &[&str] =
    &["commands", "options", "brokers", "produce", "append_aborted", "group", "subscription_group", "requests", "send"];

/// Returns the commands to generate wrappers for, leaving out the `hand_written` ones, which the target language
/// implements itself.
fn commands(hand_written: &[&str]) -> impl Iterator<Item = &'static Command> {
    TABLE.iter().filter(|command| !SKIPPED.contains(&command.name) && !hand_written.contains(&command.name))
}

/// Generates the Python class. Commands that wait for a condition are left out, because Python's `wait_for` method
/// replaces them.
pub(crate) fn python() -> String {
    let mut module = format!("\"\"\"The embedded cluster's commands. {NOTICE}\"\"\"\n\n");
    module.push_str("from os import PathLike\n\nfrom cursus_consumer._native import EmbeddedCluster\n\n\n");
    module.push_str("class ClusterCommands(EmbeddedCluster):\n");
    module.push_str("    \"\"\"Methods for the cluster's control commands.\"\"\"\n\n    __slots__ = ()\n");
    for command in commands(&["hold", "release", "is_held", "stop"]).filter(|command| !command.waits()) {
        method(&mut module, command);
    }
    module
}

fn method(module: &mut String, Command { name, arguments, about, answer, .. }: &Command) {
    let mut signature = vec!["self".to_owned()];
    let mut call = vec![format!("\"{name}\"")];
    for (i, argument) in arguments.iter().enumerate() {
        let is_optional = arguments[i..].iter().all(Argument::is_optional);
        signature.push(parameter(argument, is_optional));
        call.push(format!("{0}={0}", argument.name));
    }
    let signature = signature.join(", ");
    let call = format!("self._call({})", call.join(", "));

    let (kind, body) = match answer {
        Answer::Nothing => ("None", call),
        Answer::Truth => ("bool", format!("result: bool = {call}\n        return result")),
        Answer::Number | Answer::Offset => ("int", format!("result: int = {call}\n        return result")),
        Answer::Offsets => (
            "dict[int, int]",
            format!(
                "result: dict[str, int] = {call}\n        \
                 return {{int(partition): offset for partition, offset in result.items()}}"
            ),
        ),
        Answer::Other => unreachable!("no Python type for the result of {name}: write the method by hand"),
    };
    let _ = write!(module, "\n    def {name}({signature}) -> {kind}:\n");
    let about = match about.split_once(". ") {
        Some((summary, rest)) => format!("{summary}.\n\n        {rest}\n        "),
        None => (*about).to_owned(),
    };
    let _ = write!(module, "        \"\"\"{about}\"\"\"\n        {body}\n");
}

fn parameter(argument: &Argument, is_optional: bool) -> String {
    let name = argument.name;
    let kind = match argument.kind {
        Kind::Number | Kind::Large | Kind::Millis => "int",
        Kind::Text => "str",
        Kind::Folder => "str | PathLike[str]",
        Kind::Records => unreachable!("records are given as bytes: write the method by hand"),
    };
    match argument.default() {
        _ if !is_optional => format!("{name}: {kind}"),
        Some(number) => format!("{name}: {kind} = {number}"),
        None => format!("{name}: {kind} | None = None"),
    }
}

/// Generates the TypeScript class.
pub(crate) fn node() -> String {
    let mut module = format!("/**\n * The embedded cluster's commands. {NOTICE}\n *\n * @module\n */\n\n");
    module.push_str("import { withJson } from '../base/json.js'\n\n");
    module.push_str("/** Methods for the cluster's control commands. */\nexport abstract class ClusterCommands {\n");
    module.push_str(
        "  /** @internal */\n  abstract _call(command: string, args: Record<string, unknown>): Promise<unknown>\n",
    );
    for command in commands(&["hold", "release", "is_held", "wait_held"]) {
        method_in_node(&mut module, command);
    }
    module.push_str("}\n\nfunction offsets(result: unknown): Map<number, bigint> {\n");
    module.push_str("  const entries = Object.entries(result as Record<string, number>)\n");
    module.push_str(
        "  return withJson(new Map(entries.map(([partition, offset]) => [Number(partition), BigInt(offset)])))\n}\n",
    );
    module
}

fn method_in_node(module: &mut String, Command { name, arguments, about, answer, .. }: &Command) {
    let mut signature = Vec::new();
    let mut passed = Vec::new();
    for (i, argument) in arguments.iter().enumerate() {
        let parameter = Spelling::Camel.spell(argument.name);
        let kind = match argument.kind {
            Kind::Number | Kind::Millis => "number",
            Kind::Large => "number | bigint",
            Kind::Text | Kind::Folder => "string",
            Kind::Records => unreachable!("records are given as bytes: write the method by hand"),
        };
        let is_optional = arguments[i..].iter().all(Argument::is_optional);
        signature.push(match argument.default() {
            _ if !is_optional => format!("{parameter}: {kind}"),
            Some(number) => format!("{parameter} = {number}"),
            None => format!("{parameter}?: {kind}"),
        });
        passed.push(if parameter == argument.name {
            parameter.into_owned()
        } else {
            format!("{}: {parameter}", argument.name)
        });
    }

    let passed = if passed.is_empty() { "{}".to_owned() } else { format!("{{ {} }}", passed.join(", ")) };
    let call = format!("this._call('{name}', {passed})");
    let (return_type, body) = match answer {
        Answer::Nothing => ("void", format!("await {call}")),
        Answer::Truth => ("boolean", format!("return (await {call}) as boolean")),
        Answer::Number => ("number", format!("return (await {call}) as number")),
        Answer::Offset => ("bigint", format!("return BigInt((await {call}) as number)")),
        Answer::Offsets => ("Map<number, bigint>", format!("return offsets(await {call})")),
        Answer::Other => unreachable!("no TypeScript type for the result of {name}: write the method by hand"),
    };

    let method = Spelling::Camel.spell(name);
    let about = crate::node::to_camel_case(about);
    let signature = signature.join(", ");
    let _ = write!(module, "\n  /** {about} */\n  async {method}({signature}): Promise<{return_type}> {{\n");
    let _ = write!(module, "    {body}\n  }}\n");
}

/// Generates the Rust source of the C functions. Commands without a function of their own are available through
/// `cursus_embedded_call`.
pub(crate) fn c() -> String {
    let mut module =
        format!("//! The embedded cluster's commands. {NOTICE}\n\nuse cursus_c_pointers::{{Out, Text}};\n\n");
    module.push_str(
        "use crate::cluster::{arguments, cursus_embedded_t, execute, query};\nuse crate::errors::cursus_embedded_error_t;\n",
    );
    for Command { name, arguments, about, answer, .. } in commands(&["end_offsets", "committed", "stop"]) {
        let mut signature = vec!["cluster: Option<&cursus_embedded_t>".to_owned()];
        let mut passed = Vec::new();
        let mut docs = vec![(*about).to_owned()];
        for argument in *arguments {
            let kind = match argument.kind {
                Kind::Number => "u32",
                Kind::Large | Kind::Millis => "u64",
                Kind::Text | Kind::Folder => "Text<'_>",
                Kind::Records => unreachable!("records are given as bytes: write the function by hand"),
            };
            signature.push(format!("{}: {kind}", argument.name));
            passed.push(argument.name);
            if argument.is_optional() && argument.default().is_none() {
                let left_out = if argument.kind == Kind::Text { "NULL" } else { "`CURSUS_EMBEDDED_ALL`" };
                docs.push(format!("`{}` may be {left_out}: {}.", argument.name, argument.otherwise));
            }
        }

        let (call, out) = match answer {
            Answer::Nothing => ("execute", None),
            Answer::Truth => ("query", Some("bool")),
            Answer::Number => ("query", Some("u32")),
            Answer::Offset => ("query", Some("u64")),
            _ => unreachable!("no C type for the result of {name}: write the function by hand"),
        };
        if let Some(kind) = out {
            signature.push(format!("answer: Out<'_, {kind}>"));
        }
        let out = if out.is_some() { ", answer" } else { "" };

        let docs: Vec<_> = docs.iter().flat_map(|doc| ["", doc]).skip(1).collect();
        let body = format!("{call}(cluster, \"{name}\", arguments![{}]{out})", passed.join(", "));
        let arguments: Vec<_> = signature.iter().map(String::as_str).collect();
        let returns = "Option<Box<cursus_embedded_error_t>>";
        crate::c::function(&mut module, &docs, &format!("cursus_embedded_{name}"), &arguments, returns, &body);
    }
    module
}
