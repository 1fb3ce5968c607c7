//! The native test cluster behind `cursus-consumer/testing`.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use cursus_bindings_common::testing::{ClusterError, TestCluster, set_option};
use cursus_consumer::{Error, ErrorKind};
use cursus_embedded::{NewRecord, Options, SubscriptionGroups};
use napi::Env;
use napi::bindgen_prelude::Buffer;
use napi_derive::napi;

use crate::hooks::{enter, promise};
use crate::value::OwnedValue;

/// A handle to an embedded test cluster. It holds no cluster until `start` completes.
#[napi]
#[derive(Default)]
pub struct Cluster(Arc<OnceLock<TestCluster>>);

/// The options of a cluster, documented in `node/src/testing.ts`.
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
    pub cooperative_groups: Option<bool>,
    pub strict_cooperative_groups: Option<bool>,
    pub min_in_sync_replicas: Option<f64>,
    pub subscription_groups: Option<bool>,
    pub port: Option<u16>,
    pub advertised_host: Option<String>,
    pub advertised: Option<BTreeMap<String, String>>,
}

impl TryFrom<ClusterOptions> for Options {
    type Error = Error;

    fn try_from(input: ClusterOptions) -> Result<Self, Error> {
        let defaults = if input.realistic.unwrap_or(false) { Options::realistic() } else { Options::default() };
        // JavaScript property keys are always strings.
        let numbered = |(broker, address): (String, String)| match broker.parse() {
            Ok(number) => Ok((number, address)),
            Err(_) => Err(Error::new(
                ErrorKind::InvalidArgument,
                format!("invalid broker {broker:?} in advertised: use a broker index, starting at 0"),
            )),
        };
        let mut options = Self {
            brokers: input.brokers.map_or(defaults.brokers, |count| count as usize),
            subscription_groups: input.subscription_groups.unwrap_or(false).then(SubscriptionGroups::default),
            port: input.port,
            advertised_host: input.advertised_host,
            advertised: input.advertised.unwrap_or_default().into_iter().map(numbered).collect::<Result<_, _>>()?,
            cooperative_groups: input.cooperative_groups.unwrap_or(false),
            strict_cooperative_groups: input.strict_cooperative_groups.unwrap_or(false),
            ..defaults
        };
        for (name, value) in [
            ("wire_version", input.wire_version),
            ("record_version", input.record_version),
            ("min_in_sync_replicas", input.min_in_sync_replicas),
            ("request_timeout_ms", input.request_timeout_ms),
            ("transaction_timeout_ms", input.transaction_timeout_ms),
            ("session_timeout_ms", input.session_timeout_ms),
            ("expiry_check_ms", input.expiry_check_ms),
            ("leader_election_ms", input.leader_election_ms),
            ("coordinator_commit_lag_ms", input.coordinator_commit_lag_ms),
            ("rebalance_lag_ms", input.rebalance_lag_ms),
            ("metadata_lag_ms", input.metadata_lag_ms),
            ("follower_lag_ms", input.follower_lag_ms),
            ("recovery_ms", input.recovery_ms),
            ("idle_timeout_ms", input.idle_timeout_ms),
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
pub struct RecordArg {
    pub key: Buffer,
    pub value: Buffer,
}

fn new_records(records: &[RecordArg]) -> Vec<NewRecord> {
    let bytes = |buffer: &Buffer| Bytes::copy_from_slice(buffer);
    records.iter().map(|record| NewRecord { key: bytes(&record.key), value: bytes(&record.value) }).collect()
}

impl Cluster {
    /// Runs a cluster operation on the engine's runtime and returns the id of the promise for its result.
    fn spawn<T: Into<OwnedValue> + Send + 'static>(
        &self,
        env: &Env,
        call: impl FnOnce(&TestCluster) -> Result<T, ClusterError> + Send + 'static,
    ) -> napi::Result<f64> {
        let cluster = Arc::clone(&self.0);
        promise(env, async move { call(started(&cluster)?) })
    }
}

fn started(cluster: &OnceLock<TestCluster>) -> Result<&TestCluster, Error> {
    cluster.get().ok_or_else(|| Error::new(ErrorKind::InvalidState, "the cluster has not started"))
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
            let created = TestCluster::start(Options::try_from(options)?).await?;
            let again = |_| ClusterError::from(Error::new(ErrorKind::InvalidState, "the cluster has started already"));
            cluster.set(created).map_err(again)
        })
    }

    /// Returns the brokers' addresses.
    #[napi(getter)]
    pub fn brokers(&self, env: &Env) -> napi::Result<Vec<String>> {
        enter(env, || Ok(started(&self.0)?.cluster()?.brokers()))
    }

    /// Runs a control command. `arguments` is a JSON object.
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
        records: Vec<RecordArg>,
        partition: Option<u32>,
    ) -> napi::Result<f64> {
        let records = new_records(&records);
        self.spawn(env, move |test| Ok(test.produce(&topic, records, partition)?.into_iter().collect::<OwnedValue>()))
    }

    #[napi]
    pub fn append_aborted(
        &self,
        env: &Env,
        topic: String,
        records: Vec<RecordArg>,
        partition: u32,
    ) -> napi::Result<f64> {
        let records = new_records(&records);
        self.spawn(env, move |test| Ok(test.cluster()?.append_aborted(&topic, partition, records)?))
    }
}
