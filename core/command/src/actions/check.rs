//! Prints the result of the connection check.

use crate::arguments::Arguments;
use crate::clients::Clients;
use crate::failure::Result;
use crate::output::table::{Table, row};

pub(super) async fn run(arguments: &Arguments, clients: &Clients<'_>) -> Result<()> {
    let group = arguments.group.as_deref();
    let configuration = clients.configuration(group)?;
    let topic = configuration.text("topic");
    let results = clients.admin(group)?.check(topic).await?;

    let mut table = Table::new(&["result", "step", "target", "detail"]);
    for result in &results {
        match &result.outcome {
            Ok(detail) => table.push(row!["ok", result.step, result.target, detail]),
            Err(detail) => table.push(row!["FAILED", result.step, result.target, detail]),
        }
    }
    if group.is_none() {
        table.push(row!["skipped", "coordinator", None::<&str>, "requires --group"]);
    }
    if topic.is_none() {
        table.push(row!["skipped", "leader", None::<&str>, "requires a topic"]);
    }
    table.print(arguments.format).await?;

    match results.iter().find(|result| result.outcome.is_err()) {
        Some(failed) => Err(format!("the check failed at the {} step, for {}", failed.step, failed.target).into()),
        None => Ok(()),
    }
}
