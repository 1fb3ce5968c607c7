//! Explains words that fit no option. Such a word may be a token, so it is never echoed, as clap's own messages would.

use std::error::Error;
use std::ffi::OsString;

use clap::error::{ContextKind, ErrorKind};
use cursus_consumer::Settings;

use super::options::Options;
use crate::hints;

pub(super) fn explain(error: &clap::Error, words: &[OsString]) -> String {
    let context = |kind| error.get(kind).map(ToString::to_string).unwrap_or_default();
    // This is the user's word only for an unknown argument. Otherwise it is the option as the help shows it.
    let option = context(ContextKind::InvalidArg);
    if let Some(problem) = error.source() {
        return format!("{option}: {problem}");
    }
    match error.kind() {
        ErrorKind::UnknownArgument => explain_unknown(&option, &context(ContextKind::SuggestedArg), words),
        ErrorKind::ArgumentConflict => format!("{option} is not allowed with {}", context(ContextKind::PriorArg)),
        ErrorKind::TooManyValues => format!("{option} takes no value"),
        ErrorKind::InvalidValue => match context(ContextKind::ValidValue).as_str() {
            "" => format!("{option} needs a value. See --help"),
            choices => format!("{option} needs one of these values: {choices}"),
        },
        kind => format!("{kind}. See --help"),
    }
}

fn explain_unknown(word: &str, suggestion: &str, words: &[OsString]) -> String {
    // Clap stops at the first unknown word, but a command line from another tool has several.
    let mut names: Vec<_> = words.iter().filter_map(|each| each.to_str()?.split('=').next()).collect();
    if !names.contains(&word) {
        names.push(word);
    }
    let advice = names.iter().filter_map(|name| Some(format!("{name} is not an option: {}", hints::for_option(name)?)));
    let advice: Vec<_> = advice.collect();
    if !advice.is_empty() {
        return advice.join("; ");
    }

    let is_name = |name: &str| name.chars().all(|character| character.is_ascii_lowercase() || "_-".contains(character));
    if let Some(name) = word.strip_prefix("--").filter(|name| is_name(name)) {
        let remedy = if suggestion.is_empty() || is_setting(name) {
            "give each setting as --set NAME=VALUE.".to_owned()
        } else {
            format!("did you mean {suggestion}?")
        };
        return format!("unrecognized option ({word}): {remedy} See --help");
    }
    if is_short_option(word, words) {
        return format!("{word} is not an option. See --help");
    }
    let hint = hints::for_topic(names[0]).unwrap_or_default();
    format!("unrecognized argument: give one topic, and each setting as --set NAME=VALUE. See --help{hint}")
}

/// Whether the unknown letter was typed alone or with a few others. A longer word may be a token.
fn is_short_option(word: &str, words: &[OsString]) -> bool {
    let Some(letter) = word.strip_prefix('-').filter(|letter| letter.len() == 1) else { return false };
    let mut clusters = words.iter().filter_map(|each| each.to_str()?.strip_prefix('-'));
    clusters.any(|letters| letters.len() <= 3 && letters.contains(letter))
}

fn is_setting(name: &str) -> bool {
    let name = name.replace('-', "_");
    Settings::builder().rows().any(|row| row.name == name)
}

/// Rejects a topic that may be a token or a setting, before a message or a request can show it.
pub(super) fn check_topic(options: &Options, words: &[OsString]) -> Result<(), &'static str> {
    for pair in words.windows(2) {
        if is_empty_token(&pair[0].to_string_lossy()) && !pair[1].to_string_lossy().starts_with('-') {
            return Err(
                "auth_token= is followed by a separate value: remove the space or, if the value is the topic, put it first",
            );
        }
    }

    // A real topic may be named like `env=prod`.
    let topic = options.positional_topic.as_deref().unwrap_or_default();
    let Some((name, _)) = topic.split_once('=') else { return Ok(()) };
    let name = name.trim().to_lowercase();
    let may_follow_set = !options.set.is_empty() && words[0] != topic;
    if may_follow_set || is_setting(&name) || name.contains("token") {
        return Err("the topic looks like a setting: give each setting its own --set, or the topic as --topic");
    }
    Ok(())
}

fn is_empty_token(word: &str) -> bool {
    let Some((_, rest)) = word.rsplit_once("auth_token") else { return false };
    rest == "=" || (rest.starts_with(char::is_whitespace) && rest.trim() == "=")
}
