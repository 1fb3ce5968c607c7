//! Finds the parts of URLs in a text that may be secret: the user information and the values of the query.

use std::ops::Range;
use std::sync::LazyLock;

use regex::Regex;

/// The first alternative is a password, which may have an unescaped `/`, `?` or `#` if the error is about that. Digits
/// before such a character are a port instead.
static USER_INFORMATION: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r#"://([^\s"/?#:\[]*:[0-9]*[^\s"/?#0-9][^\s"]*|[^\s"/?#]+)@"#).expect("the pattern is valid")
});

/// urllib3 and other clients quote only the path and the query, so this needs no scheme. The first parameter's name, and
/// the lack of `^` and `\`, tell a URL from a regular expression.
static QUERY: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r#"/[^\s"?^\\]*\?([0-9A-Za-z_%$&][^\s"<>]*)"#).expect("the pattern is valid"));

/// Punctuation at the end of a URL belongs to the text around it.
const PUNCTUATION: [char; 7] = ['\'', ')', ']', ',', '.', ':', ';'];

/// Returns the byte ranges of the secrets, which may overlap.
pub(super) fn url_secrets(text: &str) -> Vec<Range<usize>> {
    let first_groups = |pattern: &'static Regex| pattern.captures_iter(text).filter_map(|found| found.get(1));
    let mut secrets = Vec::new();
    // Few errors have a URL, and the first use of a pattern compiles it.
    if !text.contains('/') {
        return secrets;
    }

    secrets.extend(first_groups(&USER_INFORMATION).map(|user| user.range()));
    for query in first_groups(&QUERY) {
        let mut start = query.start();
        for parameter in query.as_str().trim_end_matches(PUNCTUATION).split('&') {
            if let Some(name_len) = parameter.find('=') {
                secrets.push(start + name_len + 1..start + parameter.len());
            }
            start += parameter.len() + 1;
        }
    }
    secrets
}
