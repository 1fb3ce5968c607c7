//! Prints each public item of a rustdoc JSON file as `id`, `parent id` and declaration, separated by tabs.

use std::error::Error;
use std::io::{Write, stdout};

fn main() -> Result<(), Box<dyn Error>> {
    let path = std::env::args().nth(1).ok_or("usage: cursus-list-api RUSTDOC_JSON")?;
    let api = public_api::Builder::from_rustdoc_json(path).omit_blanket_impls(true).build()?;
    for item in api.items() {
        writeln!(stdout(), "{}\t{}\t{item}", item.id().0, item.parent_id().unwrap_or(item.id()).0)?;
    }
    Ok(())
}
