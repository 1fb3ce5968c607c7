//! The plan of a run: the cluster, the members and a schedule of steps. It is generated from a seed or read from a file.

mod group_kinds;
mod seeds;
mod wire_v2;

use std::time::Duration;

use cursus_consumer::{Settings, Value};
use cursus_wire::WireVersion;
use serde::{Deserialize, Serialize};

/// A complete, reproducible description of a run.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Plan {
    /// The seed for delays, processing times and jitter.
    pub seed: u64,
    /// The wire protocol of the brokers.
    #[serde(default = "wire_v1")]
    pub wire_version: WireVersion,
    /// The number of brokers; 1 is a standalone broker.
    pub brokers: usize,
    /// Partitions of the topic.
    pub partitions: u32,
    /// How long a commit may stay unseen in a cluster.
    pub commit_lag_ms: u64,
    /// How long a failed broker's partitions have no leader.
    pub leader_election_ms: u64,
    /// The propagation delay of generations, records and partitions within a cluster.
    #[serde(default)]
    pub news_lag_ms: u64,
    /// How long a restarted broker reports the topic and the group as missing.
    #[serde(default)]
    pub recovery_ms: u64,
    /// How long a member may be silent before it expires. 0 is the default, 10 s.
    #[serde(default)]
    pub session_timeout_ms: u64,
    /// The offset reset policy: `earliest` or `latest`.
    pub reset: String,
    /// Whether the group is a subscription group, which takes partitions away one by one.
    #[serde(default)]
    pub subscription: bool,
    /// Whether the group is cooperative.
    #[serde(default)]
    pub cooperative: bool,
    /// Whether the group is a multi-topic group, whose partitions alternate between two topics.
    #[serde(default)]
    pub multi_topic: bool,
    /// Whether the run ends with an idle minute, in which membership must not change.
    #[serde(default)]
    pub rests: bool,
    /// The members; all start at the beginning.
    pub members: Vec<MemberPlan>,
    /// The schedule, in time order.
    pub steps: Vec<Step>,
}

fn wire_v1() -> WireVersion {
    WireVersion::V1
}

impl Plan {
    /// The command that draws and runs this plan again, with any extra flags.
    pub fn replay_command(&self, extra: &[&str]) -> String {
        let version = format!("--wire-version {}", self.wire_version);
        let mut flags = vec![version.as_str()];
        flags.extend(self.subscription.then_some("--subscription"));
        flags.extend(self.cooperative.then_some("--cooperative"));
        flags.extend(self.multi_topic.then_some("--multi-topic"));
        flags.extend(self.restarts_cluster().then_some("--cluster-restart"));
        flags.extend(extra);
        format!("make simulate SEED={} ARGS='{}'", self.seed, flags.join(" "))
    }

    /// The plan as JSON, with each member and each step on one line.
    pub fn to_json(&self) -> serde_json::Result<String> {
        fn lines(items: &[impl Serialize]) -> serde_json::Result<String> {
            let lines = items.iter().map(|item| Ok(format!("\n    {}", serde_json::to_string(item)?)));
            Ok(lines.collect::<serde_json::Result<Vec<_>>>()?.join(","))
        }
        let rest = serde_json::to_string_pretty(&Self { members: Vec::new(), steps: Vec::new(), ..self.clone() })?;
        Ok(rest
            .replace(r#""members": []"#, &format!("\"members\": [{}\n  ]", lines(&self.members)?))
            .replace(r#""steps": []"#, &format!("\"steps\": [{}\n  ]", lines(&self.steps)?)))
    }

    pub(crate) fn restarts_cluster(&self) -> bool {
        self.steps.iter().any(|step| matches!(step.what, Action::RestartCluster { .. }))
    }

    /// Validates a plan that was read from a file.
    pub fn check(&self) -> Result<(), String> {
        if self.brokers == 0 || self.partitions == 0 || self.members.is_empty() {
            return Err("it needs a broker, a partition and a member".to_owned());
        }
        if !["earliest", "latest"].contains(&self.reset.as_str()) {
            return Err(format!("reset is {:?}, and can be earliest or latest", self.reset));
        }
        if self.wire_version == WireVersion::V2 {
            self.check_wire_v2()?;
        } else if self.cooperative || self.multi_topic {
            return Err("cooperative and multi-topic groups need wire version 2".to_owned());
        }
        if self.multi_topic && (self.cooperative || self.partitions < 2) {
            return Err("a multi-topic group needs two partitions, and cannot be cooperative".to_owned());
        }
        for member in &self.members {
            let settings = member.settings.iter().map(|(name, value)| (name.as_str(), Value::from(value.as_str())));
            let rest = [("brokers", "localhost:1".into()), ("topic", "t".into())];
            Settings::from_values(settings.chain(rest)).map_err(|error| error.to_string())?;
        }
        self.steps.iter().try_for_each(|step| self.check_step(step))
    }

    /// How long a member may be silent before it expires.
    pub fn session_timeout(&self) -> Duration {
        Duration::from_millis(if self.session_timeout_ms == 0 { 10_000 } else { self.session_timeout_ms })
    }

    fn check_step(&self, step: &Step) -> Result<(), String> {
        let counts = [
            ("member", self.members.len() as u64),
            ("broker", self.brokers as u64),
            ("one", self.brokers as u64),
            ("other", self.brokers as u64),
            ("partition", self.partitions.into()),
        ];
        let value = serde_json::to_value(&step.what).map_err(|error| error.to_string())?;
        let fields = value.as_object().into_iter().flatten().filter_map(|(_, fields)| fields.as_object()).flatten();
        for (name, value) in fields {
            let count = counts.iter().find(|(counted, _)| counted == name).map(|(_, count)| *count);
            if let Some(count) = count.filter(|count| value.as_u64().is_none_or(|index| index >= *count)) {
                return Err(format!("{:?} names {name} {value}, and there are {count}, counted from 0", step.what));
            }
            let mut commands =
                COMMANDS.iter().chain(&SUBSCRIPTION_COMMANDS).chain(&wire_v2::NEW_COMMANDS).chain(&["REGISTER_GROUP"]);
            if name == "command" && !commands.any(|command| value == command) {
                return Err(format!("{:?} names no command; there are {}", step.what, COMMANDS.join(", ")));
            }
        }
        Ok(())
    }
}

/// A member and the application around it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct MemberPlan {
    /// How the application receives and commits records.
    pub style: Style,
    /// Settings by name.
    pub settings: Vec<(String, String)>,
    /// The maximum processing time per record or batch.
    pub work_ms: u64,
}

/// How an application receives and commits records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Style {
    /// Polls, and uses every form of commit, in the default or the manual mode.
    Commit,
    /// Polls, and never commits. Unless the mode is `auto`, it acknowledges its records, as the next two styles do.
    Polls,
    /// Iterates over records.
    Records,
    /// Iterates over batches.
    Batches,
    /// Handlers under `run`.
    Handlers,
    /// Polls, and acknowledges records one by one, in any order.
    Acks,
}

/// A scheduled action.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Step {
    /// When, in milliseconds since the beginning.
    pub at_ms: u64,
    /// The action.
    pub what: Action,
}

/// An action. Members and brokers are identified by index. An action that is impossible at its time is skipped.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[allow(missing_docs)]
pub enum Action {
    /// Appends records of the given size, or of the minimum size.
    Produce {
        partition: u32,
        count: u64,
        #[serde(default)]
        size: usize,
    },
    /// The topic gets one more partition.
    Grow,
    /// Deletes the topic, and later recreates it with the same records and offsets.
    Delete {
        ms: u64,
    },
    Marker {
        partition: u32,
    },
    Aborted {
        partition: u32,
        count: u64,
    },
    Retention {
        partition: u32,
    },
    Start {
        member: usize,
    },
    Close {
        member: usize,
        timeout_ms: u64,
    },
    /// Closes all members at once.
    CloseAll {
        timeout_ms: u64,
    },
    Drop {
        member: usize,
    },
    Kill {
        member: usize,
    },
    Seek {
        member: usize,
        partition: u32,
        by: i64,
    },
    Pause {
        member: usize,
        partition: u32,
        ms: u64,
    },
    Ask {
        member: usize,
    },
    Isolate {
        member: usize,
        ms: u64,
    },
    Unreachable {
        broker: usize,
        ms: u64,
    },
    Partition {
        member: usize,
        broker: usize,
        ms: u64,
    },
    OneWay {
        member: usize,
        broker: usize,
        to_broker: bool,
        ms: u64,
    },
    Reset {
        broker: usize,
    },
    Slow {
        by_ms: u64,
        ms: u64,
    },
    KillBroker {
        broker: usize,
        ms: u64,
    },
    /// Kills the broker that coordinates the group at that moment.
    KillCoordinator {
        ms: u64,
    },
    /// Kills all brokers. This one returns after a second, and the others after `ms`.
    RestartCluster {
        broker: usize,
        ms: u64,
    },
    StopBroker {
        broker: usize,
        ms: u64,
    },
    PauseBroker {
        broker: usize,
        ms: u64,
    },
    DelayBroker {
        broker: usize,
        by_ms: u64,
        ms: u64,
    },
    MoveCoordinator {
        broker: usize,
    },
    MoveLeader {
        partition: u32,
        broker: usize,
    },
    Fail {
        command: String,
        times: usize,
        error: String,
    },
    FailReply {
        command: String,
        times: usize,
        error: String,
    },
    LoseReply {
        command: String,
        times: usize,
    },
    RepeatReply {
        command: String,
        times: usize,
    },
    Corrupt {
        command: String,
        times: usize,
    },
    Hold {
        command: String,
        ms: u64,
    },
    Expire {
        nth: usize,
    },
    CloseStreams {
        reason: String,
    },
    Freeze {
        broker: usize,
    },
    Swap {
        one: usize,
        other: usize,
    },
    Advance {
        ms: u64,
    },
}

impl Action {
    /// The action's name in a saved plan.
    pub fn kind(&self) -> String {
        let text = format!("{self:?}");
        text.split([' ', '{']).next().unwrap_or_default().to_owned()
    }

    /// The affected member.
    pub fn member(&self) -> Option<usize> {
        match self {
            Self::Start { member }
            | Self::Close { member, .. }
            | Self::Drop { member }
            | Self::Kill { member }
            | Self::Seek { member, .. }
            | Self::Pause { member, .. }
            | Self::Ask { member }
            | Self::Isolate { member, .. }
            | Self::Partition { member, .. }
            | Self::OneWay { member, .. } => Some(*member),
            _ => None,
        }
    }

    /// The command whose request or reply the action fails, loses or delays.
    fn command_mut(&mut self) -> Option<&mut String> {
        match self {
            Self::Fail { command, .. }
            | Self::LoseReply { command, .. }
            | Self::Corrupt { command, .. }
            | Self::Hold { command, .. } => Some(command),
            _ => None,
        }
    }

    /// Whether the action requires the topic to exist.
    pub(crate) fn needs_topic(&self) -> bool {
        matches!(
            self,
            Self::Produce { .. }
                | Self::Grow
                | Self::Delete { .. }
                | Self::Marker { .. }
                | Self::Aborted { .. }
                | Self::Retention { .. }
                | Self::MoveLeader { .. }
        )
    }

    /// Whether the action is normal work rather than a fault.
    pub fn is_work(&self) -> bool {
        matches!(
            self,
            Self::Produce { .. }
                | Self::Grow
                | Self::Marker { .. }
                | Self::Aborted { .. }
                | Self::Start { .. }
                | Self::Seek { .. }
                | Self::Pause { .. }
                | Self::Ask { .. }
        )
    }
}

const COMMANDS: [&str; 14] = [
    "JOIN_GROUP",
    "SYNC_GROUP",
    "HEARTBEAT",
    "LEAVE_GROUP",
    "FETCH_OFFSET",
    "COMMIT_OFFSET",
    "BATCH_COMMIT",
    "CONSUME",
    "STREAM",
    "METADATA",
    "FIND_COORDINATOR",
    "LIST_OFFSETS",
    "NEGOTIATE",
    "GROUP_STATUS",
];

/// The commands of subscription groups.
const SUBSCRIPTION_COMMANDS: [&str; 2] = ["SUBSCRIBE", "UNSUBSCRIBE"];
