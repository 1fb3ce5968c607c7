//! The settings table. The [`Settings`] struct, its validation, the bindings' options and the reference page are
//! generated from it.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use cursus_wire::command::Isolation;
use cursus_wire::compression::Compression;
use cursus_wire::name::Secret;
use cursus_wire::{Group, Member, Principal, Text, Topic};

use crate::address::Address;
use crate::error::{Error, ErrorKind, Result};

mod address_map;
mod builder;
mod files;
mod normalize;
mod run_option;
pub(crate) mod run_options;
mod slips;
mod spelling;
mod tls;
#[doc(hidden)]
pub mod toml_file;
mod value;
mod variables;
mod verifier;

pub(crate) use address_map::AddressMap;
pub use builder::SettingsBuilder;
pub(crate) use files::{incomplete_credentials, read_token};
pub use run_option::{OptionKind, OptionValue, RunOption};
pub use run_options::RUN_OPTIONS;
pub use spelling::Spelling;
pub(crate) use tls::{TlsFiles, TlsLoader, server_name};
pub use value::Value;
pub(crate) use value::cut;
use value::{Brokers, Context, Features, Field, FilePath, GroupTemplate, Topics};
#[doc(hidden)]
pub use variables::environment_variables;

/// The type of a setting's value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Kind {
    /// Text.
    Text,
    /// One of a fixed set of strings.
    Choice(&'static [&'static str]),
    /// A list of strings, or one comma-separated string.
    List,
    /// An integer in an inclusive range.
    Integer {
        /// The smallest value allowed.
        min: u64,
        /// The largest value allowed.
        max: u64,
    },
    /// `true` or `false`.
    Boolean,
    /// The path of a file.
    Path,
    /// A number that may have a fraction.
    Number,
}

/// The definition of one setting.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct Setting {
    /// The name, including any unit (`_ms`, `_bytes`).
    pub name: &'static str,
    /// The type of the value.
    pub kind: Kind,
    /// The default as text. `None` means that the setting is required, and an empty string that it is unset by default.
    pub default: Option<&'static str>,
    /// Whether the value must be redacted in all output.
    pub secret: bool,
    /// The description.
    pub doc: &'static str,
}

/// Defines a setter. `Value` converts from only one integer type, so that the compiler can infer the type of a literal.
macro_rules! setter {
    ($(#[$doc:meta])+ $name:ident) => {
        $(#[$doc])+ #[must_use] pub fn $name(self, value: impl Into<Value>) -> Self {
            self.with(stringify!($name), value.into())
        }
    };
    ($(#[$doc:meta])+ $name:ident $integer:ident) => {
        $(#[$doc])+ #[must_use] pub fn $name(self, value: $integer) -> Self {
            self.with(stringify!($name), Value::Integer(value as i128))
        }
    };
}

macro_rules! settings {
    ($($(#[doc = $doc:literal])+ $name:ident $(($argument:ident))?: $type:ty => $given:ty = $kind:expr, $default:expr;)*) => {
        /// All settings, in the order in which they were added.
        pub const SETTINGS: &[Setting] = &[$(Setting {
            name: stringify!($name),
            kind: $kind,
            default: $default,
            secret: <$type as Field>::SECRET,
            doc: concat!($($doc, "\n"),+),
        },)*];

        /// A consumer's validated settings. Create them with [`Settings::builder`].
        #[derive(Debug, Clone, PartialEq)]
        pub struct Settings {
            spelling: Spelling,
            is_missing_timeout_explicit: bool,
            /// The run options that were given as settings, by the option's name.
            run_options: BTreeMap<&'static str, OptionValue>,
            $($name: $type,)*
        }

        impl Settings {
            $($(#[doc = $doc])+ pub fn $name(&self) -> $given {
                self.$name.given()
            })*
        }

        /// One setter per setting. [`build`](SettingsBuilder::build) reports the first invalid value.
        ///
        /// A setting that ends in `_ms` takes a [`Duration`] or a number, and a file takes a `Path` or text.
        impl SettingsBuilder {
            $(setter!($(#[doc = $doc])+ $name $($argument)?);)*

            fn with(mut self, name: &str, value: Value) -> Self {
                let set = self.given.set(Context { row: row(name), spelling: Spelling::Snake }, value);
                self.wrong = self.wrong.or(set.err());
                self
            }
        }

        #[derive(Debug, Clone, Default)]
        struct Values {
            run_options: BTreeMap<&'static str, OptionValue>,
            $($name: Option<$type>,)*
        }

        impl Values {
            fn set(&mut self, context: Context, value: Value) -> Result<()> {
                let value = Some(context.row.normalize(value)).filter(|value| *value != Value::Unset);
                match context.row.name {
                    $(stringify!($name) => self.$name = value.map(|value| <$type as Field>::from_value(context, value)).transpose()?,)*
                    other => unreachable!("setting {other} has no field"),
                }
                Ok(())
            }

            fn has(&self, name: &str) -> bool {
                match name {
                    $(stringify!($name) => self.$name.is_some(),)*
                    _ => false,
                }
            }

            /// Fills in the defaults.
            fn complete(self, spelling: Spelling) -> Result<Settings> {
                let is_missing_timeout_explicit = self.has("topic_missing_timeout_ms");
                $(let $name = match self.$name {
                    Some(given) => given,
                    None => <$type as Field>::from_default(Context { row: row(stringify!($name)), spelling })?,
                };)*
                Ok(Settings { spelling, is_missing_timeout_explicit, run_options: self.run_options, $($name,)* })
            }
        }
    };
}

fn row(name: &str) -> Setting {
    *SETTINGS.iter().find(|row| row.name == name).expect("every field has its row")
}

settings! {
    /// The bootstrap brokers, as one or more `host:port` addresses. The consumer discovers the rest of the
    /// cluster.
    brokers: Brokers => &[String] = Kind::List, None;
    /// The topic to read. Required without `group_id`; a group member may set `topics` or call `subscribe` instead.
    topic: Option<Topic> => Option<&Topic> = Kind::Text, Some("");
    /// The consumer group, whose members share the partitions. A classic group reads one topic. Without a group,
    /// the consumer reads the partitions passed to `assign` and cannot commit.
    group_id: Option<Group> => Option<&str> = Kind::Text, Some("");
    /// The name of each topic's group when reading several topics, such as `{group}.{topic}`. The placeholders stand
    /// for `group_id` and the topic. Each group has its own offsets. If it is set, the template is applied even if the
    /// consumer reads only one topic.
    group_template: Option<GroupTemplate> => Option<&str> = Kind::Text, Some("");
    /// The kind of group. `classic`: one topic, and every rebalance revokes all partitions. `cooperative`: one topic,
    /// and only moved partitions are revoked; joining makes the group cooperative permanently. `multi_topic`: a fixed
    /// set of topics; joining registers the group permanently, which can block the deletion of its topics.
    /// `subscription`: topics that can change; only the embedded test cluster supports it. `auto` joins an existing
    /// group of any kind, and never converts or registers one. If the group does not exist, `auto` creates a classic
    /// group. The exception is a consumer that calls `subscribe` before it starts: it creates a subscription group, if
    /// the brokers support those.
    group_protocol: String => &str = Kind::Choice(&["auto", "classic", "subscription", "cooperative", "multi_topic"]), Some("auto");
    /// The prefix of the member id. The consumer appends a random suffix, because the suffix that the broker adds can
    /// be the same for two members.
    consumer_id: Member => &str = Kind::Text, Some("consumer");
    /// The fetch mode. `auto` and `polling` both send fetch requests. `streaming` has the broker push records within
    /// a millisecond, on one connection per partition. It still polls on a backlog, after a stream fails, and for
    /// partitions beyond `max_streams_per_broker`. Deleting or truncating a streamed topic can crash the broker. A
    /// broker also checks a stream only when it opens, so for up to `metadata_refresh_ms` records can still arrive
    /// after a permission was withdrawn, or from a former leader, whose copy of binary records may be damaged.
    mode: String => &str = Kind::Choice(&["auto", "polling", "streaming"]), Some("auto");
    /// Where to start if a partition has no committed offset. `earliest`: the oldest retained record. `latest`: the end
    /// of the log, which a new group commits immediately. `error`: close the consumer with an error, unless the log is
    /// empty. If a position is not in the log, as after retention, `earliest` and `latest` both continue at the oldest
    /// record, and `error` fails unless the committed offset is 0. A partition that the topic gains after its group began
    /// always starts at its oldest record.
    auto_offset_reset: String => &str = Kind::Choice(&["earliest", "latest", "error"]), Some("earliest");
    /// The isolation level. `read_committed` hides open and aborted transactions; `read_uncommitted` returns the
    /// raw log, which in a cluster can have records that are not replicated yet.
    read_isolation: String => &str = Kind::Choice(&["read_committed", "read_uncommitted"]), Some("read_committed");
    /// Another way to set `commit_mode`: true means `auto`, and false means `manual`.
    enable_auto_commit: bool => bool = Kind::Boolean, Some("");
    /// The interval between automatic commits, in milliseconds. For 30 seconds after a rebalance, commits are up
    /// to 50 times as frequent, to limit duplicates if another rebalance follows.
    auto_commit_interval_ms: u64 => u64 = Kind::Integer { min: 10, max: 3_600_000 }, Some("5000");
    /// The interval between heartbeats, in milliseconds. For 30 seconds after a rebalance, heartbeats are up to 6
    /// times as frequent, to detect the next rebalance sooner.
    heartbeat_interval_ms: u64 => u64 = Kind::Integer { min: 10, max: 300_000 }, Some("3000");
    /// The session timeout configured on the brokers, in milliseconds. It must be at least three heartbeat
    /// intervals. The consumer uses it to detect silent connections, and suspends delivery if no heartbeat
    /// is confirmed for this long. It does not change when a broker expires a member.
    expected_session_timeout_ms: u64 => u64 = Kind::Integer { min: 100, max: 3_600_000 }, Some("10000");
    /// The maximum time between polls, in milliseconds, excluding time spent waiting in a poll or a commit.
    /// If it is exceeded, the consumer leaves the group; the next poll raises an error once and rejoins. A record that
    /// waits for its handler or acknowledgement for this long causes a warning, and makes the consumer not ready.
    max_poll_interval_ms: u64 => u64 = Kind::Integer { min: 100, max: 604_800_000 }, Some("300000");
    /// The maximum number of records that one poll returns.
    max_poll_records(usize): u64 => u64 = Kind::Integer { min: 1, max: 1_000_000 }, Some("500");
    /// The maximum number of records per fetch. Fetches of large records shrink automatically. A broker that answers
    /// within a millisecond is asked for at most 1,024, which costs it less CPU time. Current brokers cap the value
    /// at 8,192.
    fetch_batch_size(usize): u64 => u64 = Kind::Integer { min: 1, max: 100_000 }, Some("8192");
    /// The maximum time that a fetch waits for new records (long poll), in milliseconds. It is also the longest interval
    /// between the checks that wake partitions without a long poll. A quiet topic is checked twice as often.
    fetch_wait_ms: u64 => u64 = Kind::Integer { min: 0, max: 30_000 }, Some("500");
    /// The size of the prefetch buffer for all partitions, in bytes. Fetching stops while it is full
    /// (backpressure). One frame may exceed it.
    max_buffered_bytes(usize): u64 => u64 = Kind::Integer { min: 1, max: 1 << 40 }, Some("67108864");
    /// The maximum number of fetch connections per broker. Additional partitions share them.
    /// The number can double while connections are being replaced, and the long polls of busy partitions can add two.
    max_connections_per_broker(usize): u64 => u64 = Kind::Integer { min: 1, max: 256 }, Some("4");
    /// The maximum number of streams per broker, each with its own connection. Additional partitions use fetch
    /// requests. By default, a broker accepts 1,000 connections in total.
    max_streams_per_broker(usize): u64 => u64 = Kind::Integer { min: 1, max: 1000 }, Some("32");
    /// The timeout for opening a connection, in milliseconds.
    connect_timeout_ms: u64 => u64 = Kind::Integer { min: 10, max: 600_000 }, Some("5000");
    /// The timeout for a response, in milliseconds, counted from the last byte received.
    request_timeout_ms: u64 => u64 = Kind::Integer { min: 10, max: 600_000 }, Some("10000");
    /// The delay before the first retry of a request to a broker, in milliseconds. It doubles with each failure, with
    /// jitter.
    retry_backoff_ms: u64 => u64 = Kind::Integer { min: 1, max: 60_000 }, Some("50");
    /// The maximum delay between retries of a request to a broker, in milliseconds.
    retry_backoff_max_ms: u64 => u64 = Kind::Integer { min: 1, max: 600_000 }, Some("2000");
    /// The interval between checks for leader changes, truncated logs and unassigned partitions, in milliseconds.
    metadata_refresh_ms: u64 => u64 = Kind::Integer { min: 100, max: 3_600_000 }, Some("10000");
    /// How long every reachable broker must report a topic as unknown before it counts as missing, in
    /// milliseconds. If unset, that is 5 seconds, or longer while the cluster seems to be restarting.
    topic_missing_timeout_ms: u64 => u64 = Kind::Integer { min: 0, max: 3_600_000 }, Some("5000");
    /// Whether to connect with TLS. The consumer verifies each broker's certificate and host name.
    tls: bool => bool = Kind::Boolean, Some("false");
    /// A PEM file with the CA or self-signed certificates to trust instead of the system's. Each new connection
    /// rereads it, and also the client certificate and key.
    tls_ca_file: Option<FilePath> => Option<&str> = Kind::Path, Some("");
    /// A PEM file with the client certificate for mutual TLS. Requires `tls_key_file`.
    tls_cert_file: Option<FilePath> => Option<&str> = Kind::Path, Some("");
    /// A PEM file with the unencrypted private key of the client certificate.
    tls_key_file: Option<FilePath> => Option<&str> = Kind::Path, Some("");
    /// The host name to verify in the brokers' certificates, if it differs from their address.
    tls_server_name: Option<String> => Option<&str> = Kind::Text, Some("");
    /// The minimum TLS version.
    tls_min_version: String => &str = Kind::Choice(&["1.2", "1.3"]), Some("1.2");
    /// The user name for authentication. Requires `auth_token` or `auth_token_file`.
    principal: Option<Principal> => Option<&str> = Kind::Text, Some("");
    /// The authentication token, sent when a connection opens. `set_auth_token` replaces it for new connections.
    auth_token: Option<Secret> => Option<&Secret> = Kind::Text, Some("");
    /// A file that contains only the authentication token. Each new connection rereads it.
    auth_token_file: Option<FilePath> => Option<&str> = Kind::Path, Some("");
    /// Whether to allow sending the token to remote hosts without `tls`, which exposes it to eavesdroppers.
    send_token_unencrypted: bool => bool = Kind::Boolean, Some("false");
    /// Protocol features that the brokers must support. If one is missing, the consumer closes with an error.
    required_features: Option<Features> => Option<&[String]> = Kind::List, Some("");
    /// The compression of network traffic. It applies to requests and responses, and current brokers accept any choice.
    /// For older brokers, it must equal their `compression_type`.
    compression: String => &str = Kind::Choice(&["none", "gzip", "snappy", "lz4"]), Some("none");
    /// The wire protocol version: `2` for current brokers, `1` for older ones. `auto` detects it with at most one
    /// extra connection, and detects it again if the cluster is replaced.
    wire_version: String => &str = Kind::Choice(&["auto", "1", "2"]), Some("auto");
    /// How you finish a record, so that it is committed. By default, pass each record to `ack` or `commit` before you
    /// ask for more. `ack`: only `ack` does, and you may hold records meanwhile. `manual`: only `commit` does, and the
    /// consumer commits nothing by itself. `auto`: asking for more records finishes the earlier ones, processed or not.
    commit_mode: Option<String> => Option<&str> = Kind::Choice(&["auto", "manual", "ack"]), Some("");
    /// The maximum number of bytes that one poll returns, as encoded by the broker. A larger record is returned
    /// alone.
    max_poll_bytes(usize): u64 => u64 = Kind::Integer { min: 1, max: 1 << 40 }, Some("4194304");
    /// The topics of a `multi_topic` group as a glob with `*` and `?`, instead of a subscription. The broker expands it
    /// once, when the group is registered, so topics created later are not read.
    topic_glob: Option<Text> => Option<&str> = Kind::Text, Some("");
    /// Fail instead of creating a group that does not exist, so that a mistyped name cannot replay a topic. The group
    /// counts as missing after `topic_missing_timeout_ms`. Without this setting, the name `-` is refused, and so is one
    /// with an unexpanded variable, such as `billing-$(STAGE)`.
    require_existing_group: bool => bool = Kind::Boolean, Some("false");
    /// How long the application may take to finish and commit revoked or unsubscribed partitions, in milliseconds. After
    /// that they are released anyway, because other members wait for them.
    revocation_timeout_ms: u64 => u64 = Kind::Integer { min: 1, max: 3_600_000 }, Some("10000");
    /// Where to connect if a broker's advertised address is unreachable, as through a tunnel or a mapped port. Each
    /// entry is `advertised=reachable`, such as `broker-1:9000=localhost:19001`, and applies to `brokers` too. TLS
    /// verifies the advertised host. A standalone broker needs no entry.
    address_map: Option<AddressMap> => Option<&[String]> = Kind::List, Some("");
    /// Whether to stop after the records that existed when the consumer started. Once those are processed, the consumer
    /// commits and closes as after `stop`, so loops and runs end. Later records are not delivered.
    stop_at_end: bool => bool = Kind::Boolean, Some("false");
    /// The topics to read, instead of `topic`. It acts as a call of `subscribe` before the start, and requires
    /// `group_id`. Several topics also need a `group_template` or a multi-topic group.
    topics: Option<Topics> => Option<&[String]> = Kind::List, Some("");
}

/// The group protocol that the settings select.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum GroupKind {
    /// The brokers decide whether the group reads one topic or several.
    Auto,
    Classic,
    Subscription,
    Cooperative,
    MultiTopic,
}

/// How records become committed: `commit_mode` and `enable_auto_commit` combined.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CommitMode {
    /// A group member has set neither.
    Default,
    Auto,
    Manual,
    Ack,
}

/// The `auto_offset_reset` policy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reset {
    Earliest,
    Latest,
    Error,
}

impl Settings {
    /// Whether the application has set `topic_missing_timeout_ms`, which then applies during a restart too.
    pub(crate) fn is_missing_timeout_explicit(&self) -> bool {
        self.is_missing_timeout_explicit
    }

    /// Returns an empty builder.
    ///
    /// # Examples
    ///
    /// ```
    /// let builder = cursus_consumer::Settings::builder().brokers("127.0.0.1:9000").topic("orders");
    /// assert_eq!(builder.group_id("billing").build()?.max_poll_records(), 500);
    /// # Ok::<(), cursus_consumer::Error>(())
    /// ```
    pub fn builder() -> SettingsBuilder {
        SettingsBuilder::default()
    }

    /// Builds settings from name-value pairs.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::InvalidSetting`] for a duplicate name, and the errors of [`SettingsBuilder`].
    pub fn from_values<N: AsRef<str>>(values: impl IntoIterator<Item = (N, Value)>) -> Result<Self> {
        let mut builder = Self::builder();
        let mut names = BTreeSet::new();
        for (name, value) in values {
            let name = name.as_ref();
            builder.set(name, value)?;
            if !names.insert(name.to_owned()) {
                return Err(Error::new(ErrorKind::InvalidSetting, format!("{name} is given twice")));
            }
        }
        builder.build()
    }

    /// Returns the names of the [run options](crate::RunOptions) among these settings, in the
    /// application's naming convention.
    pub fn run_option_names(&self) -> Vec<Cow<'static, str>> {
        let given = RUN_OPTIONS.iter().filter(|row| self.run_option(row).is_some());
        given.map(|row| self.spelled(row.setting_name)).collect()
    }

    /// Returns the value that these settings have for a run option.
    pub(crate) fn run_option(&self, row: &RunOption) -> Option<&OptionValue> {
        self.run_options.get(row.name)
    }

    /// Checks the rules that involve several settings.
    fn check(&self) -> Result<()> {
        let contradiction = |message: String| Err(Error::new(ErrorKind::InvalidSetting, message));
        let shown = |name: &'static str, value: u64| format!("{}={value}", self.spelled(name));
        if self.heartbeat_interval_ms.saturating_mul(3) > self.expected_session_timeout_ms {
            return contradiction(format!(
                "{} is more than a third of {}: one lost heartbeat could end the membership",
                shown("heartbeat_interval_ms", self.heartbeat_interval_ms),
                shown("expected_session_timeout_ms", self.expected_session_timeout_ms)
            ));
        }
        if let Some(mode) = self.commit_mode()
            && (mode == "auto") != self.enable_auto_commit
        {
            let name = self.spelled("commit_mode");
            let auto = self.spelled("enable_auto_commit");
            let is_auto = self.enable_auto_commit;
            return contradiction(format!("{name}={mode} contradicts {auto}={is_auto}: leave out {auto}"));
        }

        if self.group_template.is_some() && self.group_id.is_none() {
            let template = self.spelled("group_template");
            let group = self.spelled("group_id");
            return contradiction(format!("{template} is given without {group}: set both"));
        }
        self.check_group_protocol().or_else(contradiction)?;
        self.check_topics().or_else(contradiction)?;
        if self.topic.is_none() && self.group_id.is_none() {
            let topic = self.spelled("topic");
            let group = self.spelled("group_id");
            return contradiction(format!("{topic} is missing: set it, or set {group} and subscribe later"));
        }
        if let Some(topic) = &self.topic
            && let Err(error) = self.group_of(topic)
        {
            return contradiction(error.to_string());
        }

        if self.fetch_wait_ms >= self.request_timeout_ms {
            return contradiction(format!(
                "{} is not below {}: an idle fetch would time out",
                shown("fetch_wait_ms", self.fetch_wait_ms),
                shown("request_timeout_ms", self.request_timeout_ms)
            ));
        }
        if self.retry_backoff_ms > self.retry_backoff_max_ms {
            return contradiction(format!(
                "{} is more than {}: the first retry delay cannot exceed the maximum",
                shown("retry_backoff_ms", self.retry_backoff_ms),
                shown("retry_backoff_max_ms", self.retry_backoff_max_ms)
            ));
        }
        self.check_access()
    }

    /// Checks the TLS and authentication settings, including the files that they name.
    fn check_access(&self) -> Result<()> {
        let contradiction = |message: String| Err(Error::new(ErrorKind::InvalidSetting, message));
        let given = [
            ("tls_ca_file", self.tls_ca_file.is_some()),
            ("tls_cert_file", self.tls_cert_file.is_some()),
            ("tls_key_file", self.tls_key_file.is_some()),
            ("tls_server_name", self.tls_server_name.is_some()),
        ];
        if !self.tls
            && let Some((name, _)) = given.into_iter().find(|(_, given)| *given)
        {
            let name = self.spelled(name);
            let tls = self.spelled("tls");
            return contradiction(format!("{name} is given without {tls}=true: connections would not be encrypted"));
        }
        if self.tls_cert_file.is_some() != self.tls_key_file.is_some() {
            let cert = self.spelled("tls_cert_file");
            let key = self.spelled("tls_key_file");
            return contradiction(format!("set both {cert} and {key}, or neither"));
        }

        let tokens = usize::from(self.auth_token.is_some()) + usize::from(self.auth_token_file.is_some());
        if tokens != usize::from(self.principal.is_some()) {
            return Err(incomplete_credentials(self));
        }

        let is_exposed = self.principal.is_some() && !self.tls && !self.send_token_unencrypted;
        let map = self.mapped_addresses();
        let mut targets = self.brokers.addresses.iter().map(|broker| map.get(broker).unwrap_or(broker));
        if is_exposed && let Some(broker) = targets.find(|broker| !broker.is_loopback_name()) {
            return Err(self.exposed_token(ErrorKind::InvalidSetting, broker));
        }

        if self.tls {
            TlsLoader { settings: self }.check()?;
        }
        if let Some(path) = self.auth_token_file() {
            read_token(self, path)?;
        }
        Ok(())
    }

    /// Returns the error for a token that would be sent to a remote broker in plain text.
    pub(crate) fn exposed_token(&self, kind: ErrorKind, broker: &impl fmt::Display) -> Error {
        let tls = self.spelled("tls");
        let anyway = self.spelled("send_token_unencrypted");
        let message = format!(
            "the token isn't sent to {broker} without encryption: set {tls}, or {anyway} if the network is trusted"
        );
        Error::new(kind, message)
    }

    /// Returns `principal` as the validated type that requests use.
    pub(crate) fn login(&self) -> Option<&Principal> {
        self.principal.as_ref()
    }

    /// Returns `required_features` as the validated type that requests use.
    pub(crate) fn required(&self) -> &[Text] {
        self.required_features.as_ref().map_or(&[], Features::names)
    }

    /// Returns `compression` as the enum that the codecs use.
    pub(crate) fn compressed_as(&self) -> Compression {
        Compression::from_name(&self.compression).unwrap_or_default()
    }

    /// The naming convention of the application's language.
    pub(crate) fn spelling(&self) -> Spelling {
        self.spelling
    }

    /// Returns the group that reads `topic`, if the consumer has a group. Fails if `group_template` expands to an
    /// invalid name.
    pub(crate) fn group_of(&self, topic: &Topic) -> Result<Option<Group>> {
        let Some(group) = &self.group_id else { return Ok(None) };
        let Some(template) = &self.group_template else { return Ok(Some(group.clone())) };
        template.group(group, topic).map(Some).map_err(|problem| {
            let name = self.spelled("group_template");
            let message = format!("cannot read topic {topic}: {name} gives an invalid group name: {problem}");
            Error::new(ErrorKind::InvalidArgument, message)
        })
    }

    /// Returns `group_id` as the validated type that requests use.
    pub(crate) fn group(&self) -> Option<&Group> {
        self.group_id.as_ref()
    }

    /// Whether the consumer switches to the cooperative protocol if a group turns out to use it. This also holds for
    /// the groups of a template.
    pub(crate) fn detects_cooperative_group(&self) -> bool {
        self.group_protocol == "auto" && self.group_id.is_some()
    }

    /// Whether the consumer switches to a protocol for several topics if the group turns out to use one. The groups of
    /// a template read one topic each, so this does not hold for them.
    pub(crate) fn detects_multi_topic_group(&self) -> bool {
        self.protocol() == GroupKind::Auto
    }

    /// Returns the group protocol to start with. `auto` gives `Classic` if there is no group, or a group template. The
    /// groups of that template can still [turn out to be cooperative](Self::detects_cooperative_group).
    pub(crate) fn protocol(&self) -> GroupKind {
        match self.group_protocol.as_str() {
            "subscription" => GroupKind::Subscription,
            "cooperative" => GroupKind::Cooperative,
            "multi_topic" => GroupKind::MultiTopic,
            "auto" if self.group_id.is_some() && self.group_template.is_none() => GroupKind::Auto,
            _ => GroupKind::Classic,
        }
    }

    /// Formats a setting's name in the application's naming convention, for messages.
    pub(crate) fn spelled(&self, name: &'static str) -> Cow<'static, str> {
        self.spelling.spell(name)
    }

    /// Returns `read_isolation` as the enum that requests use.
    pub(crate) fn isolation(&self) -> Isolation {
        if self.read_isolation == "read_uncommitted" { Isolation::ReadUncommitted } else { Isolation::ReadCommitted }
    }

    pub(crate) fn effective_commit_mode(&self) -> CommitMode {
        match self.commit_mode() {
            Some("ack") => CommitMode::Ack,
            Some("manual") => CommitMode::Manual,
            None if self.group_id.is_some() => CommitMode::Default,
            // A consumer without a group commits nothing, so it need not finish its records.
            _ => CommitMode::Auto,
        }
    }

    pub(crate) fn reset(&self) -> Reset {
        match self.auto_offset_reset.as_str() {
            "latest" => Reset::Latest,
            "error" => Reset::Error,
            _ => Reset::Earliest,
        }
    }

    pub(crate) fn is_streaming(&self) -> bool {
        self.mode == "streaming"
    }

    fn check_group_protocol(&self) -> Result<(), String> {
        let name = self.spelled("group_protocol");
        let template = self.spelled("group_template");
        let group = self.spelled("group_id");
        let require = self.spelled("require_existing_group");
        let protocol = format!("{name}={}", self.group_protocol);
        let kind = self.protocol();

        let has_one_group = matches!(kind, GroupKind::Subscription | GroupKind::MultiTopic);
        if has_one_group && self.group_template.is_some() {
            return Err(format!(
                "{protocol} has one group for all topics, and {template} one for each: unset one of them"
            ));
        }
        if kind != GroupKind::Classic && self.group_id.is_none() {
            return Err(format!("{protocol} is given without {group}: set {group}"));
        }

        if self.require_existing_group && self.group_id.is_none() {
            return Err(format!("{require} is given without {group}: set {group}"));
        }
        if self.require_existing_group && kind == GroupKind::Subscription {
            return Err(format!("{require} cannot check a group with {protocol}: unset one of them"));
        }

        let allows_glob = kind == GroupKind::MultiTopic && self.topic.is_none();
        if self.topic_glob.is_some() && !allows_glob {
            let glob = self.spelled("topic_glob");
            let topic = self.spelled("topic");
            return Err(format!("{glob} needs {name}=multi_topic, and cannot be combined with {topic}"));
        }
        Ok(())
    }

    /// Rejects every list that `subscribe` would reject before the start.
    fn check_topics(&self) -> Result<(), String> {
        let Some(topics) = &self.topics else { return Ok(()) };
        if let Some(topic) = &self.topic {
            let listed = cut(&topics.given().join(","));
            return Err(format!("topic={topic} and topics={listed} are both given: unset one of them"));
        }
        if self.topic_glob.is_some() {
            return Err(format!("topics and {} are both given: unset one of them", self.spelled("topic_glob")));
        }
        if self.group_id.is_none() {
            let group = self.spelled("group_id");
            return Err(format!("topics is given without {group}: set {group}, or set topic to read without a group"));
        }

        let count = topics.names().len();
        let reads_one_topic = matches!(self.protocol(), GroupKind::Classic | GroupKind::Cooperative);
        if count > 1 && reads_one_topic && self.group_template.is_none() {
            return Err(format!(
                "topics has {count} topics, but a group with {}={} reads one: set {} to \"{{group}}.{{topic}}\", which \
                 gives each topic its own group",
                self.spelled("group_protocol"),
                self.group_protocol,
                self.spelled("group_template")
            ));
        }
        for topic in topics.names() {
            self.group_of(topic).map_err(|error| error.to_string())?;
        }
        Ok(())
    }

    pub(crate) fn wire_glob(&self) -> Option<&Text> {
        self.topic_glob.as_ref()
    }

    pub(crate) fn revocation_timeout(&self) -> Duration {
        Duration::from_millis(self.revocation_timeout_ms)
    }

    pub(crate) fn max_poll_interval(&self) -> Duration {
        Duration::from_millis(self.max_poll_interval_ms)
    }

    pub(crate) fn bootstrap(&self) -> Vec<Address> {
        self.brokers.addresses.clone()
    }

    pub(crate) fn mapped_addresses(&self) -> AddressMap {
        self.address_map.clone().unwrap_or_default()
    }

    /// How long to wait for a response, such as a heartbeat's, before repeating the request on a second connection. It
    /// is a third of the session timeout, which leaves time for the repeat, and at least one second unless the request
    /// timeout is shorter.
    pub(crate) fn hedge_delay(&self) -> Duration {
        let third = Duration::from_millis(self.expected_session_timeout_ms / 3);
        third.max(Duration::from_secs(1)).min(self.request_timeout())
    }

    pub(crate) fn request_timeout(&self) -> Duration {
        Duration::from_millis(self.request_timeout_ms)
    }
}

#[cfg(test)]
mod tests;
