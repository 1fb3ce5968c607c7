//! Copies the Python binding's doc comments into the `_native.pyi` stub. The stub's signatures are hand-written.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use syn::{Attribute, Expr, ExprLit, ImplItem, Item, Lit, Meta, Type};

pub(crate) const FILE: &str = "python/cursus_consumer/_native.pyi";
const QUOTES: &str = "\"\"\"";

/// Returns the existing stub with updated docstrings.
pub(crate) fn rewrite_comments(root: &Path) -> String {
    let documentation = documentation(&root.join("bindings/python/src"));
    let stub = read(&root.join(FILE));
    let mut all = String::new();
    let mut class = "";
    let mut name = "_native".to_owned();

    let mut lines = stub.lines();
    while let Some(line) = lines.next() {
        let text = line.trim_start();
        let indent = &line[..line.len() - text.len()];
        let word = |rest: &str| rest.find(|it: char| !it.is_alphanumeric() && it != '_').unwrap_or(rest.len());
        if let Some(rest) = text.strip_prefix("class ") {
            class = &rest[..word(rest)];
            name = class.to_owned();
        } else if let Some(rest) = text.strip_prefix("def ") {
            let function = &rest[..word(rest)];
            // Private names have a leading underscore in Python but not in Rust.
            let function = if function.starts_with("__") { function } else { function.trim_start_matches('_') };
            name = if indent.is_empty() { function.to_owned() } else { format!("{class}.{function}") };
        }

        let Some(old) = text.strip_prefix(QUOTES) else {
            all.push_str(line);
            all.push('\n');
            continue;
        };
        if !old.ends_with(QUOTES) {
            // Skip the rest of the old docstring.
            for line in lines.by_ref() {
                if line.ends_with(QUOTES) {
                    break;
                }
            }
        }

        let doc = documentation.get(&name).filter(|doc| !doc.is_empty());
        let doc = doc.unwrap_or_else(|| panic!("{name} has a docstring in {FILE} but no doc comment in Rust"));
        let end = if doc.len() > 1 { format!("\n{indent}") } else { String::new() };
        let doc = doc.join(&format!("\n{indent}")).replace(&format!("\n{indent}\n"), "\n\n");
        let _ = writeln!(all, "{indent}{QUOTES}{doc}{end}{QUOTES}");
    }
    all
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_else(|error| panic!("cannot read {}: {error}", path.display()))
}

/// Collects the doc comment lines of the types, their members (as `Type.member`), functions and modules in a directory.
fn documentation(folder: &Path) -> BTreeMap<String, Vec<String>> {
    let mut all = BTreeMap::new();
    for file in fs::read_dir(folder).expect("the binding's source directory exists") {
        let path = file.expect("a readable directory entry").path();
        if path.is_dir() {
            all.extend(documentation(&path));
            continue;
        }
        let code = syn::parse_file(&read(&path)).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
        for item in code.items {
            match item {
                Item::Mod(it) => {
                    all.insert(it.ident.to_string(), lines(&it.attrs));
                }
                Item::Struct(it) => {
                    for field in &it.fields {
                        let is_property = field.attrs.iter().any(|attribute| attribute.path().is_ident("pyo3"));
                        if is_property && let Some(name) = &field.ident {
                            all.insert(format!("{}.{name}", it.ident), lines(&field.attrs));
                        }
                    }
                    all.insert(it.ident.to_string(), lines(&it.attrs));
                }
                Item::Fn(it) => {
                    all.insert(it.sig.ident.to_string(), lines(&it.attrs));
                }
                Item::Impl(it) if it.trait_.is_none() => {
                    let Type::Path(class) = *it.self_ty else { continue };
                    let class = &class.path.segments[0].ident;
                    for item in it.items {
                        if let ImplItem::Fn(it) = item {
                            all.insert(format!("{class}.{}", it.sig.ident), lines(&it.attrs));
                        }
                    }
                }
                _ => {}
            }
        }
    }
    all
}

fn lines(attributes: &[Attribute]) -> Vec<String> {
    let line = |attribute: &Attribute| match &attribute.meta {
        Meta::NameValue(it) if it.path.is_ident("doc") => match &it.value {
            Expr::Lit(ExprLit { lit: Lit::Str(text), .. }) => Some(text.value()),
            _ => None,
        },
        _ => None,
    };
    attributes.iter().filter_map(line).map(|line| line.strip_prefix(' ').unwrap_or(&line).to_owned()).collect()
}
