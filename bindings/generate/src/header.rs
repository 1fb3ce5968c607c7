//! The C headers, from the signatures and documentation of the C libraries' functions.

use std::fmt::Write as _;
use std::path::Path;

use cbindgen::{Builder, Config, DocumentationStyle, Language, Style};

pub(crate) fn consumer(root: &Path) -> String {
    let about = "Read a partitioned log of the Cursus message broker, as a member of a consumer group or alone.";
    // In the order in which a reader needs them.
    let files = [
        "version",
        "settings",
        "generated/setters",
        "consumer",
        "batch",
        "generated/details",
        "committing",
        "moving",
        "asking",
        "group",
        "callbacks",
        "reading",
        "events",
        "iterating",
        "logs",
        "partitions",
        "errors",
        "generated/codes",
        "statistics",
        "generated/statistics",
    ];
    header(root, "consumer", &files, about)
}

pub(crate) fn embedded(root: &Path) -> String {
    let about = "A Cursus cluster in your process, for tests, and a writer of transactions.";
    header(root, "embedded", &["cluster", "commands", "writer", "errors"], about)
}

fn header(root: &Path, library: &str, files: &[&str], about: &str) -> String {
    let name = if library == "consumer" { "CURSUS_VERSION" } else { "CURSUS_EMBEDDED_VERSION" };
    let version = format!("\n/** The version of this header. */\n#define {name} \"{}\"", env!("CARGO_PKG_VERSION"));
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
            "/* {about}\n *\n * Generated from bindings/c/{library}/src by `make generate`: change that instead. */"
        )),
        after_includes: Some(version),
        ..Config::default()
    };
    let all = root.join("bindings/c");
    let builder = Builder::new().with_config(config).with_src(all.join("pointers/src/lib.rs"));
    let builder =
        files.iter().fold(builder, |builder, file| builder.with_src(all.join(format!("{library}/src/{file}.rs"))));
    let bindings = builder.generate().unwrap_or_else(|error| panic!("the header of {library} can't be made: {error}"));
    let mut text = Vec::new();
    bindings.write(&mut text);
    plain(String::from_utf8(text).expect("a header is text"))
}

/// The types that say in Rust what a pointer is. C sees the pointer.
const POINTERS: [&str; 5] = ["Address", "Out", "Several", "Text", "UserData"];

/// What several threads may share, and calls change behind a pointer that Rust has no need to call mutable.
const SHARED: [&str; 5] =
    ["cursus_consumer_t", "cursus_settings_t", "cursus_iteration_t", "cursus_embedded_t", "cursus_embedded_writer_t"];

/// A header as a C programmer would have written it.
fn plain(mut header: String) -> String {
    // `typedef size_t *Out_usize;` with its documentation goes, and `Out_usize count` becomes `size_t *count`.
    while let Some((begin, end, name, pointer)) = typedef(&header) {
        header.replace_range(begin..end, "");
        header = renamed(&header, &name, &pointer);
    }
    // Several texts, none of which changes.
    let header = header.replace("const const char **", "const char *const *");
    // Beside another sign it would be a part of a difference.
    let header = header.replace("_FOREVER -1", "_FOREVER (-1)");
    let header =
        SHARED.iter().fold(header, |header, name| header.replace(&format!("const {name} *"), &format!("{name} *")));
    documented(&header)
}

/// The longest line of a comment.
const WIDTH: usize = 100;

/// The header with its comments filled anew: the functions' own are wider, and a short one is one line.
fn documented(header: &str) -> String {
    let mut all = String::new();
    let mut lines = header.lines();
    while let Some(line) = lines.next() {
        let Some(indent) = line.strip_suffix("/**") else {
            all.push_str(line);
            all.push('\n');
            continue;
        };
        let said = lines
            .by_ref()
            .map(str::trim)
            .take_while(|line| *line != "*/")
            .map(|line| line.trim_start_matches('*').trim());
        let paragraphs: Vec<_> =
            said.collect::<Vec<_>>().split(|line| line.is_empty()).map(|lines| lines.join(" ")).collect();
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
            let mut line = format!("{indent} *");
            for word in paragraph.split(' ') {
                if line.len() + 1 + word.len() > WIDTH {
                    let _ = writeln!(all, "{line}");
                    line = format!("{indent} *");
                }
                let _ = write!(line, " {word}");
            }
            let _ = writeln!(all, "{line}");
        }
        let _ = writeln!(all, "{indent} */");
    }
    all
}

/// The text with a pointer in the place of its name, the star beside what it belongs to.
fn renamed(text: &str, name: &str, pointer: &str) -> String {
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

/// The next definition of a type of [`POINTERS`]: where it stands, its name, and what it is, with the star at its end.
fn typedef(header: &str) -> Option<(usize, usize, String, String)> {
    header.match_indices("typedef ").find_map(|(at, word)| {
        let (definition, _) = header[at + word.len()..].split_once(";\n")?;
        let (pointer, name) = definition.split_at(definition.rfind('*')? + 1);
        let is_pointer = POINTERS.iter().any(|known| name == *known || name.starts_with(&format!("{known}_")));
        let begin = header[..at].rfind("/**")?;
        let end = at + word.len() + definition.len() + 3;
        is_pointer.then(|| (begin, end, name.to_owned(), pointer.to_owned()))
    })
}
