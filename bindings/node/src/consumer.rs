//! The native consumer. `node/src/consumer/consumer.ts` wraps it and documents each method.

use std::pin::pin;
use std::sync::Arc;

use cursus_bindings_common::client::{CommitTarget, Offsets};
use cursus_bindings_common::{Client, PollEvent, Poller as CommonPoller, RunCallbacks, Timeout};
use cursus_consumer::driver::Runtime;
use cursus_consumer::{Batch, Error, Result, State, StopSignal};
use futures_util::FutureExt as _;
use futures_util::future::{Either, select};
use napi::Env;
use napi::bindgen_prelude::{BigInt, BufferSlice, Either3, Object};
use napi_derive::napi;
use tokio::sync::oneshot;

use crate::arguments::{
    BatchingArg, PartitionArg, offset, offsets, optional_partition_refs, partition_refs, starts, timeout,
};
use crate::commit_waits::CommitWaits;
use crate::errors::error_by_number;
use crate::hooks::{Settler, cleanup, enter, promise};
use crate::poll_chunks::PollChunks;
use crate::poller::Poller;
use crate::records::{Span, position, positions};
use crate::run_options::run_options;
use crate::runner::Runner;
use crate::settings::settings;
use crate::value::OwnedValue;

#[napi]
pub struct Consumer {
    client: Arc<Client>,
    /// Dropping this ends the task that `watch` spawned, which would otherwise keep a garbage-collected consumer
    /// running.
    alive: Option<oneshot::Sender<()>>,
    commit_waits: Arc<CommitWaits>,
    poll_chunks: PollChunks,
}

impl Consumer {
    pub(crate) fn client(&self) -> &Client {
        &self.client
    }

    /// Starts an asynchronous call and returns the id of the JavaScript promise that receives its result.
    fn spawn<F, T>(&self, env: &Env, call: impl FnOnce(&Client) -> Result<F>) -> napi::Result<f64>
    where
        F: Future<Output = Result<T>> + Send + 'static,
        T: Into<OwnedValue> + Send + 'static,
    {
        let future = enter(env, || call(&self.client))?;
        promise(env, future)
    }

    fn begin_poll(&self, env: &Env, timeout_ms: Option<f64>, max_records: Option<f64>) -> napi::Result<CommonPoller> {
        // The cast turns `Infinity` into `usize::MAX`, so that only the `max_poll_records` setting limits the batch.
        let max_records = max_records.map(|limit| limit as usize);
        enter(env, || Ok(CommonPoller::poll(&self.client, max_records, timeout(timeout_ms)?)))
    }

    /// Starts a commit and returns the id of the JavaScript promise that receives its result.
    fn commit(&self, env: &Env, target: CommitTarget<'_>, timeout_ms: Option<f64>) -> napi::Result<f64> {
        let settler = Settler::new(env)?;
        let promise = settler.promise as f64;
        let in_progress = self.commit_waits.begin_commit();
        let done = move |result: Result<()>| {
            drop(in_progress);
            match result {
                Ok(()) => settler.fulfill(),
                Err(error) => settler.settle(Err(error.into())),
            }
        };
        enter(env, || self.client.commit_with_callback(target, timeout(timeout_ms)?, done))?;
        Ok(promise)
    }
}

impl From<Offsets> for OwnedValue {
    fn from(offsets: Offsets) -> Self {
        offsets.iter().map(|(partition, offset)| (partition, *offset)).collect()
    }
}

#[napi]
impl Consumer {
    #[napi(constructor)]
    pub fn new(env: &Env, input: Object<'_>) -> napi::Result<Self> {
        let settings = settings(env, &input)?;
        let client = Arc::new(enter(env, || Client::new(settings, Runtime::JavaScript))?);
        cleanup(env)?.add_client(&client);
        let poll_timer = enter(env, || Ok(client.driver()?.poll_timer()))?;
        Ok(Self { client, alive: None, commit_waits: CommitWaits::new(poll_timer), poll_chunks: PollChunks::default() })
    }

    #[napi(getter)]
    pub fn state(&self, env: &Env) -> napi::Result<&'static str> {
        enter(env, || Ok(self.client.consumer()?.state().name()))
    }

    /// Returns the id of a promise for the next state that differs from `known`. It resolves to `closed` if this object
    /// is dropped.
    #[napi]
    pub fn watch(&mut self, env: &Env, known: String) -> napi::Result<f64> {
        let known = State::ALL.into_iter().find(|state| state.name() == known).unwrap_or(State::New);
        let state = enter(env, || self.client.state_after(known))?;
        let (alive, dropped) = oneshot::channel::<()>();
        self.alive = Some(alive);
        promise(env, async move {
            Ok::<_, Error>(match select(pin!(state), dropped).await {
                Either::Left((state, _)) => state.name(),
                Either::Right(_) => State::Closed.name(),
            })
        })
    }

    /// Returns the fatal error that closed the consumer, if any, as a plain object for the TypeScript layer's
    /// `toError`.
    #[napi(getter, ts_return_type = "any")]
    pub fn fatal_error(&self, env: &Env) -> napi::Result<OwnedValue> {
        enter(env, || Ok(self.client.consumer()?.fatal_error().into()))
    }

    #[napi(getter)]
    pub fn topics(&self) -> String {
        self.client.topics()
    }

    #[napi(getter)]
    pub fn group(&self) -> Option<String> {
        self.client.group().map(str::to_owned)
    }

    #[napi(getter)]
    pub fn commit_mode(&self, env: &Env) -> napi::Result<Option<String>> {
        enter(env, || Ok(self.client.consumer()?.settings().commit_mode().map(str::to_owned)))
    }

    /// Checks that an iteration may start: throws if the consumer is closing or closed, unless `stop` was called.
    #[napi]
    pub fn check_iterable(&self, env: &Env) -> napi::Result<()> {
        enter(env, || self.client.check_iterable())
    }

    /// Makes the engine queue rebalance events for the application's listeners.
    #[napi]
    pub fn listen(&self, env: &Env) -> napi::Result<()> {
        enter(env, || self.client.listen())
    }

    /// Like `listen`, for an `assigned` listener, which may have missed the current assignment.
    #[napi]
    pub fn listen_for_assignments(&self, env: &Env) -> napi::Result<()> {
        enter(env, || self.client.listen_for_assignments())
    }

    #[napi]
    pub fn start(&self, env: &Env, timeout_ms: Option<f64>) -> napi::Result<f64> {
        self.spawn(env, |client| client.start(timeout(timeout_ms)?))
    }

    #[napi]
    pub fn stop(&self, env: &Env, timeout_ms: f64) -> napi::Result<()> {
        enter(env, || self.client.stop(Timeout::from_milliseconds(timeout_ms)?))
    }

    /// Returns the id of a promise that resolves to true when a graceful stop begins, or to false at a close without one.
    #[napi]
    pub fn stopping(&self, env: &Env) -> napi::Result<f64> {
        self.spawn(env, |client| Ok(client.driver()?.stopping().map(Ok)))
    }

    #[napi(getter)]
    pub fn stops_at_end(&self, env: &Env) -> napi::Result<bool> {
        enter(env, || Ok(self.client.consumer()?.settings().stop_at_end()))
    }

    #[napi(getter)]
    pub fn reached_end(&self, env: &Env) -> napi::Result<bool> {
        enter(env, || Ok(self.client.consumer()?.reached_end()))
    }

    #[napi(getter, ts_return_type = "'SIGINT' | 'SIGTERM' | null")]
    pub fn stop_signal(&self, env: &Env) -> napi::Result<Option<String>> {
        enter(env, || Ok(self.client.consumer()?.stop_signal().map(|signal| signal.to_string())))
    }

    /// Sets `stopSignal` and logs it, unless it is set already.
    #[napi]
    pub fn note_stop_signal(&self, env: &Env, number: i32) -> napi::Result<()> {
        enter(env, || {
            if let Some(signal) = StopSignal::from_number(number) {
                self.client.driver()?.note_stop_signal(signal);
            }
            Ok(())
        })
    }

    /// Tells `stopAtEnd` whether to stop without waiting for acknowledgements first.
    #[napi]
    pub fn set_acks_follow_stop(&self, env: &Env, follow: bool) -> napi::Result<()> {
        enter(env, || {
            self.client.driver()?.set_acks_follow_stop(follow);
            Ok(())
        })
    }

    /// Returns true if the `revoked` listeners must run before `close` is called, so that they can still commit. Run
    /// them with the poller that `closing` returns.
    #[napi]
    pub fn revoke_before_close(&self, env: &Env, timeout_ms: f64, may_wait: bool) -> napi::Result<bool> {
        enter(env, || self.client.revoke_before_close(Timeout::from_milliseconds(timeout_ms)?, may_wait))
    }

    /// Starts closing the consumer and returns a promise id. Afterwards, deliver the remaining rebalance events with
    /// the poller that the method `closing` returns.
    #[napi]
    pub fn close(&self, env: &Env, timeout_ms: Option<f64>) -> napi::Result<f64> {
        self.spawn(env, |client| Ok(client.close(timeout(timeout_ms)?)?.map(Ok)))
    }

    #[napi]
    pub fn closing(&self, env: &Env, timeout_ms: Option<f64>) -> napi::Result<Poller> {
        enter(env, || Ok(CommonPoller::closing(&self.client, timeout(timeout_ms)?.deadline()).into()))
    }

    #[napi]
    pub fn poll(&self, env: &Env, timeout_ms: Option<f64>, max_records: Option<f64>) -> napi::Result<Poller> {
        Ok(self.begin_poll(env, timeout_ms, max_records)?.into())
    }

    /// Like `poll`, but takes the first step at once, and returns a poller only if the poll needs more. Otherwise it
    /// returns the number of records to take from the last chunk, or new chunks and the number of their records that
    /// were polled.
    #[napi(catch_unwind, ts_return_type = "number | [Buffer[], number] | Poller")]
    pub fn poll_now<'env>(
        &mut self,
        env: &'env Env,
        timeout_ms: Option<f64>,
        max_records: Option<f64>,
    ) -> napi::Result<Either3<u32, (Vec<BufferSlice<'env>>, u32), Poller>> {
        let mut poller = self.begin_poll(env, timeout_ms, max_records)?;
        // The next step repeats a wait or a rebalance event that is dropped here.
        let PollEvent::Batch(batch) = enter(env, || poller.step())? else { return Ok(Either3::C(poller.into())) };
        let count = batch.len() as u32;
        if self.poll_chunks.take(&batch) {
            return Ok(Either3::A(count));
        }

        let driver = enter(env, || self.client.driver())?;
        let buffers = self.poll_chunks.copy(env, &batch).inspect_err(|_| driver.requeue(&batch))?;
        Ok(Either3::B((buffers, count)))
    }

    #[napi]
    pub fn records(&self) -> Poller {
        CommonPoller::records(&self.client).into()
    }

    #[napi]
    pub fn batches(&self, env: &Env, batching: BatchingArg) -> napi::Result<Poller> {
        if batching.max_records.is_none() && batching.max_wait_ms.is_none() {
            return Ok(CommonPoller::batches(&self.client).into());
        }
        enter(env, || Ok(CommonPoller::batches_of(&self.client, batching.resolve(&self.client)?).into()))
    }

    #[napi]
    pub fn run(
        &self,
        env: &Env,
        options: Object<'_>,
        has_on_failure: bool,
        has_load_checkpoint: bool,
        batching: Option<BatchingArg>,
    ) -> napi::Result<Runner> {
        let options = run_options(env, &options)?;
        enter(env, || {
            let batching = batching.map(|batching| batching.resolve(&self.client)).transpose()?;
            Runner::start(&self.client, &options, batching, RunCallbacks { has_on_failure, has_load_checkpoint })
        })
    }

    #[napi]
    pub fn commit_all(&self, env: &Env, timeout_ms: Option<f64>) -> napi::Result<f64> {
        self.commit(env, CommitTarget::All, timeout_ms)
    }

    #[napi]
    pub fn commit_record(&self, env: &Env, index: &[u8], i: u32, timeout_ms: Option<f64>) -> napi::Result<f64> {
        let record = enter(env, || position(index, i))?;
        self.commit(env, CommitTarget::Record(&record), timeout_ms)
    }

    #[napi]
    pub fn commit_records(&self, env: &Env, spans: Vec<Span<'_>>, timeout_ms: Option<f64>) -> napi::Result<f64> {
        let batch = enter(env, || positions(&spans))?;
        self.commit(env, CommitTarget::Batch(&batch), timeout_ms)
    }

    #[napi]
    pub fn commit_offsets(
        &self,
        env: &Env,
        partitions: Vec<PartitionArg>,
        timeout_ms: Option<f64>,
    ) -> napi::Result<f64> {
        let offsets = enter(env, || offsets(&partitions))?;
        self.commit(env, CommitTarget::Offsets(offsets), timeout_ms)
    }

    /// Pauses the `maxPollIntervalMs` timer until a matching call of `resume_poll_timer`, or until no commit is left.
    #[napi]
    pub fn pause_poll_timer(&self) {
        self.commit_waits.begin_wait();
    }

    #[napi]
    pub fn resume_poll_timer(&self) {
        self.commit_waits.end_wait();
    }

    /// Notes that the application receives the error with this number now, so that its next poll starts with the
    /// unfinished records.
    #[napi]
    pub fn on_error(&self, env: &Env, number: u32) -> napi::Result<()> {
        enter(env, || {
            self.client.driver()?.on_error(&error_by_number(number, String::new()));
            Ok(())
        })
    }

    /// Returns, for each span, whether it can still be committed.
    #[napi]
    pub fn owned(&self, env: &Env, spans: Vec<Span<'_>>) -> napi::Result<Vec<bool>> {
        let is_owned = |span: &Span<'_>| {
            let batch = Batch::from_records([&span.first()?])?;
            Ok(!self.client.owned(&batch)?.is_empty())
        };
        enter(env, || spans.iter().map(is_owned).collect())
    }

    #[napi]
    pub fn ack(&self, env: &Env, index: &[u8], i: u32) -> napi::Result<()> {
        enter(env, || self.client.ack(&position(index, i)?))
    }

    #[napi]
    pub fn nack(&self, env: &Env, index: &[u8], i: u32) -> napi::Result<()> {
        enter(env, || self.client.nack(&position(index, i)?))
    }

    #[napi]
    pub fn ack_batch(&self, env: &Env, spans: Vec<Span<'_>>) -> napi::Result<()> {
        enter(env, || self.client.ack_batch(&positions(&spans)?))
    }

    #[napi]
    pub fn nack_batch(&self, env: &Env, spans: Vec<Span<'_>>) -> napi::Result<()> {
        enter(env, || self.client.nack_batch(&positions(&spans)?))
    }

    #[napi]
    pub fn seek_to_beginning(
        &self,
        env: &Env,
        partitions: Option<Vec<PartitionArg>>,
        timeout_ms: Option<f64>,
    ) -> napi::Result<f64> {
        self.spawn(env, |client| {
            let partitions = optional_partition_refs(partitions.as_deref())?;
            client.seek_to_beginning(partitions, timeout(timeout_ms)?)
        })
    }

    #[napi]
    pub fn seek_to_end(
        &self,
        env: &Env,
        partitions: Option<Vec<PartitionArg>>,
        timeout_ms: Option<f64>,
    ) -> napi::Result<f64> {
        self.spawn(env, |client| {
            let partitions = optional_partition_refs(partitions.as_deref())?;
            client.seek_to_end(partitions, timeout(timeout_ms)?)
        })
    }

    #[napi]
    pub fn partitions_for(&self, env: &Env, topic: String, timeout_ms: Option<f64>) -> napi::Result<f64> {
        self.spawn(env, |client| {
            let query = client.partitions_for(&topic, timeout(timeout_ms)?)?;
            Ok(async move { Ok(OwnedValue::list(&query.await?)) })
        })
    }

    #[napi]
    pub fn seek(&self, env: &Env, argument: PartitionArg, to: BigInt) -> napi::Result<()> {
        enter(env, || self.client.seek(argument.resolve()?, offset(&to)?))
    }

    #[napi]
    pub fn pause(&self, env: &Env, partitions: Vec<PartitionArg>) -> napi::Result<()> {
        enter(env, || self.client.pause(partition_refs(&partitions)?))
    }

    #[napi]
    pub fn resume(&self, env: &Env, partitions: Vec<PartitionArg>) -> napi::Result<()> {
        enter(env, || self.client.resume(partition_refs(&partitions)?))
    }

    #[napi(ts_return_type = "[string, number][]")]
    pub fn paused(&self, env: &Env) -> napi::Result<OwnedValue> {
        enter(env, || Ok(OwnedValue::list(&self.client.consumer()?.paused())))
    }

    #[napi]
    pub fn assign(&self, env: &Env, partitions: Vec<PartitionArg>) -> napi::Result<()> {
        enter(env, || self.client.assign(starts(&partitions)?))
    }

    #[napi(ts_return_type = "[string, number][]")]
    pub fn assignment(&self, env: &Env) -> napi::Result<OwnedValue> {
        enter(env, || Ok(OwnedValue::list(&self.client.consumer()?.assignment())))
    }

    #[napi]
    pub fn set_auth_token(&self, env: &Env, token: String) -> napi::Result<()> {
        enter(env, || self.client.consumer()?.set_auth_token(&token))
    }

    #[napi]
    pub fn subscribe(&self, env: &Env, topics: Vec<String>) -> napi::Result<()> {
        enter(env, || self.client.subscribe(topics))
    }

    #[napi]
    pub fn subscribe_pattern(&self, env: &Env, pattern: String) -> napi::Result<()> {
        enter(env, || self.client.subscribe_pattern(&pattern))
    }

    #[napi]
    pub fn subscription(&self, env: &Env) -> napi::Result<Vec<String>> {
        enter(env, || Ok(self.client.consumer()?.subscription()))
    }

    /// Takes the fields of a `PartitionArg`, because reading an object's properties costs more than the query.
    #[napi(ts_return_type = "bigint | undefined")]
    pub fn position(&self, env: &Env, topic: Option<String>, partition: u32) -> napi::Result<OwnedValue> {
        let argument = PartitionArg { topic, partition, offset: None };
        enter(env, || Ok(self.client.position(argument.resolve()?)?.into()))
    }

    #[napi]
    pub fn committed(&self, env: &Env, argument: PartitionArg, timeout_ms: Option<f64>) -> napi::Result<f64> {
        self.spawn(env, |client| client.committed(argument.resolve()?, timeout(timeout_ms)?))
    }

    /// Fetches the log start offsets of the given partitions, or of all assigned ones.
    #[napi]
    pub fn begin_offsets(
        &self,
        env: &Env,
        partitions: Option<Vec<PartitionArg>>,
        timeout_ms: Option<f64>,
    ) -> napi::Result<f64> {
        self.spawn(env, |client| {
            let partitions = optional_partition_refs(partitions.as_deref())?;
            client.begin_offsets(partitions, timeout(timeout_ms)?)
        })
    }

    /// Fetches the log end offsets of the given partitions, or of all assigned ones.
    #[napi]
    pub fn end_offsets(
        &self,
        env: &Env,
        partitions: Option<Vec<PartitionArg>>,
        timeout_ms: Option<f64>,
    ) -> napi::Result<f64> {
        self.spawn(env, |client| {
            let partitions = optional_partition_refs(partitions.as_deref())?;
            client.end_offsets(partitions, timeout(timeout_ms)?)
        })
    }

    #[napi]
    pub fn lag(&self, env: &Env, timeout_ms: Option<f64>) -> napi::Result<f64> {
        self.spawn(env, |client| client.lag(timeout(timeout_ms)?))
    }

    #[napi(ts_return_type = "any")]
    pub fn group_metadata(&self, env: &Env) -> napi::Result<OwnedValue> {
        enter(env, || Ok((&self.client.group_metadata()?).into()))
    }

    #[napi]
    pub fn describe_group(&self, env: &Env, timeout_ms: Option<f64>) -> napi::Result<f64> {
        self.spawn(env, |client| {
            let description = client.describe_group(timeout(timeout_ms)?)?;
            Ok(async move { description.await.map(|found| OwnedValue::from(&found)) })
        })
    }

    #[napi(ts_return_type = "any")]
    pub fn stats(&self, env: &Env) -> napi::Result<OwnedValue> {
        enter(env, || Ok((&self.client.consumer()?.statistics()).into()))
    }

    #[napi(ts_return_type = "any")]
    pub fn health(&self, env: &Env) -> napi::Result<OwnedValue> {
        enter(env, || Ok(self.client.consumer()?.health().into()))
    }

    #[napi(ts_return_type = "any")]
    pub fn metrics(&self, env: &Env) -> napi::Result<OwnedValue> {
        enter(env, || Ok(OwnedValue::list(self.client.consumer()?.metrics())))
    }
}

/// Returns the default timeout of `close` in milliseconds.
#[napi]
pub fn close_timeout_ms() -> f64 {
    Timeout::CLOSE.limit().map_or(f64::INFINITY, |limit| limit.as_secs_f64() * 1000.0)
}
