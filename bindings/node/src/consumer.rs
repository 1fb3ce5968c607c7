//! The consumer as the package holds it. What each call does and may fail with is said there, where applications read it.

use std::pin::pin;
use std::sync::Arc;

use cursus_bindings_common::client::{Offsets, ToCommit};
use cursus_bindings_common::{Client, Timeout};
use cursus_consumer::{Batch, Error, Result, State};
use futures_util::future::{Either, select};
use napi::Env;
use napi::bindgen_prelude::{BigInt, Object};
use napi_derive::napi;
use tokio::sync::oneshot;

use crate::arguments::{Place, offset, offsets, several, starts, timeout};
use crate::hooks::{enter, promise};
use crate::plain::Plain;
use crate::records::{Named, Span, position, positions};
use crate::settings::settings;
use crate::steps::Steps;

#[napi]
pub struct Consumer {
    client: Arc<Client>,
    /// Dropped with this: whoever looks at the state must not keep the consumer from being let go of.
    gone: Option<oneshot::Sender<()>>,
}

impl Consumer {
    /// Asks, and gives the number of the answer's promise.
    fn ask<F, T>(&self, env: &Env, question: impl FnOnce(&Client) -> Result<F>) -> napi::Result<f64>
    where
        F: Future<Output = Result<T>> + Send + 'static,
        T: Into<Plain> + Send + 'static,
    {
        promise(env, enter(env, || question(&self.client))?)
    }
}

impl From<Offsets> for Plain {
    fn from(offsets: Offsets) -> Self {
        offsets.iter().map(|(partition, offset)| (partition, *offset)).collect()
    }
}

#[napi]
impl Consumer {
    #[napi(constructor)]
    pub fn new(env: &Env, given: Object<'_>) -> napi::Result<Self> {
        let settings = settings(env, &given)?;
        enter(env, || Client::new(settings)).map(|client| Self { client: Arc::new(client), gone: None })
    }

    #[napi(getter)]
    pub fn state(&self, env: &Env) -> napi::Result<&'static str> {
        enter(env, || Ok(self.client.consumer()?.state().name()))
    }

    /// Waits until the state is another than this one, and gives the number of the promise of it. It is `closed` where this is gone.
    #[napi]
    pub fn watch(&mut self, env: &Env, known: String) -> napi::Result<f64> {
        let known = State::ALL.into_iter().find(|state| state.name() == known).unwrap_or(State::New);
        let state = enter(env, || self.client.state_after(known))?;
        let (gone, is_gone) = oneshot::channel::<()>();
        self.gone = Some(gone);
        promise(env, async move {
            Ok::<_, Error>(match select(pin!(state), is_gone).await {
                Either::Left((state, _)) => state.name(),
                Either::Right(_) => State::Closed.name(),
            })
        })
    }

    /// The description of the error that closed it.
    #[napi(getter, ts_return_type = "any")]
    pub fn fatal_error(&self, env: &Env) -> napi::Result<Plain> {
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

    /// Fails where the consumer is closed.
    #[napi]
    pub fn check_open(&self, env: &Env) -> napi::Result<()> {
        enter(env, || self.client.open().map(drop))
    }

    /// From now on every rebalance is told.
    #[napi]
    pub fn listen(&self, env: &Env) -> napi::Result<()> {
        enter(env, || self.client.listen())
    }

    #[napi]
    pub fn start(&self, env: &Env, timeout_ms: Option<f64>) -> napi::Result<f64> {
        self.ask(env, |client| client.start(timeout(timeout_ms)?))
    }

    /// Closes. Behind it `closing` has what is still to be told.
    #[napi]
    pub fn close(&self, env: &Env, timeout_ms: Option<f64>) -> napi::Result<f64> {
        self.ask(env, |client| {
            let closed = client.close(timeout(timeout_ms)?)?;
            Ok(async move {
                closed.await;
                Ok(())
            })
        })
    }

    #[napi]
    pub fn closing(&self, env: &Env, timeout_ms: Option<f64>) -> napi::Result<Steps> {
        enter(env, || Ok(Steps::closing(&self.client, timeout(timeout_ms)?.deadline())))
    }

    #[napi]
    pub fn poll(&self, env: &Env, timeout_ms: Option<f64>, max_records: Option<f64>) -> napi::Result<Steps> {
        // More than can be counted is no limit.
        enter(env, || Ok(Steps::poll(&self.client, max_records.map(|most| most as usize), timeout(timeout_ms)?)))
    }

    #[napi]
    pub fn records(&self) -> Steps {
        Steps::records(&self.client)
    }

    #[napi]
    pub fn batches(&self) -> Steps {
        Steps::batches(&self.client)
    }

    #[napi]
    pub fn commit_all(&self, env: &Env, timeout_ms: Option<f64>) -> napi::Result<f64> {
        self.ask(env, |client| client.commit(ToCommit::All, timeout(timeout_ms)?))
    }

    /// Commits each partition up to the furthest of these records.
    #[napi]
    pub fn commit_records(&self, env: &Env, records: Vec<Named>, timeout_ms: Option<f64>) -> napi::Result<f64> {
        self.ask(env, |client| client.commit(ToCommit::Batch(&batch(&records)?), timeout(timeout_ms)?))
    }

    #[napi]
    pub fn commit_offsets(&self, env: &Env, places: Vec<Place>, timeout_ms: Option<f64>) -> napi::Result<f64> {
        self.ask(env, |client| client.commit(ToCommit::Offsets(offsets(&places)?), timeout(timeout_ms)?))
    }

    /// Which of these records may still be committed.
    #[napi]
    pub fn owned(&self, env: &Env, records: Vec<Named>) -> napi::Result<Vec<bool>> {
        let owned = |named: &Named| Ok(!self.client.owned(&Batch::from_records([&named.record()?])?)?.is_empty());
        enter(env, || records.iter().map(owned).collect())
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
    pub fn ack_batch(&self, env: &Env, spans: Vec<Span>) -> napi::Result<()> {
        enter(env, || self.client.ack_batch(&positions(&spans)?))
    }

    #[napi]
    pub fn nack_batch(&self, env: &Env, spans: Vec<Span>) -> napi::Result<()> {
        enter(env, || self.client.nack_batch(&positions(&spans)?))
    }

    #[napi]
    pub fn seek_to_beginning(
        &self,
        env: &Env,
        places: Option<Vec<Place>>,
        timeout_ms: Option<f64>,
    ) -> napi::Result<f64> {
        self.ask(env, |client| {
            client.seek_to_beginning(places.as_deref().map(several).transpose()?, timeout(timeout_ms)?)
        })
    }

    #[napi]
    pub fn seek_to_end(&self, env: &Env, places: Option<Vec<Place>>, timeout_ms: Option<f64>) -> napi::Result<f64> {
        self.ask(env, |client| client.seek_to_end(places.as_deref().map(several).transpose()?, timeout(timeout_ms)?))
    }

    #[napi]
    pub fn partitions_for(&self, env: &Env, topic: String, timeout_ms: Option<f64>) -> napi::Result<f64> {
        self.ask(env, |client| {
            let query = client.partitions_for(&topic, timeout(timeout_ms)?)?;
            Ok(async move { Ok(Plain::list(&query.await?)) })
        })
    }

    #[napi]
    pub fn seek(&self, env: &Env, place: Place, to: BigInt) -> napi::Result<()> {
        enter(env, || self.client.seek(place.named()?, offset(&to)?))
    }

    #[napi]
    pub fn pause(&self, env: &Env, places: Vec<Place>) -> napi::Result<()> {
        enter(env, || self.client.pause(several(&places)?))
    }

    #[napi]
    pub fn resume(&self, env: &Env, places: Vec<Place>) -> napi::Result<()> {
        enter(env, || self.client.resume(several(&places)?))
    }

    #[napi(ts_return_type = "[string, number][]")]
    pub fn paused(&self, env: &Env) -> napi::Result<Plain> {
        enter(env, || Ok(Plain::list(&self.client.consumer()?.paused())))
    }

    #[napi]
    pub fn assign(&self, env: &Env, places: Vec<Place>) -> napi::Result<()> {
        enter(env, || self.client.assign(starts(&places)?))
    }

    #[napi(ts_return_type = "[string, number][]")]
    pub fn assignment(&self, env: &Env) -> napi::Result<Plain> {
        enter(env, || Ok(Plain::list(&self.client.consumer()?.assignment())))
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

    #[napi(ts_return_type = "bigint | undefined")]
    pub fn position(&self, env: &Env, place: Place) -> napi::Result<Plain> {
        enter(env, || Ok(self.client.position(place.named()?)?.into()))
    }

    #[napi]
    pub fn committed(&self, env: &Env, place: Place, timeout_ms: Option<f64>) -> napi::Result<f64> {
        self.ask(env, |client| client.committed(place.named()?, timeout(timeout_ms)?))
    }

    /// Where logs begin: those of these partitions, or of all that are assigned.
    #[napi]
    pub fn begin_offsets(&self, env: &Env, places: Option<Vec<Place>>, timeout_ms: Option<f64>) -> napi::Result<f64> {
        self.ask(env, |client| client.begin_offsets(places.as_deref().map(several).transpose()?, timeout(timeout_ms)?))
    }

    /// The same for where they end.
    #[napi]
    pub fn end_offsets(&self, env: &Env, places: Option<Vec<Place>>, timeout_ms: Option<f64>) -> napi::Result<f64> {
        self.ask(env, |client| client.end_offsets(places.as_deref().map(several).transpose()?, timeout(timeout_ms)?))
    }

    #[napi]
    pub fn lag(&self, env: &Env, timeout_ms: Option<f64>) -> napi::Result<f64> {
        self.ask(env, |client| client.lag(timeout(timeout_ms)?))
    }

    #[napi(ts_return_type = "any")]
    pub fn group_metadata(&self, env: &Env) -> napi::Result<Plain> {
        enter(env, || Ok((&self.client.group_metadata()?).into()))
    }

    #[napi]
    pub fn describe_group(&self, env: &Env, timeout_ms: Option<f64>) -> napi::Result<f64> {
        self.ask(env, |client| {
            let description = client.describe_group(timeout(timeout_ms)?)?;
            Ok(async move { description.await.map(|found| Plain::from(&found)) })
        })
    }

    #[napi(ts_return_type = "any")]
    pub fn stats(&self, env: &Env) -> napi::Result<Plain> {
        enter(env, || Ok((&self.client.consumer()?.statistics()).into()))
    }
}

fn batch(records: &[Named]) -> Result<Batch> {
    let records = records.iter().map(Named::record).collect::<Result<Vec<_>>>()?;
    Batch::from_records(&records)
}

/// How long closing may take where nothing is said, in milliseconds.
#[napi]
pub fn close_timeout_ms() -> f64 {
    Timeout::CLOSE.limit().map_or(f64::INFINITY, |limit| limit.as_secs_f64() * 1000.0)
}
