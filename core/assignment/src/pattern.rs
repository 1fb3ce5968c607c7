//! Regular expressions for pattern subscriptions.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use regex::Regex;
use thiserror::Error;

/// The prefix of internal topics. Patterns never match them; they must be subscribed to by name.
const INTERNAL: &str = "__";

/// The error for an invalid regular expression.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error(
    "{pattern:?} is not a pattern for topics: {reason}. Use a regular expression for the whole name, without \
     look-around or back references: 'orders\\..*'"
)]
pub struct InvalidPattern {
    /// The rejected pattern.
    pub pattern: String,
    /// Why the pattern is invalid.
    pub reason: String,
}

/// A regular expression that matches whole topic names, in linear time.
#[derive(Clone)]
pub struct Pattern {
    source: Arc<str>,
    regex: Regex,
}

impl Pattern {
    /// Compiles a pattern in the syntax of the [`regex`] crate.
    ///
    /// # Errors
    ///
    /// The syntax is invalid, or the compiled pattern exceeds the size limit.
    pub fn new(pattern: &str) -> Result<Self, InvalidPattern> {
        let refuse = |error: &regex::Error| InvalidPattern { pattern: pattern.to_owned(), reason: reason(error) };
        // Compile the pattern on its own before anchoring it: an invalid pattern such as `a)(b` becomes valid inside
        // parentheses.
        Regex::new(pattern).map_err(|error| refuse(&error))?;
        let whole = Regex::new(&format!(r"\A(?:{pattern})\z"))
            // In verbose mode (`(?x)`), a trailing `#` comment in the pattern would swallow the closing parenthesis, so
            // retry with a newline before it.
            .or_else(|_| Regex::new(&format!("\\A(?:{pattern}\n)\\z")))
            .map_err(|error| refuse(&error))?;
        Ok(Self { source: pattern.into(), regex: whole })
    }

    /// Whether the pattern matches the whole name. Internal topics, which start with `__`, never match.
    pub fn matches(&self, topic: &str) -> bool {
        !topic.starts_with(INTERNAL) && self.regex.is_match(topic)
    }

    /// Returns the pattern's source text.
    pub fn as_str(&self) -> &str {
        &self.source
    }
}

/// Extracts the description from a regex error. It is the last line; the earlier lines only mark the position.
fn reason(error: &regex::Error) -> String {
    let text = error.to_string();
    let last = text.lines().last().unwrap_or_default().trim();
    last.strip_prefix("error: ").unwrap_or(last).trim_end_matches('.').to_owned()
}

impl PartialEq for Pattern {
    fn eq(&self, other: &Self) -> bool {
        self.source == other.source
    }
}

impl Eq for Pattern {}

impl Hash for Pattern {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.source.hash(state);
    }
}

impl fmt::Debug for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "/{}/", self.source)
    }
}

#[cfg(test)]
mod tests {
    use super::Pattern;

    #[test]
    fn matches_whole_names_and_never_internal_topics() {
        let matches = |pattern: &str, name: &str| Pattern::new(pattern).expect(pattern).matches(name);
        for (pattern, name, expected) in [
            ("orders", "orders", true),
            ("orders", "orders-eu", false),
            ("a|ab", "ab", true),
            ("a|b", "xb", false),
            (r"orders\..*", "orders.eu", true),
            ("(?x) orders \\. .* # all of them", "orders.eu", true),
            ("(?i)ORDERS", "orders", true),
            (".*", "__offsets", false),
            ("__offsets", "__offsets", false),
            (".*", "_mine", true),
            ("", "orders", false),
        ] {
            assert_eq!(matches(pattern, name), expected, "{pattern} on {name}");
        }
    }

    #[test]
    fn invalid_pattern_error_includes_the_reason() {
        for (pattern, reason) in [
            ("orders(", "unclosed group"),
            ("a)(b", "unopened group"),
            ("(?=a)", "look-around"),
            (r"(a)\1", "backreferences"),
            ("(a{1000}){1000}", "size limit"),
        ] {
            let error = Pattern::new(pattern).expect_err(pattern).to_string();
            assert!(error.contains(pattern.replace('\\', r"\\").as_str()) && error.contains(reason), "{error}");
            assert!(!error.contains('\n'), "{error}");
        }
    }
}
