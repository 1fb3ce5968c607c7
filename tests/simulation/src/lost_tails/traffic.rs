//! Tells the ledger what each member receives from the brokers, and which offsets it sends them. The oracle thus knows what
//! a member could have known without asking the consumer.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, Weak};

use bytes::Bytes;
use cursus_consumer::Consumer;
use cursus_embedded::Cluster;
use cursus_wire::command::Command;
use cursus_wire::reply::{CommittedOffsets, Offset, Offsets};
use cursus_wire::{BrokerError, Meaning, RecordBatch, TextReply};
use tokio::time::Instant;

use super::{ledger::Ledger, reports::Reports};
use crate::network::Tap;
use crate::oracle::{decoder::Decoder, line::Line};

#[derive(Default)]
struct Connection {
    broker: Option<usize>,
    decoder: Decoder,
    /// The id and command line of each unanswered request.
    requests: Vec<(Option<u64>, String)>,
}

pub(super) struct Traffic {
    cluster: Cluster,
    ledger: Arc<Mutex<Ledger>>,
    reports: Mutex<Reports>,
    connections: Mutex<BTreeMap<u64, Connection>>,
    /// The consumer on each host.
    members: Mutex<Vec<Weak<Consumer>>>,
    /// The start of the run, if its replies are printed.
    traced_since: Option<Instant>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("the checks do not panic")
}

impl Traffic {
    pub(super) fn new(cluster: Cluster, ledger: Arc<Mutex<Ledger>>, traced_since: Option<Instant>) -> Self {
        Self {
            cluster,
            ledger,
            reports: Mutex::default(),
            connections: Mutex::default(),
            members: Mutex::default(),
            traced_since,
        }
    }

    /// Registers the scene's newest consumer, and returns its id, which is the number of its host.
    pub(super) fn add_member(&self, consumer: &Arc<Consumer>) -> usize {
        let mut members = lock(&self.members);
        members.push(Arc::downgrade(consumer));
        members.len() - 1
    }

    #[allow(clippy::print_stderr)]
    fn trace(&self, member: usize, request: Line<'_>, reply: fmt::Arguments<'_>) {
        if let Some(start) = self.traced_since {
            eprintln!("{:>8.3} member {member} receives {reply} for {:?}", start.elapsed().as_secs_f64(), request.0);
        }
    }

    /// Updates the ledger's committed offsets around the requests that can change them, or show a log's end.
    fn report_stored(&self, request: Line<'_>) {
        if ["BATCH_COMMIT", "COMMIT_OFFSET", "LIST_OFFSETS", "CONSUME"].contains(&request.command()) {
            lock(&self.ledger).on_stored(&self.cluster.committed("g", "t"));
        }
    }

    /// Tells the ledger of the committed offsets that a reply returns or confirms.
    fn report_committed(&self, member: usize, request: Line<'_>, reply: &str) {
        if BrokerError::parse(reply).is_some() {
            return;
        }
        let mut ledger = lock(&self.ledger);
        for (partition, offset) in commits(request) {
            ledger.position(member, partition).on_own_commit(offset);
        }
        if request.command() != "FETCH_OFFSET" {
            return;
        }
        if request.get("partitions").is_some() {
            for (partition, offset) in CommittedOffsets::from_text(reply).expect("no reply is corrupted").offsets {
                ledger.position(member, partition).on_committed_offset(offset);
            }
        } else {
            let partition = request.get("partition").and_then(|it| it.parse().ok()).expect("it names a partition");
            ledger
                .position(member, partition)
                .on_committed_offset(Offset::from_text(reply).expect("no reply is corrupted").offset);
        }
    }

    fn owns(&self, member: usize, partition: u32) -> bool {
        let consumer = lock(&self.members)[member].upgrade();
        consumer.is_some_and(|consumer| consumer.assignment().iter().any(|name| name.partition == partition))
    }

    fn on_reply(&self, member: usize, broker: Option<usize>, request: Line<'_>, body: Bytes) {
        if !RecordBatch::is_batch(&body) {
            self.report_stored(request);
            self.report_committed(member, request, &String::from_utf8_lossy(&body));
            for (partition, end) in log_ends(request, &String::from_utf8_lossy(&body)) {
                if let Some(broker) = broker.filter(|_| self.owns(member, partition)) {
                    let leader = self.cluster.leader("t", partition).expect("the topic exists");
                    self.trace(
                        member,
                        request,
                        format_args!("end {end} of partition {partition} from {broker} (leader {leader})"),
                    );
                    lock(&self.reports).on_log_end(
                        &self.cluster,
                        &mut lock(&self.ledger),
                        member,
                        broker,
                        partition,
                        end,
                    );
                }
            }
            if request.command() == "METADATA" && body.starts_with(b"OK") {
                self.trace(member, request, format_args!("{} from {broker:?}", String::from_utf8_lossy(&body)));
                lock(&self.reports).on_metadata(&self.cluster, &mut lock(&self.ledger), member);
            }
            return;
        }
        let batch = RecordBatch::parse(body).expect("no reply is corrupted");
        self.trace(member, request, format_args!("records {:?} of partition {}", batch.bounds(), batch.partition()));
        if batch.is_empty() || !self.owns(member, batch.partition()) {
            return;
        }
        let is_check = request.command() == "CONSUME" && request.get("generation").is_none();
        let mut ledger = lock(&self.ledger);
        for (index, record) in batch.iter().enumerate() {
            let id = ledger.identify(batch.partition(), record.offset, record.value, &batch.details(index));
            ledger.on_received(member, id);
            if !is_check {
                ledger.on_fetched(member, id);
            }
        }
    }
}

/// Returns the partitions and end offsets in a text reply.
fn log_ends(request: Line<'_>, reply: &str) -> Vec<(u32, u64)> {
    if let Some(Ok(error)) = BrokerError::parse(reply) {
        let Meaning::OutOfRange { latest, .. } = error.meaning() else { return Vec::new() };
        return request.offsets().into_iter().map(|(partition, _)| (partition, latest)).collect();
    }
    if request.command() != "LIST_OFFSETS" {
        return Vec::new();
    }
    let offsets = Offsets::from_text(reply).expect("no reply is corrupted");
    // This command also reports 0 for a partition that is recovering.
    offsets.partitions.iter().filter(|it| it.log_end > 0).map(|it| (it.partition, it.log_end)).collect()
}

/// Returns the partitions and offsets that a request commits.
fn commits(request: Line<'_>) -> Vec<(u32, u64)> {
    if !["BATCH_COMMIT", "COMMIT_OFFSET"].contains(&request.command()) {
        return Vec::new();
    }
    match Command::parse(request.0) {
        Ok(Command::BatchCommit(batch)) => batch.commits.0,
        _ => request.offsets(),
    }
}

impl Tap for Traffic {
    fn opened(&self, connection: u64, broker: SocketAddr) {
        let index = self.cluster.brokers().iter().position(|address| *address == broker.to_string());
        lock(&self.connections).entry(connection).or_default().broker = Some(index.expect("a broker listens there"));
    }

    fn written(&self, host: usize, connection: u64, bytes: &[u8]) {
        let mut connections = lock(&self.connections);
        let Connection { decoder, requests, .. } = connections.entry(connection).or_default();
        decoder.written.extend_from_slice(bytes);
        while let Some((id, line)) = decoder.next_request().expect("the consumer sends valid frames") {
            self.report_stored(Line(&line));
            for (partition, offset) in commits(Line(&line)) {
                lock(&self.ledger).on_commit(host, partition, offset);
            }
            if ["CONSUME", "STREAM"].contains(&Line(&line).command()) && Line(&line).get("generation").is_some() {
                for (partition, offset) in Line(&line).offsets() {
                    lock(&self.ledger).on_fetch_request(host, partition, offset);
                }
            }
            requests.push((id, line));
        }
    }

    fn read(&self, host: usize, connection: u64, bytes: &[u8]) {
        let mut connections = lock(&self.connections);
        let Connection { broker, decoder, requests } = connections.entry(connection).or_default();
        decoder.read.extend_from_slice(bytes);
        while let Ok(Some(reply)) = decoder.next_reply() {
            // A stream's later frames answer no request.
            let request = requests.iter().position(|(id, _)| *id == reply.id).map(|index| requests.remove(index).1);
            self.on_reply(host, *broker, Line(&request.unwrap_or_default()), reply.body);
        }
    }

    fn closed(&self, connection: u64) {
        lock(&self.connections).remove(&connection);
    }
}
