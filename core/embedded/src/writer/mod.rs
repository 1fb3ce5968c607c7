//! A minimal transactional producer for tests and examples.
//!
//! It works with embedded and real brokers, and detects their wire version. It waits for each record's acknowledgement,
//! so its throughput is low.

mod connection;
mod coordinator;
mod error;
mod request;
mod send;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use cursus_net::{Network, Tcp};
use cursus_wire::binary::MAX_COMMIT_PARTITIONS;
use cursus_wire::command::{
    BeginTxn, Commits, EndTxn, Fenced, InitProducerId, Message, Metadata, Outcome, SendOffsetsToTxn, TxnPublish,
    TxnStatus,
};
use cursus_wire::cooperative::{self, Token};
use cursus_wire::reply::{ProducerEpoch, TransactionEnded, TransactionState};
use cursus_wire::{
    BrokerError, Group, GroupMetadata, InvalidName, Meaning, Member, Request, Text, Topic, partition_of,
};
use tokio::time::Instant;

use connection::Address;
pub(crate) use connection::send_line;
use coordinator::{CallError, TransactionCoordinator};
pub use error::WriterError;

/// The default timeout of each call.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);

/// The writer's view of its transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// No transaction is open.
    Idle,
    /// The transaction accepts records and offsets.
    Open,
    /// A request got no reply, so the transaction's contents are unknown and it must not be committed.
    Indeterminate,
    /// A commit was requested but not confirmed. If `lost` is set, the broker may have applied it.
    Committing { lost: bool },
    /// Another writer has taken over.
    Fenced,
}

/// Writes records and commits a group's offsets atomically.
///
/// A writer has one transaction at a time, and is fenced by a later writer with the same transactional id. Each call
/// retries temporary failures for 30 s; see [`with_timeout`](Self::with_timeout).
///
/// # Cancel safety
///
/// After a cancelled `commit`, call it again. After a cancelled `publish` or `send_offsets`, abort the transaction. If
/// the writer is dropped, the next writer with its transactional id aborts the open transaction.
///
/// # Examples
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use cursus_embedded::{Cluster, Options, TransactionalWriter};
///
/// let cluster = Cluster::start(Options::default()).await?;
/// cluster.create_topic("invoices", 2)?;
/// let mut writer = TransactionalWriter::new(cluster.brokers(), "billing")?;
/// writer.begin().await?;
/// writer.publish("invoices", "customer-1", "two apples", None).await?;
/// writer.publish("invoices", "customer-2", "a pear", None).await?;
/// writer.commit().await?;
/// # cluster.stop().await;
/// # Ok(())
/// # }
/// ```
pub struct TransactionalWriter {
    coordinator: TransactionCoordinator,
    timeout: Duration,
    stage: Stage,
    /// The producer id and epoch, once initialized.
    identity: Option<ProducerEpoch>,
    /// The coordinator client's request count (`sent`) just before the first unanswered INIT_PRODUCER_ID. Each request
    /// since then may have started a producer epoch that this writer has not learned of.
    unanswered_from: Option<u64>,
    /// The last sequence number in each partition, in this epoch.
    sequences: BTreeMap<(Topic, u32), u64>,
    /// The cached partition count of each topic.
    counts: BTreeMap<Topic, u32>,
    /// The round-robin counter for records without a key.
    round_robin: u32,
}

impl TransactionalWriter {
    /// Creates a writer with these bootstrap brokers (`host:port`), without connecting.
    ///
    /// # Errors
    ///
    /// The broker list is empty, or an address or the transactional id is invalid.
    pub fn new<B: AsRef<str>>(
        brokers: impl IntoIterator<Item = B>,
        transactional_id: &str,
    ) -> Result<Self, WriterError> {
        let brokers: Vec<Address> = brokers
            .into_iter()
            .map(|broker| Address::parse(broker.as_ref()))
            .collect::<Result<_, _>>()
            .map_err(WriterError::InvalidArgument)?;
        if brokers.is_empty() {
            return Err(WriterError::InvalidArgument("a writer needs at least one broker".to_owned()));
        }
        let id = Text::new(transactional_id).map_err(|problem| {
            WriterError::InvalidArgument(format!("{transactional_id:?} can't be a transactional id: {problem}"))
        })?;
        Ok(Self {
            coordinator: TransactionCoordinator::new(Arc::new(Tcp), brokers, id),
            timeout: DEFAULT_TIMEOUT,
            stage: Stage::Idle,
            identity: None,
            unanswered_from: None,
            sequences: BTreeMap::new(),
            counts: BTreeMap::new(),
            round_robin: 0,
        })
    }

    /// Sets the timeout of each call.
    #[must_use]
    pub fn with_timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Replaces the network, for example with a simulated one.
    #[must_use]
    pub fn with_network(mut self, network: Arc<dyn Network>) -> Self {
        self.coordinator.network = network;
        self
    }

    /// The transactional id.
    pub fn transactional_id(&self) -> &str {
        self.coordinator.id.as_str()
    }

    fn deadline(&self) -> Instant {
        // Cap the timeout so that the deadline cannot overflow.
        Instant::now() + self.timeout.min(Duration::from_secs(50 * 365 * 86_400))
    }

    /// Begins a transaction. A previous transaction that was left in an unknown state is aborted.
    ///
    /// # Errors
    ///
    /// [`Fenced`](WriterError::Fenced) if another writer has taken over, in which case this call does not disturb that
    /// writer; [`InvalidState`](WriterError::InvalidState) inside a transaction; `Refused` or `Unavailable` if a
    /// request is rejected or times out.
    pub async fn begin(&mut self) -> Result<(), WriterError> {
        match self.stage {
            Stage::Idle | Stage::Indeterminate => {}
            Stage::Fenced => return Err(self.fenced()),
            Stage::Open => return Err(invalid("there is a transaction already: commit or abort it first")),
            Stage::Committing { .. } => return Err(invalid(HALF_COMMITTED)),
        }

        let deadline = self.deadline();
        // INIT_PRODUCER_ID would fence a newer writer that has taken over the transactional id, so check for one first.
        self.check_epoch(deadline).await?;
        loop {
            let request = InitProducerId { transactional_id: self.coordinator.id.clone() };
            self.unanswered_from.get_or_insert(self.coordinator.sent);
            let init = self.call(&request, deadline).await?;
            if !self.may_be_own(init.epoch) {
                return Err(self.fence());
            }
            self.unanswered_from = None;

            let request = BeginTxn {
                transactional_id: self.coordinator.id.clone(),
                producer_id: init.producer_id.clone(),
                epoch: init.epoch,
            };
            self.identity = Some(init);
            match self.call(&request, deadline).await {
                Ok(_) => break,
                // An earlier BEGIN_TXN succeeded but its reply was lost. Start over with a new epoch.
                Err(WriterError::Refused { error, .. })
                    if error.code == "producer_reinitialization_required" && Instant::now() < deadline => {}
                Err(error) => return Err(error),
            }
        }

        self.sequences.clear();
        self.stage = Stage::Open;
        Ok(())
    }

    /// Adds a record to the transaction and returns its partition. Without `partition`, it is chosen by the hash of the
    /// key, or round-robin if the key is empty.
    ///
    /// # Errors
    ///
    /// [`InvalidArgument`](WriterError::InvalidArgument) if the key is not one word, or if brokers would alter or
    /// reject the value: it is empty or too long, has surrounding whitespace or ends with NUL.
    /// [`InvalidState`](WriterError::InvalidState) outside a transaction.
    pub async fn publish(
        &mut self,
        topic: &str,
        key: &str,
        value: &str,
        partition: Option<u32>,
    ) -> Result<u32, WriterError> {
        let topic = Topic::new(topic).map_err(invalid_name)?;
        let key = if key.is_empty() { None } else { Some(key) };
        let key = key.map(Text::new).transpose().map_err(|problem| {
            let problem = problem.to_string().replacen("value", "the key", 1);
            WriterError::InvalidArgument(format!("a key in a transaction must be one short word: {problem}"))
        })?;
        if value.is_empty() {
            return Err(WriterError::InvalidArgument("brokers reject an empty value in a transaction".to_owned()));
        }
        if value.trim() != value || value.ends_with('\0') {
            let message = "brokers would trim this value: remove the surrounding white space or trailing NUL";
            return Err(WriterError::InvalidArgument(message.to_owned()));
        }

        self.check_open()?;
        let deadline = self.deadline();
        let partition = match partition {
            Some(partition) => partition,
            None => {
                // If the caller drops this future while the partition is being chosen, the transaction lacks this
                // record and must not be committed.
                self.stage = Stage::Indeterminate;
                let chosen = self.choose(&topic, key.as_ref().map_or("", Text::as_str).as_bytes(), deadline).await;
                self.stage = Stage::Open;
                chosen?
            }
        };

        let place = (topic.clone(), partition);
        let sequence = self.sequences.get(&place).copied().unwrap_or(0) + 1;
        let ProducerEpoch { transactional_id, producer_id, epoch } = self.identity()?;
        let message = Message(value.to_owned());
        let request = TxnPublish {
            transactional_id,
            topic,
            partition: Some(partition),
            producer_id,
            sequence,
            epoch,
            key,
            message,
        };
        if let Err(error) = request.frame() {
            return Err(WriterError::InvalidArgument(format!("the record is too long: {error}")));
        }

        // Retries are safe, because the broker deduplicates by sequence number.
        self.stage(&request, deadline).await?;
        self.sequences.insert(place, sequence);
        Ok(partition)
    }

    /// Adds a group's offsets (the next offset to read per partition) to the transaction. The broker checks that the
    /// member owns the partitions, both now and at commit. All offsets in a transaction must come from one member and
    /// generation.
    ///
    /// # Errors
    ///
    /// [`Refused`](WriterError::Refused) if the member does not own a partition, or its generation or a token is stale.
    /// Abort the transaction in that case. [`InvalidArgument`](WriterError::InvalidArgument) if the metadata's `ownership`
    /// is malformed or has no token for a partition.
    pub async fn send_offsets(
        &mut self,
        metadata: &GroupMetadata,
        offsets: impl IntoIterator<Item = (u32, u64)>,
    ) -> Result<(), WriterError> {
        // Keep only the last offset of each partition, as a Wire v1 broker does. Wire v2 refuses duplicates.
        let offsets = Vec::from_iter(BTreeMap::from_iter(offsets));
        let topic = Topic::new(&metadata.topic).map_err(invalid_name)?;
        let group = Group::new(&metadata.group).map_err(invalid_name)?;
        let member = Member::new(&metadata.member).map_err(invalid_name)?;
        self.check_open()?;

        let (tokens, generation, limit) = match &metadata.ownership {
            Some(text) => (select_tokens(text, &topic, &offsets)?, 0, cooperative::MAX_COMMIT_PARTITIONS),
            None => (Vec::new(), metadata.generation, MAX_COMMIT_PARTITIONS),
        };
        let mut tokens = tokens.into_iter();
        let deadline = self.deadline();

        for (index, chunk) in offsets.chunks(limit).enumerate() {
            let ProducerEpoch { transactional_id, producer_id, epoch } = self.identity()?;
            let request = SendOffsetsToTxn {
                transactional_id,
                producer_id,
                epoch,
                topic: topic.clone(),
                group: group.clone(),
                member: member.clone(),
                generation,
                offsets: Commits(chunk.to_vec()),
            };
            let request = Fenced(request, tokens.by_ref().take(limit).collect());
            let staged = self.stage(&request, deadline).await;
            // If an earlier chunk was accepted, the transaction has only some of the offsets and must not be committed.
            if staged.is_err() && index > 0 && self.stage == Stage::Open {
                self.stage = Stage::Indeterminate;
            }
            staged?;
        }
        Ok(())
    }

    /// Commits the transaction. The request is idempotent, and is retried if its reply is lost.
    ///
    /// # Errors
    ///
    /// After [`Refused`](WriterError::Refused), the transaction is not committed. It stays open and can be aborted,
    /// unless the broker reports it as aborted or unknown. After `Unavailable`, it stays open. After
    /// [`OutcomeUnknown`](WriterError::OutcomeUnknown), it may be committed: call `commit` again. The call can also fail
    /// with `Fenced` or `InvalidState`.
    pub async fn commit(&mut self) -> Result<(), WriterError> {
        let mut lost = match self.stage {
            Stage::Open => false,
            Stage::Committing { lost } => lost,
            _ => {
                self.check_open()?;
                false
            }
        };

        self.stage = Stage::Committing { lost: true };
        let ended = self.end(Outcome::Commit, self.deadline()).await;
        let error = match ended {
            Ok(TransactionEnded::Committed { .. }) => {
                self.stage = Stage::Idle;
                return Ok(());
            }
            Ok(TransactionEnded::Aborted { .. }) => {
                return Err(self.unknown("the broker reports that the transaction is aborted".to_owned()));
            }
            Err(CallError::Refused { error, lost: reply_lost }) => {
                lost |= reply_lost;
                error
            }
            Err(CallError::TimedOut { last, lost: reply_lost }) => {
                if lost || reply_lost {
                    return Err(self.unknown(last));
                }
                self.stage = Stage::Open;
                return Err(WriterError::Unavailable { command: EndTxn::NAME, within: self.timeout, last });
            }
        };

        let last = error.to_string();
        if error.meaning() == Meaning::ProducerFenced {
            let fenced = self.fence();
            // If a reply was lost, that attempt may have committed before this writer was fenced, so the outcome is
            // unknown.
            return Err(if lost { self.unknown(last) } else { fenced });
        }
        let may_be_decided = lost || AFTER_DECISION.contains(&error.code.as_str());
        if may_be_decided && error.field("state") != Some("open") {
            return Err(self.unknown(last));
        }

        self.stage = match error.code.as_str() {
            "transaction_aborted" | "transaction_not_found" => Stage::Idle,
            _ => Stage::Open,
        };
        Err(WriterError::Refused { command: EndTxn::NAME, error })
    }

    /// Aborts the transaction. Consumers with `read_committed` never see its records.
    ///
    /// # Errors
    ///
    /// [`InvalidState`](WriterError::InvalidState) if no transaction is open or a commit is pending; `Fenced` if
    /// another writer has taken over; `Refused` or `Unavailable` if the request is rejected or times out.
    pub async fn abort(&mut self) -> Result<(), WriterError> {
        match self.stage {
            Stage::Open | Stage::Indeterminate => {}
            Stage::Committing { .. } => return Err(invalid(HALF_COMMITTED)),
            Stage::Fenced => return Err(self.fenced()),
            Stage::Idle => return Err(invalid(NONE)),
        }
        self.stage = Stage::Indeterminate;
        match self.end(Outcome::Abort, self.deadline()).await {
            Ok(_) => {}
            // The broker does not know the transaction, so there is nothing left to abort.
            Err(CallError::Refused { error, .. })
                if error.code == "transaction_not_found" && error.meaning() != Meaning::ProducerFenced => {}
            Err(failure) => return Err(self.failed(EndTxn::NAME, failure)),
        }
        self.stage = Stage::Idle;
        Ok(())
    }

    /// Sends a request that adds a record or offsets to the transaction. Until the reply arrives, the transaction's
    /// contents count as unknown, so that it cannot be committed if the reply is lost.
    async fn stage<R: Request>(&mut self, request: &R, deadline: Instant) -> Result<(), WriterError> {
        self.stage = Stage::Indeterminate;
        let failure = match self.coordinator.call(request, deadline).await {
            Ok(_) => {
                self.stage = Stage::Open;
                return Ok(());
            }
            Err(failure) => failure,
        };

        let gone = |error: &BrokerError| {
            let reason = error.field("reason").unwrap_or_default();
            reason.starts_with("transaction ") && !reason.starts_with("transaction offset")
        };
        match &failure {
            // The broker checks the transaction's state before the producer epoch, so an error about the state can hide
            // that this writer is fenced. Check the epoch separately.
            CallError::Refused { error, .. } if gone(error) => self.check_epoch(deadline).await?,
            CallError::Refused { lost: false, .. } | CallError::TimedOut { lost: false, .. } => {
                self.stage = Stage::Open;
            }
            _ => {}
        }
        Err(self.failed(R::NAME, failure))
    }

    /// Fails if another writer has taken over. It finds out by sending an abort, which the broker rejects if this
    /// writer's producer epoch is outdated.
    async fn check_epoch(&mut self, deadline: Instant) -> Result<(), WriterError> {
        if self.identity.is_none() {
            return Ok(());
        }
        match self.end(Outcome::Abort, deadline).await {
            Err(CallError::Refused { error, .. }) if error.meaning() == Meaning::ProducerFenced => {
                let reason = error.field("reason").unwrap_or_default();
                let current = reason.split(' ').find_map(|word| word.strip_prefix("current_epoch=")?.parse().ok());
                // The broker's newer epoch may come from this writer's own unanswered INIT_PRODUCER_ID, in which case
                // no other writer has taken over.
                let own = self.unanswered_from.is_some() && current.is_some_and(|epoch| self.may_be_own(epoch));
                if !own {
                    return Err(self.fence());
                }
                if self.is_epoch_used(deadline).await? { Err(self.fence()) } else { Ok(()) }
            }
            Err(failure @ CallError::TimedOut { .. }) => Err(self.failed(EndTxn::NAME, failure)),
            _ => Ok(()),
        }
    }

    /// Whether the broker's current epoch has an open or committed transaction. This writer cannot have begun one in an
    /// epoch that it never learned of.
    async fn is_epoch_used(&mut self, deadline: Instant) -> Result<bool, WriterError> {
        let request = TxnStatus { transactional_id: self.coordinator.id.clone() };
        let state = self.call(&request, deadline).await?.state;
        Ok(!matches!(state, TransactionState::PrepareAbort | TransactionState::Aborted))
    }

    /// Whether one of this writer's own INIT_PRODUCER_ID requests may have started `epoch`, rather than another
    /// writer's. Also true for an epoch below this writer's last one, since a broker that lost its state restarts at 0.
    fn may_be_own(&self, epoch: i64) -> bool {
        if self.coordinator.shares_epochs() {
            return true;
        }
        let own = self.unanswered_from.map_or(0, |from| self.coordinator.sent - from);
        let before = self.identity.as_ref().map(|identity| identity.epoch);
        before.is_none_or(|before| epoch <= before.saturating_add_unsigned(own))
    }

    async fn end(&mut self, outcome: Outcome, deadline: Instant) -> Result<TransactionEnded, CallError> {
        let Some(ProducerEpoch { transactional_id, producer_id, epoch }) = self.identity.clone() else {
            return Err(CallError::TimedOut { last: NONE.to_owned(), lost: false });
        };
        let request = EndTxn { transactional_id, producer_id, epoch, result: Some(outcome) };
        self.coordinator.call(&request, deadline).await
    }

    async fn call<R: Request>(&mut self, request: &R, deadline: Instant) -> Result<R::Reply, WriterError> {
        let answer = self.coordinator.call(request, deadline).await;
        answer.map_err(|failure| self.failed(R::NAME, failure))
    }

    async fn choose(&mut self, topic: &Topic, key: &[u8], deadline: Instant) -> Result<u32, WriterError> {
        let count = match self.counts.get(topic) {
            Some(count) => *count,
            None => {
                let found = self.call(&Metadata { topic: topic.clone() }, deadline).await?;
                let count = u32::try_from(found.leaders.len()).unwrap_or(u32::MAX).max(1);
                self.counts.insert(topic.clone(), count);
                count
            }
        };

        if !key.is_empty() {
            return Ok(partition_of(key, count));
        }
        let round_robin = self.round_robin;
        self.round_robin = round_robin.wrapping_add(1);
        Ok(round_robin % count)
    }

    fn identity(&self) -> Result<ProducerEpoch, WriterError> {
        self.identity.clone().ok_or_else(|| invalid(NONE))
    }

    fn check_open(&self) -> Result<(), WriterError> {
        match self.stage {
            Stage::Open => Ok(()),
            Stage::Idle => Err(invalid(NONE)),
            Stage::Indeterminate => {
                Err(invalid("the transaction's contents are unknown because a reply was lost: abort it"))
            }
            Stage::Committing { .. } => Err(invalid(HALF_COMMITTED)),
            Stage::Fenced => Err(self.fenced()),
        }
    }

    fn fence(&mut self) -> WriterError {
        self.stage = Stage::Fenced;
        self.fenced()
    }

    fn fenced(&self) -> WriterError {
        WriterError::Fenced { transactional_id: self.transactional_id().to_owned() }
    }

    fn unknown(&self, last: String) -> WriterError {
        WriterError::OutcomeUnknown { transactional_id: self.transactional_id().to_owned(), last }
    }

    fn failed(&mut self, command: &'static str, failure: CallError) -> WriterError {
        match failure {
            CallError::Refused { error, .. } if error.meaning() == Meaning::ProducerFenced => self.fence(),
            CallError::Refused { error, .. } => WriterError::Refused { command, error },
            CallError::TimedOut { last, .. } => WriterError::Unavailable { command, within: self.timeout, last },
        }
    }
}

/// The errors that END_TXN can return after the broker has decided to commit.
const AFTER_DECISION: [&str; 3] =
    ["transaction_commit_failed", "transaction_offset_materialization_failed", "transaction_sync_failed"];

const NONE: &str = "there is no transaction: begin one first";
const HALF_COMMITTED: &str = "the outcome of the previous commit is unknown: call commit again";

/// Returns the ownership token of each offset's partition, from the encoded tokens in `ownership`.
fn select_tokens(ownership: &str, topic: &Topic, offsets: &[(u32, u64)]) -> Result<Vec<Token>, WriterError> {
    let wrong = |problem: &str| {
        WriterError::InvalidArgument(format!("the ownership argument {problem}: pass the processed batch's ownership"))
    };
    let all: Vec<Token> = cooperative::decode("ownership", ownership).map_err(|_| wrong("is malformed"))?;
    let of_topic = all.into_iter().filter(|token| token.grant.partition.topic == topic.as_str());
    let mut tokens: BTreeMap<_, _> = of_topic.map(|token| (token.grant.partition.partition, token)).collect();
    let missing = |number| wrong(&format!("has no token for partition {number} of topic {topic}"));
    offsets.iter().map(|(number, _)| tokens.remove(number).ok_or_else(|| missing(number))).collect()
}

fn invalid(message: &str) -> WriterError {
    WriterError::InvalidState(message.to_owned())
}

// Takes its argument by value for use with `map_err`.
#[allow(clippy::needless_pass_by_value)]
fn invalid_name(problem: InvalidName) -> WriterError {
    WriterError::InvalidArgument(problem.to_string())
}

impl fmt::Debug for TransactionalWriter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TransactionalWriter")
            .field("transactional_id", &self.coordinator.id)
            .field("epoch", &self.identity.as_ref().map(|identity| identity.epoch))
            .field("stage", &self.stage)
            .finish_non_exhaustive()
    }
}
