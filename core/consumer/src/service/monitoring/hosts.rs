//! The names by which a request may address the server.
//!
//! A web page can reach a loopback address by making its own domain resolve to it (DNS rebinding). The browser then sends
//! that domain as `Host`.

use std::net::{IpAddr, SocketAddr};

use hyper::header::HeaderValue;
use hyper::http::uri::Authority;

pub(super) enum Hosts {
    /// The server is open to the network, where it may have any name.
    Any,
    /// IP addresses, the names that no website can have, and the host that the application has asked to listen on.
    Local { listened: String },
}

impl Hosts {
    /// `address` is what the application gave, and `bound` what it resolved to.
    pub(super) fn new(address: &str, bound: SocketAddr) -> Self {
        if !bound.ip().to_canonical().is_loopback() {
            return Self::Any;
        }
        let (host, _) = address.trim().rsplit_once(':').unwrap_or_default();
        Self::Local { listened: host.to_owned() }
    }

    /// Returns the explanation if a request with this `Host` is refused. Only clients other than browsers send none.
    pub(super) fn refusal(&self, header: Option<&HeaderValue>) -> Option<String> {
        let Self::Local { listened } = self else { return None };
        let header = header.filter(|header| !header.is_empty())?;
        let authority = Authority::try_from(header.as_bytes());
        if authority.is_ok_and(|authority| is_local(authority.host(), listened)) {
            return None;
        }
        Some(format!(
            "this server listens on a loopback address, and refuses the Host {header:?} to prevent DNS rebinding: use \
             localhost or an IP address in the URL, or make your proxy send Host: localhost"
        ))
    }
}

fn is_local(host: &str, listened: &str) -> bool {
    let is_address = host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
    // A final dot makes a name absolute.
    let name = host.trim_end_matches('.').to_ascii_lowercase();
    // Nobody can register a name under `localhost` or `internal`. Docker's containers reach their host by the last one.
    let is_reserved = name == "localhost" || name.ends_with(".localhost") || name == "host.docker.internal";
    is_address || is_reserved || name.eq_ignore_ascii_case(listened.trim_end_matches('.'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_passes_if_it_is_the_listeners_or_the_server_is_open_to_the_network() {
        for (address, bound, passes) in [
            ("Billing.test:80", "127.0.1.1:80", true),
            ("0.0.0.0:80", "0.0.0.0:80", true),
            ("[::]:80", "[::]:80", true),
            ("localhost:80", "127.0.0.1:80", false),
            ("[::1]:80", "[::1]:80", false),
            ("[::ffff:127.0.0.1]:80", "[::ffff:127.0.0.1]:80", false),
        ] {
            let hosts = Hosts::new(address, bound.parse().unwrap());
            let refusal = hosts.refusal(Some(&HeaderValue::from_static("billing.test:80")));
            assert_eq!(refusal.is_none(), passes, "{address}");
        }
    }

    #[test]
    fn a_loopback_server_accepts_only_names_that_no_website_can_have() {
        let hosts = Hosts::new("127.0.0.1:80", "127.0.0.1:80".parse().unwrap());
        let passes = |host| hosts.refusal(Some(&HeaderValue::from_static(host))).is_none();
        for host in ["localhost.", "localhost.:80", "billing.localhost", "a.b.LOCALHOST.:80", "host.docker.internal:80"]
        {
            assert!(passes(host), "{host}");
        }
        for host in ["localhost.example", "notlocalhost", "a.localhost.example", "host.docker.internal.example", "."] {
            assert!(!passes(host), "{host}");
        }
    }
}
