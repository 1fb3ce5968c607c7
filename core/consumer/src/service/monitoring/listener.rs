//! Opens the server's port, and explains why that failed.

use std::io;
use std::net::{SocketAddr, TcpListener, ToSocketAddrs};

use crate::{Error, ErrorKind, Result};

const EXAMPLES: &str = "such as 127.0.0.1:8000 for this machine only, or 0.0.0.0:8000 or [::]:8000 for the network";

pub(super) fn bind(address: &str) -> Result<TcpListener> {
    // A URL may have a password before its host.
    let shown = match address.rsplit_once('@') {
        Some((_, host)) => format!("...@{host}"),
        None => address.to_owned(),
    };
    let invalid = |problem| Error::new(ErrorKind::InvalidArgument, format!("cannot listen on {shown:?}: {problem}"));

    let resolved =
        resolve(address.trim()).map_err(|problem| invalid(format!("{problem}. Use host:port, {EXAMPLES}")))?;
    TcpListener::bind(resolved).map_err(|error| invalid(explain(&error)))
}

/// Whether a listener on `bound` keeps another from listening on `address`.
pub(super) fn occupies(bound: SocketAddr, address: &str) -> bool {
    let Ok(wanted) = resolve(address.trim()) else { return false };
    let shares_interface = wanted.ip() == bound.ip() || wanted.ip().is_unspecified() || bound.ip().is_unspecified();
    wanted.port() == bound.port() && shares_interface
}

fn resolve(address: &str) -> Result<SocketAddr, String> {
    if let Ok(literal) = address.parse() {
        return Ok(literal);
    }
    if address.contains(['/', '@']) {
        return Err("it is a URL or a path".to_owned());
    }
    let Some((host, port)) = address.rsplit_once(':').filter(|(host, _)| !host.is_empty()) else {
        return Err("the host or the port is missing".to_owned());
    };
    let Ok(port) = port.parse::<u16>() else {
        return Err("the port is not a number from 0 to 65535".to_owned());
    };
    if !host.chars().all(|character| character.is_ascii_alphanumeric() || "-._".contains(character)) {
        return Err("the host is not a name, an IPv4 address or an IPv6 address in brackets".to_owned());
    }

    let found = (host, port).to_socket_addrs().map_err(|error| format!("the host was not found ({error})"))?;
    // Only one address is tried, because falling back to another would hide that the port is taken.
    found.min_by_key(SocketAddr::is_ipv6).ok_or_else(|| "the host has no address".to_owned())
}

fn explain(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::AddrInUse => {
            "the port is already in use. Stop the program that uses it, or choose another port; port 0 selects a free one"
                .to_owned()
        }
        io::ErrorKind::AddrNotAvailable => format!("this machine does not have that address. Use its own, {EXAMPLES}"),
        io::ErrorKind::PermissionDenied => format!("{error}. Choose another port, above 1023"),
        _ => format!("{error}. Check the address and the process's limit on open files"),
    }
}
