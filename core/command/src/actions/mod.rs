//! The command's actions.

mod check;
mod dead_letters;
mod lag;
mod listing;
mod print;
mod replay;
mod skip;

use crate::arguments::{Action, Arguments};
use crate::clients::Clients;
use crate::failure::Result;

pub(crate) async fn run(arguments: &Arguments, clients: &Clients<'_>) -> Result<()> {
    match &arguments.action {
        Action::Print => print::run(arguments, clients).await,
        Action::Check => check::run(arguments, clients).await,
        Action::ListTopics if arguments.topic.is_empty() => listing::topics(arguments, clients).await,
        Action::ListTopics => listing::partitions(arguments, clients).await,
        Action::ListGroups => listing::groups(arguments, clients).await,
        Action::DeadLetters => dead_letters::run(arguments, clients).await,
        Action::Lag => lag::run(arguments, clients).await,
        Action::Replay(group) => replay::run(arguments, clients, group).await,
        Action::Skip(record) => skip::run(arguments, clients, *record).await,
    }
}
