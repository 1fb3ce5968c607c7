//! The `run` and `dead_letters` steps.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cursus_consumer::settings::{OptionKind, OptionValue, RUN_OPTIONS};
use cursus_consumer::{
    Batch, Batching, Error, ErrorKind, Failure, Handler, HandlerContext, HandlerError, Record, RunOptions,
};
use cursus_nonpoison::Mutex;
use serde_json::{Map, Value, json};
use tokio::time::Instant;

use crate::checks::equal;
use crate::cluster::value;
use crate::format::{DeadLetters, Run};
use crate::world::{Reader, World, within};

#[derive(Default)]
struct History {
    calls: BTreeMap<(u32, u64), u32>,
    handled: BTreeMap<u32, Vec<u64>>,
    reported: Vec<u64>,
    sizes: Vec<usize>,
    /// How many entries of `during` have run to their end. A cancelled call drops its steps.
    completed: usize,
    /// The first failure of a step in `during`.
    problem: Option<String>,
}

struct Script {
    step: Run,
    world: Arc<World>,
    reader: Arc<Reader>,
    history: Mutex<History>,
}

impl Script {
    async fn handle(self: Arc<Self>, batch: Batch) -> Result<(), Failure> {
        let (partition, offset) = first(&batch);
        let call = *self.history.lock().calls.entry((partition, offset)).and_modify(|n| *n += 1).or_insert(1);
        let place = if call == 1 { format!("{partition}@{offset}") } else { format!("{partition}@{offset}#{call}") };
        if let Some(steps) = self.step.during.get(&place) {
            *self.reader.last.lock() = batch.clone();
            if let Err(problem) = self.world.clone().nested(steps.clone()).await {
                self.history.lock().problem.get_or_insert(format!("during {place}: {problem}"));
                self.reader.consumer.stop(Some(Duration::ZERO));
            }
            self.history.lock().completed += 1;
        }
        if self.step.hang.contains(&offset) {
            std::future::pending::<()>().await;
        }
        if self.step.unavailable.get(&offset).is_some_and(|times| call <= *times) {
            let waited = HandlerContext::current().expect("this is a handler").waited;
            if self.step.give_up_after_ms.is_some_and(|limit| waited >= Duration::from_millis(limit)) {
                return Err(Failure::permanent("scripted failure"));
            }
            return Err(match self.step.unavailable_delay_ms {
                Some(delay) => Failure::unavailable_for(Duration::from_millis(delay), "scripted outage"),
                None => Failure::unavailable("scripted outage"),
            });
        }
        let is_poisoned = batch.iter().any(|record| self.step.poison.contains(&record.offset()));
        if is_poisoned || self.step.fail.get(&offset).is_some_and(|times| call <= *times) {
            return Err(match self.step.retry_after_ms {
                Some(delay) => Failure::retry_after(Duration::from_millis(delay), "scripted failure"),
                None if self.step.permanent => Failure::permanent("scripted failure"),
                None => Failure::new("scripted failure"),
            });
        }
        self.record(|history| {
            history.handled.entry(partition).or_default().extend(batch.iter().map(|record| record.offset()));
            history.sizes.push(batch.len());
        });
        Ok(())
    }

    fn record(&self, change: impl FnOnce(&mut History)) {
        let mut history = self.history.lock();
        change(&mut history);
        if self.step.stop_after == Some(history.sizes.len() + history.reported.len()) {
            self.reader.consumer.stop(self.step.stop_timeout_ms.map(Duration::from_millis));
        }
    }

    async fn run<T: Send + 'static, F: Future<Output = Result<(), cursus_consumer::AnyError>> + Send + 'static>(
        self: Arc<Self>,
        mut handler: Handler<T, impl Fn(T) -> F + Send + Sync + 'static>,
        to_batch: fn(T) -> Batch,
    ) -> Result<(), HandlerError> {
        let (step, script) = (&self.step, self.clone());
        if step.reported.is_some() {
            handler = handler.on_failure(move |item, _| {
                script.record(|history| history.reported.push(first(&to_batch(item)).1));
                let fails = script.step.callback_fails;
                async move { if fails { Err(Failure::new("scripted callback failure").into()) } else { Ok(()) } }
            });
        }
        if step.unavailable_on {
            handler = handler.unavailable_on(|_| true);
        }
        if step.permanent_on {
            handler = handler.permanent_on(|_| true);
        }
        self.reader.consumer.run_with(run_options(&step.options)?, handler).await
    }
}

fn run_options(given: &Map<String, Value>) -> cursus_consumer::Result<RunOptions> {
    let mut options = RunOptions::default();
    for (name, value) in given {
        let row = RUN_OPTIONS.iter().find(|row| row.name_with_unit == name);
        let converted = row.and_then(|row| match row.kind {
            OptionKind::Size | OptionKind::Count => value.as_u64().map(OptionValue::Integer),
            OptionKind::Number => value.as_f64().map(OptionValue::Number),
            OptionKind::Duration => value.as_u64().map(|milliseconds| Duration::from_millis(milliseconds).into()),
            OptionKind::Boolean => value.as_bool().map(OptionValue::Boolean),
            _ => value.as_str().map(|text| text.to_owned().into()),
        });
        let Some((row, value)) = row.zip(converted) else {
            let message = format!("there is no run option {name} with the value {value}");
            return Err(Error::new(ErrorKind::InvalidArgument, message));
        };
        options.set(row.name, value)?;
    }
    Ok(options)
}

fn first(batch: &Batch) -> (u32, u64) {
    batch.view(0).map(|record| (record.partition().partition, record.offset())).expect("a batch is never empty")
}

fn single(record: Record) -> Batch {
    Batch::from_records(&[record]).expect("one record has one consumer")
}

impl World {
    pub(crate) async fn dead_letters(&self, step: &DeadLetters) -> Result<(), String> {
        let (reader, deadline) = (self.reader(&step.consumer)?, Instant::now() + within(step.within_ms));
        let mut found = Vec::new();
        while found.len() < step.is.len() && Instant::now() < deadline {
            let batch = reader.poll(Duration::from_millis(100)).await.map_err(|error| error.to_string())?;
            for record in batch.iter() {
                let metadata: Value = serde_json::from_slice(record.details().metadata.unwrap_or_default())
                    .map_err(|error| format!("the metadata is not JSON: {error}"))?;
                let letter = ["partition", "offset", "attempts"].map(|key| metadata[key].as_u64().unwrap_or(u64::MAX));
                let original = (letter[1].to_string().into_bytes(), value("t", letter[0] as u32, letter[1], 0));
                equal("the key and value", &json!((record.key(), record.value())), &json!(original))?;
                equal("the origin", &json!([&metadata["topic"], &metadata["group"]]), &json!(["t", "g"]))?;
                if !metadata["cause"].as_str().is_some_and(|cause| cause.contains(&step.cause)) {
                    return Err(format!("the cause {} does not say {:?}", metadata["cause"], step.cause));
                }
                found.push(letter);
            }
        }
        found.sort_unstable();
        equal("the dead letters", &json!(found), &json!(step.is))
    }

    pub(crate) async fn run_handlers(self: &Arc<Self>, step: &Run) -> Result<(), String> {
        let reader = self.reader(&step.consumer)?;
        let script = Arc::new(Script {
            step: step.clone(),
            world: self.clone(),
            reader: reader.clone(),
            history: Mutex::default(),
        });
        let (runner, handler) = (script.clone(), script.clone());
        let run = async {
            let Some(size) = step.max_records else {
                return runner
                    .run(Handler::each_record(move |record| handler.clone().handle(single(record))), single)
                    .await;
            };
            let batching = Batching::new(size, Duration::from_millis(step.max_wait_ms))?;
            runner.run(Handler::each_batch(batching, move |batch| handler.clone().handle(batch)), |batch| batch).await
        };
        let start = Instant::now();
        let result = tokio::time::timeout(within(None), run).await;
        if let Some(problem) = script.history.lock().problem.take() {
            return Err(problem);
        }
        let (failed, error) = match result.map_err(|_| "the run did not end")? {
            Ok(()) => (None, None),
            Err(HandlerError::Failed { records, attempts, .. }) => {
                *reader.last.lock() = records.clone();
                (Some([first(&records).1, attempts.into()]), None)
            }
            Err(HandlerError::Consumer(error)) => (None, Some(error)),
        };
        self.outcome(error.as_ref().map_or(Ok(()), Err), step.error.as_ref())?;
        if start.elapsed() < Duration::from_millis(step.min_duration_ms) {
            return Err(format!("the run took only {:?}", start.elapsed()));
        }
        equal("the failure", &json!(failed), &json!(step.failed))?;
        let mut history = script.history.lock();
        equal("the count of completed entries of during", &json!(history.completed), &json!(step.during.len()))?;
        let mut expected: BTreeMap<_, Vec<_>> =
            step.handled.iter().map(|(at, range)| (at, range.offsets().collect())).collect();
        if step.options.contains_key("ordering") {
            history.handled.values_mut().chain(expected.values_mut()).for_each(|offsets| offsets.sort_unstable());
        }
        equal("handled", &json!(history.handled), &json!(expected))?;
        equal("reported", &json!(history.reported), &json!(step.reported.clone().unwrap_or_default()))?;
        step.sizes.iter().try_for_each(|sizes| equal("sizes", &json!(history.sizes), &json!(sizes)))
    }
}
