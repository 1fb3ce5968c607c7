//! The native `TransactionalWriter` behind `cursus-consumer/testing`.

use std::sync::Arc;

use cursus_bindings_common::testing::{ClusterError, send_offsets, transaction_offsets};
use cursus_embedded::{TransactionalWriter as Core, WriterError};
use futures_util::future::BoxFuture;
use napi::Env;
use napi_derive::napi;
use tokio::sync::Mutex;

use crate::arguments::{PartitionArg, offsets, timeout};
use crate::hooks::{enter, js_error, promise};
use crate::records::Member;
use crate::value::OwnedValue;

/// A transactional writer whose calls run one at a time.
#[napi]
pub struct Writer(Arc<Mutex<Core>>);

impl Writer {
    fn call<T: Into<OwnedValue> + Send + 'static>(
        &self,
        env: &Env,
        run: impl for<'a> FnOnce(&'a mut Core) -> BoxFuture<'a, Result<T, WriterError>> + Send + 'static,
    ) -> napi::Result<f64> {
        let core = Arc::clone(&self.0);
        promise(env, async move {
            let mut core = core.lock().await;
            run(&mut core).await.map_err(ClusterError::from)
        })
    }
}

#[napi]
impl Writer {
    #[napi(constructor)]
    pub fn new(
        env: &Env,
        brokers: Vec<String>,
        transactional_id: String,
        timeout_ms: Option<f64>,
    ) -> napi::Result<Self> {
        let limit = enter(env, || timeout(timeout_ms))?.or_forever();
        let core = Core::new(&brokers, &transactional_id).map_err(|error| js_error(env, ClusterError::from(error)))?;
        Ok(Self(Arc::new(Mutex::new(core.with_timeout(limit)))))
    }

    #[napi]
    pub fn begin(&self, env: &Env) -> napi::Result<f64> {
        self.call(env, |core| Box::pin(core.begin()))
    }

    #[napi]
    pub fn publish(
        &self,
        env: &Env,
        topic: String,
        key: String,
        value: String,
        partition: Option<u32>,
    ) -> napi::Result<f64> {
        self.call(env, move |core| Box::pin(async move { core.publish(&topic, &key, &value, partition).await }))
    }

    #[napi]
    pub fn send(
        &self,
        env: &Env,
        topic: String,
        key: &[u8],
        value: &[u8],
        partition: Option<u32>,
    ) -> napi::Result<f64> {
        let key = key.to_vec();
        let value = value.to_vec();
        self.call(env, move |core| Box::pin(async move { core.send(&topic, &key, &value, partition).await }))
    }

    #[napi]
    pub fn send_offsets(&self, env: &Env, metadata: Member, partitions: Vec<PartitionArg>) -> napi::Result<f64> {
        let offsets = enter(env, || transaction_offsets(&metadata.into(), offsets(&partitions)?))?;
        self.call(env, move |core| Box::pin(send_offsets(core, offsets)))
    }

    #[napi]
    pub fn commit(&self, env: &Env) -> napi::Result<f64> {
        self.call(env, |core| Box::pin(core.commit()))
    }

    #[napi]
    pub fn abort(&self, env: &Env) -> napi::Result<f64> {
        self.call(env, |core| Box::pin(core.abort()))
    }
}
