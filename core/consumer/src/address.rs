//! Broker addresses.

use std::fmt;
use std::str::FromStr;

/// A host and port. IPv6 literals are written in brackets.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Address {
    pub(crate) host: String,
    pub(crate) port: u16,
}

impl Address {
    pub(crate) fn new(host: impl Into<String>, port: u16) -> Self {
        Self { host: host.into(), port }
    }

    pub(crate) fn is_loopback_name(&self) -> bool {
        self.host.eq_ignore_ascii_case("localhost")
            || self.host.parse::<std::net::IpAddr>().is_ok_and(|address| address.is_loopback())
    }

    /// Turns an address that the broker at `source` advertised into one that this client can reach. A broker without an
    /// advertised host reports `localhost`. That host is replaced by the host of `source` if `source` is remote or uses
    /// IPv6.
    pub(crate) fn relative_to(self, source: &Self) -> Self {
        let over_ipv6 = self.host.eq_ignore_ascii_case("localhost") && source.host.contains(':');
        if self.is_loopback_name() && (over_ipv6 || !source.is_loopback_name()) {
            return Self::new(source.host.clone(), self.port);
        }
        self
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

impl FromStr for Address {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text.contains('@') {
            return Err("leave out the user and the password in front of the host");
        }
        if text.contains("://") {
            return Err("leave out the scheme before :// and anything after the port; for encryption, set tls");
        }

        let (host, port) = text.rsplit_once(':').ok_or("the port is missing")?;
        let host = match host.strip_prefix('[') {
            Some(rest) => rest.strip_suffix(']').ok_or("the bracket is never closed")?,
            None if host.contains(':') => return Err("put an IPv6 address in brackets"),
            None => host,
        };
        if host.is_empty() {
            return Err("the host is missing");
        }
        if host.len() > 255 {
            return Err("the host name is longer than 255 bytes");
        }
        if host.contains(|c: char| c.is_whitespace() || c.is_control() || "/\"'\u{feff}\u{200b}".contains(c)) {
            return Err("the host name contains an invalid character");
        }

        if !port.bytes().all(|b| b.is_ascii_digit()) {
            return Err("the port is not a number");
        }
        match port.parse() {
            Ok(0) | Err(_) => Err("the port must be from 1 to 65535"),
            Ok(port) => Ok(Self::new(host, port)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_addresses_and_brackets_are_read_and_written_back() {
        for text in ["localhost:9000", "10.0.0.1:1", "[::1]:9000", "broker-1.example:65535"] {
            assert_eq!(text.parse::<Address>().unwrap().to_string(), text);
        }
    }

    #[test]
    fn invalid_addresses_are_rejected() {
        for text in [
            "",
            "host",
            ":1",
            "host:",
            "host:0",
            "host:65536",
            "host:+1",
            "::1:9000",
            "[::1:9000",
            "a b:1",
            "http://x:1",
            "h:-1",
            "user:secret@host:9000",
            "host@x:9000",
        ] {
            assert!(text.parse::<Address>().is_err(), "{text:?}");
        }
    }

    #[test]
    fn localhost_advertised_by_a_remote_broker_means_that_broker_s_host() {
        let at = |text: &str| text.parse::<Address>().unwrap();
        assert_eq!(at("localhost:9001").relative_to(&at("broker:9000")), at("broker:9001"));
        assert_eq!(at("127.0.0.1:9001").relative_to(&at("10.0.0.1:9000")), at("10.0.0.1:9001"));
        assert_eq!(at("localhost:9001").relative_to(&at("127.0.0.1:9000")), at("localhost:9001"));
        assert_eq!(at("other:9001").relative_to(&at("broker:9000")), at("other:9001"));
        assert_eq!(at("localhost:9001").relative_to(&at("[::1]:9000")), at("[::1]:9001"));
        assert_eq!(
            at("127.0.0.1:9001").relative_to(&at("[::1]:9000")),
            at("127.0.0.1:9001"),
            "an explicit IPv4 address is kept"
        );
    }
}
