//! The numbers that identify commands in frame headers.

use std::fmt;

/// Command names in id order, starting at 1. New broker versions only append commands, so existing ids never change.
const NAMES: [&str; 63] = [
    "AUTH",
    "CREATE",
    "ALTER_TOPIC_CONFIG",
    "DELETE",
    "TRUNCATE",
    "LIST",
    "LIST_CLUSTER",
    "CLUSTER_STATUS",
    "ELECT_LEADER",
    "PUBLISH",
    "CONSUME",
    "STREAM",
    "HELP",
    "HEARTBEAT",
    "JOIN_GROUP",
    "SYNC_GROUP",
    "LEAVE_GROUP",
    "COMMIT_OFFSET",
    "BATCH_COMMIT",
    "REGISTER_GROUP",
    "GROUP_STATUS",
    "FETCH_OFFSET",
    "LIST_GROUPS",
    "LIST_OFFSETS",
    "DESCRIBE",
    "INIT_PRODUCER_ID",
    "BEGIN_TXN",
    "TXN_PUBLISH",
    "SEND_OFFSETS_TO_TXN",
    "END_TXN",
    "TXN_STATUS",
    "APPEND_STREAM",
    "READ_STREAM",
    "SAVE_SNAPSHOT",
    "READ_SNAPSHOT",
    "STREAM_VERSION",
    "REPLICATE_MESSAGE",
    "REPLICATE_SNAPSHOT",
    "LIST_SNAPSHOTS",
    "FETCH_SNAPSHOT",
    "CATCHUP_SNAPSHOTS",
    "FIND_COORDINATOR",
    "RAFT_APPLY",
    "METADATA",
    "INTERNAL_BATCH",
    "NEGOTIATE",
    "EXIT",
    "JOIN_CLUSTER",
    "LEAVE_CLUSTER",
    "HEARTBEAT_CLUSTER",
    "REPLICA_CATCHUP",
    "AGGREGATE_REPLAY_PROOF",
    "AGGREGATE_EVENT_RANGE_READ",
    "TXN_APPEND_STREAM",
    "BROWSE_MESSAGES",
    "READ_STREAM_HISTORY",
    "REASSIGN_PARTITION",
    "BOOTSTRAP_BEGIN",
    "BOOTSTRAP_CHUNK",
    "BOOTSTRAP_RELEASE",
    "TRUNCATE_INSTANCE",
    "REPLICATE_COMMIT_EVIDENCE",
    "PARTITION_LOCAL_READMIT",
];

/// A known command id. Every Wire v2 broker knows the ids up to 51. A broker closes the connection on an id that it does
/// not know, so send any other command only if HELP lists it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CommandId(u16);

impl CommandId {
    /// The only command whose request may carry a batch.
    pub const PUBLISH: Self = Self(10);
    /// The only command that is answered with stream frames.
    pub const STREAM: Self = Self(12);
    /// Appears only in negotiation frames.
    pub const NEGOTIATE: Self = Self(46);

    /// Returns the command with this number.
    pub fn from_number(number: u16) -> Option<Self> {
        (1..=NAMES.len()).contains(&usize::from(number)).then_some(Self(number))
    }

    /// Returns the command with this name, in any letter case.
    pub fn from_name(name: &str) -> Option<Self> {
        (1..).zip(NAMES).find(|(_, known)| known.eq_ignore_ascii_case(name)).map(|(number, _)| Self(number))
    }

    /// The number in the frame header.
    pub fn number(self) -> u16 {
        self.0
    }

    /// The command's name, in upper case.
    pub fn name(self) -> &'static str {
        NAMES[usize::from(self.0) - 1]
    }
}

impl fmt::Debug for CommandId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
