//! The `run` step.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cursus_consumer::{Batch, Batching, Handler, HandlerError, Record, RunOptions};
use serde_json::json;

use crate::checks::equal;
use crate::format::Run;
use crate::world::{Reader, World, locked, within};

#[derive(Default)]
struct History {
    attempts: BTreeMap<(u32, u64), u32>,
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
    async fn handle(self: Arc<Self>, batch: Batch) -> Result<(), &'static str> {
        let (partition, offset) = first(&batch);
        let attempt = *locked(&self.history).attempts.entry((partition, offset)).and_modify(|n| *n += 1).or_insert(1);
        let place = format!("{partition}@{offset}");
        if let (1, Some(steps)) = (attempt, self.step.during.get(&place)) {
            *locked(&self.reader.last) = batch.clone();
            if let Err(problem) = self.world.clone().nested(steps.clone()).await {
                locked(&self.history).problem.get_or_insert(format!("during {place}: {problem}"));
                self.reader.consumer.stop(Some(Duration::ZERO));
            }
            locked(&self.history).completed += 1;
        }
        if self.step.hang.contains(&offset) {
            std::future::pending::<()>().await;
        }
        if self.step.fail.get(&offset).is_some_and(|times| attempt <= *times) {
            return Err("scripted failure");
        }
        self.record(|history| {
            history.handled.entry(partition).or_default().extend(batch.iter().map(|record| record.offset()));
            history.sizes.push(batch.len());
        });
        Ok(())
    }

    fn record(&self, change: impl FnOnce(&mut History)) {
        let mut history = locked(&self.history);
        change(&mut history);
        if self.step.stop_after == Some(history.sizes.len() + history.reported.len()) {
            self.reader.consumer.stop(self.step.stop_timeout_ms.map(Duration::from_millis));
        }
    }

    async fn run<T: Send + 'static, F: Future<Output = Result<(), &'static str>> + Send + 'static>(
        self: Arc<Self>,
        mut handler: Handler<T, impl Fn(T) -> F + Send + Sync + 'static, &'static str>,
        to_batch: fn(T) -> Batch,
    ) -> Result<(), HandlerError<&'static str>> {
        let (step, script) = (&self.step, self.clone());
        if step.reported.is_some() {
            handler = handler.on_failure(move |item, _| {
                script.record(|history| history.reported.push(first(&to_batch(item)).1));
                async { Ok(()) }
            });
        }
        let ordering = step.ordering.as_deref().unwrap_or("partition").parse()?;
        let options = RunOptions::default().ordering(ordering).max_retries(step.max_retries);
        let options = step.concurrency.into_iter().fold(options, RunOptions::concurrency);
        let timeout = step.handler_timeout_ms.map(Duration::from_millis);
        self.reader.consumer.run_with(timeout.into_iter().fold(options, RunOptions::handler_timeout), handler).await
    }
}

fn first(batch: &Batch) -> (u32, u64) {
    batch.view(0).map(|record| (record.partition().partition, record.offset())).expect("a batch is never empty")
}

fn single(record: Record) -> Batch {
    Batch::from_records(&[record]).expect("one record has one consumer")
}

impl World {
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
                    .run(Handler::records(move |record| handler.clone().handle(single(record))), single)
                    .await;
            };
            let batching = Batching::new(size, Duration::from_millis(step.max_wait_ms))?;
            runner.run(Handler::batches(batching, move |batch| handler.clone().handle(batch)), |batch| batch).await
        };
        let result = tokio::select! {
            result = tokio::time::timeout(within(None), run) => result,
            error = reader.serve_events() => return Err(format!("{error:?}")),
        };
        if let Some(problem) = locked(&script.history).problem.take() {
            return Err(problem);
        }
        let (failed, error) = match result.map_err(|_| "the run did not end")? {
            Ok(()) => (None, None),
            Err(HandlerError::Failed { records, attempts, .. }) => {
                *locked(&reader.last) = records.clone();
                (Some([first(&records).1, attempts.into()]), None)
            }
            Err(HandlerError::Consumer(error)) => (None, Some(error)),
        };
        self.outcome(error.as_ref().map_or(Ok(()), Err), step.error.as_ref())?;
        equal("the failure", &json!(failed), &json!(step.failed))?;
        let mut history = locked(&script.history);
        equal("the count of completed entries of during", &json!(history.completed), &json!(step.during.len()))?;
        let mut expected: BTreeMap<_, Vec<_>> =
            step.handled.iter().map(|(at, range)| (at, range.offsets().collect())).collect();
        if step.ordering.is_some() {
            history.handled.values_mut().chain(expected.values_mut()).for_each(|offsets| offsets.sort_unstable());
        }
        equal("handled", &json!(history.handled), &json!(expected))?;
        equal("reported", &json!(history.reported), &json!(step.reported.clone().unwrap_or_default()))?;
        step.sizes.iter().try_for_each(|sizes| equal("sizes", &json!(history.sizes), &json!(sizes)))
    }
}
