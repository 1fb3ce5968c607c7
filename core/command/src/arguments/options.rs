//! Defines the options. Actions are options rather than subcommands, so no topic name is reserved. The short options match
//! those of the Kafka tools kcat and rpk.

use std::ffi::OsString;
use std::time::Duration;

use clap::{ArgAction, Args, CommandFactory, Parser, ValueHint};
use clap_complete::Shell;

use super::values::{self, Format, PartitionList, RecordPosition};

pub(crate) const USAGE: &str = "cursus-consumer [TOPIC] [OPTIONS]";

const EXAMPLES: &str = "\
Examples:
  cursus-consumer -b localhost:9000 orders
  cursus-consumer orders -p 0,2 --from -10 --follow  the last 10 records of each, then new ones
  cursus-consumer orders -J | jq .value
  cursus-consumer orders -g billing                  the records that the group has not committed
  cursus-consumer orders -g export --commit          join the group and commit the printed records
  cursus-consumer -g billing --lag --watch           a live lag table, without joining
  cursus-consumer orders -g billing --check          find the connection step that fails
  cursus-consumer orders.failed --dead-letters       count the letters by group and cause
  cursus-consumer orders --replay billing-2 --from earliest --dry-run
  cursus-consumer orders -g billing --skip 2:17      move the stopped group past one record

Settings are also read from environment variables such as CURSUS_CONSUMER_BROKERS, and from the --settings file.";

/// Print the records of a Cursus topic, inspect a cluster, or create a group for a replay.
#[derive(Parser)]
#[command(name = "cursus-consumer", version, override_usage = USAGE, after_help = EXAMPLES)]
#[command(no_binary_name = true, args_override_self = true)]
pub(super) struct Options {
    /// Required for --dead-letters and, unless the settings name one topic, for printing records, --replay and --skip
    #[arg(value_name = "TOPIC")]
    pub(super) positional_topic: Option<String>,
    /// The same as the positional TOPIC
    #[arg(short, long)]
    pub(super) topic: Vec<String>,
    /// The consumer group; when printing records, start at its committed offsets, without joining it
    #[arg(short, visible_short_alias = 'G', long)]
    pub(super) group: Vec<String>,
    /// Join or create --group, and commit the printed records, which its other members then never receive
    #[arg(long)]
    pub(super) commit: bool,
    /// Only these partitions, such as 0,2,4-7; repeatable
    #[arg(short, long, value_name = "LIST", value_parser = values::partition_list)]
    pub(super) partition: Vec<PartitionList>,
    /// earliest (or beginning), latest (or end), an offset, -N for the last N records of each partition, or
    /// PARTITION:OFFSET,... (default: the auto_offset_reset setting, or earliest)
    #[arg(short = 'o', long, visible_alias = "offset", value_name = "POSITION")]
    #[arg(allow_hyphen_values = true, value_parser = values::position_text)]
    pub(super) from: Vec<String>,
    /// Keep printing new records until Ctrl-C
    #[arg(long)]
    pub(super) follow: bool,
    /// With --lag, refresh the table until Ctrl-C; without --lag, the same as --follow
    #[arg(short, long)]
    pub(super) watch: bool,
    /// Exit after N records, or N lag tables
    #[arg(short, visible_short_alias = 'n', long, value_name = "N", value_parser = values::count)]
    pub(super) count: Option<u64>,
    /// text prints only values; json and hex (for binary data) add partition, offset and key
    #[arg(short, long, default_value = "text", ignore_case = true)]
    pub(super) format: Format,
    /// The same as --format json
    #[arg(short = 'J', overrides_with = "format")]
    pub(super) json: bool,
    /// The time between tables of --lag --watch (default: 2)
    #[arg(long, value_name = "SECONDS", value_parser = values::seconds)]
    pub(super) interval: Option<Duration>,
    /// With --replay or --skip, print the start offsets but change nothing
    #[arg(long)]
    pub(super) dry_run: bool,
    /// With --skip, also skip the uncommitted records before that one
    #[arg(long)]
    pub(super) skip_earlier: bool,

    #[command(flatten)]
    pub(super) actions: ActionOptions,

    /// The bootstrap brokers
    #[arg(short, long, value_name = "HOST:PORT,...", help_heading = "Connection")]
    pub(super) brokers: Vec<String>,
    /// Read settings from the table cursus_consumer of this TOML file
    #[arg(short = 'F', long, value_name = "FILE", value_hint = ValueHint::FilePath, help_heading = "Connection")]
    pub(super) settings: Vec<OsString>,
    /// Set a consumer setting by name; repeatable, and the entries of address_map and required_features add up
    #[arg(short = 'X', long, value_name = "NAME=VALUE", value_parser = values::setting, help_heading = "Connection")]
    pub(super) set: Vec<(String, String)>,
    /// How long to retry a broker request, such as an offset lookup
    #[arg(long, value_name = "SECONDS", default_value = "10", value_parser = values::seconds)]
    #[arg(help_heading = "Connection")]
    pub(super) timeout: Duration,
}

#[derive(Args)]
#[group(multiple = false)]
#[command(next_help_heading = "Actions (default: print records)")]
pub(super) struct ActionOptions {
    /// List the topics, or TOPIC's partitions
    #[arg(short = 'L', long)]
    pub(super) list_topics: bool,
    /// List the groups, or those that read TOPIC
    #[arg(long)]
    pub(super) list_groups: bool,
    /// Print the lag of --group per partition, without joining the group
    #[arg(long)]
    pub(super) lag: bool,
    /// Count TOPIC's dead letters, or those of --group, by cause
    #[arg(long)]
    pub(super) dead_letters: bool,
    /// Test each step of connecting to the brokers, without joining a group
    #[arg(long)]
    pub(super) check: bool,
    /// Create the consumer group NEW_GROUP, with its offsets set to --from or copied from --group
    #[arg(long, value_name = "NEW_GROUP")]
    pub(super) replay: Option<String>,
    /// Move --group, which must be stopped, past this record; this cannot be undone
    #[arg(long, value_name = "PARTITION:OFFSET", value_parser = values::record_position)]
    pub(super) skip: Vec<RecordPosition>,
    /// Print the completion script for a shell
    #[arg(long, value_name = "SHELL")]
    pub(super) completions: Option<Shell>,
}

pub(super) fn command() -> clap::Command {
    Options::command().mut_args(|option| {
        let takes_value = matches!(option.get_action(), ArgAction::Set | ArgAction::Append);
        option.allow_negative_numbers(takes_value)
    })
}

pub(super) fn completion_script(shell: Shell) -> String {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut command(), "cursus-consumer", &mut script);
    String::from_utf8_lossy(&script).into_owned()
}
