//! The format of a case. Unknown keys are rejected. `schema.json` describes the same format for the other languages.

use std::collections::BTreeMap;

use cursus_embedded::WireVersion;
use serde::Deserialize;
use serde_json::{Map, Value};

/// A case from the `data` directory.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Case {
    pub(crate) name: String,
    /// The rationale, which the runner ignores.
    #[serde(rename = "why")]
    pub(crate) _why: String,
    #[serde(default = "auto")]
    pub(crate) modes: Vec<Mode>,
    #[serde(default = "all_wire_versions")]
    pub(crate) wire_versions: Vec<WireVersion>,
    /// Rust has such callbacks, so the runner ignores this.
    #[serde(default, rename = "needs_background_callbacks")]
    pub(crate) _needs_background_callbacks: bool,
    #[serde(default)]
    pub(crate) cluster: Map<String, Value>,
    #[serde(default)]
    pub(crate) topics: BTreeMap<String, u32>,
    pub(crate) consumers: BTreeMap<String, Map<String, Value>>,
    pub(crate) steps: Vec<Step>,
}

/// A case from the `wrong` directory, which a correct runner must reject or fail.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Wrong {
    #[serde(rename = "why")]
    pub(crate) _why: String,
    /// The number of the failing step, from 1. If absent, the case must fail to parse.
    pub(crate) fails_at: Option<usize>,
    /// Substrings that the failure message must contain.
    pub(crate) says: Vec<String>,
    pub(crate) case: Value,
}

/// `defaults.json`.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Defaults {
    pub(crate) within_ms: u64,
    pub(crate) cluster: Map<String, Value>,
    pub(crate) consumer: Map<String, Value>,
}

/// The cluster's options, with the defaults applied.
#[derive(Debug, Clone, Deserialize)]
pub(crate) struct ClusterOptions {
    pub(crate) brokers: usize,
    pub(crate) subscription_groups: bool,
    pub(crate) cooperative_groups: bool,
    pub(crate) min_in_sync_replicas: usize,
    #[serde(flatten)]
    pub(crate) times: BTreeMap<String, u64>,
}

#[derive(Debug, Deserialize, Clone, Copy, PartialEq, Eq)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Mode {
    Auto,
    Streaming,
}

impl Mode {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Auto => "auto",
            Self::Streaming => "streaming",
        }
    }
}

fn all_wire_versions() -> Vec<WireVersion> {
    WireVersion::ALL.into()
}

fn auto() -> Vec<Mode> {
    vec![Mode::Auto]
}

fn t() -> String {
    "t".to_owned()
}

fn g() -> String {
    "g".to_owned()
}

fn once() -> usize {
    1
}

fn writer() -> String {
    "writer".to_owned()
}

/// The expected offsets by partition.
pub(crate) type Ranges = BTreeMap<u32, Range>;

/// One or more half-open offset ranges, as alternating start and end offsets.
#[derive(Debug, Clone, Deserialize)]
#[serde(try_from = "Vec<u64>")]
pub(crate) struct Range(Vec<u64>);

impl Range {
    pub(crate) fn offsets(&self) -> impl Iterator<Item = u64> {
        self.0.as_chunks::<2>().0.iter().flat_map(|ends| ends[0]..ends[1])
    }
}

impl TryFrom<Vec<u64>> for Range {
    type Error = String;
    fn try_from(ends: Vec<u64>) -> Result<Self, String> {
        if ends.is_empty() || ends.len() % 2 == 1 {
            return Err(format!(
                "{ends:?} is not a range: expected pairs of a start offset and an exclusive end offset"
            ));
        }
        Ok(Self(ends))
    }
}

macro_rules! steps {
    ($($step:ident { $($(#[$attribute:meta])* $field:ident: $type:ty,)* })*) => {
        /// An action or an assertion.
        #[derive(Debug, Clone, Deserialize)]
        #[serde(rename_all = "snake_case")]
        #[allow(clippy::large_enum_variant)]
        pub(crate) enum Step { $($step($step),)* }

        $(
            #[derive(Debug, Clone, Deserialize)]
            #[serde(deny_unknown_fields)]
            pub(crate) struct $step { $($(#[$attribute])* pub(crate) $field: $type,)* }
        )*
    };
}

steps! {
    CreateTopic { topic: String, partitions: u32, }
    DeleteTopic { topic: String, }
    Produce { #[serde(default = "t")] topic: String, partition: Option<u32>, count: u64, key: Option<String>, #[serde(default)] value_size: usize, }
    DeleteRecords { #[serde(default = "t")] topic: String, partition: u32, earliest: u64, }
    LoseTail { #[serde(default = "t")] topic: String, partition: u32, end: u64, }
    DamageBinaryRecords { #[serde(default = "t")] topic: String, partition: u32, }
    StopBroker { broker: usize, }
    KillBroker { broker: usize, }
    RestartBroker { broker: usize, }
    PauseBroker { broker: usize, }
    ResumeBroker { broker: usize, }
    Advance { by_ms: u64, }
    SwapAddresses { a: usize, b: usize, }
    FreezeConnections { broker: Option<usize>, }
    CloseStreams { reason: String, }
    AppendMarker { #[serde(default = "t")] topic: String, partition: u32, }
    ProduceBytes { key: Vec<u8>, value: Vec<u8>, }
    ProduceRecord { #[serde(default = "t")] topic: String, value: String, fields: Value, }
    AppendAborted { #[serde(default = "t")] topic: String, partition: u32, count: u64, }
    Transact { #[serde(default = "writer")] id: String, #[serde(default = "t")] topic: String, records: BTreeMap<u32, u64>, offsets_of: Option<String>, #[serde(default)] abort: bool, refused: Option<Vec<String>>, }
    Send { #[serde(default)] broker: usize, text: String, says: String, }
    MoveCoordinator { #[serde(default = "g")] group: String, broker: usize, }
    MoveLeader { #[serde(default = "t")] topic: String, partition: u32, broker: usize, }
    FailNext { command: String, #[serde(default = "once")] times: usize, error: String, }
    LoseReply { command: String, #[serde(default = "once")] times: usize, }
    CorruptNext { command: String, #[serde(default = "once")] times: usize, }
    Hold { command: String, r#as: String, }
    Held { hold: String, within_ms: Option<u64>, }
    Release { hold: String, }
    CutConnections { broker: Option<usize>, }
    ExpireMember { consumer: String, }
    ClearRequests {}
    GroupCommitted { #[serde(default = "g")] group: String, #[serde(default = "t")] topic: String, offsets: BTreeMap<u32, Option<u64>>, within_ms: Option<u64>, }
    GroupMembers { #[serde(default = "g")] group: String, count: usize, within_ms: Option<u64>, }
    Requests { command: String, broker: Option<usize>, says: Option<String>, is: Check, within_ms: Option<u64>, }
    Create { consumer: String, error: Option<Failure>, }
    Start { consumer: String, timeout_ms: Option<u64>, error: Option<Failure>, }
    Read { consumer: String, records: Ranges, #[serde(default)] control: BTreeMap<u32, Vec<u64>>, #[serde(default)] ack: bool, within_ms: Option<u64>, }
    ReadTogether { consumers: Vec<String>, records: Ranges, #[serde(default)] commit: bool, within_ms: Option<u64>, }
    PollNothing { consumer: String, timeout_ms: u64, }
    PollUntilError { consumer: String, error: Failure, within_ms: Option<u64>, }
    Commit { consumer: String, what: What, timeout_ms: Option<u64>, error: Option<Failure>, }
    CommitAsync { consumer: String, what: What, r#as: String, timeout_ms: Option<u64>, error: Option<Failure>, }
    CommitOutcome { commit: String, within_ms: Option<u64>, error: Option<Failure>, }
    Ack { consumer: String, records: Option<BTreeMap<u32, Vec<u64>>>, of: Option<String>, error: Option<Failure>, }
    Assign { consumer: String, partitions: Starts, error: Option<Failure>, }
    Subscribe { consumer: String, #[serde(default)] topics: Vec<String>, pattern: Option<String>, error: Option<Failure>, }
    Subscription { consumer: String, is: Vec<String>, within_ms: Option<u64>, }
    Seek { consumer: String, partition: u32, offset: u64, error: Option<Failure>, }
    SeekToEnd { consumer: String, partitions: Vec<u32>, }
    Pause { consumer: String, partitions: Vec<u32>, error: Option<Failure>, }
    Resume { consumer: String, partitions: Vec<u32>, error: Option<Failure>, }
    Listen { consumer: String, #[serde(default)] during: Vec<Step>, #[serde(default)] seek: BTreeMap<u32, u64>, #[serde(default)] on_revoked: OnRevoked, }
    EndCallback { consumer: String, }
    PollUntilCallbackError { consumer: String, }
    ReachedEnd { consumer: String, is: bool, }
    Told { consumer: String, is: Vec<Change>, within_ms: Option<u64>, }
    Close { consumer: String, timeout_ms: Option<u64>, }
    Stop { consumer: String, timeout_ms: Option<u64>, }
    Run {
        consumer: String, #[serde(default)] options: Map<String, Value>, max_records: Option<usize>, #[serde(default)] max_wait_ms: u64,
        #[serde(default)] fail: BTreeMap<u64, u32>, #[serde(default)] hang: Vec<u64>, stop_after: Option<usize>, stop_timeout_ms: Option<u64>,
        #[serde(default)] during: BTreeMap<String, Vec<Step>>,
        #[serde(default)] poison: Vec<u64>, #[serde(default)] permanent: bool, retry_after_ms: Option<u64>, #[serde(default)] callback_fails: bool,
        #[serde(default)] unavailable: BTreeMap<u64, u32>, unavailable_delay_ms: Option<u64>, give_up_after_ms: Option<u64>,
        #[serde(default)] unavailable_on: bool, #[serde(default)] permanent_on: bool, #[serde(default)] min_duration_ms: u64,
        #[serde(default)] handled: Ranges, reported: Option<Vec<u64>>, sizes: Option<Vec<usize>>, failed: Option<[u64; 2]>, error: Option<Failure>,
    }
    DeadLetters { consumer: String, is: Vec<[u64; 3]>, cause: String, within_ms: Option<u64>, }
    DeadLetter { consumer: String, is: Value, }
    Save { consumer: String, r#as: String, }
    Remember { consumer: String, statistic: String, r#as: String, }
    State { consumer: String, is: String, within_ms: Option<u64>, }
    Statistics { consumer: String, name: String, partition: Option<u32>, is: Check, within_ms: Option<u64>, }
    Metric { consumer: String, name: String, partition: Option<u32>, is: Check, within_ms: Option<u64>, }
    Health { consumer: String, live: bool, ready: bool, reason: Check, within_ms: Option<u64>, }
    Assignment { consumer: String, is: Assigned, within_ms: Option<u64>, }
    Position { consumer: String, partition: u32, is: Value, within_ms: Option<u64>, }
    Committed { consumer: String, partition: u32, is: Value, within_ms: Option<u64>, }
    Paused { consumer: String, is: Vec<u32>, within_ms: Option<u64>, }
    BeginOffsets { consumer: String, partitions: Option<Vec<u32>>, is: Option<BTreeMap<u32, u64>>, error: Option<Failure>, timeout_ms: Option<u64>, }
    EndOffsets { consumer: String, partitions: Option<Vec<u32>>, is: Option<BTreeMap<u32, u64>>, error: Option<Failure>, timeout_ms: Option<u64>, }
    Lag { consumer: String, is: Option<BTreeMap<u32, u64>>, error: Option<Failure>, timeout_ms: Option<u64>, }
    DescribeGroup { consumer: String, is: Option<Described>, error: Option<Failure>, timeout_ms: Option<u64>, }
    GroupMetadata { consumer: String, saved: Option<String>, #[serde(default)] is: BTreeMap<MetadataField, Check>, error: Option<Failure>, }
    FatalError { consumer: String, is: Value, within_ms: Option<u64>, }
    Begin { step: Box<Step>, r#as: String, }
    End { step: String, within_ms: Option<u64>, }
}

/// The script of the first revocation callback.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct OnRevoked {
    pub(crate) waits: bool,
    pub(crate) steps: Vec<Step>,
    pub(crate) fails: bool,
}

/// An expected error.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Failure {
    pub(crate) code: String,
    pub(crate) stale: Option<Vec<u32>>,
    pub(crate) owned: Option<Vec<u32>>,
    #[serde(default)]
    pub(crate) says: Vec<String>,
}

/// Selects the offsets to commit.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum What {
    All,
    Last,
    Saved(String),
    Offsets(BTreeMap<u32, u64>),
}

/// An assertion on a value.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Check {
    Equal(Value),
    AtLeast(u64),
    AtMost(u64),
    Present(bool),
    Says(String),
    SameAs(String),
    DiffersFrom(String),
}

/// An assertion on an assignment.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Assigned {
    Partitions(Vec<u32>),
    Count(usize),
}

/// A manual assignment: a list of partitions, or a start offset for each.
#[derive(Debug, Clone, Deserialize)]
#[serde(untagged)]
pub(crate) enum Starts {
    Partitions(Vec<u32>),
    /// The keys are strings, because serde cannot parse integer keys inside an untagged enum.
    Offsets(BTreeMap<String, Option<u64>>),
}

/// A change of the assignment.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Change {
    Assigned(Assigned),
    Revoked(Assigned),
}

/// The expected fields of a group description. Omitted fields are not checked.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Described {
    pub(crate) state: Option<String>,
    pub(crate) members: Option<usize>,
    /// The partitions assigned to any member.
    pub(crate) read: Option<Vec<u32>>,
    pub(crate) committed: Option<BTreeMap<u32, Option<u64>>>,
    pub(crate) lag: Option<BTreeMap<u32, Option<u64>>>,
}

#[derive(Debug, Clone, Copy, Deserialize, PartialEq, Eq, PartialOrd, Ord)]
#[serde(rename_all = "snake_case")]
pub(crate) enum MetadataField {
    Group,
    Topic,
    Member,
    Generation,
}
