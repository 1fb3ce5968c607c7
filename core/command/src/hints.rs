//! Our equivalents of the words that users know from Kafka's tools.

/// Returns advice for an option that the command does not have.
pub(crate) fn for_option(option: &str) -> Option<&'static str> {
    Some(match option {
        "-C" => "leave it out, because printing records is the default",
        "-e" => "leave it out, because the command stops at the end unless you pass --follow",
        "-q" => "leave it out, because only records go to standard output",
        "--from-beginning" => "use --from earliest",
        "--reset-offsets" | "--to-earliest" | "--to-latest" | "--to-offset" => {
            "brokers cannot rewind a group, so create one with --replay NEW_GROUP --from POSITION"
        }
        "--bootstrap-server" => "use --brokers",
        "--max-messages" => "use --count",
        "--describe" => "use --lag for a group, or --list-topics for a topic",
        _ => return None,
    })
}

/// Returns the question to append to an error about a topic, if its name may have been meant as a subcommand.
pub(crate) fn for_topic(topic: &str) -> Option<String> {
    let option = match topic {
        "help" | "version" | "check" | "dead-letters" | "list-topics" | "list-groups" => format!("--{topic}"),
        "lag" => "--lag --group GROUP".to_owned(),
        "topics" | "list" => "--list-topics".to_owned(),
        "groups" => "--list-groups".to_owned(),
        _ => return None,
    };
    Some(format!(". The word {topic} was read as a topic: did you mean {option}?"))
}
