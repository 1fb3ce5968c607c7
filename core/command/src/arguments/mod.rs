//! Turns a command line into validated arguments.

mod mistakes;
mod options;
mod rules;
#[cfg(test)]
pub(crate) mod tests;
mod values;

use std::ffi::OsString;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::slice;
use std::time::Duration;

use clap::{FromArgMatches, error::ErrorKind};

use crate::output::report;
pub(crate) use options::USAGE;
use options::{ActionOptions, Options};
pub(crate) use rules::check_topic;
pub(crate) use values::{Format, Position, RecordPosition};

#[derive(Debug)]
pub(crate) enum Request {
    Run(Box<Arguments>),
    /// Print a text that needs no broker, such as the help.
    Print(String),
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Print,
    ListTopics,
    ListGroups,
    Lag,
    DeadLetters,
    Check,
    /// Create the group with this name.
    Replay(String),
    Skip(RecordPosition),
}

#[derive(Debug, PartialEq)]
pub(crate) struct Arguments {
    pub(crate) action: Action,
    /// Empty if the action needs no topic and none is given.
    pub(crate) topic: String,
    /// The command line names no topic, not even an empty one, so that of the settings applies.
    pub(crate) takes_configured_topic: bool,
    pub(crate) group: Option<String>,
    /// Whether to print as a member of the group, and commit.
    pub(crate) commit: bool,
    /// The option that was given an empty group name, as by an unset shell variable.
    pub(crate) empty_group_option: Option<&'static str>,
    /// Empty for all partitions.
    pub(crate) partitions: Vec<RangeInclusive<u128>>,
    pub(crate) start: Option<Position>,
    pub(crate) follow: bool,
    pub(crate) watch: bool,
    pub(crate) count: Option<u64>,
    pub(crate) format: Format,
    pub(crate) interval: Option<Duration>,
    pub(crate) dry_run: bool,
    pub(crate) skip_earlier: bool,
    pub(crate) brokers: Option<String>,
    pub(crate) settings_file: Option<PathBuf>,
    /// The names and values of `--set` in their order, without the topic and the group.
    pub(crate) overrides: Vec<(String, String)>,
    pub(crate) timeout: Duration,
}

/// Prints any warnings. The error is the message of a usage error.
pub(crate) fn parse(words: &[OsString]) -> Result<Request, String> {
    let matches = options::command().try_get_matches_from(words);
    let options = match matches.and_then(|matches| Options::from_arg_matches(&matches)) {
        Ok(options) => options,
        Err(error) => return help_or_error(&error, words),
    };
    if let Some(shell) = options.actions.completions {
        return Ok(Request::Print(options::completion_script(shell)));
    }
    mistakes::check_topic(&options, words)?;
    let arguments = merge(&options)?;
    rules::check(&arguments)?;
    Ok(Request::Run(Box::new(arguments)))
}

fn help_or_error(error: &clap::Error, words: &[OsString]) -> Result<Request, String> {
    let mut options = words.iter().take_while(|word| *word != "--");
    let question = options.find(|word| matches!(word.to_str(), Some("-h" | "--help" | "-V" | "--version")));
    match (error.kind(), question) {
        (ErrorKind::DisplayHelp, _) => Ok(Request::Print(error.to_string())),
        (ErrorKind::DisplayVersion, _) => Ok(Request::Print(format!("{}\n", env!("CARGO_PKG_VERSION")))),
        // A user may add --help to a command line that has just been refused.
        (ErrorKind::UnknownArgument, Some(question)) => parse(slice::from_ref(question)),
        _ => Err(mistakes::explain(error, words)),
    }
}

/// Merges repeated options, and the different ways to give one value.
fn merge(options: &Options) -> Result<Arguments, String> {
    let topic = topic(options)?;
    let brokers = last("--brokers", &options.brokers);
    named_by_set(options, "brokers", brokers.as_deref())?;

    let group = last("--group", &options.group);
    let group_by_set = named_by_set(options, "group_id", group.as_deref())?;
    let group_option = if group_by_set.is_some() { "--set group_id" } else { "--group" };
    let group = group_by_set.or(group).map(|name| name.trim().to_owned());

    let start = last("--from", &options.from).map(|text| values::position(&text)).transpose()?;
    let overrides = options.set.iter().filter(|(name, _)| name != "topic" && name != "group_id");
    let action = action(&options.actions)?;
    // A service's `topic` is not its dead-letter topic, and the other actions work without one.
    let reads_one_topic = matches!(action, Action::Print | Action::Replay(_) | Action::Skip(_));
    Ok(Arguments {
        action,
        topic,
        takes_configured_topic: reads_one_topic && !names_topic(options),
        empty_group_option: (group.as_deref() == Some("")).then_some(group_option),
        group: group.filter(|name| !name.is_empty()),
        commit: options.commit,
        partitions: partitions(options, start.as_ref())?,
        start,
        follow: options.follow || options.watch,
        watch: options.watch,
        count: options.count,
        format: if options.json { Format::Json } else { options.format },
        interval: options.interval,
        dry_run: options.dry_run,
        skip_earlier: options.skip_earlier,
        brokers,
        settings_file: last("--settings", &options.settings).map(PathBuf::from),
        overrides: overrides.cloned().collect(),
        timeout: options.timeout,
    })
}

/// Returns the last value of an option that a user might expect to add up, and warns if that replaces another.
fn last<T: Clone + PartialEq>(option: &str, values: &[T]) -> Option<T> {
    let last = values.last()?;
    if values.iter().any(|value| value != last) {
        report(&format!("warning: {option} is given more than once, and only the last applies"));
    }
    Some(last.clone())
}

/// Returns the value that `--set` gives a setting that also has an option of its own, whose value is `explicit`.
fn named_by_set(options: &Options, name: &str, explicit: Option<&str>) -> Result<Option<String>, String> {
    let values: Vec<_> = options.set.iter().filter(|(given, _)| given == name).map(|(_, value)| value).collect();
    let explicit = explicit.unwrap_or_default();
    if !values.is_empty() && !explicit.is_empty() {
        return Err(format!("{name} is given twice: by --set, and as {explicit}"));
    }
    Ok(last(&format!("--set {name}"), &values).cloned())
}

fn topic(options: &Options) -> Result<String, String> {
    let positional = options.positional_topic.clone().filter(|topic| !topic.is_empty());
    let by_option = last("--topic", &options.topic).filter(|topic| !topic.is_empty());
    if positional.is_some()
        && let Some(topic) = by_option
    {
        return Err(format!("topic is given twice: as an argument, and as --topic {topic}"));
    }
    let explicit = by_option.or(positional);
    let by_set = named_by_set(options, "topic", explicit.as_deref())?;
    Ok(by_set.or(explicit).unwrap_or_default().trim().to_owned())
}

fn names_topic(options: &Options) -> bool {
    let is_set = options.set.iter().any(|(name, _)| name == "topic" || name == "topics");
    is_set || options.positional_topic.is_some() || !options.topic.is_empty()
}

/// A `--from` with offsets by partition also selects those partitions.
fn partitions(options: &Options, start: Option<&Position>) -> Result<Vec<RangeInclusive<u128>>, String> {
    let Some(Position::PerPartition(offsets)) = start else {
        return Ok(options.partition.iter().flat_map(|list| list.0.clone()).collect());
    };
    if !options.partition.is_empty() {
        return Err("--from PARTITION:OFFSET already selects partitions: leave out --partition".to_owned());
    }
    Ok(offsets.keys().map(|&number| number..=number).collect())
}

fn action(options: &ActionOptions) -> Result<Action, String> {
    Ok(match options {
        ActionOptions { list_topics: true, .. } => Action::ListTopics,
        ActionOptions { list_groups: true, .. } => Action::ListGroups,
        ActionOptions { lag: true, .. } => Action::Lag,
        ActionOptions { dead_letters: true, .. } => Action::DeadLetters,
        ActionOptions { check: true, .. } => Action::Check,
        ActionOptions { replay: Some(name), .. } => Action::Replay(name.trim().to_owned()),
        ActionOptions { skip, .. } => match skip[..] {
            [] => Action::Print,
            [record] => Action::Skip(record),
            _ => return Err("--skip takes one record: run the command once for each".to_owned()),
        },
    })
}
