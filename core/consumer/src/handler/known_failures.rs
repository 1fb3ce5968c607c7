//! Remembers the kinds of failure on which a run gave up before a stop.
//!
//! At a stop, the application may close what its handler needs. Good records then fail too, but in a new way. Taking
//! two kinds for one would give up on those records, while the opposite mistake only repeats some.

use std::collections::VecDeque;
use std::hash::{DefaultHasher, Hash, Hasher};

use super::{failure::Retry, item::Failed};

const MAX_KINDS: usize = 256;

const CODE_LABELS: &[&str] =
    &["code", "err", "errno", "error", "failed", "http", "rc", "returned", "sqlstate", "status", "with"];

const NEW_KIND: &str = "That record failed after the stop, and the run had not given up on that kind of failure before. \
                        The stop may have caused it, so the partition's next owner tries the record again";
const UNKNOWN_KIND: &str = "That record failed after the stop, and the failure or one of its causes has no location. \
                            The stop may have caused it, so the partition's next owner tries the record again";

/// The hashes of the kinds, the most recent first.
#[derive(Default)]
pub(super) struct KnownFailures(VecDeque<u64>);

impl KnownFailures {
    pub(super) fn insert(&mut self, failed: &Failed) {
        let Some(kind) = kind_of(failed) else { return };
        self.0.retain(|known| *known != kind);
        self.0.truncate(MAX_KINDS - 1);
        self.0.push_front(kind);
    }

    /// Explains why this failure, after a stop, does not count against its record. `None` if it does count.
    pub(super) fn doubt(&self, failed: &Failed) -> Option<&'static str> {
        match kind_of(failed) {
            Some(kind) if self.0.contains(&kind) => None,
            Some(_) => Some(NEW_KIND),
            None => Some(UNKNOWN_KIND),
        }
    }
}

/// `None` if the failure cannot be told from others.
fn kind_of(failed: &Failed) -> Option<u64> {
    let mut hasher = DefaultHasher::new();
    (failed.location.as_ref()?, failed.retry == Retry::Never).hash(&mut hasher);
    match failed.signature.as_deref() {
        Some("") => return None,
        Some(signature) => signature.hash(&mut hasher),
        // In Rust and C, one line often reports every error of a client, and only the text has the type and the causes.
        None => {
            let words = failed.cause.split_whitespace();
            for (previous, word) in std::iter::once(":").chain(words.clone()).zip(words) {
                if !is_value(word) || may_be_code(previous, word) {
                    word.hash(&mut hasher);
                }
            }
        }
    }
    Some(hasher.finish())
}

/// Whether a word of a message probably comes from the record, as an id does.
fn is_value(word: &str) -> bool {
    word.contains(|it: char| it.is_ascii_digit()) || word.starts_with(['"', '\'', '`', '{'])
}

/// Whether a value stands where clients put an error's code or its cause.
fn may_be_code(previous: &str, word: &str) -> bool {
    let label = previous.trim_matches(|it: char| !it.is_alphabetic()).to_lowercase();
    previous.ends_with([':', '=']) || word.contains(['=', '(', '[']) || CODE_LABELS.contains(&label.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Failure;

    fn at(location: &str, cause: &str) -> Failure {
        Failure::new(cause).with_location(location)
    }

    fn failed(failure: &Failure) -> Failed {
        Failed::new(failure, std::iter::empty())
    }

    #[test]
    fn only_a_failure_of_a_known_kind_counts() {
        let signed = |signature, cause| at("a", cause).with_signature(signature);
        let table = [
            (signed("KeyError", "ada"), signed("KeyError", "ben"), None),
            (signed("Wrapper KeyError", "failed"), signed("Wrapper PoolClosed", "failed"), Some(NEW_KIND)),
            (signed("", "bad"), signed("", "bad"), Some(UNKNOWN_KIND)),
            (at("a", "order 7f of \"ada\" is bad"), at("a", "order c12 of \"ben\" is bad"), None),
            (at("a", "not saved: Db(Invalid)"), at("a", "not saved: Db(Closed)"), Some(NEW_KIND)),
            (at("a", "cannot insert, rc=19"), at("a", "cannot insert, rc=21"), Some(NEW_KIND)),
            (at("a", "got HTTP 400"), at("a", "got HTTP 503"), Some(NEW_KIND)),
            (at("a", "not saved: 'invalid'"), at("a", "not saved: 'closed'"), Some(NEW_KIND)),
            (at("a", "bad"), at("b", "bad"), Some(NEW_KIND)),
            (Failure::permanent("bad").with_location("a"), at("a", "bad"), Some(NEW_KIND)),
            (at("", "bad"), at("", "bad"), Some(UNKNOWN_KIND)),
        ];
        for (before, after, expected) in table {
            let mut known = KnownFailures::default();
            known.insert(&failed(&before));
            assert_eq!(known.doubt(&failed(&after)), expected, "{before:?} {after:?}");
        }
    }

    #[test]
    fn ever_new_kinds_do_not_displace_a_frequent_one() {
        let (mut known, frequent) = (KnownFailures::default(), failed(&at("a", "bad")));
        for line in 0..3 * MAX_KINDS {
            if line % 100 == 0 {
                known.insert(&frequent);
            }
            known.insert(&failed(&at(&line.to_string(), "bad")));
            assert_eq!(known.doubt(&frequent), None);
        }
        assert_eq!(known.0.len(), MAX_KINDS);
    }
}
