//! `cursus_embedded_t`: what the table of commands can't have. The functions that are generated from it are in `commands`.

use std::ffi::CString;

use cursus_bindings_common::testing::{Failed, TestCluster, set_option};
use cursus_c_pointers::{Given as _, Out, Several, Text, text};
use cursus_consumer::{Error, ErrorKind, Result};
use cursus_embedded::control_port::TABLE;
use cursus_embedded::{ClusterConfig, NewRecord, Options, SubscriptionGroups};
use serde_json::{Map, Value};

use crate::errors::{answer, cursus_embedded_error_t};

/// The arguments of a command by their names.
macro_rules! given {
    ($($name:ident),*) => {
        [$((stringify!($name), $name.into())),*]
    };
}
pub(crate) use given;

/// Where a broker is asked for and all are meant.
pub const CURSUS_EMBEDDED_ALL: u32 = u32::MAX;

/// A cluster in this process: brokers on loopback sockets that speak the real protocol, with topics, partition leaders and a coordinator for
/// each group. It keeps everything in memory.
///
/// Its functions may be called from any thread, but for `cursus_embedded_free`. Some wait until what they do is done.
pub struct cursus_embedded_t {
    cluster: TestCluster,
    brokers: CString,
}

/// How a cluster is set up. What is 0 or NULL has its default, so that `{0}` is right for most tests.
#[repr(C)]
pub struct cursus_embedded_options_t<'a> {
    /// How many brokers: 1 is a standalone broker, which answers a few commands differently. 3.
    pub brokers: u32,
    /// The port of broker 0; broker n listens on the one n further. Free ones.
    pub port: u16,
    /// How long a member may be silent before it expires. 10,000.
    pub session_timeout_ms: u64,
    /// How often the coordinators look for members to expire. 5,000.
    pub expiry_check_ms: u64,
    /// Whether the brokers are as slow as real ones: in replacing leaders, in coming back, and in telling each other. `false`. The six
    /// times below then have the value in brackets where they are 0.
    pub realistic: bool,
    /// How long nobody replaces a leader that went down. 500 (5,000).
    pub leader_election_ms: u64,
    /// How long after its OK a commit may stay unseen. 0 (100).
    pub coordinator_commit_lag_ms: u64,
    /// How long a group's coordinator doesn't know of who joins or leaves. 0 (85).
    pub rebalance_lag_ms: u64,
    /// How long most brokers don't know a new topic. 0 (100).
    pub metadata_lag_ms: u64,
    /// How far behind a partition's leader other brokers may be with its end. 0 (100).
    pub follower_lag_ms: u64,
    /// How long a broker that was restarted denies what there is. 0 (3,000).
    pub recovery_ms: u64,
    /// After how long without a request a connection is closed. 60,000.
    pub idle_timeout_ms: u64,
    /// Whether the brokers have subscription groups, which today's real ones don't. `false`.
    pub subscription_groups: bool,
    /// The host that brokers name to clients. As real brokers do.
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
pub struct cursus_embedded_record_t<'a> {
    /// The key; NULL for none.
    pub key: Several<'a, u8>,
    /// How many bytes the key has.
    pub key_length: usize,
    /// The value; NULL for an empty one.
    pub value: Several<'a, u8>,
    /// How many bytes the value has.
    pub value_length: usize,
}

/// Start a cluster. `options` may be NULL. It is yours to free.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_new(
    options: Option<&cursus_embedded_options_t<'_>>,
    cluster: Out<'_, Option<Box<cursus_embedded_t>>>,
) -> Option<Box<cursus_embedded_error_t>> {
    cursus_embedded_new_with(options, Several::null(), 0, cluster)
}

/// A numeric option of a cluster, by name.
#[repr(C)]
pub struct cursus_embedded_option_t<'a> {
    /// "wire_version" (1 by default; 2 for current brokers), "record_version" (3 by default, or 2), "request_timeout_ms",
    /// "transaction_timeout_ms", or a duration of `cursus_embedded_options_t`.
    pub name: Text<'a>,
    /// The value.
    pub value: u64,
}

/// Start a cluster like `cursus_embedded_new`, with `count` named options that are applied after `options`.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_new_with(
    options: Option<&cursus_embedded_options_t<'_>>,
    named: Several<'_, cursus_embedded_option_t<'_>>,
    count: usize,
    cluster: Out<'_, Option<Box<cursus_embedded_t>>>,
) -> Option<Box<cursus_embedded_error_t>> {
    answer(async {
        let cluster = cluster.emptied("cluster")?;
        let options = options.map_or_else(|| Ok(Options::default()), cursus_embedded_options_t::options)?;
        let mut options = ClusterConfig::from(options);
        for option in named.given(count, "named")? {
            set_option(&mut options, option.name.given("name")?, option.value)?;
        }
        let started = TestCluster::start(options).await?;
        let brokers = text(&started.cluster()?.brokers().join(","));
        cluster.put(Some(Box::new(cursus_embedded_t { cluster: started, brokers })));
        Ok(())
    })
}

/// Where the brokers listen, for `cursus_settings_set_brokers`: "127.0.0.1:41001,127.0.0.1:41002". Valid until the cluster is freed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_brokers(cluster: Option<&cursus_embedded_t>) -> Text<'_> {
    cluster.map_or(Text::NULL, |cluster| Text::of(&cluster.brokers))
}

/// End all brokers, and free the cluster. NULL is allowed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_free(cluster: Option<Box<cursus_embedded_t>>) {
    let Some(cluster) = cluster else { return };
    drop(answer(async {
        cluster.cluster.cluster()?.stop().await;
        Ok(())
    }));
}

/// Write records, and put the offset behind the last one into `end`, which may be NULL.
///
/// `partition` may be `CURSUS_EMBEDDED_ALL`: records with a key go where their key always goes, those without one are dealt out in turn, and
/// `end` stays as it is.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_produce(
    cluster: Option<&cursus_embedded_t>,
    topic: Text<'_>,
    partition: u32,
    records: Several<'_, cursus_embedded_record_t<'_>>,
    count: usize,
    end: Out<'_, u64>,
) -> Option<Box<cursus_embedded_error_t>> {
    answer(async {
        let records = records.given(count, "records")?.iter().map(|record| -> Result<NewRecord> {
            let (key, value) =
                (record.key.given(record.key_length, "key")?, record.value.given(record.value_length, "value")?);
            Ok((key.to_vec(), value.to_vec()).into())
        });
        let (topic, records) = (topic.given("topic")?, records.collect::<Result<Vec<_>>>()?);
        let test = &cluster.given("cluster")?.cluster;
        if partition == CURSUS_EMBEDDED_ALL {
            test.produce(topic, records, None)?;
        } else {
            end.put_some(Some(test.cluster()?.produce(topic, partition, records)?));
        }
        Ok(())
    })
}

/// What a group has committed of a partition: the next offset to read; 0 where nothing is.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_committed(
    cluster: Option<&cursus_embedded_t>,
    group: Text<'_>,
    topic: Text<'_>,
    partition: u32,
    offset: Out<'_, u64>,
) -> Option<Box<cursus_embedded_error_t>> {
    answer(async {
        let offset = offset.given("offset")?;
        let committed = call(cluster, "committed", given![group, topic]).await?;
        offset.put(committed[partition.to_string()].as_u64().unwrap_or_default());
        Ok(())
    })
}

/// Carry out any command of the cluster's control port, which docs/embedded.md lists: its name, and its arguments as a JSON object or NULL. The
/// answer is JSON too, and yours to free by `cursus_embedded_text_free`; `answer` may be NULL.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_call(
    cluster: Option<&cursus_embedded_t>,
    command: Text<'_>,
    arguments: Text<'_>,
    answer: Out<'_, Option<Box<cursus_embedded_text_t>>>,
) -> Option<Box<cursus_embedded_error_t>> {
    crate::errors::answer(async {
        let given = arguments.optional("arguments")?.map_or(Ok(Map::new()), serde_json::from_str);
        let given = given.map_err(|problem| {
            Error::new(ErrorKind::InvalidArgument, format!("arguments is not a JSON object: {problem}"))
        })?;
        let said = cluster.given("cluster")?.cluster.call(command.given("command")?, given).await?;
        answer.put_some(Some(Some(Box::new(cursus_embedded_text_t(text(&said.to_string()))))));
        Ok(())
    })
}

/// A text that is yours to free.
pub struct cursus_embedded_text_t(CString);

/// The text itself. Valid until it is freed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_text(text: Option<&cursus_embedded_text_t>) -> Text<'_> {
    text.map_or(Text::NULL, |text| Text::of(&text.0))
}

/// Free a text. NULL is allowed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_text_free(text: Option<Box<cursus_embedded_text_t>>) {
    drop(text);
}

/// An argument of a command.
pub(crate) enum Given<'a> {
    Text(Text<'a>),
    Number(u64),
}

impl<'a> From<Text<'a>> for Given<'a> {
    fn from(text: Text<'a>) -> Self {
        Self::Text(text)
    }
}

impl From<u64> for Given<'_> {
    fn from(number: u64) -> Self {
        Self::Number(number)
    }
}

impl From<u32> for Given<'_> {
    fn from(number: u32) -> Self {
        Self::Number(number.into())
    }
}

/// Whether a command takes all brokers for one.
fn takes_all(command: &str, name: &str) -> bool {
    let arguments = TABLE.iter().filter(|row| row.name == command).flat_map(|row| row.arguments);
    arguments.filter(|argument| argument.name == name).any(|argument| argument.otherwise == "all brokers")
}

async fn call<const N: usize>(
    cluster: Option<&cursus_embedded_t>,
    command: &str,
    given: [(&str, Given<'_>); N],
) -> Result<Value, Failed> {
    let mut arguments = Map::new();
    for (name, given) in given {
        let value = match given {
            Given::Text(text) => text.optional(name)?.map(Value::from),
            Given::Number(number) if number == u64::from(CURSUS_EMBEDDED_ALL) && takes_all(command, name) => None,
            Given::Number(number) => Some(number.into()),
        };
        arguments.extend(value.map(|value| (name.to_owned(), value)));
    }
    cluster.given("cluster")?.cluster.call(command, arguments).await
}

/// Carries out a command without an answer.
pub(crate) fn tell<const N: usize>(
    cluster: Option<&cursus_embedded_t>,
    command: &str,
    given: [(&str, Given<'_>); N],
) -> Option<Box<cursus_embedded_error_t>> {
    answer(async { call(cluster, command, given).await.map(drop) })
}

/// Carries out a command, and gives its answer.
pub(crate) fn ask<const N: usize, T: FromAnswer>(
    cluster: Option<&cursus_embedded_t>,
    command: &str,
    given: [(&str, Given<'_>); N],
    answered: Out<'_, T>,
) -> Option<Box<cursus_embedded_error_t>> {
    answer(async {
        let place = answered.given("answer")?;
        let answer = call(cluster, command, given).await?;
        let wrong = || Error::new(ErrorKind::Internal, format!("{command} has answered {answer}"));
        place.put(T::from_answer(&answer).ok_or_else(wrong)?);
        Ok(())
    })
}

/// What a command can answer.
pub(crate) trait FromAnswer: Send + Sized {
    fn from_answer(answer: &Value) -> Option<Self>;
}

impl FromAnswer for bool {
    fn from_answer(answer: &Value) -> Option<Self> {
        answer.as_bool()
    }
}

impl FromAnswer for u64 {
    fn from_answer(answer: &Value) -> Option<Self> {
        answer.as_u64()
    }
}

impl FromAnswer for u32 {
    fn from_answer(answer: &Value) -> Option<Self> {
        answer.as_u64().and_then(|number| number.try_into().ok())
    }
}
