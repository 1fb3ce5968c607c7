//! Topic patterns with the wildcards `*` and `?`. A standalone broker accepts one as the topic of CONSUME. Any broker
//! accepts one in a command for an existing group, if it matches that group's topic.

use wildmatch::WildMatch;

/// Whether a topic is a pattern rather than a name.
pub(crate) fn is_pattern(topic: &str) -> bool {
    topic.contains(['*', '?'])
}

/// Whether a pattern matches a whole name: `*` stands for any run of characters, `?` for one.
pub(crate) fn matches(pattern: &str, name: &str) -> bool {
    WildMatch::new(pattern).matches(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stars_and_question_marks() {
        for (pattern, name) in [("*", ""), ("*", "a"), ("a*c", "abbc"), ("a?c", "abc"), ("*b*b", "abab"), ("ž?*", "žb")]
        {
            assert!(matches(pattern, name), "{pattern} {name}");
        }
        for (pattern, name) in [("?", ""), ("a?c", "ac"), ("a*c", "abcd"), ("a", "b"), ("*b", "ba")] {
            assert!(!matches(pattern, name), "{pattern} {name}");
        }
    }
}
