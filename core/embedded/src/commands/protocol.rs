//! NEGOTIATE, PROTOCOL_INFO, HELP.

use std::collections::BTreeSet;

use cursus_wire::command::SUBSCRIPTION_GROUPS;
use cursus_wire::reply::{Negotiated, ProtocolInfo};
use cursus_wire::{TextReply, quote};

use super::arguments::{Arguments, signed};
use super::context::{Session, TextResult};
use super::incoming::{COMMAND_NAMES, command_named};
use super::subscriptions;
use crate::options::Options;

const FEATURES: [&str; 6] = [
    "event_sourcing_v1",
    "idempotent_producer_v1",
    "offset_resume_v1",
    "stream_control_v1",
    STRUCTURED,
    "topic_compaction_v1",
];

const STRUCTURED: &str = "structured_errors_v1";

const ERROR_CLASSES: [&str; 8] =
    ["authorization", "availability", "conflict", "fencing", "internal", "not_found", "routing", "validation"];

fn owned(names: &[&str]) -> Vec<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

/// Returns the supported features, sorted by name.
fn features(options: &Options) -> Vec<&'static str> {
    let mut features = FEATURES.to_vec();
    if options.subscription_groups.is_some() {
        features.push(SUBSCRIPTION_GROUPS);
    }
    features.sort_unstable();
    features
}

pub(super) fn info(options: &Options) -> String {
    let info = ProtocolInfo {
        min_version: 1,
        max_version: 1,
        default_version: 1,
        features: owned(&features(options)),
        error_classes: owned(&ERROR_CLASSES),
    };
    info.to_text()
}

pub(super) fn help(options: &Options) -> String {
    let has = |word: &&str| options.subscription_groups.is_some() || !subscriptions::is_subscription_command(word);
    let names: Vec<&str> = COMMAND_NAMES.into_iter().filter(|word| command_named(word).is_some()).filter(has).collect();
    format!("OK commands={}", names.join(","))
}

pub(super) fn negotiate(options: &Options, session: &mut Session, arguments: &Arguments) -> TextResult {
    // NEGOTIATE's errors have `class=` and `retryable=` even if structured errors were not negotiated.
    let refuse = |code: &str, fields: String| Err(format!("{code} class=validation retryable=false {fields}").into());
    let Some(version) = arguments.get("version") else {
        return refuse("missing_protocol_version", "command=NEGOTIATE".to_owned());
    };
    match signed(version) {
        Some(1) => {}
        Some(other) => return refuse("UNSUPPORTED_PROTOCOL_VERSION", format!("requested={other} min=1 max=1")),
        None => return refuse("invalid_protocol_version", format!("requested={}", quote(version))),
    }
    let required = match arguments.get("require_features").unwrap_or("false") {
        "1" | "t" | "T" | "TRUE" | "true" | "True" => true,
        "0" | "f" | "F" | "FALSE" | "false" | "False" => false,
        other => return refuse("invalid_require_features", format!("value={}", quote(other))),
    };

    let features = features(options);
    let asked: BTreeSet<&str> =
        arguments.get("features").unwrap_or_default().split(',').filter(|name| !name.is_empty()).collect();
    let (enabled, unsupported): (Vec<&str>, Vec<&str>) = if asked.contains("*") {
        (features.clone(), asked.into_iter().filter(|name| *name != "*" && !features.contains(name)).collect())
    } else {
        if let Some(bad) = asked.iter().find(|name| !is_feature_name(name)) {
            let reason = format!("invalid feature name {}", quote(bad));
            return refuse("invalid_protocol_features", format!("reason={}", quote(&reason)));
        }
        asked.into_iter().partition(|name| features.contains(name))
    };
    if required && !unsupported.is_empty() {
        return refuse("UNSUPPORTED_FEATURE", format!("features={}", unsupported.join(",")));
    }

    // Each successful negotiation replaces the previous one.
    session.structured = enabled.contains(&STRUCTURED);
    Ok(Negotiated { version: 1, enabled: owned(&enabled), unsupported: owned(&unsupported) }.to_text())
}

fn is_feature_name(name: &str) -> bool {
    name.len() <= 64 && name.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_')
}
