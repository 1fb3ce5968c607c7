//! Finds the parts of an error's text that may be secret. The patterns are blunt, because masking too much costs little.
//! They must leave hosts, short paths, the file names of tracebacks and the names of missing keys.
//!
//! [`MARKERS`] and [`PATTERNS`] are frozen. Correct one that masks an ordinary message, but add none for a further form.

use std::ops::Range;
use std::sync::LazyLock;

use regex::bytes::{Regex, RegexBuilder};

/// The bindings put this between an error and its cause. Each part of such a chain is a link.
pub(super) const LINK_SEPARATOR: &str = "; caused by ";

/// The ends of the names of credentials. A bare `key` is usually a record's or a dictionary's.
const CREDENTIAL: &str =
    r"(?i:password|passwd|passphrase|pwd|secret|token|credentials?|signature|[a-z_-]key|authorization|cookie)";

/// Names that end like a credential's, but whose value says which record has failed. Similar names stay masked, because
/// some services give them to secrets: `primary_key`, `routing_key` and `cache_key`.
static IDENTIFIER: LazyLock<Regex> =
    LazyLock::new(|| compile(r"(?i:\b(?:foreign|partition|sort|idempotency|order|record|row|object)[_-]?key)"));

/// The `//` of a URL, which JSON may escape.
const SLASHES: &str = r"\\?/\\?/";

/// The host after a URL's `@`: a name with a port or a path, an IP address, or a name without a dot. The text after the `@`
/// of a mail address or of a package's version does not match.
const HOST: &str = r"(?:[a-zA-Z][\w.-]*(?::\d|/)|\d+\.\d+\.\d+\.\d|[a-zA-Z][\w-]*(?:[^\w.-]|$))";

/// A port, or the word that an unset variable leaves in its place.
const PORT: &str = r"(?:\d+|undefined|null|NaN|None)";

/// Either kind of quote, which JSON may escape.
const QUOTE: &str = r#"(?:\\*['"])"#;

/// The patterns for the text before a secret whose end is unknown, because the secret may contain any delimiter. The
/// secret starts with the group that takes part in a match, and takes the rest of that group's last line.
static MARKERS: LazyLock<Vec<Regex>> = LazyLock::new(|| {
    let markers = [
        // A credential that is assigned. The first alternative skips a URL's query, whose end is known, and after which
        // clients say why the request has failed.
        format!(r#"[?&#][\w.-]+=[^\s'"\\]|{CREDENTIAL}(?:{QUOTE}\]?)?[ \t]*=+>?[ \t]*([^\s=>])"#),
        // A credential before a colon, unless a word follows, so that `invalid token: expired` stays. Any value counts
        // if the name is a password's, or is compound as in a header or a configuration file. Upper case with
        // underscores is left out, because error codes such as `ER_DUP_KEY` precede their messages that way.
        [
            format!(r"{CREDENTIAL}(?:{QUOTE}? *: *(b?{QUOTE})|{QUOTE} *: *([\d\[{{]))"),
            format!(r"(?:(?i:password|authorization)|Cookie){QUOTE}? *: *([^\s:])"),
            r"(?:(?i:-(?:secret|token|key))|_(?:secret|token|key)): +(\S)".to_owned(),
            r#"(?i:cookie): ?([^\s"';\\]*[A-Z0-9=])"#.to_owned(),
        ]
        .join("|"),
        // A command's option, a header in a list of pairs, and a header's value that a client refuses.
        format!(
            r"--[\w-]*{CREDENTIAL}(?: |', ')([^\s-])|(?i:(?:authorization|cookie){QUOTE},|header value:?) ?(b?{QUOTE})"
        ),
        // A statement's parameters in SQLAlchemy and Drizzle, the input that pydantic rejects, in its message or its list
        // of errors, and the text that nlohmann's parser stops in. They are often personal data. If it is pretty-printed, it
        // continues on indented lines.
        format!(
            r"(?:\[parameters:|\nparams:|; last read:|\binput_value=|[,{{](?:\s|\\n)*{QUOTE}input{QUOTE}:) *(.*[\[{{,](?:\n +.+)+|\S)"
        ),
    ];
    markers.iter().map(|marker| compile(marker)).collect()
});

/// Secrets whose end is known. Each group that takes part in a match is one.
static PATTERNS: LazyLock<Vec<Regex>> = LazyLock::new(|| {
    let patterns = [
        // Everything before a URL's last `@`, because a password may have an unescaped `/`, `?` or `#`. The first
        // alternative keeps what looks like a web server's host, whose paths and queries often have a mail address.
        format!(
            r#"https?://(?:[a-z0-9._-]+|\[[0-9a-f:]+\])(?::\d+)?[/?#](?:([^\s"?]*)@)?|:{SLASHES}([^\s"/\\][^\s"]*)@"#
        ),
        // A password with a space or a quote. It must not look like a port, after which any text could follow, and a slash
        // counts only within a word.
        format!(r":{SLASHES}(?:[\w.-]*:{PORT}/|([\w.%+-]*:(?:[^\d\s@/]|\d+[a-zA-Z])(?:(?:/| *)[^\n@/ ])* *)@)"),
        // Any other password reads like a port or a host that a sentence follows. It counts if a host comes after it, and
        // no comma or colon ends one of its words.
        format!(r#":{SLASHES}(?:[\w.@-]*:{PORT}[/:]|([\w.%+@-]*:[^\s"/,](?:/?[^\n"/,:]|[,:][^\s"/])*[^\s"/])@{HOST})"#),
        // A password that consists of a number and a single word counts before any `@`.
        format!(r":{SLASHES}([\w.%+-]*:\d+ [^\s@=:]*)@"),
        // User information without a scheme, which a client quotes when it refuses such an address, and xmlrpc always.
        r#"(?:['"]|ProtocolError for )[\w.-]+:([^\s"/\\][^\s"]*)@"#.to_owned(),
        // Elsewhere, user information counts only before a host with a port, because principals and mail addresses look
        // the same without one.
        r#"\w:([^\s"/\\][^\s"]*)@(?:tcp\()?[\w.-]+:\d{2,5}\b"#.to_owned(),
        // The arguments of a failed command, as in `curl -u name:password`.
        r#"[ '](?:-u|--user)(?: |', ')[^\s":]+:([^\s"]+)"#.to_owned(),
        r#"jdbc:oracle:\w+:([^\s"]+)@"#.to_owned(),
        // The values of a query or a fragment. Some clients quote it without its URL, or with unescaped spaces.
        // A quote before a word opens the value, and any other closes the URL. A credential may have an unescaped `&`.
        format!(
            r#"[?&#](?:[\w.-]*{CREDENTIAL}=([^\s"\\][^\s"]*)|[^\s"<>=&?#,()][^\s"<>=&?#]*=(?:\\?"([\w%+/-][^"\n]*)|([^\s"<>&]*)))"#
        ),
        // A query that a client keeps as an object, in an error that was turned into JSON.
        r#""params":\{([^}]*)"#.to_owned(),
        // A token after its scheme. Base64 is hardly ever all in lower case, so `Basic validation failed` stays.
        r#"\bBearer ([^\s"'\\]+)|\bBasic ([a-z]*[A-Z0-9+/=][^\s"'\\]*)"#.to_owned(),
        // Node quotes the input that it refuses, with any line breaks: a header's value, such as a token that was read from
        // a file, or a character and an excerpt of the text that `JSON.parse` got. The text may be cut within the excerpt.
        [
            r#""(?:Bearer )?([^"]*)" is an invalid header value"#.to_owned(),
            format!(
                r"(?s:Unexpected token {QUOTE}(.{{1,8}}?){QUOTE}, \.*{QUOTE}(.*?)(?:{QUOTE}\.* is not valid JSON|$))"
            ),
        ]
        .join("|"),
    ];
    patterns.iter().map(|pattern| compile(pattern)).collect()
});

/// The path of a web address. urllib3 and `http.client` quote it without the host, and fetch an address that
/// lacks its scheme.
static PATH: LazyLock<Regex> = LazyLock::new(|| {
    compile(&format!(r#"(?:https?:{SLASHES}[^\s"/]*|url: |URL from [\w.-]+(?::\d+)?|characters\. ')(/[^\s"?#<>]*)"#))
});

/// The end of a stack frame's file name, if its module has a web address.
static SOURCE_POSITION: LazyLock<Regex> = LazyLock::new(|| compile(r"\.[a-z]+:\d+:\d+$"));

/// From this length on, a segment of a path may be a token if it has a digit. From twice the length on, any may be.
const MIN_TOKEN_LEN: usize = 12;

/// Punctuation at the end of a secret belongs to the text around it.
const PUNCTUATION: [char; 8] = ['\'', ')', ']', ',', '.', ':', ';', '\\'];

/// Without Unicode's classes, a pattern compiles much faster.
fn compile(pattern: &str) -> Regex {
    RegexBuilder::new(pattern).unicode(false).build().expect("the pattern is valid")
}

/// A secret that takes the rest of its line.
pub(super) struct Tail {
    /// The offset of the name before the secret.
    pub(super) marker: usize,
    pub(super) secret: Range<usize>,
}

/// Returns the secrets that follow a marker, which may overlap. An error's cause counts as a line of its own.
pub(super) fn tails(text: &str) -> Vec<Tail> {
    let mut searched = text.as_bytes().to_vec();
    for name in IDENTIFIER.find_iter(text.as_bytes()) {
        searched[name.range()].fill(b'x');
    }
    let mut ends: Vec<_> =
        text.match_indices('\n').chain(text.match_indices(LINK_SEPARATOR)).map(|end| end.0).collect();
    ends.push(text.len());
    ends.sort_unstable();

    let mut tails = Vec::new();
    for found in MARKERS.iter().flat_map(|marker| marker.captures_iter(&searched)) {
        let Some(first) = found.iter().skip(1).flatten().next() else { continue };
        let end = ends[ends.partition_point(|&end| end < first.end() - 1)];
        tails.push(Tail { marker: found.get_match().start(), secret: first.start()..end });
    }
    tails
}

/// Returns the byte ranges of the secrets whose end is known, which may overlap.
pub(super) fn secrets(text: &str) -> Vec<Range<usize>> {
    let mut secrets = Vec::new();
    for pattern in &*PATTERNS {
        for secret in groups(pattern, text.as_bytes()) {
            let found = &text[secret.clone()];
            let is_user_information = text[secret.end..].starts_with('@');
            let masked = if is_user_information { found } else { found.trim_end_matches(PUNCTUATION) };
            secrets.push(secret.start..secret.start + masked.len());
        }
    }
    for path in groups(&PATH, text.as_bytes()) {
        let mut start = path.start;
        for segment in text[path].split(['/', '@']) {
            let name = segment.trim_end_matches(PUNCTUATION);
            if may_be_token(name) {
                secrets.push(start..start + name.len());
            }
            start += segment.len() + 1;
        }
    }
    secrets
}

/// Returns the ranges of the groups of every match. Each starts and ends beside an ASCII character or an end of the text.
fn groups(pattern: &Regex, text: &[u8]) -> Vec<Range<usize>> {
    let mut groups = Vec::new();
    for found in pattern.captures_iter(text) {
        groups.extend(found.iter().skip(1).flatten().map(|group| group.range()));
    }
    groups
}

fn may_be_token(segment: &str) -> bool {
    let has_digit = segment.contains(|character: char| character.is_ascii_digit());
    let min_len = if has_digit { MIN_TOKEN_LEN } else { 2 * MIN_TOKEN_LEN };
    segment.len() >= min_len && !SOURCE_POSITION.is_match(segment.as_bytes())
}
