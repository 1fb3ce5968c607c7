//! The cluster for tests. The package offers it as `cursus-consumer/testing`, with methods that are generated from its table of commands.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use cursus_bindings_common::testing::{Failed, TestCluster, set_option};
use cursus_consumer::{Error, ErrorKind};
use cursus_embedded::{ClusterConfig, NewRecord, Options, SubscriptionGroups};
use napi::Env;
use napi::bindgen_prelude::Buffer;
use napi_derive::napi;

use crate::hooks::{enter, promise};
use crate::plain::Plain;

/// A cluster, once it has started.
#[napi]
#[derive(Default)]
pub struct Cluster(Arc<OnceLock<TestCluster>>);

/// How a cluster is set up. The package documents it.
#[napi(object, object_to_js = false)]
pub struct ClusterOptions {
    pub brokers: Option<u32>,
    pub realistic: Option<bool>,
    pub session_timeout_ms: Option<f64>,
    pub expiry_check_ms: Option<f64>,
    pub leader_election_ms: Option<f64>,
    pub coordinator_commit_lag_ms: Option<f64>,
    pub rebalance_lag_ms: Option<f64>,
    pub metadata_lag_ms: Option<f64>,
    pub follower_lag_ms: Option<f64>,
    pub recovery_ms: Option<f64>,
    pub idle_timeout_ms: Option<f64>,
    pub wire_version: Option<f64>,
    pub record_version: Option<f64>,
    pub request_timeout_ms: Option<f64>,
    pub transaction_timeout_ms: Option<f64>,
    pub subscription_groups: Option<bool>,
    pub port: Option<u16>,
    pub advertised_host: Option<String>,
    pub advertised: Option<BTreeMap<String, String>>,
}

impl TryFrom<ClusterOptions> for ClusterConfig {
    type Error = Error;

    fn try_from(given: ClusterOptions) -> Result<Self, Error> {
        let usual = if given.realistic.unwrap_or(false) { Options::realistic() } else { Options::default() };
        // The names of an object's properties are texts.
        let numbered = |(broker, address): (String, String)| match broker.parse() {
            Ok(number) => Ok((number, address)),
            Err(_) => Err(Error::new(
                ErrorKind::InvalidArgument,
                format!("advertised names a broker {broker:?}: brokers are numbers, counted from 0"),
            )),
        };
        let mut options = Self::from(Options {
            brokers: given.brokers.map_or(usual.brokers, |count| count as usize),
            subscription_groups: given.subscription_groups.unwrap_or(false).then(SubscriptionGroups::default),
            port: given.port,
            advertised_host: given.advertised_host,
            advertised: given.advertised.unwrap_or_default().into_iter().map(numbered).collect::<Result<_, _>>()?,
            ..usual
        });
        for (name, value) in [
            ("wire_version", given.wire_version),
            ("record_version", given.record_version),
            ("request_timeout_ms", given.request_timeout_ms),
            ("transaction_timeout_ms", given.transaction_timeout_ms),
            ("session_timeout_ms", given.session_timeout_ms),
            ("expiry_check_ms", given.expiry_check_ms),
            ("leader_election_ms", given.leader_election_ms),
            ("coordinator_commit_lag_ms", given.coordinator_commit_lag_ms),
            ("rebalance_lag_ms", given.rebalance_lag_ms),
            ("metadata_lag_ms", given.metadata_lag_ms),
            ("follower_lag_ms", given.follower_lag_ms),
            ("recovery_ms", given.recovery_ms),
            ("idle_timeout_ms", given.idle_timeout_ms),
        ] {
            if let Some(value) = value {
                set_option(&mut options, name, value as u64)?;
            }
        }
        Ok(options)
    }
}

/// A record to be written.
#[napi(object, object_to_js = false)]
pub struct Written {
    pub key: Buffer,
    pub value: Buffer,
}

fn new_records(records: &[Written]) -> Vec<NewRecord> {
    let bytes = |buffer: &Buffer| Bytes::copy_from_slice(buffer);
    records.iter().map(|record| NewRecord { key: bytes(&record.key), value: bytes(&record.value) }).collect()
}

impl Cluster {
    /// What is asked of the cluster, on the engine's runtime.
    fn ask<T: Into<Plain> + Send + 'static>(
        &self,
        env: &Env,
        question: impl FnOnce(&TestCluster) -> Result<T, Failed> + Send + 'static,
    ) -> napi::Result<f64> {
        let cluster = Arc::clone(&self.0);
        promise(env, async move { question(started(&cluster)?) })
    }
}

fn started(cluster: &OnceLock<TestCluster>) -> Result<&TestCluster, Error> {
    cluster.get().ok_or_else(|| Error::new(ErrorKind::InvalidState, "the cluster hasn't started"))
}

#[napi]
impl Cluster {
    #[napi(constructor)]
    pub fn new() -> Self {
        Self::default()
    }

    #[napi]
    pub fn start(&self, env: &Env, options: ClusterOptions) -> napi::Result<f64> {
        let cluster = Arc::clone(&self.0);
        promise(env, async move {
            let made = TestCluster::start(ClusterConfig::try_from(options)?).await?;
            let again = |_| Failed::from(Error::new(ErrorKind::InvalidState, "the cluster has started already"));
            cluster.set(made).map_err(again)
        })
    }

    /// Where the brokers listen.
    #[napi(getter)]
    pub fn brokers(&self, env: &Env) -> napi::Result<Vec<String>> {
        enter(env, || Ok(started(&self.0)?.cluster()?.brokers()))
    }

    /// Carries out a command of the cluster's table. Its arguments are an object, as JSON.
    #[napi]
    pub fn call(&self, env: &Env, command: String, arguments: String) -> napi::Result<f64> {
        let cluster = Arc::clone(&self.0);
        promise(env, async move {
            let arguments = serde_json::from_str(&arguments)
                .map_err(|error| Error::new(ErrorKind::InvalidArgument, error.to_string()))?;
            started(&cluster)?.call(&command, arguments).await
        })
    }

    #[napi]
    pub fn produce(
        &self,
        env: &Env,
        topic: String,
        records: Vec<Written>,
        partition: Option<u32>,
    ) -> napi::Result<f64> {
        let records = new_records(&records);
        self.ask(env, move |test| Ok(test.produce(&topic, records, partition)?.into_iter().collect::<Plain>()))
    }

    #[napi]
    pub fn append_aborted(&self, env: &Env, topic: String, records: Vec<Written>, partition: u32) -> napi::Result<f64> {
        let records = new_records(&records);
        self.ask(env, move |test| Ok(test.cluster()?.append_aborted(&topic, partition, records)?))
    }
}
