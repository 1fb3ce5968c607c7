//! Prints a topic's records, from assigned partitions or, with `--commit`, as a member of `--group`.

mod commits;
mod registration;

use cursus_consumer::{Consumer, ErrorKind};

use crate::arguments::{Arguments, Position};
use crate::clients::{Clients, GroupClient};
use crate::failure::{Failure, Result};
use crate::output::{records::print_batch, status::Progress};
use crate::positions::{group_offsets, start_offsets};
use crate::reading::{POLL_TIMEOUT, assign, check_end, check_reachable};
use commits::Commits;

pub(super) async fn run(arguments: &Arguments, clients: &Clients<'_>) -> Result<()> {
    let joined_group = arguments.group.as_deref().filter(|_| arguments.commit);
    let mut configuration = clients.configuration(joined_group)?;
    configuration.set("stop_at_end", !arguments.follow);
    let default_start = match configuration.text("auto_offset_reset") {
        Some("latest") => Position::Latest,
        _ => Position::Earliest,
    };
    let consumer = clients.consumer(configuration)?;
    if arguments.commit {
        registration::check(arguments, clients).await?;
    } else if let Some(name) = &arguments.group {
        // The topic comes first, because a missing one may have been meant as a subcommand, as in `lag --group billing`.
        let begins = start_offsets(arguments, clients, &consumer, &Position::Earliest).await?;
        let group = clients.group(Some(name))?;
        check_exists(&group, &arguments.topic).await?;
        assign(&consumer, group_offsets(&group, &arguments.topic, begins).await?)?;
    } else {
        let position = arguments.start.as_ref().unwrap_or(&default_start);
        let starts = start_offsets(arguments, clients, &consumer, position).await?;
        assign(&consumer, starts)?;
    }
    consumer.start(Some(arguments.timeout)).await?;

    let commits = Commits::new(&consumer, arguments.timeout);
    Printer { arguments, consumer: &consumer, commits, printed: 0 }.run().await
}

async fn check_exists(group: &GroupClient, topic: &str) -> Result<()> {
    let Some(summary) = group.admin.find_group(&group.name).await? else {
        let remedy = "--list-groups shows the existing ones. To create it and commit the printed records, add --commit";
        return Err(format!("there is no group {}: {remedy}", group.name).into());
    };
    group.check_reads(&summary.topics, topic)
}

struct Printer<'a> {
    arguments: &'a Arguments,
    consumer: &'a Consumer,
    commits: Commits<'a>,
    printed: u64,
}

impl Printer<'_> {
    /// Prints records until the partitions end or `--count` is reached.
    async fn run(mut self) -> Result<()> {
        let mut progress = Progress::new(self.consumer, &self.arguments.topic);
        while self.arguments.count.is_none_or(|count| self.printed < count) {
            progress.update(self.printed);
            self.commits.retry_if_due();
            match self.print_next_batch().await {
                Err(Failure::Consumer(error)) if error.kind() == ErrorKind::Rebalancing => {
                    self.commits.forget(error.stale());
                }
                Err(Failure::Consumer(error)) if error.kind() == ErrorKind::Closed => {
                    // A failed commit also leaves the job incomplete. It comes first, because its error gives the cause.
                    self.commits.confirm().await?;
                    return check_end(self.consumer);
                }
                result => result?,
            }
        }
        Ok(self.commits.confirm().await?)
    }

    async fn print_next_batch(&mut self) -> Result<()> {
        let batch = match self.arguments.count {
            Some(count) => {
                let remaining = usize::try_from(count - self.printed).unwrap_or(usize::MAX);
                self.consumer.poll_at_most(remaining, Some(POLL_TIMEOUT)).await?
            }
            None => self.consumer.poll(Some(POLL_TIMEOUT)).await?,
        };
        if !batch.is_empty() {
            print_batch(&batch, self.arguments.format).await?;
            self.printed += batch.len() as u64;
            if self.arguments.commit {
                self.commits.start(&batch)?;
                // If the next poll finds no records, it may end the job, and then it is too late for a retry.
                if !self.arguments.follow && self.consumer.statistics().buffered_bytes == 0 {
                    self.commits.retry_when_answered().await;
                }
            }
        } else if !self.arguments.follow {
            check_reachable(self.consumer, self.arguments.timeout).await?;
            self.commits.confirm().await?;
        }
        Ok(())
    }
}
