//! Looks up brokers, topics and commands, with errors that list the valid choices.

use crate::commands::incoming::COMMAND_NAMES;
use crate::error::ControlError;
use crate::state::topics::{Partition, Topic};
use crate::state::{INTERNAL_TOPIC, State};

pub(crate) fn check_broker(state: &State, broker: usize) -> Result<(), ControlError> {
    let count = state.brokers.len();
    if broker < count { Ok(()) } else { Err(ControlError::NoBroker { broker, count }) }
}

pub(super) fn topic<'a>(state: &'a State, name: &str) -> Result<&'a Topic, ControlError> {
    state.topics.get(name).ok_or_else(|| {
        let mut existing = state.topics.names();
        existing.retain(|name| name != INTERNAL_TOPIC);
        ControlError::NoTopic { topic: name.to_owned(), existing }
    })
}

pub(super) fn partition<'a>(state: &'a State, name: &str, partition: u32) -> Result<&'a Partition, ControlError> {
    let topic = topic(state, name)?;
    let count = topic.count();
    topic.partition(partition).ok_or_else(|| ControlError::NoPartition { topic: name.to_owned(), partition, count })
}

/// Returns a command's canonical name, ignoring case.
pub(crate) fn command(command: &str) -> Result<&'static str, ControlError> {
    COMMAND_NAMES.into_iter().find(|word| word.eq_ignore_ascii_case(command)).ok_or_else(|| {
        let existing = COMMAND_NAMES.iter().map(|word| (*word).to_owned()).collect();
        ControlError::NoCommand { command: command.to_owned(), existing }
    })
}
