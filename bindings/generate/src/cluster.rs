//! The embedded cluster's commands as methods of the packages. In Python as `ruff format` would have them.

use std::fmt::Write as _;

use cursus_consumer::settings::Spelling;
use cursus_embedded::control_port::{Answer, Argument, Command, Kind, TABLE};

use crate::NOTICE;

/// What Python's cluster has in a shape of its own, by hand: records as bytes, holds as objects, classes for groups and
/// requests, what ends with `with`. Conditions in Python do all the waiting.
const BY_HAND: &[&str] = &[
    "commands",
    "options",
    "brokers",
    "produce",
    "append_aborted",
    "group",
    "subscription_group",
    "hold",
    "release",
    "is_held",
    "requests",
    "send",
    "stop",
];

pub(crate) fn python() -> String {
    let mut module = format!("\"\"\"The embedded cluster's commands. {NOTICE}\"\"\"\n\n");
    module.push_str("from os import PathLike\n\nfrom cursus_consumer._native import EmbeddedCluster\n\n\n");
    module.push_str("class ClusterCommands(EmbeddedCluster):\n");
    module.push_str("    \"\"\"The commands that the cluster's control port has too.\"\"\"\n\n    __slots__ = ()\n");
    for command in TABLE.iter().filter(|command| !command.waits() && !BY_HAND.contains(&command.name)) {
        method(&mut module, command);
    }
    module
}

fn method(module: &mut String, Command { name, arguments, about, answer, .. }: &Command) {
    let mut signature = vec!["self".to_owned()];
    let mut call = vec![format!("\"{name}\"")];
    for (i, argument) in arguments.iter().enumerate() {
        signature.push(parameter(argument, arguments[i..].iter().all(Argument::is_optional)));
        call.push(format!("{0}={0}", argument.name));
    }
    let (signature, call) = (signature.join(", "), format!("self._call({})", call.join(", ")));
    let (kind, body) = match answer {
        Answer::Nothing => ("None", call),
        Answer::Truth => ("bool", format!("answer: bool = {call}\n        return answer")),
        Answer::Number | Answer::Offset => ("int", format!("answer: int = {call}\n        return answer")),
        Answer::Offsets => (
            "dict[int, int]",
            format!(
                "answer: dict[str, int] = {call}\n        \
                 return {{int(partition): offset for partition, offset in answer.items()}}"
            ),
        ),
        Answer::Other => unreachable!("{name} answers what Python has no type for: write it by hand"),
    };
    let _ = write!(module, "\n    def {name}({signature}) -> {kind}:\n");
    let about = match about.split_once(". ") {
        Some((summary, rest)) => format!("{summary}.\n\n        {rest}\n        "),
        None => (*about).to_owned(),
    };
    let _ = write!(module, "        \"\"\"{about}\"\"\"\n        {body}\n");
}

fn parameter(argument: &Argument, may_be_left_out: bool) -> String {
    let name = argument.name;
    let kind = match argument.kind {
        Kind::Number | Kind::Large | Kind::Millis => "int",
        Kind::Text => "str",
        Kind::Folder => "str | PathLike[str]",
        Kind::Records => unreachable!("records are given as bytes: write the method by hand"),
    };
    match argument.default() {
        _ if !may_be_left_out => format!("{name}: {kind}"),
        Some(number) => format!("{name}: {kind} = {number}"),
        None => format!("{name}: {kind} | None = None"),
    }
}

/// What JavaScript's cluster has in a shape of its own, by hand: records as bytes, holds as objects, types for groups and requests.
const BY_HAND_IN_NODE: &[&str] = &[
    "commands",
    "options",
    "brokers",
    "produce",
    "append_aborted",
    "group",
    "subscription_group",
    "hold",
    "release",
    "is_held",
    "wait_held",
    "requests",
    "send",
];

/// In TypeScript.
pub(crate) fn node() -> String {
    let mut module = format!("/**\n * The embedded cluster's commands. {NOTICE}\n *\n * @module\n */\n\n");
    module.push_str("import { withJson } from './json.js'\n\n");
    module.push_str(
        "/** The commands that the cluster's control port has too. */\nexport abstract class ClusterCommands {\n",
    );
    module.push_str(
        "  /** @internal */\n  abstract _call(command: string, given: Record<string, unknown>): Promise<unknown>\n",
    );
    for command in TABLE.iter().filter(|command| !BY_HAND_IN_NODE.contains(&command.name)) {
        method_in_node(&mut module, command);
    }
    module.push_str("}\n\nfunction offsets(answer: unknown): Map<number, bigint> {\n");
    module.push_str("  const entries = Object.entries(answer as Record<string, number>)\n");
    module.push_str(
        "  return withJson(new Map(entries.map(([partition, offset]) => [Number(partition), BigInt(offset)])))\n}\n",
    );
    module
}

fn method_in_node(module: &mut String, Command { name, arguments, about, answer, .. }: &Command) {
    let (mut signature, mut given) = (Vec::new(), Vec::new());
    for (i, argument) in arguments.iter().enumerate() {
        let parameter = Spelling::Camel.spell(argument.name);
        let kind = match argument.kind {
            Kind::Number | Kind::Millis => "number",
            Kind::Large => "number | bigint",
            Kind::Text | Kind::Folder => "string",
            Kind::Records => unreachable!("records are given as bytes: write the method by hand"),
        };
        let may_be_left_out = arguments[i..].iter().all(Argument::is_optional);
        signature.push(match argument.default() {
            _ if !may_be_left_out => format!("{parameter}: {kind}"),
            Some(number) => format!("{parameter} = {number}"),
            None => format!("{parameter}?: {kind}"),
        });
        given.push(if parameter == argument.name {
            parameter.into_owned()
        } else {
            format!("{}: {parameter}", argument.name)
        });
    }
    let given = if given.is_empty() { "{}".to_owned() } else { format!("{{ {} }}", given.join(", ")) };
    let (kind, call) = (Spelling::Camel.spell(name), format!("this._call('{name}', {given})"));
    let (answered, body) = match answer {
        Answer::Nothing => ("void", format!("await {call}")),
        Answer::Truth => ("boolean", format!("return (await {call}) as boolean")),
        Answer::Number => ("number", format!("return (await {call}) as number")),
        Answer::Offset => ("bigint", format!("return BigInt((await {call}) as number)")),
        Answer::Offsets => ("Map<number, bigint>", format!("return offsets(await {call})")),
        Answer::Other => unreachable!("{name} answers what TypeScript has no type for: write it by hand"),
    };
    let about = crate::node::spelled(about);
    let signature = signature.join(", ");
    let _ = write!(module, "\n  /** {about} */\n  async {kind}({signature}): Promise<{answered}> {{\n");
    let _ = write!(module, "    {body}\n  }}\n");
}

/// What C's cluster has in a shape of its own, by hand, or by `cursus_embedded_call` as JSON.
const BY_HAND_IN_C: &[&str] = &[
    "commands",
    "options",
    "brokers",
    "produce",
    "append_aborted",
    "end_offsets",
    "committed",
    "group",
    "subscription_group",
    "requests",
    "send",
    "stop",
];

/// As functions of the C library's crate.
pub(crate) fn c() -> String {
    let mut module =
        format!("//! The embedded cluster's commands. {NOTICE}\n\nuse cursus_c_pointers::{{Out, Text}};\n\n");
    module.push_str(
        "use crate::cluster::{ask, cursus_embedded_t, given, tell};\nuse crate::errors::cursus_embedded_error_t;\n",
    );
    for Command { name, arguments, about, answer, .. } in TABLE.iter().filter(|it| !BY_HAND_IN_C.contains(&it.name)) {
        let mut signature = vec!["cluster: Option<&cursus_embedded_t>".to_owned()];
        let mut given = Vec::new();
        let mut docs = vec![(*about).to_owned()];
        for argument in *arguments {
            let kind = match argument.kind {
                Kind::Number => "u32",
                Kind::Large | Kind::Millis => "u64",
                Kind::Text | Kind::Folder => "Text<'_>",
                Kind::Records => unreachable!("records are given as bytes: write the function by hand"),
            };
            signature.push(format!("{}: {kind}", argument.name));
            given.push(argument.name);
            if argument.is_optional() && argument.default().is_none() {
                let left_out = if argument.kind == Kind::Text { "NULL" } else { "`CURSUS_EMBEDDED_ALL`" };
                docs.push(format!("`{}` may be {left_out}: {}.", argument.name, argument.otherwise));
            }
        }
        let (call, out) = match answer {
            Answer::Nothing => ("tell", None),
            Answer::Truth => ("ask", Some("bool")),
            Answer::Number => ("ask", Some("u32")),
            Answer::Offset => ("ask", Some("u64")),
            _ => unreachable!("{name} answers what C has no type for: write it by hand"),
        };
        signature.extend(out.map(|kind| format!("answer: Out<'_, {kind}>")));
        let out = if out.is_some() { ", answer" } else { "" };
        let docs: Vec<_> = docs.iter().flat_map(|doc| ["", doc]).skip(1).collect();
        let body = format!("{call}(cluster, \"{name}\", given![{}]{out})", given.join(", "));
        let arguments: Vec<_> = signature.iter().map(String::as_str).collect();
        let returns = "Option<Box<cursus_embedded_error_t>>";
        crate::c::function(&mut module, &docs, &format!("cursus_embedded_{name}"), &arguments, returns, &body);
    }
    module
}
