//! The cluster's TLS, authentication and authorization settings.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use cursus_wire::compression::Compression;
use rustls::ServerConfig;

use super::topics::Policy;

/// A principal's credentials and permissions.
#[derive(Clone)]
pub(crate) struct User {
    pub(crate) token: String,
    /// The principal's permissions. An empty list grants all of them.
    pub(crate) permissions: Vec<String>,
}

impl fmt::Debug for User {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "User({})", self.permissions.join(","))
    }
}

#[derive(Debug, Default)]
pub(crate) struct Access {
    /// The principals by name, or `None` if authentication is off.
    pub(crate) users: Option<BTreeMap<String, User>>,
    /// The brokers' TLS configuration, or `None` if TLS is off.
    pub(crate) tls: Option<Arc<ServerConfig>>,
    pub(crate) compression: Compression,
}

impl Access {
    /// Whether the token is valid for the principal.
    pub(crate) fn is_valid_token(&self, principal: &str, token: &str) -> bool {
        self.users.as_ref().and_then(|users| users.get(principal)).is_some_and(|user| user.token == token)
    }

    /// Returns the first of these permissions that the principal lacks.
    pub(crate) fn missing_permission<'a>(&self, principal: &str, permissions: &[&'a str]) -> Option<&'a str> {
        let user = self.users.as_ref()?.get(principal)?;
        let has = |wanted: &str| user.permissions.iter().any(|it| it == "*" || it.eq_ignore_ascii_case(wanted));
        permissions.iter().copied().find(|wanted| !user.permissions.is_empty() && !has(wanted))
    }
}

impl Policy {
    fn allows(&self, denied: &str, list: &str, principal: Option<&str>) -> bool {
        let named = |name: &str| !name.is_empty() && (name == "*" || Some(name) == principal);
        let is_listed = || principal.is_some() && list.split(',').any(|name| named(name.trim()));
        self.auth != denied && (self.auth != "acl" || is_listed())
    }

    /// Whether the principal may read the topic.
    pub(crate) fn may_read(&self, principal: Option<&str>) -> bool {
        self.allows("deny_read", &self.read_acl, principal)
    }

    /// Whether the principal may write to the topic.
    pub(crate) fn may_write(&self, principal: Option<&str>) -> bool {
        self.allows("deny_write", &self.write_acl, principal)
    }
}
