//! `cursus_embedded_t` and its hand-written functions. Those generated from the control command table are in
//! `commands`.

use std::ffi::CString;

use cursus_bindings_common::testing::{ClusterError, TestCluster, set_option};
use cursus_c_pointers::{Array, Count, Out, Required as _, Text, text};
use cursus_consumer::{Error, ErrorKind, Result};
use cursus_embedded::control_port::TABLE;
use cursus_embedded::{NewRecord, Options, SubscriptionGroups};
use serde_json::{Map, Value};

use crate::errors::{cursus_embedded_error_t, ffi_result};

/// Builds a command's arguments from variables of the same names.
macro_rules! arguments {
    ($($name:ident),*) => {
        [$((stringify!($name), $name.into())),*]
    };
}
pub(crate) use arguments;

/// As a broker argument, selects all brokers. As a partition argument, lets the key or round-robin choose the
/// partition. Only functions that mention this value accept it.
pub const CURSUS_EMBEDDED_ALL: u32 = u32::MAX;

/// An in-process, in-memory cluster. Its brokers listen on loopback sockets and speak the real protocol, with topics,
/// partition leaders and group coordinators.
///
/// All functions except `cursus_embedded_free` are thread-safe. Some block until their effect is complete.
pub struct cursus_embedded_t {
    cluster: TestCluster,
    brokers: CString,
}

/// The options of a cluster. A field that is 0 or NULL takes its default, so `{0}` suits most tests.
#[repr(C)]
pub struct cursus_embedded_options_t<'a> {
    /// The number of brokers. A single broker runs standalone and responds differently to a few commands. Default: 3.
    pub brokers: u32,
    /// The port of broker 0. Broker n listens on `port + n`. Default: any free ports.
    pub port: u16,
    /// The time without a heartbeat after which a member expires. Default: 10,000.
    pub session_timeout_ms: u64,
    /// The interval at which coordinators check for expired members. Default: 5,000.
    pub expiry_check_ms: u64,
    /// Use the delays of real brokers as the defaults of the fields from `leader_election_ms` to `recovery_ms`.
    /// Default: false.
    pub realistic: bool,
    /// The time until a failed leader is replaced. Default: 500 (realistic: 5,000).
    pub leader_election_ms: u64,
    /// With "wire_version" 1, the time until an acknowledged commit is visible. Default: 0 (realistic: 100).
    pub coordinator_commit_lag_ms: u64,
    /// The time until the coordinator sees a join or leave. Default: 0 (realistic: 85).
    pub rebalance_lag_ms: u64,
    /// The time until all brokers know a new topic. Default: 0 (realistic: 100).
    pub metadata_lag_ms: u64,
    /// The time by which followers lag the leader's log end. Default: 0 (realistic: 100).
    pub follower_lag_ms: u64,
    /// The time for which a restarted broker responds as if it had no data. Default: 0 (realistic: 3,000).
    pub recovery_ms: u64,
    /// The idle time after which a connection is closed. Default: 60,000.
    pub idle_timeout_ms: u64,
    /// Enable the "subscription" group protocol, in which members can change their topics. No released broker supports
    /// it, and it needs "wire_version" 1. Default: false.
    pub subscription_groups: bool,
    /// The host that brokers advertise to clients. Default: the listening address, or "localhost" if there is only one
    /// broker.
    pub advertised_host: Text<'a>,
}

impl cursus_embedded_options_t<'_> {
    fn options(&self) -> Result<Options> {
        let defaults = if self.realistic { Options::realistic() } else { Options::default() };
        let mut options = Options {
            brokers: if self.brokers == 0 { defaults.brokers } else { self.brokers as usize },
            port: (self.port != 0).then_some(self.port),
            subscription_groups: self.subscription_groups.then(SubscriptionGroups::default),
            advertised_host: self.advertised_host.optional("advertised_host")?.map(str::to_owned),
            ..defaults
        };
        for (name, ms) in [
            ("session_timeout_ms", self.session_timeout_ms),
            ("expiry_check_ms", self.expiry_check_ms),
            ("leader_election_ms", self.leader_election_ms),
            ("coordinator_commit_lag_ms", self.coordinator_commit_lag_ms),
            ("rebalance_lag_ms", self.rebalance_lag_ms),
            ("metadata_lag_ms", self.metadata_lag_ms),
            ("follower_lag_ms", self.follower_lag_ms),
            ("recovery_ms", self.recovery_ms),
            ("idle_timeout_ms", self.idle_timeout_ms),
        ] {
            if ms > 0 {
                let known = options.set_time(name, ms);
                debug_assert!(known, "{name}");
            }
        }
        Ok(options)
    }
}

/// A record to write. The bytes are copied.
#[repr(C)]
pub struct cursus_embedded_record_t<'k, 'v> {
    /// The key; NULL for none.
    pub key: Array<'k, u8>,
    /// The length of the key in bytes.
    pub key_length: Count<'k>,
    /// The value; NULL for an empty one.
    pub value: Array<'v, u8>,
    /// The length of the value in bytes.
    pub value_length: Count<'v>,
}

/// Start a cluster. `options` may be NULL. The caller must free the cluster.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_new(
    options: Option<&cursus_embedded_options_t<'_>>,
    cluster: Out<'_, Option<Box<cursus_embedded_t>>>,
) -> Option<Box<cursus_embedded_error_t>> {
    cursus_embedded_new_with(options, Array::null(), Count::zero(), cluster)
}

/// A numeric option of a cluster, by name.
#[repr(C)]
pub struct cursus_embedded_option_t<'a> {
    /// The option's name: "wire_version" (the protocol version: 2 by default, or 1 for older brokers),
    /// "record_version" (3 by default, or 2), "min_in_sync_replicas" (2 by default, as on real brokers),
    /// "request_timeout_ms", "transaction_timeout_ms", or the name of any `_ms` field of `cursus_embedded_options_t`.
    /// Setting "cooperative_groups" to 1 enables cooperative groups, which Wire v1 lacks. With
    /// "strict_cooperative_groups" at 1, adding partitions disables such a group, as on older brokers.
    pub name: Text<'a>,
    /// The option's value.
    pub value: u64,
}

/// Start a cluster like `cursus_embedded_new`, with `count` named options that are applied after `options`.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_new_with<'a>(
    options: Option<&cursus_embedded_options_t<'_>>,
    named: Array<'a, cursus_embedded_option_t<'_>>,
    count: Count<'a>,
    cluster: Out<'_, Option<Box<cursus_embedded_t>>>,
) -> Option<Box<cursus_embedded_error_t>> {
    ffi_result(async {
        let cluster = cluster.cleared("cluster")?;
        let mut options = match options {
            Some(options) => options.options()?,
            None => Options::default(),
        };
        for option in named.required(count, "named")? {
            set_option(&mut options, option.name.required("name")?, option.value)?;
        }

        let started = TestCluster::start(options).await?;
        let brokers = text(&started.cluster()?.brokers().join(","));
        cluster.put(Some(Box::new(cursus_embedded_t { cluster: started, brokers })));
        Ok(())
    })
}

/// Return the broker addresses for `cursus_settings_set_brokers`, such as "127.0.0.1:41001,127.0.0.1:41002". Valid
/// until the cluster is freed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_brokers(cluster: Option<&cursus_embedded_t>) -> Text<'_> {
    cluster.map_or(Text::NULL, |cluster| Text::new(&cluster.brokers))
}

/// Stop all brokers and free the cluster. NULL is allowed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_free(cluster: Option<Box<cursus_embedded_t>>) {
    let Some(cluster) = cluster else { return };
    drop(ffi_result(async {
        cluster.cluster.cluster()?.stop().await;
        Ok(())
    }));
}

/// Append records and store the new end offset in `end`, which may be NULL.
///
/// If `partition` is `CURSUS_EMBEDDED_ALL`, records with a key are partitioned by its hash and the others round-robin,
/// and `end` is left unchanged.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_produce<'a>(
    cluster: Option<&cursus_embedded_t>,
    topic: Text<'_>,
    partition: u32,
    records: Array<'a, cursus_embedded_record_t<'_, '_>>,
    count: Count<'a>,
    end: Out<'_, u64>,
) -> Option<Box<cursus_embedded_error_t>> {
    ffi_result(async {
        let records = records.required(count, "records")?.iter().map(|record| -> Result<NewRecord> {
            let key = record.key.required(record.key_length, "key")?;
            let value = record.value.required(record.value_length, "value")?;
            Ok((key.to_vec(), value.to_vec()).into())
        });
        let topic = topic.required("topic")?;
        let records = records.collect::<Result<Vec<_>>>()?;
        let test = &cluster.required("cluster")?.cluster;

        if partition == CURSUS_EMBEDDED_ALL {
            test.produce(topic, records, None)?;
        } else {
            let end_offset = test.cluster()?.produce(topic, partition, records)?;
            end.put_some(Some(end_offset));
        }
        Ok(())
    })
}

/// Get a group's committed offset for a partition, or 0 if there is none.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_committed(
    cluster: Option<&cursus_embedded_t>,
    group: Text<'_>,
    topic: Text<'_>,
    partition: u32,
    offset: Out<'_, u64>,
) -> Option<Box<cursus_embedded_error_t>> {
    ffi_result(async {
        let offset = offset.required("offset")?;
        let committed = call(cluster, "committed", arguments![group, topic]).await?;
        offset.put(committed[partition.to_string()].as_u64().unwrap_or_default());
        Ok(())
    })
}

/// Run any control command. The command "commands" lists them. `arguments` is a JSON object or NULL. The JSON result
/// is stored in `answer`, which may be NULL. Free the result with `cursus_embedded_text_free`.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_call(
    cluster: Option<&cursus_embedded_t>,
    command: Text<'_>,
    arguments: Text<'_>,
    answer: Out<'_, Option<Box<cursus_embedded_text_t>>>,
) -> Option<Box<cursus_embedded_error_t>> {
    ffi_result(async {
        let arguments = match arguments.optional("arguments")? {
            Some(json) => serde_json::from_str(json).map_err(|problem| {
                Error::new(ErrorKind::InvalidArgument, format!("arguments is not a JSON object: {problem}"))
            })?,
            None => Map::new(),
        };
        let test = &cluster.required("cluster")?.cluster;

        let result = test.call(command.required("command")?, arguments).await?;
        let json = Box::new(cursus_embedded_text_t(text(&result.to_string())));
        answer.put_some(Some(Some(json)));
        Ok(())
    })
}

/// A string that the caller must free.
pub struct cursus_embedded_text_t(CString);

/// Return the string's contents. Valid until it is freed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_text(text: Option<&cursus_embedded_text_t>) -> Text<'_> {
    text.map_or(Text::NULL, |text| Text::new(&text.0))
}

/// Free a string. NULL is allowed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_text_free(text: Option<Box<cursus_embedded_text_t>>) {
    drop(text);
}

/// An argument of a command.
pub(crate) enum Argument<'a> {
    Text(Text<'a>),
    Number(u64),
}

impl<'a> From<Text<'a>> for Argument<'a> {
    fn from(text: Text<'a>) -> Self {
        Self::Text(text)
    }
}

impl From<u64> for Argument<'_> {
    fn from(number: u64) -> Self {
        Self::Number(number)
    }
}

impl From<u32> for Argument<'_> {
    fn from(number: u32) -> Self {
        Self::Number(number.into())
    }
}

/// Returns true if omitting this argument selects all brokers.
fn defaults_to_all_brokers(command: &str, name: &str) -> bool {
    let arguments = TABLE.iter().filter(|row| row.name == command).flat_map(|row| row.arguments);
    arguments.filter(|argument| argument.name == name).any(|argument| argument.otherwise == "all brokers")
}

async fn call<const N: usize>(
    cluster: Option<&cursus_embedded_t>,
    command: &str,
    argument: [(&str, Argument<'_>); N],
) -> Result<Value, ClusterError> {
    let mut arguments = Map::new();
    for (name, argument) in argument {
        let value = match argument {
            Argument::Text(text) => text.optional(name)?.map(Value::from),
            Argument::Number(number) => {
                let means_all = number == u64::from(CURSUS_EMBEDDED_ALL) && defaults_to_all_brokers(command, name);
                if means_all { None } else { Some(number.into()) }
            }
        };
        if let Some(value) = value {
            arguments.insert(name.to_owned(), value);
        }
    }
    cluster.required("cluster")?.cluster.call(command, arguments).await
}

/// Runs a command that has no result.
pub(crate) fn execute<const N: usize>(
    cluster: Option<&cursus_embedded_t>,
    command: &str,
    argument: [(&str, Argument<'_>); N],
) -> Option<Box<cursus_embedded_error_t>> {
    ffi_result(async { call(cluster, command, argument).await.map(drop) })
}

/// Runs a command and writes its result to the output parameter.
pub(crate) fn query<const N: usize, T: FromJson>(
    cluster: Option<&cursus_embedded_t>,
    command: &str,
    argument: [(&str, Argument<'_>); N],
    out: Out<'_, T>,
) -> Option<Box<cursus_embedded_error_t>> {
    ffi_result(async {
        let place = out.required("answer")?;
        let answer = call(cluster, command, argument).await?;
        let unexpected = || Error::new(ErrorKind::Internal, format!("unexpected result of {command}: {answer}"));
        place.put(T::from_json(&answer).ok_or_else(unexpected)?);
        Ok(())
    })
}

/// Converts a command's JSON result to a C type.
pub(crate) trait FromJson: Send + Sized {
    fn from_json(answer: &Value) -> Option<Self>;
}

impl FromJson for bool {
    fn from_json(answer: &Value) -> Option<Self> {
        answer.as_bool()
    }
}

impl FromJson for u64 {
    fn from_json(answer: &Value) -> Option<Self> {
        answer.as_u64()
    }
}

impl FromJson for u32 {
    fn from_json(answer: &Value) -> Option<Self> {
        answer.as_u64().and_then(|number| number.try_into().ok())
    }
}
