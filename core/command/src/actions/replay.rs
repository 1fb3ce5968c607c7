//! Creates a new group at chosen offsets, because brokers cannot rewind an existing one.

use cursus_consumer::{Topic, TopicPartition, admin::ReplayCommand};

use crate::arguments::Arguments;
use crate::clients::{Clients, GroupClient};
use crate::failure::Result;
use crate::output::report;
use crate::output::table::{Table, row};
use crate::positions::{group_offsets, start_offsets};
use crate::reading::Offsets;

/// Where the new group starts in one partition's log.
struct Start {
    partition: TopicPartition,
    begin: u64,
    end: u64,
    offset: u64,
}

pub(super) async fn run(arguments: &Arguments, clients: &Clients<'_>, name: &str) -> Result<()> {
    let configuration = clients.configuration(Some(name))?;
    if let Some(protocol @ ("multi_topic" | "subscription")) = configuration.text("group_protocol") {
        let problem = format!("--replay creates a classic group, which group_protocol={protocol} cannot join");
        let program = ReplayCommand::default().multi_topic_program();
        return Err(format!("{problem}: unset group_protocol or, for a multi-topic group, use {program}").into());
    }
    let group = clients.new_group(name)?;
    let starts = choose_starts(arguments, clients, &group.name).await?;
    let outcome = if arguments.dry_run {
        group.admin.check_new_group(&group.name).await?;
        format!("dry run: group {} was not created", group.name)
    } else {
        let offsets = starts.iter().map(|start| (start.partition.partition, start.offset)).collect();
        group.admin.create_group(&group.name, &arguments.topic, &offsets).await?;
        format!("created group {}", group.name)
    };

    let mut table = Table::new(&["topic", "partition", "earliest", "latest", "start", "lag"]);
    for Start { partition, begin, end, offset } in starts {
        table.push(row![partition.topic.as_str(), partition.partition, begin, end, offset, end - offset]);
    }
    table.print(arguments.format).await?;
    report(&outcome);
    Ok(())
}

async fn choose_starts(arguments: &Arguments, clients: &Clients<'_>, group: &str) -> Result<Vec<Start>> {
    let timeout = Some(arguments.timeout);
    let consumer = clients.inspector()?;
    let chosen = match &arguments.start {
        Some(position) => start_offsets(arguments, clients, &consumer, position).await?,
        None => Offsets::new(),
    };
    let partitions = consumer.partitions_for(&Topic::new(&arguments.topic)?, timeout).await?;
    let begins = consumer.begin_offsets(&partitions, timeout).await?;
    let mut positions = copy_offsets(arguments, clients, &begins).await?;
    positions.extend(chosen);
    // The end offsets come last. Otherwise a running source group could commit past them in the meantime.
    let ends = consumer.end_offsets(&partitions, timeout).await?;

    let mut starts = Vec::new();
    for (partition, end) in ends {
        let begin = begins[&partition];
        let Some(&wanted) = positions.get(&partition) else {
            let problem = format!("group {group} has no position for {partition}");
            let remedy = "give every partition one with --from, or name a --group whose offsets to copy for the others";
            return Err(format!("{problem}: {remedy}").into());
        };
        let offset = wanted.max(begin).min(end);
        if offset != wanted {
            report(&format!("offset {wanted} is outside the log of {partition}: the new group starts at {offset}"));
        }
        starts.push(Start { partition, begin, end, offset });
    }
    Ok(starts)
}

/// Returns the committed offsets of `--group`, if it is given.
async fn copy_offsets(arguments: &Arguments, clients: &Clients<'_>, begins: &Offsets) -> Result<Offsets> {
    let Some(name) = &arguments.group else { return Ok(Offsets::new()) };
    let source = clients.group(Some(name))?;
    source.topics(&arguments.topic).await?;
    warn_of_other_topics(arguments, clients, &source).await?;
    group_offsets(&source, &arguments.topic, begins.clone()).await
}

/// The new group reads one topic, so it alone cannot replace a source with several.
async fn warn_of_other_topics(arguments: &Arguments, clients: &Clients<'_>, source: &GroupClient) -> Result<()> {
    let topic = &arguments.topic;
    let registered = source.admin.find_group_once(&source.name).await?.unwrap_or_default().topics;
    if registered.len() > 1 {
        report(&format!(
            "warning: group {} reads {}, but --replay creates a classic group of {topic} alone, which a service with all \
             those topics cannot join. To move that service, use {}",
            source.name,
            registered.join(", "),
            ReplayCommand::default().multi_topic_program()
        ));
        return Ok(());
    }

    let mut others = clients.service().topics().unwrap_or_default();
    others.retain(|other| other != topic);
    if !others.is_empty() && clients.configuration(Some(&source.name))?.has("group_template") {
        report(&format!(
            "warning: the service also reads {}. Copy the offsets of each topic before it starts with the new name",
            others.join(", ")
        ));
    }
    Ok(())
}
