//! Requests that have no variant in [`Command`].
//!
//! [`Command`] is exhaustive, so a new variant would break its users. New requests are defined here instead. Clients use
//! [`AnyRequest`] and [`AnyCommand`] to send both kinds.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::command::{Argument, Command, CommandError, Request};
use crate::cooperative::{self, Acknowledgement, Token};
use crate::name::{Group, Member, Text, Topic};
use crate::publish::PublishEvents;
use crate::reply;

/// A [`Request`] or a request from this module, with the type of its reply.
pub trait AnyRequest: Into<AnyCommand> + Clone + Send + 'static {
    /// The type of a successful reply.
    type Reply: reply::Reply;

    /// The command name.
    const NAME: &'static str;
}

impl<R: Request> AnyRequest for R {
    type Reply = R::Reply;
    const NAME: &'static str = R::NAME;
}

impl<R: Request> From<R> for AnyCommand {
    fn from(request: R) -> Self {
        Self::Base(request.into())
    }
}

/// A CONSUME, STREAM, COMMIT_OFFSET, BATCH_COMMIT or SEND_OFFSETS_TO_TXN request, with the fencing tokens by which a
/// member of a cooperative group proves that it owns the partitions. There is one token per partition, in the order of
/// the request's offsets. Without tokens, the request is sent unchanged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fenced<R>(pub R, pub Vec<Token>);

impl<R: Request> AnyRequest for Fenced<R> {
    type Reply = R::Reply;
    const NAME: &'static str = R::NAME;
}

impl<R: Request> From<Fenced<R>> for AnyCommand {
    fn from(Fenced(request, tokens): Fenced<R>) -> Self {
        if tokens.is_empty() { Self::Base(request.into()) } else { Self::Fenced(request.into(), tokens) }
    }
}

impl AnyRequest for PublishEvents {
    type Reply = reply::Published;
    const NAME: &'static str = "PUBLISH";
}

impl From<PublishEvents> for AnyCommand {
    fn from(batch: PublishEvents) -> Self {
        Self::Events(batch)
    }
}

impl AnyCommand {
    /// Returns the wrapped [`command`](crate::command) for `Base` and `Fenced`, and `None` for the other variants.
    pub fn base(&self) -> Option<&Command> {
        if let Self::Base(command) | Self::Fenced(command, _) = self { Some(command) } else { None }
    }
}

fn fenced_text(command: &Command, tokens: &[Token]) -> String {
    let is_batch = matches!(command, Command::BatchCommit(_) | Command::SendOffsetsToTxn(_));
    match tokens {
        [token] if !is_batch => format!("{} ownership={}", command.text(), cooperative::encode(token)),
        _ => format!("{} ownerships={}", command.text(), cooperative::encode(tokens)),
    }
}

/// An argument that is sent as JSON in unpadded base64url.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Json<T>(pub T);

impl<T: Serialize + DeserializeOwned> Argument for Json<T> {
    fn write(&self, key: &str, out: &mut String) {
        out.extend([" ", key, "=", &cooperative::encode(&self.0)]);
    }
    fn read(command: &'static str, key: &'static str, value: Option<&str>) -> Result<Self, CommandError> {
        let value = cooperative::decode(key, value.unwrap_or_default());
        value.map(Self).map_err(|problem| CommandError::Argument { command, problem })
    }
}

/// One entry of a [`MultiTopicCommit`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionOffset {
    /// The partition.
    pub partition: u32,
    /// The next offset to read.
    pub offset: u64,
}

macro_rules! requests {
    ($($(#[$doc:meta])* $name:ident = $word:literal $(+ $fixed:literal)? -> $reply:ty { $($(#[$fdoc:meta])* $field:ident: $type:ty,)* })*) => {
        $(
            $(#[$doc])*
            #[derive(Debug, Clone, PartialEq, Eq)]
            pub struct $name { $($(#[$fdoc])* pub $field: $type,)* }

            impl AnyRequest for $name {
                type Reply = $reply;
                const NAME: &'static str = $word;
            }

            impl From<$name> for AnyCommand {
                fn from(request: $name) -> Self { Self::$name(request) }
            }
        )*

        /// Any command that a client can send.
        #[derive(Debug, Clone, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum AnyCommand {
            /// A command from the [`command`](crate::command) module.
            Base(Command),
            /// A command from the `command` module, with the fencing tokens of a cooperative group. See [`Fenced`].
            Fenced(Command, Vec<Token>),
            /// A record batch to append.
            Events(PublishEvents),
            $($(#[$doc])* $name($name),)*
        }

        impl AnyCommand {
            /// Returns the command name.
            pub fn name(&self) -> &'static str {
                match self {
                    Self::Base(command) | Self::Fenced(command, _) => command.name(),
                    Self::Events(_) => PublishEvents::NAME,
                    $(Self::$name(_) => $word,)*
                }
            }

            /// Formats the command line. A batch has none, so only its destination is given.
            pub fn text(&self) -> String {
                let mut out = String::new();
                match self {
                    Self::Base(command) => return command.text(),
                    Self::Fenced(command, tokens) => return fenced_text(command, tokens),
                    Self::Events(PublishEvents { topic, partition, .. }) => {
                        return format!("PUBLISH topic={topic} partition={partition}");
                    }
                    $(Self::$name($name { $($field),* }) => {
                        out.push_str(concat!($word $(, " ", $fixed)?));
                        $($field.write(stringify!($field), &mut out);)*
                    })*
                }
                out
            }
        }
    };
}

requests! {
    /// Lists a broker's commands and optional features.
    Help = "HELP" -> reply::Capabilities {}
    /// A PUBLISH without a record, which writes nothing. A broker with authentication checks the permission first, so it
    /// answers with an authorization error if the client may not write to the topic. Every other answer is
    /// `missing_message`, also from a broker without authentication whose topic accepts no writes.
    CheckPublish = "PUBLISH" -> reply::Done {
        /// The topic.
        topic: Topic,
    }
    /// Joins a cooperative group. A member that has already joined keeps its session id and partitions. A new or empty
    /// group becomes a cooperative group permanently.
    CooperativeJoin = "JOIN_GROUP" + "protocol=cooperative" -> reply::Grants {
        /// The topic.
        topic: Topic,
        /// The group.
        group: Group,
        /// The member id.
        member: Member,
    }
    /// Keeps a membership of a cooperative group alive, and acknowledges revocations.
    CooperativeHeartbeat = "HEARTBEAT" + "protocol=cooperative" -> reply::Grants {
        /// The topic.
        topic: Topic,
        /// The group.
        group: Group,
        /// The member id.
        member: Member,
        /// The group's registration epoch, copied from the last join or heartbeat reply.
        registration_epoch: u64,
        /// The id of the member's session, copied from the last join or heartbeat reply.
        session: u64,
        /// The acknowledgements of the revoked partitions that the member has released.
        revoked: Option<Json<Vec<Acknowledgement>>>,
    }
    /// Leaves a cooperative group and releases the member's partitions.
    CooperativeLeave = "LEAVE_GROUP" + "protocol=cooperative" -> reply::Grants {
        /// The topic.
        topic: Topic,
        /// The group.
        group: Group,
        /// The member id.
        member: Member,
        /// The group's registration epoch, copied from the last join or heartbeat reply.
        registration_epoch: u64,
        /// The id of the member's session, copied from the last join or heartbeat reply.
        session: u64,
    }
    /// Registers a multi-topic group permanently. If it has a pattern or more than one topic, brokers then refuse to
    /// delete or truncate its topics.
    RegisterGroup = "REGISTER_GROUP" -> reply::Done {
        /// The group.
        group: Group,
        /// The topics, unless `pattern` is given.
        topics: Option<Vec<Topic>>,
        /// A glob for topic names. The broker expands it once, at registration, so topics created later are not
        /// included.
        pattern: Option<Text>,
    }
    /// Joins a multi-topic group, or resumes a membership.
    MultiTopicJoin = "JOIN_GROUP" -> reply::TopicAssignment {
        /// The group.
        group: Group,
        /// The member id.
        member: Member,
        /// The member's generation. Set only when resuming an existing membership.
        generation: Option<u64>,
    }
    /// Returns a member's assignment in a multi-topic group.
    MultiTopicSync = "SYNC_GROUP" -> reply::TopicAssignment {
        /// The group.
        group: Group,
        /// The member id.
        member: Member,
        /// The member's generation.
        generation: u64,
    }
    /// Commits offsets in a multi-topic group.
    MultiTopicCommit = "BATCH_COMMIT" -> reply::BatchCommitted {
        /// The group.
        group: Group,
        /// The member id.
        member: Member,
        /// The member's generation. The broker rejects the command without it.
        generation: Option<u64>,
        /// The group's registration epoch, as returned by [`FetchRegistrationEpoch`].
        registration_epoch: Option<u64>,
        /// The offsets by topic.
        topic_offsets: Json<BTreeMap<String, Vec<PartitionOffset>>>,
    }
    /// Returns a group's registration epoch, a counter that changes when the group is recreated.
    FetchRegistrationEpoch = "FETCH_OFFSET" + "include_found=true include_epoch=true" -> reply::RegistrationEpoch {
        /// Any of the group's topics.
        topic: Topic,
        /// Any partition of `topic`. The request fails while a transaction is committing that partition's offset.
        partition: u32,
        /// The group.
        group: Group,
    }
    /// Reads committed records from a given offset, unaffected by a group's committed offset or the connection's read
    /// position. Wire v2 only, and only if HELP lists it.
    BrowseMessages = "BROWSE_MESSAGES" -> reply::BrowsePage {
        /// The topic.
        topic: Topic,
        /// The partition.
        partition: u32,
        /// The first offset to read.
        from_offset: u64,
        /// The offset to stop before.
        to_offset: Option<u64>,
        /// The maximum number of records to return, from 1 to 1,000.
        max_records: Option<u32>,
        /// The maximum number of bytes to return, up to 4 MiB. If the first record is larger, the request fails with
        /// `record_too_large`.
        max_bytes: Option<u32>,
    }
}
