//! Generates a record's optional fields as a Python dataclass, a TypeScript interface, C accessors and a C++ struct.

use std::fmt::Write as _;

use cursus_bindings_common::details::{FIELDS, Field, Getter};
use cursus_consumer::settings::Spelling;

use crate::NOTICE;

const ABOUT: &str = "The optional fields of a record.";

/// The type of a record's optional field in each language.
struct Types {
    python: &'static str,
    typescript: &'static str,
    /// For the C library.
    rust: &'static str,
    cpp: &'static str,
}

fn types(getter: Getter) -> Types {
    let [python, typescript, rust, cpp] = match getter {
        Getter::Text(_) => ["str", "string", "cursus_bytes_t", "std::string_view"],
        Getter::Bytes(_) => ["bytes", "Buffer", "cursus_bytes_t", "std::string_view"],
        Getter::I16(_) => ["int", "number", "i16", "std::int16_t"],
        Getter::U32(_) => ["int", "number", "u32", "std::uint32_t"],
        Getter::I64(_) => ["int", "bigint", "i64", "std::int64_t"],
        Getter::U64(_) => ["int", "bigint", "u64", "std::uint64_t"],
    };
    Types { python, typescript, rust, cpp }
}

pub(crate) fn python() -> String {
    let mut module = format!(
        r#""""{ABOUT} {NOTICE}"""

from dataclasses import dataclass


@dataclass(frozen=True, kw_only=True)
class RecordDetails:
    """{ABOUT} A field is None if the broker did not send it."""

"#
    );
    for Field { name, doc, getter, .. } in FIELDS {
        let kind = types(*getter).python;
        let _ = writeln!(module, "    {name}: {kind} | None = None\n    \"\"\"{doc}\"\"\"");
    }
    module
}

pub(crate) fn node() -> String {
    let mut module = format!(
        "/**\n * {ABOUT} {NOTICE}\n *\n * @module\n */\n\n\
         /** {ABOUT} A field is absent if the broker did not send it. */\nexport interface RecordDetails {{\n"
    );
    for Field { name, doc, getter, .. } in FIELDS {
        let kind = types(*getter).typescript;
        let _ = writeln!(module, "  /** {doc} */\n  readonly {}?: {kind}", Spelling::Camel.spell(name));
    }
    module + "}\n"
}

pub(crate) fn c() -> String {
    let mut module = format!(
        "//! {ABOUT} {NOTICE}\n\nuse cursus_c_pointers::{{Out, cursus_bytes_t}};\n\nuse crate::values::{{batch::detail, record::cursus_batch_t}};\n"
    );
    for Field { name, doc, getter, .. } in FIELDS {
        let kind = types(*getter).rust;
        let mut docs = vec![
            *doc,
            "",
            "Returns false, and leaves `value` unchanged, if record `i` does not exist or lacks this field.",
        ];
        if kind == "cursus_bytes_t" {
            docs.push("The bytes are not NUL-terminated, and are valid until the batch is freed.");
        }
        let arguments = ["batch: Option<&cursus_batch_t>", "i: usize", &format!("value: Out<'_, {kind}>")];
        let body = format!("detail(batch, i, value, |details| details.{name})");
        crate::c::function(&mut module, &docs, &format!("cursus_record_{name}"), &arguments, "bool", &body);
    }
    module
}

pub(crate) fn cpp() -> String {
    let mut members = String::new();
    let mut reads = String::new();
    let mut copies = String::new();
    let mut texts = String::new();
    for Field { name, doc, getter, .. } in FIELDS {
        let kind = types(*getter).cpp;
        let _ = writeln!(members, "  /** {doc} */\n  std::optional<{kind}> {name};");
        let _ = writeln!(reads, "    {name} = detail::optional_field(cursus_record_{name}, batch_.get(), i);");
        let _ = writeln!(copies, "    {name} = other.{name};");
        if kind == "std::string_view" {
            let _ = writeln!(texts, "        &{name},");
        }
    }
    format!(
        r#"// {ABOUT} {NOTICE}

#pragma once

#include "types.hpp"

namespace [[gnu::visibility("default")]] cursus {{

/**
 * {ABOUT} A field is empty if the broker did not send it.
 *
 * The views in the result of `details` are valid as long as that result or its record is. A copy has memory of its own,
 * so its views are valid as long as the copy is, and it keeps no fetch response in memory.
 */
struct record_details {{
{members}
  record_details() = default;
  /** @private */
  record_details(std::shared_ptr<const cursus_batch_t> source, std::size_t i) : batch_(std::move(source)) {{
{reads}  }}
  record_details(const record_details &other) {{ *this = other; }}
  record_details &operator=(const record_details &other) {{
{copies}    texts_ = other.batch_ ? copy_texts() : other.texts_;
    batch_ = nullptr;
    return *this;
  }}

private:
  std::shared_ptr<const std::string> copy_texts() {{
    return detail::copy_texts({{
{texts}    }});
  }}

  /** What the views refer to, unless this is a copy. */
  std::shared_ptr<const cursus_batch_t> batch_;
  /** What the views of a copy refer to. */
  std::shared_ptr<const std::string> texts_;
}};

}}  // namespace cursus
"#
    )
}
