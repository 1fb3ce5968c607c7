//! Tells the user that a group's committed offsets take precedence over `--from`.

use cursus_consumer::ErrorKind;

use crate::arguments::{Arguments, Position};
use crate::clients::Clients;
use crate::failure::Result;
use crate::output::report;

pub(super) async fn before_joining(arguments: &Arguments, clients: &Clients<'_>) -> Result<()> {
    let Some(start) = arguments.start.as_ref().and_then(Position::keyword) else { return Ok(()) };
    let group = clients.group(arguments.group.as_deref())?;
    let name = &group.name;
    let committed = match group.admin.committed(name, &arguments.topic).await {
        // The group does not exist yet. Any other broker error is reported when the consumer joins.
        Err(error) if error.kind() == ErrorKind::Broker => return Ok(()),
        result => result?,
    };
    if committed.iter().flatten().any(|offset| *offset > 0) {
        let topic = shlex::try_quote(&arguments.topic).unwrap_or_default();
        report(&format!(
            "group {name} resumes at its committed offsets: --from applies only to partitions without one."
        ));
        report("Brokers cannot rewind a group. Leave out --group, or run this with the same connection options:");
        report(&format!("  cursus-consumer {topic} --replay NEW_GROUP --from {start}"));
    }
    Ok(())
}
