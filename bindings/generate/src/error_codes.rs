//! The error codes of databases and mail servers that the packages classify, from `error-codes.json`.

use std::fs;
use std::path::Path;

use serde_json::Value;

use crate::NOTICE;

const TABLE: &str = "bindings/generate/error-codes.json";
const TITLE: &str = "The error codes of databases and mail servers.";

/// A generated constant, which has one column of the table's rows with this server and verdict.
struct List {
    name: &'static str,
    doc: &'static str,
    server: &'static str,
    verdict: &'static str,
    /// `None` selects the rows of every source.
    source: Option<&'static str>,
    column: &'static str,
}

impl List {
    const fn new(name: &'static str, server: &'static str, verdict: &'static str, doc: &'static str) -> Self {
        Self { name, doc, server, verdict, source: None, column: "code" }
    }

    /// Returns the entries as literals, which are valid in both languages.
    fn literals(&self, table: &Value) -> Vec<String> {
        let rows = table[self.server].as_array().expect("a list of rows for each server");
        let has_source = |row: &&Value| self.source.is_none_or(|source| row["source"] == source);
        let selected = rows.iter().filter(|row| row["verdict"] == self.verdict).filter(has_source);
        selected.map(|row| row[self.column].to_string()).collect()
    }
}

const SHARED: [List; 6] = [
    List::new(
        "POSTGRESQL_OUTAGES",
        "postgresql",
        "outage",
        "The connection failed, or the server is stopping, starting or full.",
    ),
    List::new(
        "POSTGRESQL_FATAL_OUTAGES",
        "postgresql",
        "outage if fatal",
        "A wrong number of parameters causes these too. PgBouncer uses them for outages, which are FATAL.",
    ),
    List::new("POSTGRESQL_FULL_DISK", "postgresql", "full disk", "A default outage, but no network error."),
    List::new(
        "MYSQL_TOO_LARGE",
        "mysql",
        "too large",
        "A record is too large. The server then closes the connection, so the rollback fails too.",
    ),
    List::new(
        "MONGODB_OUTAGES",
        "mongodb",
        "outage",
        "The server is stopping, is no longer the primary, or cannot reach another server.",
    ),
    List::new(
        "SMTP_OUTAGES",
        "smtp",
        "outage",
        "The server closes the connection, because it is stopping or has too many.",
    ),
];

const PYTHON: [List; 2] = [
    List::new("MYSQL_OUTAGES", "mysql", "outage", "The connection failed, or the server is stopping or full."),
    List::new(
        "SMTP_REFUSED_LOGINS",
        "smtp",
        "refused login",
        "These say nothing about a mail, or about a fallback server's outage.",
    ),
];

/// Node's drivers report a failed connection with the socket's error, and not with a code of MySQL's client library.
const NODE: [List; 3] = [
    List {
        source: Some("server"),
        column: "name",
        ..List::new("MYSQL_OUTAGES", "mysql", "outage", "The server is stopping or full, or has closed the connection.")
    },
    List { source: Some("server"), ..List::new("MYSQL_OUTAGE_NUMBERS", "mysql", "outage", "The same, by number.") },
    List {
        source: Some("mariadb"),
        ..List::new("MARIADB_OUTAGES", "mysql", "outage", "MariaDB's own errors, for which mysql2 has no names.")
    },
];

fn read_table(root: &Path) -> Value {
    let text = fs::read_to_string(root.join(TABLE)).expect("a readable table of error codes");
    serde_json::from_str(&text).expect("a table of error codes in JSON")
}

pub(crate) fn python(root: &Path) -> String {
    let table = read_table(root);
    let mut module = format!("\"\"\"{TITLE} {NOTICE}\"\"\"\n");
    for list in SHARED.iter().chain(&PYTHON) {
        module += &format!("\n{} = [\n", list.name);
        for literal in list.literals(&table) {
            module += &format!("    {literal},\n");
        }
        module += &format!("]\n\"\"\"{}\"\"\"\n", list.doc);
    }
    module
}

pub(crate) fn node(root: &Path) -> String {
    let table = read_table(root);
    let mut module = format!("/**\n * {TITLE} {NOTICE}\n *\n * @module\n */\n");
    for list in SHARED.iter().chain(&NODE) {
        let entries = list.literals(&table).join(", ").replace('"', "'");
        module += &format!("\n/** {} */\n// prettier-ignore\n", list.doc);
        module += &format!("export const {}: readonly unknown[] = [{entries}]\n", list.name);
    }
    module
}
