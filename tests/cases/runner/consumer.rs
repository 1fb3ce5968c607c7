//! Steps that start, poll, commit, close and inspect consumers.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use cursus_consumer::metrics::SampleValue;
use cursus_consumer::statistics::Measure;
use cursus_consumer::{ErrorKind, TopicPartition};
use serde_json::Value;
use tokio::time::Instant;

use crate::checks::{becomes, equal, numbers};
use crate::cluster::value;
use crate::format::{Assigned, PollUntilError, Read, ReadTogether, Statistics, Step};
use crate::world::{Reader, World, within};

/// The poll timeout when several consumers are polled in turn.
pub(crate) const TURN: Duration = Duration::from_millis(50);

impl World {
    /// Runs a consumer step.
    pub(crate) async fn consumer_step(self: &Arc<Self>, step: &Step) -> Result<(), String> {
        match step {
            Step::Create(step) => match (self.make(&step.consumer)?, &step.error) {
                (Err(error), expected) => self.outcome(Err(&error), expected.as_ref()),
                (Ok(_), Some(expected)) => self.outcome(Ok(()), Some(expected)),
                (Ok(_), None) => self.reader(&step.consumer).map(drop),
            },
            Step::Start(step) => {
                let reader = self.reader(&step.consumer)?;
                let result = reader.consumer.start(Some(within(step.timeout_ms))).await;
                self.outcome(result.as_ref().copied(), step.error.as_ref())
            }
            Step::Read(step) => self.read(step).await,
            Step::ReadTogether(step) => self.read_together(step).await,
            Step::PollNothing(step) => {
                let (reader, time) = (self.reader(&step.consumer)?, Duration::from_millis(step.timeout_ms));
                let begun = Instant::now();
                let batch = reader.poll(time).await.map_err(|error| format!("poll failed: {error:?}"))?;
                if let Some(record) = batch.get(0) {
                    return Err(format!("poll returned {}@{}", record.partition(), record.offset()));
                }
                let took = begun.elapsed();
                if took < time { Err(format!("poll ended after {took:?}")) } else { Ok(()) }
            }
            Step::PollUntilError(step) => self.poll_until_error(step).await,
            Step::Commit(step) => {
                let reader = self.reader(&step.consumer)?;
                let claim = self.claim(&reader, &step.what)?;
                let result = reader.consumer.commit(claim.commit(), Some(within(step.timeout_ms))).await;
                self.outcome(result.as_ref().copied(), step.error.as_ref())
            }
            Step::Close(step) => {
                let reader = self.reader(&step.consumer)?;
                reader.consumer.close(step.timeout_ms.map(Duration::from_millis)).await;
                match reader.consumer.state() {
                    cursus_consumer::State::Closed => Ok(()),
                    other => Err(format!("the state is {other}")),
                }
            }
            Step::Stop(step) => self
                .reader(&step.consumer)
                .map(|reader| reader.consumer.stop(step.timeout_ms.map(Duration::from_millis))),
            Step::Run(step) => self.run_handlers(step).await,
            Step::ProduceRecord(step) => self.produce_record(step),
            Step::DeadLetter(step) => self.dead_letter(step).await,
            Step::DeadLetters(step) => self.dead_letters(step).await,
            Step::Save(step) => {
                let batch = self.reader(&step.consumer)?.last.lock().clone();
                if batch.is_empty() {
                    return Err(format!("{:?} has read nothing yet", step.consumer));
                }
                self.batches.lock().insert(step.r#as.clone(), batch);
                Ok(())
            }
            Step::Remember(step) => {
                let reader = self.reader(&step.consumer)?;
                let found = statistic(&reader, &step.statistic, None)?;
                self.remembered.lock().insert(step.r#as.clone(), found);
                Ok(())
            }
            step => match self.control_step(step).await {
                Some(outcome) => outcome,
                None => self.expectation(step).await,
            },
        }
    }

    /// Runs a step that checks a consumer's state.
    async fn expectation(self: &Arc<Self>, step: &Step) -> Result<(), String> {
        match step {
            Step::State(step) => {
                let reader = self.reader(&step.consumer)?;
                let look = || equal("the state", &reader.consumer.state().name().into(), &step.is.as_str().into());
                becomes(&reader.consumer, within(step.within_ms), look).await
            }
            Step::Statistics(step) => self.statistics(step).await,
            Step::Metric(step) => {
                let reader = self.reader(&step.consumer)?;
                let probe = || self.check(&step.name, &metric(&reader, &step.name, step.partition), &step.is);
                becomes(&reader.consumer, within(step.within_ms), probe).await
            }
            Step::Health(step) => {
                let reader = self.reader(&step.consumer)?;
                let probe = || {
                    let health = reader.consumer.health();
                    self.check("the reason", &health.reason.into(), &step.reason)?;
                    equal("[live, ready]", &[health.live, health.ready].into(), &[step.live, step.ready].into())
                };
                becomes(&reader.consumer, within(step.within_ms), probe).await
            }
            Step::Assignment(step) => {
                let reader = self.reader(&step.consumer)?;
                let look = || {
                    let found = numbers(&reader.consumer.assignment());
                    let right = match &step.is {
                        Assigned::Partitions(expected) => found == *expected,
                        Assigned::Count(count) => found.len() == *count,
                    };
                    if right {
                        Ok(())
                    } else {
                        Err(format!("the assignment is {found:?}, and should be {:?}", step.is))
                    }
                };
                becomes(&reader.consumer, within(step.within_ms), look).await
            }
            Step::Subscription(step) => {
                let reader = self.reader(&step.consumer)?;
                let look =
                    || equal("the subscription", &reader.consumer.subscription().into(), &step.is.clone().into());
                becomes(&reader.consumer, within(step.within_ms), look).await
            }
            Step::Position(step) => {
                let reader = self.reader(&step.consumer)?;
                let partition = reader.partition(step.partition)?;
                let look = || equal("the position", &reader.consumer.position(&partition).into(), &step.is);
                becomes(&reader.consumer, within(step.within_ms), look).await
            }
            Step::Committed(step) => {
                let reader = self.reader(&step.consumer)?;
                let partition = reader.partition(step.partition)?;
                let found = reader.consumer.committed(&partition, Some(within(step.within_ms))).await;
                equal("the committed offset", &found.map_err(|error| format!("{error:?}"))?.into(), &step.is)
            }
            Step::ReachedEnd(step) => {
                equal("reached_end", &self.reader(&step.consumer)?.consumer.reached_end().into(), &step.is.into())
            }
            Step::FatalError(step) => {
                let reader = self.reader(&step.consumer)?;
                let look = || {
                    let found = reader.consumer.fatal_error().map(|error| error.kind().row().name);
                    equal("the fatal error", &found.into(), &step.is)
                };
                becomes(&reader.consumer, within(step.within_ms), look).await
            }
            step => self.query_step(step).await,
        }
    }

    /// Polls until exactly the ranges have arrived, in order, and nothing else.
    async fn read(&self, step: &Read) -> Result<(), String> {
        let (reader, deadline) = (self.reader(&step.consumer)?, Instant::now() + within(step.within_ms));
        reader.read.lock().clear();
        let mut missing: BTreeMap<u32, VecDeque<u64>> =
            step.records.iter().map(|(partition, range)| (*partition, range.offsets().collect())).collect();
        while missing.values().any(|offsets| !offsets.is_empty()) {
            let next = || missing.iter().map(|(partition, offsets)| (*partition, offsets.front())).collect::<Vec<_>>();
            let left = deadline.saturating_duration_since(Instant::now());
            let batch = reader.poll(left).await;
            let batch = batch.map_err(|error| format!("poll failed before {:?}: {error:?}", next()))?;
            if batch.is_empty() {
                return Err(format!("records are missing, starting at {:?}", next()));
            }
            for record in batch.iter() {
                let (partition, offset) = (record.partition().partition, record.offset());
                let control = step.control.get(&partition).is_some_and(|offsets| offsets.contains(&offset));
                if control != record.is_control() {
                    let is = if control { "no control record" } else { "a control record" };
                    return Err(format!("{}@{offset} is {is}", record.partition()));
                }
                if !control {
                    intact(&reader, record.partition(), offset, record.key(), record.value())?;
                }
                match missing.get_mut(&partition).and_then(VecDeque::pop_front) {
                    Some(expected) if expected == offset => {}
                    Some(expected) => {
                        return Err(format!("got {}@{offset} instead of {expected}", record.partition()));
                    }
                    None => return Err(format!("unexpected extra record {}@{offset}", record.partition())),
                }
            }
            if step.ack {
                reader.consumer.ack_batch(&batch).map_err(|error| format!("ack failed: {error:?}"))?;
            }
            reader.read.lock().push(batch.clone());
            *reader.last.lock() = batch;
        }
        Ok(())
    }

    /// Polls a group's consumers in turn, across rebalances, until each expected record has reached one of them in this
    /// or an earlier `read_together` step.
    async fn read_together(&self, step: &ReadTogether) -> Result<(), String> {
        let deadline = Instant::now() + within(step.within_ms);
        let readers = step.consumers.iter().map(|name| self.reader(name)).collect::<Result<Vec<_>, _>>()?;
        let group = readers.first().map(|reader| reader.group.clone()).ok_or("the step names no consumer")?;
        let mut missing: BTreeSet<(u32, u64)> = BTreeSet::new();
        for (partition, range) in &step.records {
            missing.extend(range.offsets().map(|offset| (*partition, offset)));
        }
        missing.retain(|(partition, offset)| !self.seen.lock().contains(&(group.clone(), *partition, *offset)));
        let mut next: Vec<BTreeMap<u32, u64>> = vec![BTreeMap::new(); readers.len()];
        while !missing.is_empty() {
            if Instant::now() >= deadline {
                return Err(format!("{} records are missing, the first is {:?}", missing.len(), missing.first()));
            }
            for (reader, next) in readers.iter().zip(&mut next) {
                let batch = match reader.poll(TURN).await {
                    Ok(batch) if batch.is_empty() => continue,
                    Ok(batch) => batch,
                    Err(error) if error.kind() == ErrorKind::Rebalancing => {
                        next.clear();
                        continue;
                    }
                    Err(error) => return Err(format!("poll failed: {error:?}")),
                };
                for record in batch.iter() {
                    intact(reader, record.partition(), record.offset(), record.key(), record.value())?;
                    let before = next.insert(record.partition().partition, record.offset() + 1);
                    if before.is_some_and(|next| next != record.offset()) {
                        return Err(format!("got {}@{} instead of {before:?}", record.partition(), record.offset()));
                    }
                }
                *reader.last.lock() = batch.clone();
                if step.commit {
                    match reader.consumer.commit(&batch, Some(within(step.within_ms))).await {
                        Ok(()) => {}
                        // The uncommitted records will be redelivered.
                        Err(error) if error.kind() == ErrorKind::Rebalancing => continue,
                        Err(error) => return Err(format!("commit failed: {error:?}")),
                    }
                }
                for record in batch.iter() {
                    let place = (record.partition().partition, record.offset());
                    missing.remove(&place);
                    self.seen.lock().insert((reader.group.clone(), place.0, place.1));
                }
            }
        }
        Ok(())
    }

    async fn poll_until_error(&self, step: &PollUntilError) -> Result<(), String> {
        let (reader, deadline) = (self.reader(&step.consumer)?, Instant::now() + within(step.within_ms));
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            match reader.poll(left).await {
                Err(error) => return self.outcome(Err(&error), Some(&step.error)),
                Ok(_) if left.is_zero() => return Err(format!("poll did not return {}", step.error.code)),
                Ok(batch) if batch.is_empty() => {}
                Ok(batch) => *reader.last.lock() = batch,
            }
        }
    }

    async fn statistics(&self, step: &Statistics) -> Result<(), String> {
        let reader = self.reader(&step.consumer)?;
        let look = || self.check(&step.name, &statistic(&reader, &step.name, step.partition)?, &step.is);
        becomes(&reader.consumer, within(step.within_ms), look).await
    }
}

/// Checks that a record's key and value match its partition and offset.
fn intact(reader: &Reader, place: &TopicPartition, offset: u64, key: &[u8], found: &[u8]) -> Result<(), String> {
    let expected = value(place.topic.as_str(), place.partition, offset, found.len());
    if reader.consumer.topics().contains(&place.topic) && key == offset.to_string().as_bytes() && found == expected {
        return Ok(());
    }
    let (key, found) = (String::from_utf8_lossy(key), String::from_utf8_lossy(&found[..found.len().min(100)]));
    Err(format!("{place}@{offset} came with the key {key:?} and the value {found:?}"))
}

/// Returns a metric as JSON, with null if it has no such series.
fn metric(reader: &Reader, name: &str, partition: Option<u32>) -> Value {
    let (name, label) = (format!("cursus_consumer_{name}"), partition.map(|number| ("partition", number.to_string())));
    let families = reader.consumer.metrics().into_iter().filter(|family| family.metric.name == name);
    let sample =
        families.flat_map(|family| family.samples).find(|sample| label.iter().all(|it| sample.labels.contains(it)));
    sample.map_or(Value::Null, |sample| match sample.value {
        SampleValue::Number(number) => (number as u64).into(),
        SampleValue::Histogram(histogram) => histogram.count().into(),
    })
}

/// Returns a statistic as JSON, with null if it is absent.
fn statistic(reader: &Reader, name: &str, partition: Option<u32>) -> Result<Value, String> {
    let statistics = reader.consumer.statistics();
    let value = match partition {
        None => statistics.values().find(|(found, _)| *found == name).map(|(_, measure)| json(measure)),
        Some(number) => match statistics.partitions.get(&reader.partition(number)?) {
            Some(found) => found.values().find(|(found, _)| *found == name).map(|(_, measure)| json(measure)),
            None => Some(Value::Null),
        },
    };
    value.ok_or_else(|| format!("there is no statistic {name:?}"))
}

fn json(measure: Measure<'_>) -> Value {
    match measure {
        Measure::Absent => Value::Null,
        Measure::Text(text) => text.into(),
        Measure::Integer(number) => number.into(),
        Measure::Number(number) => number.into(),
        Measure::State(state) => state.name().into(),
        Measure::Texts(texts) => texts.join("\n").into(),
        Measure::Partitions(partitions) => partitions.len().into(),
        other => panic!("a case can't compare {other:?} yet"),
    }
}
