//! The table that defines [`Command`] and its request types.

use std::collections::BTreeMap;

use super::argument::{Argument, Commits, Escaped, Json, Message, PartitionOffset, Partitions};
use super::{Arguments, CommandError, Isolation, Outcome, PAIRS, Request, fenced_text};
use crate::cooperative::{Acknowledgement, Token};
use crate::fields::excerpt;
use crate::name::{Group, Member, Principal, Secret, Text, Topic};
use crate::publish::PublishEvents;
use crate::reply;

/// Generates a type per command, and the [`Command`] enum. `+ "words"` are fixed arguments that follow the name. If
/// commands share a name on the wire, the parser takes the first match. All but the last therefore need either fixed
/// arguments or `with "key"`, which names an argument that the later ones lack.
macro_rules! commands {
    ($($(#[$doc:meta])* $name:ident = $word:literal $(+ $fixed:literal)? $(with $with:literal)? -> $reply:ty { $($(#[$fdoc:meta])* $field:ident: $type:ty = $key:expr,)* })*) => {
        $(
            $(#[$doc])*
            #[derive(Debug, Clone, PartialEq, Eq)]
            pub struct $name { $($(#[$fdoc])* pub $field: $type,)* }

            impl Request for $name {
                type Reply = $reply;
                const NAME: &'static str = $word;
                fn text(&self) -> String {
                    #[allow(unused_mut)]
                    let mut out = String::from(concat!($word $(, " ", $fixed)?));
                    $(self.$field.write($key, &mut out);)*
                    out
                }
            }

            impl From<$name> for Command {
                fn from(command: $name) -> Self {
                    Self::$name(command)
                }
            }
        )*

        /// Any command.
        #[derive(Debug, Clone, PartialEq, Eq)]
        pub enum Command {
            $($(#[$doc])* $name($name),)*
            /// A command with the fencing tokens of a cooperative group. See [`Fenced`](super::Fenced).
            Fenced(Box<Command>, Vec<Token>),
            /// A record batch to append.
            PublishEvents(PublishEvents),
        }

        impl Command {
            /// The command's first word.
            pub fn name(&self) -> &'static str {
                match self {
                    $(Self::$name(_) => $word,)*
                    Self::Fenced(command, _) => command.name(),
                    Self::PublishEvents(_) => PublishEvents::NAME,
                }
            }

            /// The command as text.
            pub fn text(&self) -> String {
                match self {
                    $(Self::$name(command) => command.text(),)*
                    Self::Fenced(command, tokens) => fenced_text(command, tokens),
                    Self::PublishEvents(batch) => batch.text(),
                }
            }

            pub(super) fn read(word: &str, arguments: Arguments<'_>) -> Result<Self, CommandError> {
                Ok(match word {
                    $($word $(if arguments.contains($fixed))? $(if arguments.get($with).is_some())? => {
                        Self::$name($name { $($field: Argument::read($word, $key, arguments.get($key))?,)* })
                    })*
                    other => return Err(CommandError::Unknown(excerpt(other))),
                })
            }

            /// The name of each of the table's commands, such as `CONSUME`.
            pub const NAMES: &'static [&'static str] = &[$($word,)*];
        }
    };
}

commands! {
    /// Authenticates the connection. It must be the first command if the broker requires authentication.
    Auth = "AUTH" -> reply::Authenticated {
        /// The user name.
        principal: Principal = "principal",
        /// The authentication token.
        token: Secret = "token",
    }
    /// Agrees on the protocol's version and optional features, for this connection.
    Negotiate = "NEGOTIATE" -> reply::Negotiated {
        /// The protocol version. Always 1, because only Wire v1 has this text command.
        version: u32 = "version",
        /// Features to switch on; `*` means all.
        features: Option<Vec<Text>> = "features",
        /// Whether a broker that lacks one of `features` rejects the command.
        require_features: Option<bool> = "require_features",
    }
    /// Lists the protocol versions and features that a broker supports.
    ProtocolInfo = "PROTOCOL_INFO" -> reply::ProtocolInfo {}
    /// Lists a broker's commands and optional features.
    Help = "HELP" -> reply::Capabilities {}
    /// Creates a topic, or updates an existing one, for example to add partitions.
    Create = "CREATE" -> reply::Created {
        /// The topic's name.
        topic: Topic = "topic",
        /// The number of partitions.
        partitions: Option<u32> = "partitions",
    }
    /// Deletes a topic.
    Delete = "DELETE" -> reply::Deleted {
        /// The topic's name.
        topic: Topic = "topic",
    }
    /// Lists the topics. In a cluster only the Raft leader serves it; other brokers reply `unknown_command`.
    List = "LIST" -> reply::Topics {}
    /// Lists the brokers of a cluster.
    ListCluster = "LIST_CLUSTER" -> reply::Brokers {}
    /// Looks up the leaders of a topic's partitions.
    Metadata = "METADATA" -> reply::Metadata {
        /// The topic.
        topic: Topic = "topic",
    }
    /// Describes a topic. In a cluster, the Raft leader answers.
    Describe = "DESCRIBE" -> reply::Description {
        /// The topic.
        topic: Topic = "topic",
    }
    /// Returns the start and end offsets of partitions. Send it to their leader, because followers lag.
    ListOffsets = "LIST_OFFSETS" -> reply::Offsets {
        /// The topic.
        topic: Topic = "topic",
        /// The partition to report, or `None` for all partitions.
        partition: Option<u32> = "partition",
    }
    /// Looks up the coordinator of a transactional id.
    FindTransactionCoordinator = "FIND_COORDINATOR" with "transactional_id" -> reply::Coordinator {
        /// The transactional id.
        transactional_id: Text = "transactional_id",
    }
    /// Looks up the coordinator of a group.
    FindCoordinator = "FIND_COORDINATOR" -> reply::Coordinator {
        /// The group.
        group: Group = "group",
    }
    /// Joins a cooperative group. A member that has already joined keeps its session id and partitions. A new or empty
    /// group becomes a cooperative group permanently.
    CooperativeJoin = "JOIN_GROUP" + "protocol=cooperative" -> reply::Grants {
        /// The topic.
        topic: Topic = "topic",
        /// The group.
        group: Group = "group",
        /// The member id.
        member: Member = "member",
    }
    /// Keeps a membership of a cooperative group alive, and acknowledges revocations.
    CooperativeHeartbeat = "HEARTBEAT" + "protocol=cooperative" -> reply::Grants {
        /// The topic.
        topic: Topic = "topic",
        /// The group.
        group: Group = "group",
        /// The member id.
        member: Member = "member",
        /// The group's registration epoch, copied from the last join or heartbeat reply.
        registration_epoch: u64 = "registration_epoch",
        /// The id of the member's session, copied from the last join or heartbeat reply.
        session: u64 = "session",
        /// The acknowledgements of the revoked partitions that the member has released.
        revoked: Option<Json<Vec<Acknowledgement>>> = "revoked",
    }
    /// Leaves a cooperative group and releases the member's partitions.
    CooperativeLeave = "LEAVE_GROUP" + "protocol=cooperative" -> reply::Grants {
        /// The topic.
        topic: Topic = "topic",
        /// The group.
        group: Group = "group",
        /// The member id.
        member: Member = "member",
        /// The group's registration epoch, copied from the last join or heartbeat reply.
        registration_epoch: u64 = "registration_epoch",
        /// The id of the member's session, copied from the last join or heartbeat reply.
        session: u64 = "session",
    }
    /// Joins a group, or resumes a membership if the member id and generation are current.
    JoinGroup = "JOIN_GROUP" with "topic" -> reply::Assignment {
        /// The topic that the group reads.
        topic: Topic = "topic",
        /// The group.
        group: Group = "group",
        /// The prefix of a new member's id, or the full id to resume.
        member: Member = "member",
        /// The member's generation, set only when resuming.
        generation: Option<u64> = "generation",
    }
    /// Asks for this member's assignment at a generation.
    SyncGroup = "SYNC_GROUP" with "topic" -> reply::Assignment {
        /// The topic.
        topic: Topic = "topic",
        /// The group.
        group: Group = "group",
        /// The member id.
        member: Member = "member",
        /// The generation whose assignment is requested. The broker rejects the command without it.
        generation: Option<u64> = "generation",
    }
    /// Keeps a membership alive.
    Heartbeat = "HEARTBEAT" -> reply::Heartbeat {
        /// The topic.
        topic: Topic = "topic",
        /// The group.
        group: Group = "group",
        /// The member id.
        member: Member = "member",
        /// The member's generation. The broker rejects the command without it.
        generation: Option<u64> = "generation",
    }
    /// Ends a membership.
    LeaveGroup = "LEAVE_GROUP" -> reply::Left {
        /// The topic.
        topic: Topic = "topic",
        /// The group.
        group: Group = "group",
        /// The member id.
        member: Member = "member",
        /// The member's generation. The broker rejects the command without it.
        generation: Option<u64> = "generation",
    }
    /// Gives a classic group without members the partitions that its topic has gained, on Wire v2. The group keeps its
    /// offsets. A missing group is created.
    ExtendGroup = "REGISTER_GROUP" with "topic" -> reply::Done {
        /// The topic.
        topic: Topic = "topic",
        /// The group.
        group: Group = "group",
    }
    /// Registers a multi-topic group permanently. If it has a pattern or more than one topic, brokers then refuse to
    /// delete or truncate its topics.
    RegisterGroup = "REGISTER_GROUP" -> reply::Done {
        /// The group.
        group: Group = "group",
        /// The topics, unless `pattern` is given.
        topics: Option<Vec<Topic>> = "topics",
        /// A glob for topic names. The broker expands it once, at registration, so topics created later are not
        /// included.
        pattern: Option<Text> = "pattern",
    }
    /// Joins a multi-topic group, or resumes a membership.
    MultiTopicJoin = "JOIN_GROUP" -> reply::TopicAssignment {
        /// The group.
        group: Group = "group",
        /// The member id.
        member: Member = "member",
        /// The member's generation. Set only when resuming an existing membership.
        generation: Option<u64> = "generation",
    }
    /// Returns a member's assignment in a multi-topic group.
    MultiTopicSync = "SYNC_GROUP" -> reply::TopicAssignment {
        /// The group.
        group: Group = "group",
        /// The member id.
        member: Member = "member",
        /// The member's generation.
        generation: u64 = "generation",
    }
    /// The heartbeat of a subscription group. It sends the member's subscription and owned partitions, and returns its
    /// assignment. Requires [`SUBSCRIPTION_GROUPS`](super::SUBSCRIPTION_GROUPS); see
    /// core/assignment/README.md.
    Subscribe = "SUBSCRIBE" -> reply::Subscribed {
        /// The group.
        group: Group = "group",
        /// The member's unique id, which the client chooses.
        member: Member = "member",
        /// The last member epoch received, or 0 to join.
        epoch: u64 = "epoch",
        /// A sequence number that increases with every heartbeat.
        heartbeat: u64 = "heartbeat",
        /// Topics to read, by name.
        topics: Option<Vec<Topic>> = "topics",
        /// A regular expression that matches additional topics.
        pattern: Option<Escaped> = "pattern",
        /// The partitions that the member owns. If omitted, it is assumed to own all that it was assigned.
        owned: Option<Partitions> = "owned",
    }
    /// Ends a membership of a subscription group.
    Unsubscribe = "UNSUBSCRIBE" -> reply::Left {
        /// The group.
        group: Group = "group",
        /// The member id.
        member: Member = "member",
    }
    /// Returns a group's registration epoch, a counter that changes when the group is recreated.
    FetchRegistrationEpoch = "FETCH_OFFSET" + "include_found=true include_epoch=true" -> reply::RegistrationEpoch {
        /// Any of the group's topics.
        topic: Topic = "topic",
        /// Any partition of `topic`. The request fails while a transaction is committing that partition's offset.
        partition: u32 = "partition",
        /// The group.
        group: Group = "group",
    }
    /// Returns a group's committed offsets for several partitions. It fails as a whole while a transaction is committing
    /// one of them. Wire v1 and early v2 brokers answer `missing_partition`.
    FetchOffsets = "FETCH_OFFSET" with "partitions" -> reply::CommittedOffsets {
        /// The topic.
        topic: Topic = "topic",
        /// From 1 to [`MAX_OFFSET_PARTITIONS`](crate::binary::MAX_OFFSET_PARTITIONS) different partitions.
        partitions: Vec<u32> = "partitions",
        /// The group.
        group: Group = "group",
    }
    /// Returns a group's committed offset for one partition.
    FetchOffset = "FETCH_OFFSET" -> reply::Offset {
        /// The topic.
        topic: Topic = "topic",
        /// The partition.
        partition: u32 = "partition",
        /// The group.
        group: Group = "group",
        /// The member that is about to read the partition. Required in a subscription group.
        member: Option<Member> = "member",
        /// The member's epoch. Required in a subscription group.
        generation: Option<u64> = "generation",
    }
    /// Commits the offset of one partition.
    CommitOffset = "COMMIT_OFFSET" -> reply::Done {
        /// The topic.
        topic: Topic = "topic",
        /// The partition.
        partition: u32 = "partition",
        /// The group.
        group: Group = "group",
        /// The next offset to read.
        offset: u64 = "offset",
        /// The member that owns the partition.
        member: Member = "member",
        /// The member's generation. The broker rejects the command without it.
        generation: Option<u64> = "generation",
    }
    /// Commits offsets in a multi-topic group.
    MultiTopicCommit = "BATCH_COMMIT" with "topic_offsets" -> reply::BatchCommitted {
        /// The group.
        group: Group = "group",
        /// The member id.
        member: Member = "member",
        /// The member's generation. The broker rejects the command without it.
        generation: Option<u64> = "generation",
        /// The group's registration epoch, as returned by [`FetchRegistrationEpoch`].
        registration_epoch: Option<u64> = "registration_epoch",
        /// The offsets by topic.
        topic_offsets: Json<BTreeMap<String, Vec<PartitionOffset>>> = "topic_offsets",
    }
    /// Commits the offsets of several partitions of a topic atomically.
    BatchCommit = "BATCH_COMMIT" -> reply::BatchCommitted {
        /// The topic.
        topic: Topic = "topic",
        /// The group.
        group: Group = "group",
        /// The member that owns the partitions.
        member: Member = "member",
        /// The group's generation; the broker refuses a commit without one.
        generation: Option<u64> = "generation",
        /// Pairs of partition and next offset to read. Each partition may appear only once.
        commits: Commits = PAIRS,
    }
    /// Returns a group's members and their partitions.
    GroupStatus = "GROUP_STATUS" -> reply::GroupStatus {
        /// The group.
        group: Group = "group",
    }
    /// Lists the groups.
    ListGroups = "LIST_GROUPS" -> reply::Groups {}
    /// Reads a batch of records.
    Consume = "CONSUME" -> reply::Records {
        /// The topic.
        topic: Topic = "topic",
        /// The partition.
        partition: u32 = "partition",
        /// The offset to start at. The group's committed offset overrides it, and so does the read position (cursor)
        /// that the broker keeps for this connection and partition after the first fetch.
        offset: u64 = "offset",
        /// The member id. The broker requires one but does not check it.
        member: Member = "member",
        /// The group. Its committed offset takes precedence over `offset`.
        group: Option<Group> = "group",
        /// The group's generation, which the broker doesn't check.
        generation: Option<u64> = "generation",
        /// The isolation level.
        isolation: Option<Isolation> = "isolation",
        /// The maximum number of records to return.
        batch: Option<u32> = "batch",
        /// How long the broker may wait for the first record, in milliseconds. While it waits, the broker checks for
        /// records every 100 ms.
        wait_ms: Option<u64> = "wait_ms",
    }
    /// Starts a stream of records. The connection cannot be used for other commands afterwards.
    Stream = "STREAM" -> reply::StreamFrame {
        /// The topic.
        topic: Topic = "topic",
        /// The partition.
        partition: u32 = "partition",
        /// The member id.
        member: Member = "member",
        /// The group.
        group: Group = "group",
        /// The group's generation.
        generation: Option<u64> = "generation",
        /// The isolation level.
        isolation: Option<Isolation> = "isolation",
        /// The maximum number of records per frame.
        batch: Option<u32> = "batch",
        /// The start offset, used if the group has no committed offset.
        offset: Option<u64> = "offset",
    }
    /// Reads committed records from a given offset, unaffected by a group's committed offset or the connection's read
    /// position. Wire v2 only, and only if HELP lists it.
    BrowseMessages = "BROWSE_MESSAGES" -> reply::BrowsePage {
        /// The topic.
        topic: Topic = "topic",
        /// The partition.
        partition: u32 = "partition",
        /// The first offset to read.
        from_offset: u64 = "from_offset",
        /// The offset to stop before.
        to_offset: Option<u64> = "to_offset",
        /// The maximum number of records to return, from 1 to 1,000.
        max_records: Option<u32> = "max_records",
        /// The maximum number of bytes to return, up to 4 MiB. If the first record is larger, the request fails with
        /// `record_too_large`.
        max_bytes: Option<u32> = "max_bytes",
    }
    /// Writes one record whose value is text.
    Publish = "PUBLISH" with "message" -> reply::Published {
        /// The topic.
        topic: Topic = "topic",
        /// The acknowledgement level: `0`, `1`, `-1` or `all`.
        acks: Option<Text> = "acks",
        /// The producer id.
        producer_id: Text = "producerId",
        /// The partition. If it is `None`, the broker chooses one.
        partition: Option<u32> = "partition",
        /// The record's key, which cannot contain whitespace.
        key: Option<Text> = "key",
        /// Producer sequence number.
        sequence: Option<u64> = "seqNum",
        /// Producer epoch.
        epoch: Option<i64> = "epoch",
        /// `true` makes the broker check the sequence and the epoch, even if the topic is not idempotent.
        is_idempotent: Option<Text> = "isIdempotent",
        /// The record's value.
        message: Message = "message",
    }
    /// A PUBLISH without a record, which writes nothing. A broker with authentication checks the permission first, so it
    /// answers with an authorization error if the client may not write to the topic. On Wire v2, so does a broker without
    /// authentication whose topic accepts no writes. Every other answer is `missing_message`.
    CheckPublish = "PUBLISH" -> reply::Done {
        /// The topic.
        topic: Topic = "topic",
    }
    /// Starts a new producer epoch, which fences the previous producer and aborts its open transaction. Required before
    /// every [`BeginTxn`].
    InitProducerId = "INIT_PRODUCER_ID" -> reply::ProducerEpoch {
        /// The id that identifies the producer across restarts.
        transactional_id: Text = "transactional_id",
    }
    /// Opens a transaction. A producer epoch allows only one, so each needs its own INIT_PRODUCER_ID first.
    BeginTxn = "BEGIN_TXN" -> reply::TransactionBegun {
        /// The transactional id.
        transactional_id: Text = "transactional_id",
        /// The producer id that INIT_PRODUCER_ID returned.
        producer_id: Text = "producerId",
        /// The producer's epoch.
        epoch: i64 = "epoch",
    }
    /// Adds a record to the open transaction. It becomes visible when the transaction commits.
    TxnPublish = "TXN_PUBLISH" -> reply::RecordStaged {
        /// The transactional id.
        transactional_id: Text = "transactional_id",
        /// The topic.
        topic: Topic = "topic",
        /// The partition. If it is `None`, the broker chooses one.
        partition: Option<u32> = "partition",
        /// The producer id.
        producer_id: Text = "producerId",
        /// The sequence number: 1 for the producer epoch's first record in this partition, then 2, 3, ….
        sequence: u64 = "seqNum",
        /// The producer's epoch.
        epoch: i64 = "epoch",
        /// The record's key, which cannot contain whitespace.
        key: Option<Text> = "key",
        /// The record's value.
        message: Message = "message",
    }
    /// Adds a group's offsets to the open transaction. All offsets in a transaction must come from one member.
    SendOffsetsToTxn = "SEND_OFFSETS_TO_TXN" -> reply::OffsetsStaged {
        /// The transactional id.
        transactional_id: Text = "transactional_id",
        /// The producer id.
        producer_id: Text = "producerId",
        /// The producer's epoch.
        epoch: i64 = "epoch",
        /// The topic that the group reads.
        topic: Topic = "topic",
        /// The group.
        group: Group = "group",
        /// The member that owns the partitions.
        member: Member = "member",
        /// The member's generation.
        generation: u64 = "generation",
        /// Pairs of partition and next offset to read.
        offsets: Commits = PAIRS,
    }
    /// Commits or aborts the open transaction. The command is idempotent.
    EndTxn = "END_TXN" -> reply::TransactionEnded {
        /// The transactional id.
        transactional_id: Text = "transactional_id",
        /// The producer id.
        producer_id: Text = "producerId",
        /// The producer's epoch.
        epoch: i64 = "epoch",
        /// The outcome; commit by default.
        result: Option<Outcome> = "result",
    }
    /// Returns the state of a transactional id's latest transaction.
    TxnStatus = "TXN_STATUS" -> reply::TransactionStatus {
        /// The transactional id.
        transactional_id: Text = "transactional_id",
    }
}
