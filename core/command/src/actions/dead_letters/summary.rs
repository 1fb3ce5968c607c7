//! Counts dead letters by group, topic, location and error type.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hasher};
use std::sync::LazyLock;
use std::time::SystemTime;

use cursus_consumer::{DeadLetter, Error, RecordView, Topic};
use regex::Regex;

/// A UUID, a hash or a number. Causes often name their record, which would give each letter a row of its own.
static IDENTIFIER: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"(?i)\b[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}\b|\b[\da-f]{16,}\b|\d+").expect("a valid pattern")
});

/// How many causes a row shows.
const SHOWN_CAUSES: usize = 3;

/// What the letters of one row have in common.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Origin {
    pub(super) group: Option<String>,
    pub(super) topic: Topic,
    pub(super) location: Option<String>,
    kind: String,
}

pub(super) struct Cause {
    pub(super) text: String,
    pub(super) letters: u64,
    /// The position of a letter that has this cause, as `--from` takes it.
    pub(super) example: String,
}

#[derive(Default)]
pub(super) struct Tally {
    pub(super) letters: u64,
    pub(super) first: Option<SystemTime>,
    pub(super) last: Option<SystemTime>,
    /// The most frequent causes, in descending order. There is at least one.
    pub(super) causes: Vec<Cause>,
    /// The letters of each cause, by its hash, because every letter may have a long cause of its own.
    counts: BTreeMap<u64, u64>,
    /// The number of rows that were found before this one.
    order: usize,
}

impl Tally {
    fn count_cause(&mut self, record: &RecordView<'_>, text: String) {
        let mut hasher = DefaultHasher::new();
        hasher.write(text.as_bytes());
        let letters = self.counts.entry(hasher.finish()).or_default();
        *letters += 1;
        if let Some(cause) = self.causes.iter_mut().find(|cause| cause.text == text) {
            cause.letters = *letters;
        } else {
            let example = format!("{}:{}", record.partition().partition, record.offset());
            self.causes.push(Cause { text, letters: *letters, example });
        }
        self.causes.sort_by_key(|cause| Reverse(cause.letters));
        self.causes.truncate(SHOWN_CAUSES);
    }

    /// Returns each shown cause with its count, and then the count of the rest. A row's only cause needs no count.
    pub(super) fn describe_causes(&self) -> Vec<String> {
        if let [only] = &self.causes[..] {
            return vec![only.text.clone()];
        }
        let mut parts: Vec<_> = self.causes.iter().map(|cause| format!("{}x {}", cause.letters, cause.text)).collect();
        let shown: u64 = self.causes.iter().map(|cause| cause.letters).sum();
        if shown < self.letters {
            parts.push(format!("and {} more", self.letters - shown));
        }
        parts
    }
}

#[derive(Default)]
pub(super) struct Summary {
    tallies: BTreeMap<Origin, Tally>,
    /// How many of the letters lack their original's key or value.
    pub(super) incomplete: u64,
    /// Says where the original of the first such letter is.
    pub(super) first_incomplete: Option<Error>,
}

impl Summary {
    pub(super) fn add(&mut self, record: &RecordView<'_>, letter: DeadLetter) {
        if let Err(error) = letter.try_original() {
            self.incomplete += 1;
            self.first_incomplete.get_or_insert(error);
        }

        let kind = kind_of(&letter);
        let origin = Origin { group: letter.group, topic: letter.topic, location: letter.location, kind };
        let order = self.tallies.len();
        let tally = self.tallies.entry(origin).or_insert_with(|| Tally { order, ..Tally::default() });
        tally.count_cause(record, letter.cause);
        tally.letters += 1;
        tally.first = tally.first.into_iter().chain(letter.time).min();
        tally.last = tally.last.max(letter.time);
    }

    /// Returns each group's most frequent causes first.
    pub(super) fn rows(&self) -> Vec<(&Origin, &Tally)> {
        let mut rows: Vec<_> = self.tallies.iter().collect();
        rows.sort_by_key(|&(origin, tally)| {
            (&origin.group, Reverse(tally.letters), origin.topic.as_str(), &tally.causes[0].text, tally.order)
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
