//! Generates the C headers from the signatures and documentation of the C libraries' functions.

use std::fmt::Write as _;
use std::ops::Range;
use std::path::Path;

use cbindgen::{Builder, Config, DocumentationStyle, ExportConfig, Language, Style};

pub(crate) fn consumer(root: &Path) -> String {
    let about = "A consumer for the Cursus message broker, with consumer groups or manual partition assignment.";
    // The header declares the items of these source files in this order.
    let files = [
        "version",
        "values/settings",
        "generated/setters",
        "consumer/lifecycle",
        "values/record",
        "values/batch",
        "generated/details",
        "values/dead_letter",
        "dispatch/commit_callbacks",
        "consumer/commit",
        "consumer/assignment",
        "consumer/queries",
        "consumer/group",
        "dispatch/rebalance_callbacks",
        "consumer/callbacks",
        "dispatch/shared",
        "consumer/iteration",
        "handlers/run_options",
        "generated/run_options",
        "handlers/run",
        "handlers/call",
        "handlers/cancellation",
        "handlers/checkpoints",
        "handlers/testing",
        "handlers/outputs",
        "dispatch/logging",
        "values/partitions",
        "values/errors",
        "generated/codes",
        "monitoring/statistics",
        "generated/statistics",
        "monitoring/histogram",
        "monitoring/health",
        "monitoring/metrics",
        "monitoring/server",
    ];
    header(root, "consumer", &files, about)
}

pub(crate) fn embedded(root: &Path) -> String {
    let about = "An in-process Cursus cluster and a transactional writer, for tests.";
    header(root, "embedded", &["cluster", "commands", "writer", "errors"], about)
}

const VERSION_PARTS: [(&str, &str); 3] = [
    ("MAJOR", env!("CARGO_PKG_VERSION_MAJOR")),
    ("MINOR", env!("CARGO_PKG_VERSION_MINOR")),
    ("PATCH", env!("CARGO_PKG_VERSION_PATCH")),
];

/// Defines the macro that [`mark_results`] uses. Each directive has one line, because FFIs strip them line by line.
const NODISCARD: &str = "

/** Makes the compiler warn if a function's result is ignored. */
#if defined(__cplusplus) ? __cplusplus >= 201703L : __STDC_VERSION__ > 201710L
#define CURSUS_NODISCARD [[nodiscard]]
#else
#define CURSUS_NODISCARD
#endif";

fn header(root: &Path, library: &str, files: &[&str], about: &str) -> String {
    let name = if library == "consumer" { "CURSUS_VERSION" } else { "CURSUS_EMBEDDED_VERSION" };
    let mut version = format!("\n/** The version of this header. */\n#define {name} \"{}\"", env!("CARGO_PKG_VERSION"));
    for (part, number) in VERSION_PARTS {
        let doc = format!("The {} version of this header, as a number for `#if`.", part.to_lowercase());
        let _ = write!(version, "\n/** {doc} */\n#define {name}_{part} {number}");
    }
    let config = Config {
        language: Language::C,
        cpp_compat: true,
        pragma_once: true,
        usize_is_size_t: true,
        style: Style::Type,
        documentation_style: DocumentationStyle::Doxy,
        no_includes: true,
        sys_includes: ["stdbool.h", "stddef.h", "stdint.h"].map(str::to_owned).to_vec(),
        header: Some(format!(
            "/* {about}\n *\n * Generated from bindings/c/{library}/src by `make generate`. Do not edit. */"
        )),
        after_includes: Some(version + NODISCARD),
        // The header shows the wrapper of an array's length as a plain `size_t`.
        export: ExportConfig {
            exclude: vec!["Count".to_owned()],
            rename: [("Count".to_owned(), "size_t".to_owned())].into(),
            ..ExportConfig::default()
        },
        ..Config::default()
    };

    let all = root.join("bindings/c");
    let mut builder = Builder::new().with_config(config).with_src(all.join("pointers/src/lib.rs"));
    for file in files {
        builder = builder.with_src(all.join(format!("{library}/src/{file}.rs")));
    }

    let bindings = builder.generate().unwrap_or_else(|error| panic!("cannot generate the {library} header: {error}"));
    let mut text = Vec::new();
    bindings.write(&mut text);
    to_idiomatic_c(String::from_utf8(text).expect("cbindgen writes UTF-8"))
}

/// The pointer wrappers of `cursus-c-pointers`, which the header shows as plain pointers.
const POINTERS: [&str; 5] = ["Address", "Out", "Array", "Text", "UserData"];

/// Types with interior mutability. Rust takes them by shared reference, but `const` would mislead C callers.
const SHARED: [&str; 9] = [
    "cursus_consumer_t",
    "cursus_settings_t",
    "cursus_iteration_t",
    "cursus_run_options_t",
    "cursus_run_t",
    "cursus_call_t",
    "cursus_output_t",
    "cursus_embedded_t",
    "cursus_embedded_writer_t",
];

/// Rewrites cbindgen's output as idiomatic C.
fn to_idiomatic_c(mut header: String) -> String {
    // Remove `typedef size_t *Out_usize;` and its comment, and turn `Out_usize count` into `size_t *count`.
    while let Some(Typedef { range, name, pointer }) = typedef(&header) {
        header.replace_range(range, "");
        header = inline_typedef(&header, &name, &pointer);
    }
    // For an array of pointers, inlining the typedefs yields `const const T **`. Move the `const` to the pointer.
    let header = header.replace("const const char **", "const char *const *");
    let header = header.replace("const const cursus_consumer_t **", "cursus_consumer_t *const *");
    // Put the -1 of `CURSUS_WAIT_FOREVER` in parentheses, so that it cannot parse as a subtraction.
    let mut header = header.replace("_FOREVER -1", "_FOREVER (-1)");
    for name in SHARED {
        header = header.replace(&format!("const {name} *"), &format!("{name} *"));
    }
    mark_results(&rewrite_comments(&header))
}

/// Puts `CURSUS_NODISCARD` on a line of its own above each function whose result must be used.
fn mark_results(header: &str) -> String {
    let mut all = String::new();
    for line in header.lines() {
        if must_use_result(line) {
            all.push_str("CURSUS_NODISCARD\n");
        }
        all.push_str(line);
        all.push('\n');
    }
    all
}

/// Whether a line declares a function whose result it is a mistake to ignore.
fn must_use_result(line: &str) -> bool {
    // The caller must free a returned error or other object, unless it is borrowed and therefore `const`.
    let returns_owned = line.starts_with("cursus_") && line.contains("_t *cursus_");
    // An output belongs to its call, and is complete without its setters.
    let returns_output = line.starts_with("cursus_output_t *");
    // If a handler ignores the result of these functions and then returns true, the run commits the failed record.
    let fails_call = line.starts_with("bool cursus_call_fail") || line.starts_with("bool cursus_call_retry_after");
    (returns_owned && !returns_output) || fails_call
}

/// The maximum width of a comment line.
const WIDTH: usize = 100;

/// Rewraps the header's comments to [`WIDTH`], and puts short ones on a single line.
fn rewrite_comments(header: &str) -> String {
    let mut all = String::new();
    let mut lines = header.lines();
    while let Some(line) = lines.next() {
        let Some(indent) = line.strip_suffix("/**") else {
            all.push_str(line);
            all.push('\n');
            continue;
        };

        let doc = lines
            .by_ref()
            .map(str::trim)
            .take_while(|line| *line != "*/")
            .map(|line| line.trim_start_matches('*').trim());
        let paragraphs: Vec<_> =
            doc.collect::<Vec<_>>().split(|line| line.is_empty()).map(|lines| lines.join(" ")).collect();

        let one = format!("{indent}/** {} */", paragraphs[0]);
        if paragraphs.len() == 1 && one.len() <= WIDTH {
            all.push_str(&one);
            all.push('\n');
            continue;
        }

        let _ = writeln!(all, "{indent}/**");
        for (i, paragraph) in paragraphs.iter().enumerate() {
            if i > 0 {
                let _ = writeln!(all, "{indent} *");
            }
            all.push_str(&crate::wrap(paragraph, &format!("{indent} * "), WIDTH));
        }
        let _ = writeln!(all, "{indent} */");
    }
    all
}

/// Replaces each use of the typedef `name` with `pointer`, attaching the `*` to the identifier that follows.
fn inline_typedef(text: &str, name: &str, pointer: &str) -> String {
    let is_word = |character: Option<char>| character.is_some_and(|it| it.is_alphanumeric() || it == '_');
    let mut all = String::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once(name) {
        all.push_str(before);
        if is_word(before.chars().next_back()) || is_word(after.chars().next()) {
            all.push_str(name);
            rest = after;
        } else {
            all.push_str(pointer);
            rest = after.strip_prefix(' ').unwrap_or(after);
        }
    }
    all + rest
}

/// The typedef of a pointer wrapper.
struct Typedef {
    /// The typedef's bytes in the header, including its comment.
    range: Range<usize>,
    name: String,
    /// The C pointer type.
    pointer: String,
}

/// Finds the first typedef whose name is one of the wrappers in [`POINTERS`] or an instance of one, such as `Text` or
/// `Out_bool`.
fn typedef(header: &str) -> Option<Typedef> {
    header.match_indices("typedef ").find_map(|(at, word)| {
        let (definition, _) = header[at + word.len()..].split_once(";\n")?;
        let (pointer, name) = definition.split_at(definition.rfind('*')? + 1);
        let is_pointer = POINTERS.iter().any(|known| name == *known || name.starts_with(&format!("{known}_")));
        let begin = header[..at].rfind("/**")?;
        let end = at + word.len() + definition.len() + 3;
        is_pointer.then(|| Typedef { range: begin..end, name: name.to_owned(), pointer: pointer.to_owned() })
    })
}
