//! Counts dead letters by group, topic, location and error type.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::LazyLock;
use std::time::SystemTime;

use cursus_consumer::{DeadLetter, RecordView, Topic};
use regex::Regex;

/// A UUID, a hash or a number. Causes often name their record, which would give each letter a row of its own.
static IDENTIFIER: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"(?i)\b[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}\b|\b[\da-f]{16,}\b|\d+").expect("a valid pattern")
});

/// What the letters of one row have in common.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Origin {
    pub(super) group: Option<String>,
    pub(super) topic: Topic,
    pub(super) location: Option<String>,
    kind: String,
}

pub(super) struct Tally {
    pub(super) letters: u64,
    pub(super) first: Option<SystemTime>,
    pub(super) last: Option<SystemTime>,
    /// The position of the letter that has this `cause`, as `--from` takes it.
    pub(super) example: String,
    pub(super) cause: String,
    /// The number of rows that were found before this one.
    order: usize,
}

#[derive(Default)]
pub(super) struct Summary(BTreeMap<Origin, Tally>);

impl Summary {
    pub(super) fn add(&mut self, record: &RecordView<'_>, letter: DeadLetter) {
        let kind = kind_of(&letter);
        let origin = Origin { group: letter.group, topic: letter.topic, location: letter.location, kind };
        let order = self.0.len();
        let tally = self.0.entry(origin).or_insert_with(|| {
            let example = format!("{}:{}", record.partition().partition, record.offset());
            Tally { letters: 0, first: None, last: None, example, cause: letter.cause, order }
        });
        tally.letters += 1;
        tally.first = tally.first.into_iter().chain(letter.time).min();
        tally.last = tally.last.max(letter.time);
    }

    /// Returns each group's most frequent causes first.
    pub(super) fn rows(&self) -> Vec<(&Origin, &Tally)> {
        let mut rows: Vec<_> = self.0.iter().collect();
        rows.sort_by_key(|&(origin, tally)| {
            (&origin.group, Reverse(tally.letters), origin.topic.as_str(), &tally.cause, tally.order)
        });
        rows
    }
}

/// Returns what tells the failures of one location apart. The message counts only if nothing else is known.
fn kind_of(letter: &DeadLetter) -> String {
    if let Some(name) = error_type(&letter.cause) {
        return name.to_owned();
    }
    match letter.location.as_deref() {
        None | Some("") => IDENTIFIER.replace_all(&letter.cause, "#").into_owned(),
        Some(_) => String::new(),
    }
}

/// Returns the class name with which a cause from Python or Node starts, such as `json.JSONDecodeError`.
fn error_type(cause: &str) -> Option<&str> {
    let name = match cause.split_once(':') {
        Some((name, _)) => name,
        None => cause.strip_suffix('\n').unwrap_or(cause),
    };
    let is_word = |part: &str| !part.is_empty() && part.chars().all(|it| it.is_alphanumeric() || it == '_');
    let class = name.rsplit('.').next()?.trim_start_matches('_');
    let is_type = name.split('.').all(is_word) && class.starts_with(|it: char| it.is_ascii_uppercase());
    is_type.then_some(name)
}
