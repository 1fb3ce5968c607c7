//! A group member that consumes in a randomly chosen way, and reports the records that it processes to the ledger.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cursus_consumer::{Batch, Consumer, Error, ErrorKind, Handler, HandlerError, Ordering, Record, RunOptions, Value};
use tokio::task::JoinHandle;

use super::Trial;
use crate::fingerprint;
use crate::plan::Style;
use crate::scene::Scene;

const STYLES: [Style; 6] = [Style::Commit, Style::Polls, Style::Records, Style::Batches, Style::Handlers, Style::Acks];

pub(super) struct Member {
    pub(super) consumer: Arc<Consumer>,
    task: JoinHandle<Result<(), Error>>,
    /// The truncations that this member's earlier processes reported.
    truncations: u64,
}

#[derive(Clone)]
struct Application {
    trial: Arc<Trial>,
    consumer: Arc<Consumer>,
    id: usize,
}

impl Member {
    pub(super) fn start(trial: &Arc<Trial>, scene: &Scene, is_job: bool) -> Self {
        let (draw, style) = (&trial.draw, trial.draw.pick(&STYLES));
        let commit_mode = match style {
            Style::Acks => "ack".into(),
            _ if draw.one_in(2) => Value::Unset,
            Style::Commit => "manual".into(),
            _ => "auto".into(),
        };
        let consumer = Arc::new(scene.consumer(&[
            ("group_protocol", trial.protocol.into()),
            ("commit_mode", commit_mode),
            ("stop_at_end", is_job.into()),
            ("mode", draw.pick(&["auto", "polling", "streaming"]).into()),
            ("read_isolation", draw.pick(&["read_committed", "read_committed", "read_uncommitted"]).into()),
            ("auto_commit_interval_ms", draw.pick(&[100u64, 5_000]).into()),
            ("fetch_batch_size", draw.pick(&[7u64, 1_000]).into()),
            ("max_poll_records", draw.pick(&[3u64, 500]).into()),
            ("max_buffered_bytes", draw.pick(&[2_000u64, 1 << 26]).into()),
        ]));
        let id = trial.traffic.add_member(&consumer);
        trial.trace(format_args!("member {id} starts: {style:?}, {}, job: {is_job}", consumer.settings().mode()));
        let application = Application { trial: Arc::clone(trial), consumer: consumer.clone(), id };
        tokio::spawn(application.clone().check_end(trial.ledger().written()));
        Self { consumer, task: tokio::spawn(application.run(style)), truncations: 0 }
    }

    pub(super) fn has_ended(&self) -> bool {
        self.task.is_finished()
    }

    /// Closes the consumer, and returns how many truncations the member has reported.
    pub(super) async fn stop(&mut self) -> Result<u64, String> {
        self.consumer.close(Some(Duration::from_secs(10))).await;
        let result = (&mut self.task).await.map_err(|panic| panic.to_string())?;
        result.map_err(|error| format!("the application got the error {error:?}"))?;
        Ok(self.truncations + self.consumer.statistics().log_truncations)
    }

    pub(super) async fn restart(&mut self, trial: &Arc<Trial>, scene: &Scene, is_job: bool) -> Result<(), String> {
        let truncations = self.stop().await?;
        *self = Self { truncations, ..Self::start(trial, scene, is_job) };
        Ok(())
    }
}

impl Application {
    /// Has the ledger check a job as it stops. The only process of a group must finish every partition.
    async fn check_end(self, written: usize) {
        if !self.consumer.driver().stopping().await || !self.consumer.reached_end() {
            return;
        }
        let assigned = self.consumer.assignment();
        self.trial.trace(format_args!("job {} reaches the end of {assigned:?}", self.id));
        for partition in 0..self.trial.partitions {
            if self.trial.members == 1 || assigned.iter().any(|name| name.partition == partition) {
                self.trial.ledger().on_job_end(self.id, partition, written);
            }
        }
    }

    async fn process(&self, record: &Record) {
        fingerprint::add_record(record);
        if self.trial.draw.one_in(10) {
            self.trial.wait(&[1, 20, 300]).await;
        }
        let (member, partition, offset) = (self.id, record.partition().partition, record.offset());
        let id = self.trial.ledger().identify(partition, offset, record.value(), &record.details());
        self.trial.trace(format_args!("member {member} processes record {id} at {partition}:{offset}"));
        self.trial.ledger().on_processed(member, partition, offset, id);
    }

    /// Processes a record, and acknowledges it if the commit mode requires that.
    async fn finish(&self, record: &Record) -> Result<(), Error> {
        self.process(record).await;
        if self.consumer.settings().enable_auto_commit() { Ok(()) } else { self.consumer.ack(record) }
    }

    /// Consumes until the consumer is closed. Returns any error that a rebalance or an outage does not explain.
    async fn run(self, style: Style) -> Result<(), Error> {
        let mut last_records = BTreeMap::new();
        loop {
            let result = match style {
                Style::Records => self.iterate_records().await,
                Style::Batches => self.iterate_batches().await,
                Style::Handlers => self.handle().await,
                Style::Commit => self.poll_and_commit(&mut last_records).await,
                Style::Polls | Style::Acks => self.poll(style).await,
            };
            self.trial.trace(format_args!("member {} gets {result:?}", self.id));
            match result.as_ref().map_err(Error::kind) {
                Err(ErrorKind::Rebalancing | ErrorKind::TimedOut | ErrorKind::CommitOutcomeUnknown) => {}
                Err(ErrorKind::Closed) => return Ok(()),
                _ => return result,
            }
        }
    }

    async fn poll(&self, style: Style) -> Result<(), Error> {
        loop {
            let batch = self.consumer.poll(Some(Duration::from_secs(2))).await?;
            for record in (0..batch.len()).filter_map(|index| batch.get(index)) {
                if style == Style::Acks {
                    let this = self.clone();
                    tokio::spawn(async move { this.finish(&record).await });
                } else {
                    self.finish(&record).await?;
                }
            }
        }
    }

    /// `last_records` has each partition's last processed record, whose commit is repeated in case it has failed.
    async fn poll_and_commit(&self, last_records: &mut BTreeMap<u32, Record>) -> Result<(), Error> {
        loop {
            let mut batch = self.consumer.poll(Some(Duration::from_secs(2))).await?;
            for record in (0..batch.len()).filter_map(|index| batch.get(index)) {
                self.process(&record).await;
                last_records.insert(record.partition().partition, record);
            }
            if batch.is_empty() {
                batch = self.consumer.owned(&Batch::from_records(last_records.values())?);
            }
            self.consumer.commit(&batch, Some(Duration::from_secs(3))).await?;
        }
    }

    async fn iterate_records(&self) -> Result<(), Error> {
        let mut records = self.consumer.records();
        while let Some(record) = records.next().await? {
            self.finish(&record).await?;
        }
        Ok(())
    }

    async fn iterate_batches(&self) -> Result<(), Error> {
        let mut batches = self.consumer.batches();
        while let Some(batch) = batches.next().await? {
            for record in (0..batch.len()).filter_map(|index| batch.get(index)) {
                self.finish(&record).await?;
            }
        }
        Ok(())
    }

    async fn handle(&self) -> Result<(), Error> {
        let ordering = self.trial.draw.pick(&[Ordering::Partition, Ordering::None]);
        let this = self.clone();
        let handler = Handler::each_record(move |record: Record| {
            let this = this.clone();
            async move {
                this.process(&record).await;
                Ok::<_, &str>(())
            }
        });
        match self.consumer.run_with(RunOptions::default().ordering(ordering).concurrency(8), handler).await {
            Err(HandlerError::Consumer(error)) => Err(error),
            _ => Ok(()),
        }
    }
}
