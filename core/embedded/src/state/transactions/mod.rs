//! The transaction coordinator's state machine. The command handlers write the committed records, and `markers`
//! the control records that end a transaction.

mod markers;

use std::collections::BTreeMap;

use aws_lc_rs::digest::{SHA256, digest};
use bytes::Buf;
use cursus_wire::cooperative::Token;
use cursus_wire::reply::TransactionState;
use tokio::time::Instant;

pub(crate) use markers::{COORDINATOR_EPOCH, append_marker, marker};

use super::topics::TransactionKey;

/// Returns the key that is hashed to find a transactional id's coordinator.
pub(crate) fn coordinator_key(id: &str) -> String {
    format!("txn:{id}")
}

/// The transactional id, producer id and epoch in a request.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Owner<'a> {
    pub(crate) id: &'a str,
    pub(crate) producer: &'a str,
    pub(crate) epoch: i64,
}

/// A record that the coordinator buffers until its transaction commits.
#[derive(Debug, Clone)]
pub(crate) struct StagedRecord {
    pub(crate) topic: String,
    pub(crate) partition: u32,
    pub(crate) sequence: u64,
    pub(crate) key: Vec<u8>,
    pub(crate) value: Vec<u8>,
}

/// The fields by which a Wire v2 broker recognises the retry of a TXN_PUBLISH.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct PublishId {
    topic: String,
    /// The partition that the request names, if any.
    partition: Option<u32>,
    /// The client's sequence number.
    sequence: u64,
}

/// The group member and generation for which a transaction commits offsets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Scope {
    pub(crate) topic: String,
    pub(crate) group: String,
    pub(crate) member: String,
    pub(crate) generation: i64,
}

/// A transaction's offsets in one topic.
#[derive(Debug, Clone)]
pub(crate) struct StagedOffsets {
    pub(crate) scope: Scope,
    pub(crate) offsets: BTreeMap<u32, u64>,
    /// In a cooperative group, the partition ownership tokens that must still be valid at the commit.
    pub(crate) tokens: Vec<Token>,
}

impl StagedOffsets {
    pub(crate) fn pairs(&self) -> Vec<(u32, u64)> {
        self.offsets.iter().map(|(number, offset)| (*number, *offset)).collect()
    }
}

/// A transactional id's producer epoch and latest transaction.
#[derive(Debug, Clone)]
pub(crate) struct Transaction {
    pub(crate) producer: String,
    pub(crate) epoch: i64,
    pub(crate) state: TransactionState,
    /// Whether BEGIN_TXN is allowed. Each producer epoch allows only one transaction.
    ready: bool,
    pub(crate) records: Vec<StagedRecord>,
    /// The offsets to commit with the transaction, one entry per topic. All must come from the same group member.
    pub(crate) staged: Vec<StagedOffsets>,
    /// Wire v2: the partitions that the transaction has appended to, each with its last sequence number.
    pub(crate) participants: BTreeMap<(String, u32), u64>,
    /// Wire v2: the record of each TXN_PUBLISH, with the partition and sequence number that the broker gave it.
    published: BTreeMap<PublishId, StagedRecord>,
    /// Wire v2: when the brokers abort the transaction if it is still open.
    pub(crate) deadline: Option<Instant>,
}

impl Transaction {
    fn new(producer: String, epoch: i64) -> Self {
        Self {
            producer,
            epoch,
            state: TransactionState::Aborted,
            ready: true,
            records: Vec::new(),
            staged: Vec::new(),
            participants: BTreeMap::new(),
            published: BTreeMap::new(),
            deadline: None,
        }
    }

    /// Wire v2: replaces the client's sequence number with the next one of the record's partition, so a client may count
    /// in any way. A retry gets the partition and number of the first attempt. `asked` is the request's partition.
    pub(crate) fn number(&mut self, record: StagedRecord, asked: Option<u32>) -> Result<StagedRecord, String> {
        let id = PublishId { topic: record.topic.clone(), partition: asked, sequence: record.sequence };
        if let Some(first) = self.published.get(&id) {
            if first.key != record.key || first.value != record.value {
                let request = format!("topic={} seq_num={}", id.topic, id.sequence);
                return Err(format!("transaction request conflicts with existing client sequence {request}"));
            }
            return Ok(first.clone());
        }

        let last = self.participants.entry((record.topic.clone(), record.partition)).or_default();
        *last += 1;
        let numbered = StagedRecord { sequence: *last, ..record };
        self.published.insert(id, numbered.clone());
        Ok(numbered)
    }

    pub(crate) fn offset_count(&self) -> usize {
        self.staged.iter().map(|staged| staged.offsets.len()).sum()
    }

    /// Wire v2: whether the outcome is decided, but the transaction's control records or offsets are not all written.
    pub(crate) fn is_prepared(&self) -> bool {
        matches!(self.state, TransactionState::PrepareCommit | TransactionState::PrepareAbort)
    }

    /// Returns the key that identifies this transaction in partition logs.
    pub(crate) fn key(&self, id: &str) -> TransactionKey {
        TransactionKey { id: id.to_owned(), epoch: self.epoch }
    }

    fn check_owner(&self, owner: Owner<'_>) -> Result<(), String> {
        let Owner { id, producer, epoch } = owner;
        if producer != self.producer {
            let own = &self.producer;
            return Err(format!(
                "transaction owner mismatch transactional_id={id} producer={own} requested={producer}"
            ));
        }
        if epoch != self.epoch {
            return Err(fenced("producer fenced", owner, self.epoch));
        }
        Ok(())
    }
}

/// Derives a producer id as the broker does, from the first eight bytes of the transactional id's SHA-256.
fn producer_id(id: &str) -> String {
    format!("txn-{:016x}", digest(&SHA256, id.as_bytes()).as_ref().get_u64())
}

fn fenced(what: &str, owner: Owner<'_>, current: i64) -> String {
    let Owner { id, epoch, .. } = owner;
    format!("{what} transactional_id={id} current_epoch={current} requested_epoch={epoch}")
}

/// Why BEGIN_TXN is refused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum BeginError {
    /// The producer has already begun a transaction in this epoch, and needs a new epoch for the next one.
    Used,
    /// Any other failure, with the broker's reason.
    Refused(String),
}

/// The transactions of all transactional ids.
#[derive(Debug, Default)]
pub(crate) struct Transactions(BTreeMap<String, Transaction>);

impl Transactions {
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&String, &Transaction)> {
        self.0.iter()
    }

    /// Fails if a transaction is in the middle of committing the group's offset for this partition (state
    /// `PrepareCommit`).
    pub(crate) fn check_unreserved(&self, group: &str, topic: &str, partition: u32) -> Result<(), String> {
        let covers = |StagedOffsets { scope, offsets, .. }: &StagedOffsets| {
            scope.group == group && scope.topic == topic && offsets.contains_key(&partition)
        };
        let reserving = self
            .iter()
            .find(|(_, found)| found.state == TransactionState::PrepareCommit && found.staged.iter().any(covers));
        let Some((id, _)) = reserving else { return Ok(()) };
        Err(format!("unstable_offset_commit group={group} topic={topic} partition={partition} transactional_id={id}"))
    }

    pub(crate) fn get(&self, id: &str) -> Result<&Transaction, String> {
        self.0.get(id).ok_or_else(|| format!("transaction {id} not found"))
    }

    /// Wire v2: like [`init`](Self::init), but one epoch counter serves all transactional ids.
    pub(crate) fn init_with_shared_counter(&mut self, id: &str) -> Result<&Transaction, String> {
        if self.get(id).is_ok_and(|found| found.state == TransactionState::PrepareCommit && found.offset_count() > 0) {
            return Err(format!("transaction {id} offset reservations must be resolved"));
        }
        let epoch = self.0.values().map(|found| found.epoch + 1).max().unwrap_or(0);
        self.start_epoch(id, epoch)
    }

    /// Starts a new epoch and discards the previous epoch's staged records and offsets.
    pub(crate) fn init(&mut self, id: &str) -> Result<&Transaction, String> {
        self.start_epoch(id, self.get(id).map_or(0, |found| found.epoch + 1))
    }

    fn start_epoch(&mut self, id: &str, epoch: i64) -> Result<&Transaction, String> {
        if self.get(id).is_ok_and(|found| found.state == TransactionState::Committing || found.is_prepared()) {
            return Err(format!("transaction {id} is committing; retry END_TXN before reinitializing producer"));
        }
        let next = Transaction::new(producer_id(id), epoch);
        Ok(self.0.entry(id.to_owned()).insert_entry(next).into_mut())
    }

    pub(crate) fn begin(&mut self, owner: Owner<'_>) -> Result<(), BeginError> {
        let Owner { id, epoch, .. } = owner;
        let missing =
            || BeginError::Refused(format!("transaction {id} is not initialized; call INIT_PRODUCER_ID first"));
        let found = self.0.get_mut(id).ok_or_else(missing)?;
        if epoch > found.epoch && owner.producer == found.producer {
            return Err(BeginError::Refused(fenced("producer epoch not initialized", owner, found.epoch)));
        }
        found.check_owner(owner).map_err(BeginError::Refused)?;
        if !found.ready {
            return Err(BeginError::Used);
        }
        found.ready = false;
        found.state = TransactionState::Open;
        Ok(())
    }

    /// Returns the open transaction. Like the real broker, it checks that the transaction is open before it checks the
    /// request's producer id and epoch.
    pub(crate) fn open(&mut self, owner: Owner<'_>) -> Result<&mut Transaction, String> {
        let id = owner.id;
        let found = self.0.get_mut(id).ok_or_else(|| format!("transaction {id} not found"))?;
        if found.state != TransactionState::Open {
            return Err(format!("transaction {id} is {}", found.state.name()));
        }
        found.check_owner(owner)?;
        Ok(found)
    }

    pub(crate) fn stage_record(&mut self, owner: Owner<'_>, record: StagedRecord) -> Result<(), String> {
        self.open(owner)?.records.push(record);
        Ok(())
    }

    /// Adds offsets to the open transaction. They replace earlier offsets of the same partitions, and must not be lower
    /// than those.
    pub(crate) fn stage_offsets(
        &mut self,
        owner: Owner<'_>,
        new: StagedOffsets,
        allows_several_topics: bool,
    ) -> Result<(), String> {
        let found = self.open(owner)?;

        let conflicts = |known: &&Scope| {
            let topic = if allows_several_topics { &known.topic } else { &new.scope.topic }.clone();
            **known != Scope { topic, ..new.scope.clone() }
        };
        if let Some(Scope { topic, group, member, generation }) =
            found.staged.iter().map(|old| &old.scope).find(conflicts)
        {
            return Err(format!(
                "transaction offset scope mismatch: expected topic={topic} group={group} member={member} \
                 generation={generation}"
            ));
        }

        let Some(found) = found.staged.iter_mut().find(|old| old.scope == new.scope) else {
            found.staged.push(new);
            return Ok(());
        };

        for (partition, attempted) in &new.offsets {
            if let Some(current) = found.offsets.get(partition).filter(|current| *attempted < **current) {
                let Scope { topic, group, .. } = new.scope;
                return Err(format!(
                    "transaction offset regression topic={topic} group={group} partition={partition} \
                     current={current} attempted={attempted}"
                ));
            }
        }
        found.tokens.extend(new.tokens);
        found.offsets.extend(new.offsets);
        Ok(())
    }

    /// Returns the transaction, after checking the request's producer id and epoch against it.
    pub(crate) fn owned(&self, owner: Owner<'_>) -> Result<&Transaction, String> {
        let found = self.get(owner.id)?;
        found.check_owner(owner)?;
        Ok(found)
    }

    pub(crate) fn set_state(&mut self, id: &str, state: TransactionState) {
        if let Some(found) = self.0.get_mut(id) {
            found.state = state;
            // Only an open transaction accepts the retry of a TXN_PUBLISH.
            found.published.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn producer_id_is_a_sha256_prefix() {
        assert_eq!(producer_id("abc"), "txn-ba7816bf8f01cfea");
    }

    #[test]
    fn an_epoch_has_one_transaction_and_a_newer_epoch_fences_it() {
        let mut all = Transactions::default();
        let first = all.init("t").unwrap().clone();
        let owner = |epoch| Owner { id: "t", producer: &first.producer, epoch };
        assert_eq!(all.begin(owner(0)), Ok(()));
        assert_eq!(all.begin(owner(0)), Err(BeginError::Used));
        all.set_state("t", TransactionState::Committed);
        assert_eq!(all.begin(owner(0)), Err(BeginError::Used), "a finished transaction also uses up the epoch");

        assert_eq!(all.init("t").unwrap().epoch, 1);
        let fenced = "producer fenced transactional_id=t current_epoch=1 requested_epoch=0";
        assert_eq!(all.begin(owner(0)), Err(BeginError::Refused(fenced.to_owned())));
        assert_eq!(all.owned(owner(0)).unwrap_err(), fenced);
        assert_eq!(all.begin(owner(1)), Ok(()));
    }

    #[test]
    fn init_is_rejected_while_a_commit_is_in_progress() {
        let mut all = Transactions::default();
        all.init("t").unwrap();
        all.set_state("t", TransactionState::Committing);
        assert!(all.init("t").unwrap_err().contains("is committing"));
        assert_eq!(all.get("t").unwrap().epoch, 0);
    }

    #[test]
    fn staged_offsets_belong_to_one_member_and_cannot_decrease() {
        let mut all = Transactions::default();
        let producer = all.init("t").unwrap().producer.clone();
        let owner = Owner { id: "t", producer: &producer, epoch: 0 };
        let scope = |member: &str| Scope {
            topic: "o".to_owned(),
            group: "g".to_owned(),
            member: member.to_owned(),
            generation: 1,
        };
        let staged = |member, offsets| StagedOffsets { scope: scope(member), offsets, tokens: Vec::new() };
        assert_eq!(
            all.stage_offsets(owner, staged("m", [(0, 1)].into()), false).unwrap_err(),
            "transaction t is aborted"
        );
        all.begin(owner).unwrap();
        all.stage_offsets(owner, staged("m", [(0, 2), (1, 1)].into()), false).unwrap();
        let error = all.stage_offsets(owner, staged("n", [(2, 1)].into()), false).unwrap_err();
        assert_eq!(error, "transaction offset scope mismatch: expected topic=o group=g member=m generation=1");
        assert!(all.stage_offsets(owner, staged("m", [(0, 1)].into()), false).is_err());
        all.stage_offsets(owner, staged("m", [(0, 2), (1, 5)].into()), false).unwrap();
        assert_eq!(all.get("t").unwrap().staged[0].offsets, [(0, 2), (1, 5)].into());
    }
}
