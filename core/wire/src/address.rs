//! Normalizes addresses in replies. A broker reports an IPv6 host as it was configured, with or without brackets.

use std::borrow::Cow;
use std::net::Ipv6Addr;

/// The maximum length of a DNS name.
const MAX_HOST_LENGTH: usize = 255;

/// Normalizes `host:port` by putting an IPv6 host in brackets.
pub(crate) fn endpoint(text: &str) -> Cow<'_, str> {
    match text.rsplit_once(':') {
        Some((host, port)) if host.parse::<Ipv6Addr>().is_ok() => format!("[{host}]:{port}").into(),
        _ => text.into(),
    }
}

/// Strips the brackets from a host. Returns `None` if the host is invalid.
pub(crate) fn host(text: &str) -> Option<&str> {
    let bare = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(text);
    let is_forbidden = |c: char| c.is_whitespace() || c.is_control() || c == '/';
    let is_valid = (1..=MAX_HOST_LENGTH).contains(&bare.len()) && !bare.contains(is_forbidden);
    is_valid.then_some(bare)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_bare_ipv6_host_gets_brackets() {
        assert_eq!(endpoint("::1:9000"), "[::1]:9000");
        assert_eq!(endpoint("2001:db8::7:9000"), "[2001:db8::7]:9000");
        for text in ["[::1]:9000", "10.0.0.1:9000", "broker-1:9000", "a:b:c", ":9000", ""] {
            assert_eq!(endpoint(text), text);
        }
    }

    #[test]
    fn host_is_validated_and_loses_its_brackets() {
        for (text, bare) in [("[::1]", "::1"), ("::1", "::1"), ("broker-1", "broker-1"), ("[::1", "[::1")] {
            assert_eq!(host(text), Some(bare));
        }
        for text in ["", "[]", "a b", "a/b", "\x1b[2J", "a\0", &"a".repeat(256)] {
            assert_eq!(host(text), None, "{text:?}");
        }
    }
}
