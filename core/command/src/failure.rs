//! The reasons for which an action fails, with their messages and exit statuses.

use std::io;

use cursus_consumer::{Error, ErrorKind, InvalidName};

use crate::arguments::{Action, Arguments};
use crate::hints;
use crate::output::report;

const FAILED: u8 = 1;
const ENDED_BY_SIGPIPE: u8 = 128 + 13;

pub(crate) type Result<T, E = Failure> = std::result::Result<T, E>;

#[derive(Debug)]
pub(crate) enum Failure {
    /// The command's own finding.
    Message(String),
    Consumer(Error),
    Output(io::Error),
}

impl Failure {
    /// Prints the failure as one line, and returns the exit status.
    pub(crate) fn report(self, arguments: Option<&Arguments>) -> u8 {
        match self {
            // The reader, such as `head`, has exited. For --check, status 0 would mean that the check passed.
            Self::Output(error) if error.kind() == io::ErrorKind::BrokenPipe => {
                let is_check = arguments.is_some_and(|arguments| arguments.action == Action::Check);
                return if is_check { ENDED_BY_SIGPIPE } else { 0 };
            }
            Self::Output(error) => report(&format!("cannot write to standard output: {error}")),
            Self::Message(message) => report(&message),
            Self::Consumer(error) => report(&describe(&error, arguments.map_or("", |arguments| &arguments.topic))),
        }
        FAILED
    }
}

fn describe(error: &Error, topic: &str) -> String {
    let hint = hints::for_topic(topic).unwrap_or_default();
    let is_missing_topic = error.broker().is_some_and(|reply| reply.code == "topic_not_found");
    if is_missing_topic && !topic.is_empty() {
        return format!("there is no topic {topic}{hint}");
    }
    let remedy = match error.kind() {
        ErrorKind::TimedOut => " (--check tests each connection step)",
        // A user who types `help` has often set no brokers yet. One who types `lag` names another topic's group.
        ErrorKind::UnknownTopic | ErrorKind::InvalidSetting | ErrorKind::GroupTopicMismatch => &hint,
        _ => "",
    };
    format!("{}: {}{remedy}", error.kind().row().class, error.message())
}

impl From<String> for Failure {
    fn from(message: String) -> Self {
        Self::Message(message)
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Consumer(error)
    }
}

impl From<InvalidName> for Failure {
    fn from(problem: InvalidName) -> Self {
        Self::Consumer(problem.into())
    }
}
