//! AUTH, and the permission checks of all commands.

use super::arguments::Arguments;
use super::context::{Session, TextResult};
use crate::state::State;

const READ: &str = "topic.read";
const WRITE: &str = "topic.write";
const GROUP: &str = "group";
const TRANSACTION: &str = "transaction";

/// The commands that are checked against the topic's allowed readers and writers even if authentication is off.
/// Wire v2 adds LIST_OFFSETS.
const ALWAYS_CHECKED: [&str; 4] = ["CONSUME", "PUBLISH", "STREAM", "TXN_PUBLISH"];

/// Returns the permissions that a command requires.
fn needed(name: &str, arguments: &Arguments) -> &'static [&'static str] {
    match name {
        "AUTH" | "HELP" | "NEGOTIATE" | "PROTOCOL_INFO" => &[],
        "ALTER_TOPIC_CONFIG" | "CLUSTER_STATUS" | "CREATE" | "DELETE" | "ELECT_LEADER" | "LIST_CLUSTER"
        | "TRUNCATE" => &["admin"],
        "BROWSE_MESSAGES" | "DESCRIBE" | "LIST" | "LIST_OFFSETS" | "METADATA" | "READ_SNAPSHOT" | "READ_STREAM"
        | "STREAM_VERSION" => &[READ],
        "APPEND_STREAM" | "PUBLISH" | "SAVE_SNAPSHOT" => &[WRITE],
        "CONSUME" | "STREAM" => &[READ, GROUP],
        "FIND_COORDINATOR"
            if ["transactional_id", "txn", "transaction"].iter().any(|key| arguments.get(key).is_some()) =>
        {
            &[TRANSACTION]
        }
        "BEGIN_TXN" | "END_TXN" | "INIT_PRODUCER_ID" | "TXN_STATUS" => &[TRANSACTION],
        "TXN_PUBLISH" => &[TRANSACTION, WRITE],
        "SEND_OFFSETS_TO_TXN" => &[TRANSACTION, GROUP],
        _ => &[GROUP],
    }
}

pub(super) fn auth(state: &State, session: &mut Session, arguments: &Arguments) -> TextResult {
    let token = arguments.get("token");
    let (Some(principal), Some(token)) = (arguments.get("principal"), token) else {
        return Err("invalid_auth command=AUTH".to_owned().into());
    };
    log_in(state, session, principal, token)?;
    Ok(format!("OK principal={principal} authenticated=true"))
}

/// Authenticates the connection as `principal`. This always fails if authentication is off, because no token is valid
/// then.
fn log_in(state: &State, session: &mut Session, principal: &str, token: &str) -> Result<(), String> {
    if !state.access.is_valid_token(principal, token) {
        return Err("authentication_failed mechanism=PLAIN".to_owned());
    }
    session.principal = Some(principal.to_owned());
    Ok(())
}

/// Checks that the connection's principal may run a command. The command may carry its own credentials.
pub(super) fn check(state: &State, session: &mut Session, name: &str, arguments: &Arguments) -> Result<(), String> {
    let needed = needed(name, arguments);
    if needed.is_empty() {
        return Ok(());
    }

    match (arguments.get("principal"), arguments.get("auth_token")) {
        (None, None) => {}
        (Some(principal), Some(token)) => log_in(state, session, principal, token)?,
        _ => return Err("invalid_auth reason=principal_and_auth_token_required".to_owned()),
    }

    let principal = session.principal.as_deref();
    check_permissions(state, principal, name, needed)?;
    if state.access.users.is_none() {
        // Without authentication, a broker checks a command's arguments before the topic's policy. The exception is
        // PUBLISH on Wire v2.
        let checks_arguments_first = name == "TXN_PUBLISH" || name == "PUBLISH" && !state.options.is_v2();
        let is_checked = ALWAYS_CHECKED.contains(&name) || name == "LIST_OFFSETS" && state.options.is_v2();
        if !is_checked || checks_arguments_first && arguments.message().is_none() {
            return Ok(());
        }
    }
    check_policy(state, principal, arguments.get("topic").unwrap_or_default(), needed)
}

/// Checks that the connection's principal may publish a Wire v2 batch to a topic.
pub(super) fn check_batch(state: &State, session: &Session, topic: &str) -> Result<(), String> {
    let principal = session.principal.as_deref();
    check_permissions(state, principal, "PUBLISH", &[WRITE])?;
    check_policy(state, principal, topic, &[WRITE])
}

/// If authentication is on, checks that a principal exists and has the permissions that the command `name` needs.
fn check_permissions(state: &State, principal: Option<&str>, name: &str, needed: &[&str]) -> Result<(), String> {
    let Some(users) = &state.access.users else { return Ok(()) };
    let principal = principal.ok_or_else(|| format!("authentication_required command={name}"))?;
    if !users.contains_key(principal) {
        return Err(format!("authentication_failed principal={principal}"));
    }
    match state.access.missing_permission(principal, needed) {
        Some(permission) => Err(format!("NOT_AUTHORIZED_FOR_OPERATION command={name} permission={permission}")),
        None => Ok(()),
    }
}

/// Checks a principal against the allowed readers and writers of a topic, if that exists.
fn check_policy(state: &State, principal: Option<&str>, topic: &str, needed: &[&str]) -> Result<(), String> {
    let Some(found) = state.topics.get(topic) else { return Ok(()) };
    let policy = &found.policy;
    for (permission, operation, may) in
        [(READ, "read", policy.may_read(principal)), (WRITE, "write", policy.may_write(principal))]
    {
        if needed.contains(&permission) && !may {
            return Err(format!("NOT_AUTHORIZED_FOR_TOPIC operation={operation} topic={topic}"));
        }
    }
    Ok(())
}
