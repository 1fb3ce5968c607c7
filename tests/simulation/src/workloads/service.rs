//! The applications that work off a backlog.

use std::collections::BTreeMap;

use cursus_consumer::{Batch, Batching, Consumer, Failure, Handler, Ordering, Record, RunOptions, TopicPartition};
use tokio::time::{Duration, Instant, sleep};

use super::ledger::Ledger;
use crate::draw::Draw;
use crate::fingerprint;

const TICK: Duration = Duration::from_millis(10);

/// How an application consumes. A duration is the time for one record, unless stated.
#[derive(Debug, Clone, Copy)]
pub enum Service {
    /// A record handler.
    Handler(Ordering, Duration),
    /// A handler that takes this long for a batch of 500.
    Batches(Duration),
    /// A handler with `max_calls_per_second`.
    RateLimited(u32),
    /// A handler whose dependency is unavailable to every fourth partition, until the others are finished.
    PartlyUnavailable(Duration),
    /// A poll loop.
    Loop(Duration),
    /// A poll loop that pauses all partitions while it works.
    PausesAll(Duration),
    /// A poll loop with a worker for each partition. It pauses a partition that is this many records ahead of its worker.
    PausesEach(Duration, u32),
    /// A poll loop in `ack` mode, which calls `nack` for one in this many records and sleeps.
    Nacks(Duration, u64),
}

#[derive(Clone)]
pub(super) struct Application {
    consumer: Consumer,
    ledger: Ledger,
    /// The records of the partitions that [`Service::PartlyUnavailable`] can always handle.
    available: u64,
}

fn has_outage(partition: u32) -> bool {
    partition % 4 == 3
}

impl Application {
    /// `backlog` has the number of records in each partition.
    pub(super) fn new(consumer: Consumer, ledger: Ledger, backlog: &[u64]) -> Self {
        let available = (0..).zip(backlog).filter(|(partition, _)| !has_outage(*partition)).map(|(_, it)| it).sum();
        Self { consumer, ledger, available }
    }

    fn process(&self, record: &Record) {
        fingerprint::add_record(record);
        self.ledger.on_processed(record);
    }

    /// Consumes until it is cancelled or fails.
    pub(super) async fn run(&self, service: Service) -> Result<(), Box<dyn std::error::Error>> {
        let options = RunOptions::default().concurrency(16);
        match service {
            Service::Handler(ordering, time) => self.handle(options.ordering(ordering), time, false).await?,
            Service::RateLimited(rate) => {
                self.handle(options.max_calls_per_second(rate.into()), Duration::ZERO, false).await?;
            }
            Service::PartlyUnavailable(time) => self.handle(options, time, true).await?,
            Service::Batches(time) => self.handle_batches(time).await?,
            Service::Loop(time) => self.poll(time, false).await?,
            Service::PausesAll(time) => self.poll(time, true).await?,
            Service::PausesEach(time, ahead) => self.pause_each(time, ahead).await?,
            Service::Nacks(time, one_in) => self.nack(time, one_in).await?,
        }
        Ok(())
    }

    async fn handle(&self, options: RunOptions, time: Duration, may_fail: bool) -> Result<(), String> {
        let this = self.clone();
        let handler = Handler::each_record(move |record| {
            let this = this.clone();
            async move {
                let is_down = may_fail && has_outage(record.partition().partition);
                if is_down && this.ledger.totals().processed < this.available {
                    fingerprint::add_record(&record);
                    return Err(Failure::unavailable("no connection"));
                }
                sleep(time).await;
                this.process(&record);
                Ok(())
            }
        });
        self.consumer.run_with(options, handler).await.map_err(|error| format!("{error:?}"))
    }

    async fn handle_batches(&self, time: Duration) -> Result<(), String> {
        let this = self.clone();
        let batching = Batching::new(500, 10 * TICK).expect("the size is positive");
        let handler = Handler::each_batch(batching, move |batch: Batch| {
            let this = this.clone();
            async move {
                sleep(time * batch.len() as u32 / 500).await;
                records(&batch).for_each(|record| this.process(&record));
                Ok::<_, Failure>(())
            }
        });
        self.consumer
            .run_with(RunOptions::default().concurrency(16), handler)
            .await
            .map_err(|error| format!("{error:?}"))
    }

    async fn poll(&self, time: Duration, pauses: bool) -> cursus_consumer::Result<()> {
        loop {
            let batch = self.consumer.poll(None).await?;
            let paused = if pauses { self.consumer.assignment() } else { Vec::new() };
            self.consumer.pause(&paused)?;
            sleep(time * batch.len() as u32).await;
            records(&batch).for_each(|record| self.process(&record));
            self.consumer.resume(&paused)?;
        }
    }

    async fn pause_each(&self, time: Duration, ahead: u32) -> cursus_consumer::Result<()> {
        let mut busy_until = BTreeMap::<TopicPartition, Instant>::new();
        loop {
            let batch = self.consumer.poll(Some(10 * TICK)).await?;
            let now = Instant::now();
            for record in records(&batch) {
                let until = busy_until.entry(record.partition().clone()).or_insert(now);
                *until = now.max(*until) + time;
                self.process(&record);
            }
            let full = busy_until.iter().filter(|(_, until)| **until > now + time * ahead);
            self.consumer.pause(&full.map(|(name, _)| name.clone()).collect::<Vec<_>>())?;
            let idle = busy_until.extract_if(.., |_, until| *until <= now);
            self.consumer.resume(&idle.map(|(name, _)| name).collect::<Vec<_>>())?;
        }
    }

    async fn nack(&self, time: Duration, one_in: u64) -> cursus_consumer::Result<()> {
        let draw = Draw::seeded(1);
        loop {
            for record in records(&self.consumer.poll(None).await?) {
                sleep(time).await;
                if draw.one_in(one_in) {
                    self.consumer.nack(&record)?;
                    self.ledger.on_nack();
                    sleep(50 * TICK).await;
                    break;
                }
                self.process(&record);
                self.consumer.ack(&record)?;
            }
        }
    }
}

fn records(batch: &Batch) -> impl Iterator<Item = Record> {
    (0..batch.len()).filter_map(|index| batch.get(index))
}
