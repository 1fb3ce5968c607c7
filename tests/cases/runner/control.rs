//! Steps for assign, seek, pause, acknowledgements, asynchronous commits and rebalance events.

use std::collections::BTreeMap;
use std::sync::Arc;

use cursus_consumer::{Batch, Commit, Error, Record, TopicPartition};
use tokio::time::timeout;

use crate::format::{Ack, SeekToEnd, Starts, Step, What};
use crate::world::{Reader, World, within};

/// Owns the data that a step's `Commit` borrows.
pub(crate) struct Claim {
    batch: Option<Batch>,
    offsets: Option<BTreeMap<TopicPartition, u64>>,
}

impl Claim {
    pub(crate) fn commit(&self) -> Commit<'_> {
        match (&self.batch, &self.offsets) {
            (Some(batch), _) => Commit::Batch(batch),
            (None, Some(offsets)) => Commit::Offsets(offsets),
            (None, None) => Commit::All,
        }
    }
}

impl World {
    pub(crate) fn claim(&self, reader: &Reader, what: &What) -> Result<Claim, String> {
        let (batch, offsets) = match what {
            What::All => (None, None),
            What::Last => (Some(reader.last.lock().clone()), None),
            What::Saved(name) => (Some(self.saved(name)?), None),
            What::Offsets(given) => {
                let named = given.iter().map(|(partition, offset)| Ok((reader.partition(*partition)?, *offset)));
                (None, Some(named.collect::<Result<_, String>>()?))
            }
        };
        Ok(Claim { batch, offsets })
    }

    /// Runs a step of this module. Returns `None` for any other step.
    pub(crate) async fn control_step(self: &Arc<Self>, step: &Step) -> Option<Result<(), String>> {
        Some(match step {
            Step::Seek(step) => self.tried(&step.consumer, step.error.as_ref(), |reader| {
                Ok(reader.consumer.seek(&reader.partition(step.partition)?, step.offset))
            }),
            Step::SeekToEnd(step) => self.seek_to_end(step).await,
            Step::Pause(step) => self.tried(&step.consumer, step.error.as_ref(), |reader| {
                Ok(reader.consumer.pause(&reader.partitions(&step.partitions)?))
            }),
            Step::Resume(step) => self.tried(&step.consumer, step.error.as_ref(), |reader| {
                Ok(reader.consumer.resume(&reader.partitions(&step.partitions)?))
            }),
            Step::Assign(step) => self.tried(&step.consumer, step.error.as_ref(), |reader| {
                let number = |text: &str| text.parse::<u32>().map_err(|_| format!("{text:?} is not a partition"));
                let starts: Vec<_> = match &step.partitions {
                    Starts::Partitions(numbers) => numbers.iter().map(|number| Ok((*number, None))).collect(),
                    Starts::Offsets(offsets) => {
                        offsets.iter().map(|(text, start)| Ok((number(text)?, *start))).collect()
                    }
                };
                let starts = starts.into_iter().map(|start: Result<_, String>| {
                    let (number, start) = start?;
                    Ok((reader.partition(number)?, start))
                });
                Ok(reader.consumer.assign(starts.collect::<Result<Vec<_>, String>>()?))
            }),
            Step::Subscribe(step) => self.tried(&step.consumer, step.error.as_ref(), |reader| {
                Ok(match &step.pattern {
                    Some(pattern) => reader.consumer.subscribe_pattern(pattern),
                    None => reader.consumer.subscribe(&step.topics),
                })
            }),
            Step::Ack(step) => self.acknowledge(step),
            Step::CommitAsync(step) => self.tried(&step.consumer, step.error.as_ref(), |reader| {
                let claim = self.claim(reader, &step.what)?;
                let begun = reader.consumer.commit_async(claim.commit(), step.timeout_ms.map(|ms| within(Some(ms))));
                let pending = match begun {
                    Ok(pending) => pending,
                    Err(error) => return Ok(Err(error)),
                };
                match self.commits.lock().insert(step.r#as.clone(), Box::pin(pending)) {
                    Some(_) => Err(format!("there is a commit {:?} already", step.r#as)),
                    None => Ok(Ok(())),
                }
            }),
            Step::CommitOutcome(step) => {
                let pending = self.commits.lock().remove(&step.commit);
                let Some(pending) = pending else { return Some(Err(format!("there is no commit {:?}", step.commit))) };
                match timeout(within(step.within_ms), pending).await {
                    Ok(result) => self.outcome(result.as_ref().copied(), step.error.as_ref()),
                    Err(_) => Err("the commit did not complete in time".to_owned()),
                }
            }
            Step::Listen(step) => self.listen(step),
            Step::Told(step) => self.told(step).await,
            Step::EndCallback(step) => self.end_callback(&step.consumer).await,
            Step::PollUntilCallbackError(step) => self.poll_until_callback_error(&step.consumer).await,
            _ => return None,
        })
    }

    /// Makes a non-blocking call and checks its result.
    fn tried(
        &self,
        consumer: &str,
        expected: Option<&crate::format::Failure>,
        call: impl FnOnce(&Reader) -> Result<Result<(), Error>, String>,
    ) -> Result<(), String> {
        let reader = self.reader(consumer)?;
        let result = call(&reader)?;
        self.outcome(result.as_ref().copied(), expected)
    }

    async fn seek_to_end(&self, step: &SeekToEnd) -> Result<(), String> {
        let reader = self.reader(&step.consumer)?;
        let result = reader.consumer.seek_to_end(Some(&reader.partitions(&step.partitions)?), Some(within(None))).await;
        self.outcome(result.as_ref().copied(), None)
    }

    fn acknowledge(&self, step: &Ack) -> Result<(), String> {
        let of = self.reader(step.of.as_ref().unwrap_or(&step.consumer))?;
        let Some(wanted) = &step.records else {
            let last = of.last.lock().clone();
            return self.tried(&step.consumer, step.error.as_ref(), |reader| Ok(reader.consumer.ack_batch(&last)));
        };
        let mut records: BTreeMap<(u32, u64), Record> = BTreeMap::new();
        for batch in &*of.read.lock() {
            for record in (0..batch.len()).filter_map(|i| batch.get(i)) {
                records.insert((record.partition().partition, record.offset()), record);
            }
        }
        for (partition, offsets) in wanted {
            for offset in offsets {
                let record = records.get(&(*partition, *offset));
                let record = record.ok_or_else(|| format!("{partition}@{offset} wasn't read by the step before"))?;
                self.tried(&step.consumer, step.error.as_ref(), |reader| Ok(reader.consumer.ack(record)))?;
            }
        }
        Ok(())
    }
}
