//! Replies to the transaction commands.

use super::{TextReply, name, ok};
use crate::fields::{FieldError, Fields, invalid};
use crate::name::{Text, Topic};

/// The reply to INIT_PRODUCER_ID: a transactional producer's id and its new epoch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProducerEpoch {
    /// The transactional id.
    pub transactional_id: Text,
    /// The producer id, the same in every epoch.
    pub producer_id: Text,
    /// The producer's epoch. It starts at 0 and increases by one with each INIT_PRODUCER_ID.
    pub epoch: i64,
}

impl TextReply for ProducerEpoch {
    const OF: &'static str = "INIT_PRODUCER_ID";
    fn from_text(text: &str) -> Result<Self, FieldError> {
        let fields = ok(text)?;
        Ok(Self {
            transactional_id: name(&fields, "transactional_id")?,
            producer_id: name(&fields, "producerId")?,
            epoch: fields.number("epoch")?,
        })
    }
    fn to_text(&self) -> String {
        let Self { transactional_id, producer_id, epoch } = self;
        format!("OK transactional_id={transactional_id} producerId={producer_id} epoch={epoch}")
    }
}

/// The reply to BEGIN_TXN: the transaction is open.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionBegun {
    /// The transactional id.
    pub transactional_id: Text,
    /// The producer id.
    pub producer_id: Text,
    /// The producer's epoch.
    pub epoch: i64,
}

impl TextReply for TransactionBegun {
    const OF: &'static str = "BEGIN_TXN";
    fn from_text(text: &str) -> Result<Self, FieldError> {
        let fields = ok(text)?;
        expect_state(&fields, TransactionState::Open)?;
        Ok(Self {
            transactional_id: name(&fields, "transactional_id")?,
            producer_id: name(&fields, "producerId")?,
            epoch: fields.number("epoch")?,
        })
    }
    fn to_text(&self) -> String {
        let Self { transactional_id, producer_id, epoch } = self;
        format!("OK transactional_id={transactional_id} state=open producerId={producer_id} epoch={epoch}")
    }
}

/// The reply to TXN_PUBLISH: the record was added to the open transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecordStaged {
    /// The transactional id.
    pub transactional_id: Text,
    /// The topic.
    pub topic: Topic,
    /// The partition that the record will be in.
    pub partition: u32,
}

impl TextReply for RecordStaged {
    const OF: &'static str = "TXN_PUBLISH";
    fn from_text(text: &str) -> Result<Self, FieldError> {
        let fields = ok(text)?;
        Ok(Self {
            transactional_id: name(&fields, "transactional_id")?,
            topic: name(&fields, "topic")?,
            partition: fields.number("partition")?,
        })
    }
    fn to_text(&self) -> String {
        let Self { transactional_id, topic, partition } = self;
        format!("OK transactional_id={transactional_id} staged_messages=1 topic={topic} partition={partition}")
    }
}

/// The reply to SEND_OFFSETS_TO_TXN: the offsets were added to the open transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OffsetsStaged {
    /// The transactional id.
    pub transactional_id: Text,
    /// The number of partitions whose offsets the command added.
    pub count: usize,
}

impl TextReply for OffsetsStaged {
    const OF: &'static str = "SEND_OFFSETS_TO_TXN";
    fn from_text(text: &str) -> Result<Self, FieldError> {
        let fields = ok(text)?;
        Ok(Self { transactional_id: name(&fields, "transactional_id")?, count: fields.number("staged_offsets")? })
    }
    fn to_text(&self) -> String {
        format!("OK transactional_id={} staged_offsets={}", self.transactional_id, self.count)
    }
}

/// How a transaction ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TransactionEnded {
    /// The records and offsets were committed.
    Committed {
        /// The transactional id.
        transactional_id: Text,
        /// The number of records that were added to the transaction. A record that was sent twice counts twice.
        messages: usize,
        /// The number of consumer offsets that the transaction committed.
        offsets: usize,
    },
    /// The transaction was aborted.
    Aborted {
        /// The transactional id.
        transactional_id: Text,
    },
}

impl TextReply for TransactionEnded {
    const OF: &'static str = "END_TXN";
    fn from_text(text: &str) -> Result<Self, FieldError> {
        let fields = ok(text)?;
        let transactional_id = name(&fields, "transactional_id")?;
        match state(&fields)? {
            TransactionState::Committed => Ok(Self::Committed {
                transactional_id,
                messages: fields.number("messages")?,
                offsets: fields.number("offsets")?,
            }),
            TransactionState::Aborted => Ok(Self::Aborted { transactional_id }),
            other => Err(invalid("state", other.name(), "committed or aborted")),
        }
    }
    fn to_text(&self) -> String {
        match self {
            Self::Committed { transactional_id, messages, offsets } => {
                format!("OK transactional_id={transactional_id} state=committed messages={messages} offsets={offsets}")
            }
            Self::Aborted { transactional_id } => format!("OK transactional_id={transactional_id} state=aborted"),
        }
    }
}

/// The state of a transaction. Wire v1 passes through `Committing`, and Wire v2 through the two prepared states.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TransactionState {
    /// The transaction accepts records and offsets.
    Open,
    /// The commit is decided and irreversible, but not completely written.
    Committing,
    /// The commit is decided and irreversible, but its markers are not written yet.
    PrepareCommit,
    /// The abort is decided and irreversible, but its markers are not written yet.
    PrepareAbort,
    /// The commit is complete.
    Committed,
    /// The transaction was aborted, or none has begun since INIT_PRODUCER_ID.
    Aborted,
}

impl TransactionState {
    /// All states.
    pub const ALL: [Self; 6] =
        [Self::Open, Self::Committing, Self::PrepareCommit, Self::PrepareAbort, Self::Committed, Self::Aborted];

    /// The name on the wire.
    pub fn name(self) -> &'static str {
        match self {
            Self::Open => "open",
            Self::Committing => "committing",
            Self::PrepareCommit => "prepare_commit",
            Self::PrepareAbort => "prepare_abort",
            Self::Committed => "committed",
            Self::Aborted => "aborted",
        }
    }
}

fn state(fields: &Fields<'_>) -> Result<TransactionState, FieldError> {
    let value = fields.require("state")?;
    TransactionState::ALL.into_iter().find(|state| state.name() == value).ok_or_else(|| {
        invalid("state", &value, "open, committing, prepare_commit, prepare_abort, committed or aborted")
    })
}

fn expect_state(fields: &Fields<'_>, expected: TransactionState) -> Result<(), FieldError> {
    let found = state(fields)?;
    if found == expected { Ok(()) } else { Err(invalid("state", found.name(), expected.name())) }
}

/// The reply to TXN_STATUS.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionStatus {
    /// The transactional id.
    pub transactional_id: Text,
    /// The transaction's state.
    pub state: TransactionState,
    /// The number of records in the transaction.
    pub messages: usize,
    /// The number of consumer offsets that were added to the transaction.
    pub offsets: usize,
}

impl TextReply for TransactionStatus {
    const OF: &'static str = "TXN_STATUS";
    fn from_text(text: &str) -> Result<Self, FieldError> {
        let fields = ok(text)?;
        Ok(Self {
            transactional_id: name(&fields, "transactional_id")?,
            state: state(&fields)?,
            messages: fields.number("messages")?,
            offsets: fields.number("offsets")?,
        })
    }
    fn to_text(&self) -> String {
        let Self { transactional_id, state, messages, offsets } = self;
        format!("OK transactional_id={transactional_id} state={} messages={messages} offsets={offsets}", state.name())
    }
}
