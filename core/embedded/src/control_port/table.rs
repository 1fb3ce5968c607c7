//! The table of control commands. The cluster methods of the Python, Node and C packages are generated from it.

use cursus_net::BoxFuture;
use serde::Serialize;
use serde_json::{Map, Value, json};

use super::arguments::{Argument, Arguments, Kind};
use super::failure::{Failure, Outcome};
use super::record_fields::RecordFields;
use super::session::Session;
use crate::cluster;
use crate::writer::send_line;

/// The definition of a control command.
pub struct Command {
    /// The command's name, which a request gives in `do`.
    pub name: &'static str,
    /// The command's arguments. In a positional call, an optional argument cannot be omitted if a required one follows
    /// it.
    pub arguments: &'static [Argument],
    /// A description of the command, including its result unless that is always `true`.
    pub about: &'static str,
    /// The type of the command's result.
    pub answer: Answer,
    pub(super) run: Run,
}

impl Command {
    /// Whether the command waits for a condition, up to `timeout_ms`.
    pub fn waits(&self) -> bool {
        matches!(self.run, Run::Wait(_))
    }
}

/// The type of a command's result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Answer {
    /// No result; the reply is `true`.
    Nothing,
    /// `true` or `false`.
    Truth,
    /// A non-negative integer.
    Number,
    /// An offset.
    Offset,
    /// An object of offsets by partition.
    Offsets,
    /// Another JSON value, described in [`Command::about`].
    Other,
}

impl Answer {
    pub(super) fn fits(self, value: &Value) -> bool {
        match self {
            Self::Nothing => *value == Value::Bool(true),
            Self::Truth => value.is_boolean(),
            Self::Number | Self::Offset => value.is_u64(),
            Self::Offsets => value.as_object().is_some_and(|offsets| offsets.values().all(Value::is_u64)),
            Self::Other => true,
        }
    }
}

impl std::fmt::Debug for Command {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name)
    }
}

type CommandFuture<'a> = BoxFuture<'a, Outcome>;

/// A command's implementation.
#[derive(Clone, Copy)]
pub(super) enum Run {
    Now(fn(&Session, &Arguments) -> Outcome),
    /// An asynchronous operation that runs to completion.
    Later(for<'a> fn(&'a Session, &'a Arguments) -> CommandFuture<'a>),
    /// An operation that waits for a condition, for at most `timeout_ms`.
    Wait(for<'a> fn(&'a Session, &'a Arguments) -> CommandFuture<'a>),
}

pub(super) fn find(name: &str) -> Result<&'static Command, Failure> {
    TABLE.iter().find(|command| command.name == name).ok_or_else(|| {
        let names: Vec<&str> = TABLE.iter().map(|command| command.name).collect();
        Failure::new("unknown_command", format!("no command {name:?}; there are: {}", names.join(", ")))
    })
}

fn ok(answer: impl Serialize) -> Outcome {
    serde_json::to_value(answer).map_err(|error| Failure::new("internal", error.to_string()))
}

/// Converts the result of an operation that returns no value.
fn done<E: Into<Failure>>(result: Result<(), E>) -> Outcome {
    result.map(|()| Value::Bool(true)).map_err(Into::into)
}

const fn required(name: &'static str, kind: Kind) -> Argument {
    Argument { name, kind, otherwise: "" }
}

const fn optional(name: &'static str, kind: Kind, otherwise: &'static str) -> Argument {
    Argument { name, kind, otherwise }
}

const BROKER: Argument = required("broker", Kind::Number);
const ANY_BROKER: Argument = optional("broker", Kind::Number, "all brokers");
const TOPIC: Argument = required("topic", Kind::Text);
const PARTITION: Argument = required("partition", Kind::Number);
const OFFSET: Argument = required("offset", Kind::Large);
const GROUP: Argument = required("group", Kind::Text);
const COMMAND: Argument = required("command", Kind::Text);
const TIMES: Argument = optional("times", Kind::Number, "1");
const COUNT: Argument = required("count", Kind::Number);
const HOLD: Argument = required("hold", Kind::Large);
const TIMEOUT: Argument = optional("timeout_ms", Kind::Millis, "10000");

fn times(args: &Arguments) -> Result<usize, Failure> {
    Ok(args.optional("times")?.unwrap_or(1))
}

fn topic_and_partition(args: &Arguments) -> Result<(String, u32), Failure> {
    Ok((args.text("topic")?, args.get("partition")?))
}

/// Returns a future that fails immediately, for a waiting command that was given an invalid argument.
fn failed<'a>(failure: Failure) -> CommandFuture<'a> {
    Box::pin(async move { Err(failure) })
}

/// Like `?`, in a waiting command, which returns a future.
macro_rules! or_fail {
    ($result:expr) => {
        match $result {
            Ok(value) => value,
            Err(failure) => return failed(failure.into()),
        }
    };
}

/// All control commands, in the order in which `commands` lists them.
pub const TABLE: &[Command] = &[
    Command {
        name: "commands",
        arguments: &[],
        about: "Describes all control commands: a list of objects with `name`, `arguments` and `about`.",
        answer: Answer::Other,
        run: Run::Now(|_, _| {
            let arguments = |command: &Command| -> Vec<Value> {
                let list = command.arguments.iter();
                list.map(|it| json!({ "name": it.name, "kind": it.kind.words(), "optional": it.is_optional() }))
                    .collect()
            };
            let one = |it: &Command| json!({ "name": it.name, "arguments": arguments(it), "about": it.about });
            Ok(TABLE.iter().map(one).collect())
        }),
    },
    Command {
        name: "options",
        arguments: &[],
        about: "The cluster's options: `brokers`, `wire_version`, `record_version` and the durations, in milliseconds.",
        answer: Answer::Other,
        run: Run::Now(|session, _| {
            let mut options = session.cluster.options().clone();
            let mut shown = Map::from_iter([
                ("brokers".to_owned(), json!(options.brokers)),
                ("wire_version".to_owned(), json!(options.wire_version)),
                ("record_version".to_owned(), json!(options.record_version)),
            ]);
            for (name, time) in options.times() {
                shown.insert(name.to_owned(), json!(u64::try_from(time.as_millis()).unwrap_or(u64::MAX)));
            }
            Ok(Value::Object(shown))
        }),
    },
    Command {
        name: "brokers",
        arguments: &[],
        about: "The brokers' listen addresses, by index: a list of `host:port`.",
        answer: Answer::Other,
        run: Run::Now(|session, _| ok(session.cluster.brokers())),
    },
    Command {
        name: "is_running",
        arguments: &[BROKER],
        about: "Whether a broker exists and is running, paused or not.",
        answer: Answer::Truth,
        run: Run::Now(|session, args| ok(session.cluster.is_running(args.get("broker")?))),
    },
    Command {
        name: "is_paused",
        arguments: &[BROKER],
        about: "Whether a broker is paused.",
        answer: Answer::Truth,
        run: Run::Now(|session, args| ok(session.cluster.is_paused(session.broker(args)?))),
    },
    Command {
        name: "remote_offset_lookups",
        arguments: &[],
        about: "How often a Wire v2 leader has asked another broker for a committed offset.",
        answer: Answer::Number,
        run: Run::Now(|session, _| ok(session.cluster.remote_offset_lookups())),
    },
    Command {
        name: "connections",
        arguments: &[BROKER],
        about: "How many connections a broker has.",
        answer: Answer::Number,
        run: Run::Now(|session, args| ok(session.cluster.connections(session.broker(args)?))),
    },
    Command {
        name: "stop_broker",
        arguments: &[BROKER],
        about: "Stops a broker as SIGTERM does: requests in progress finish first.",
        answer: Answer::Nothing,
        run: Run::Later(|session, args| {
            Box::pin(async { done(session.cluster.stop_broker(args.get("broker")?).await) })
        }),
    },
    Command {
        name: "kill_broker",
        arguments: &[BROKER],
        about: "Kills a broker: connections are cut, replies in flight are lost.",
        answer: Answer::Nothing,
        run: Run::Later(|session, args| {
            Box::pin(async { done(session.cluster.kill_broker(args.get("broker")?).await) })
        }),
    },
    Command {
        name: "restart_broker",
        arguments: &[BROKER],
        about: "Restarts a broker on its previous port.",
        answer: Answer::Nothing,
        run: Run::Later(|session, args| {
            Box::pin(async { done(session.cluster.restart_broker(args.get("broker")?).await) })
        }),
    },
    Command {
        name: "pause_broker",
        arguments: &[BROKER],
        about: "Pauses a broker as SIGSTOP does: connecting succeeds, but the broker does no work.",
        answer: Answer::Nothing,
        run: Run::Now(|session, args| done(session.cluster.pause_broker(args.get("broker")?))),
    },
    Command {
        name: "resume_broker",
        arguments: &[BROKER],
        about: "Resumes a paused broker.",
        answer: Answer::Nothing,
        run: Run::Now(|session, args| done(session.cluster.resume_broker(args.get("broker")?))),
    },
    Command {
        name: "cut_off_broker",
        arguments: &[BROKER],
        about: "Cuts a broker of a Wire v2 cluster off from its peers, but not from clients, until it restarts.",
        answer: Answer::Nothing,
        run: Run::Now(|session, args| done(session.cluster.cut_off_broker(args.get("broker")?))),
    },
    Command {
        name: "advance",
        arguments: &[required("by_ms", Kind::Millis)],
        about: "Advances the brokers' clock. Member expiry and leader elections are complete when it returns.",
        answer: Answer::Nothing,
        run: Run::Now(|session, args| {
            session.cluster.advance(args.millis("by_ms")?);
            Ok(Value::Bool(true))
        }),
    },
    Command {
        name: "delay",
        arguments: &[required("delay_ms", Kind::Millis), ANY_BROKER],
        about: "Delays every reply of one broker, or of all, keeping their order. A delay of 0 turns this off.",
        answer: Answer::Nothing,
        run: Run::Now(|session, args| done(session.cluster.delay(args.optional("broker")?, args.millis("delay_ms")?))),
    },
    Command {
        name: "pace_streams",
        arguments: &[required("interval_ms", Kind::Millis)],
        about: "Makes streams wait after each frame of records; real brokers wait up to 100 ms. 0 turns this off.",
        answer: Answer::Nothing,
        run: Run::Now(|session, args| done(session.cluster.pace_streams(args.millis("interval_ms")?))),
    },
    Command {
        name: "cut_connections",
        arguments: &[ANY_BROKER],
        about: "Cuts all connections of one broker, or of all, at once; new ones are accepted.",
        answer: Answer::Nothing,
        run: Run::Now(|session, args| done(session.cluster.cut_connections(args.optional("broker")?))),
    },
    Command {
        name: "use_tls",
        arguments: &[
            required("folder", Kind::Folder),
            optional("certificate", Kind::Text, "valid"),
            optional("clients", Kind::Text, "anyone"),
        ],
        about: "Requires TLS on new connections, and writes `ca.pem`, `client.pem` and `client.key` to the folder.",
        answer: Answer::Nothing,
        run: Run::Now(|session, args| {
            let shown = args.optional("certificate")?;
            let clients = args.optional("clients")?;
            done(session.cluster.use_tls(args.text("folder")?, shown.unwrap_or_default(), clients.unwrap_or_default()))
        }),
    },
    Command {
        name: "set_user",
        arguments: &[
            required("principal", Kind::Text),
            required("token", Kind::Text),
            optional("permissions", Kind::Text, "all of them"),
        ],
        about: "Turns on authentication, and adds a principal or replaces its token.",
        answer: Answer::Nothing,
        run: Run::Now(|session, args| {
            let permissions: Option<String> = args.optional("permissions")?;
            let permissions = permissions.iter().flat_map(|list| list.split(',')).map(str::trim);
            done(session.cluster.set_user(&args.text("principal")?, &args.text("token")?, permissions))
        }),
    },
    Command {
        name: "remove_user",
        arguments: &[required("principal", Kind::Text)],
        about: "Removes a principal. Its further requests are rejected.",
        answer: Answer::Nothing,
        run: Run::Now(|session, args| done(session.cluster.remove_user(&args.text("principal")?))),
    },
    Command {
        name: "restrict_topic",
        arguments: &[TOPIC, required("readers", Kind::Text), required("writers", Kind::Text)],
        about: "Sets the comma-separated readers and writers of a topic; `*` is any authenticated principal.",
        answer: Answer::Nothing,
        run: Run::Now(|session, args| {
            let topic = args.text("topic")?;
            let readers = args.text("readers")?;
            done(session.cluster.restrict_topic(&topic, &readers, &args.text("writers")?))
        }),
    },
    Command {
        name: "use_compression",
        arguments: &[required("compression", Kind::Text)],
        about: "Requires requests to be compressed with `none`, `gzip`, `snappy` or `lz4`. No effect on Wire v2.",
        answer: Answer::Nothing,
        run: Run::Now(|session, args| done(session.cluster.use_compression(args.get("compression")?))),
    },
    Command {
        name: "close_streams",
        arguments: &[required("reason", Kind::Text)],
        about: "Ends all open streams with this reason, such as `timeout`, `stopped` or `error`.",
        answer: Answer::Nothing,
        run: Run::Now(|session, args| done(session.cluster.close_streams(&args.text("reason")?))),
    },
    Command {
        name: "freeze_connections",
        arguments: &[ANY_BROKER],
        about: "Leaves the existing connections of one broker, or of all, open but unresponsive; new ones work.",
        answer: Answer::Nothing,
        run: Run::Now(|session, args| done(session.cluster.freeze_connections(args.optional("broker")?))),
    },
    Command {
        name: "advertise",
        arguments: &[BROKER, optional("address", Kind::Text, "where it listens")],
        about: "Sets a broker's advertised `host:port`, or resets it to the listen address.",
        answer: Answer::Nothing,
        run: Run::Now(|session, args| {
            let address: Option<String> = args.optional("address")?;
            done(session.cluster.advertise(args.get("broker")?, address.as_deref()))
        }),
    },
    Command {
        name: "swap_addresses",
        arguments: &[required("a", Kind::Number), required("b", Kind::Number)],
        about: "Swaps the listen addresses of two brokers and cuts their connections.",
        answer: Answer::Nothing,
        run: Run::Now(|session, args| done(session.cluster.swap_addresses(args.get("a")?, args.get("b")?))),
    },
    Command {
        name: "create_topic",
        arguments: &[required("name", Kind::Text), required("partitions", Kind::Number)],
        about: "Creates a topic, or adds partitions to an existing one.",
        answer: Answer::Nothing,
        run: Run::Now(|session, args| done(session.cluster.create_topic(&args.text("name")?, args.get("partitions")?))),
    },
    Command {
        name: "delete_topic",
        arguments: &[required("name", Kind::Text)],
        about: "Deletes a topic with its records. Its groups are kept on Wire v1 and deleted on Wire v2.",
        answer: Answer::Nothing,
        run: Run::Now(|session, args| done(session.cluster.delete_topic(&args.text("name")?))),
    },
    Command {
        name: "truncate_topic",
        arguments: &[required("name", Kind::Text)],
        about: "Empties a topic and deletes its groups. Offsets restart at 0.",
        answer: Answer::Nothing,
        run: Run::Now(|session, args| done(session.cluster.truncate_topic(&args.text("name")?))),
    },
    Command {
        name: "produce",
        arguments: &[TOPIC, PARTITION, required("records", Kind::Records)],
        about: "Appends records to a partition. Returns the end offset.",
        answer: Answer::Offset,
        run: Run::Now(|session, args| {
            let (topic, partition) = topic_and_partition(args)?;
            ok(session.cluster.produce(&topic, partition, args.records("records")?)?)
        }),
    },
    Command {
        name: "produce_record",
        arguments: &[TOPIC, PARTITION, required("value", Kind::Text), required("fields", Kind::Text)],
        about: "Appends a record with the key and optional fields in `fields`, a JSON object as text. Returns the end offset.",
        answer: Answer::Offset,
        run: Run::Now(|session, args| {
            let (topic, partition) = topic_and_partition(args)?;
            let fields = RecordFields::parse(&args.text("fields")?)?;
            let record = (fields.key.clone(), args.text("value")?);
            ok(session.cluster.produce_record(&topic, partition, record, fields.details())?)
        }),
    },
    Command {
        name: "append_marker",
        arguments: &[TOPIC, PARTITION],
        about: "Appends a transaction's control record, which `read_committed` consumers skip. Returns the end offset.",
        answer: Answer::Offset,
        run: Run::Now(|session, args| {
            let (topic, partition) = topic_and_partition(args)?;
            ok(session.cluster.append_marker(&topic, partition)?)
        }),
    },
    Command {
        name: "append_aborted",
        arguments: &[TOPIC, PARTITION, required("records", Kind::Records)],
        about: "Appends the records of an aborted transaction and its control record. Returns the end offset.",
        answer: Answer::Offset,
        run: Run::Now(|session, args| {
            let (topic, partition) = topic_and_partition(args)?;
            ok(session.cluster.append_aborted(&topic, partition, args.records("records")?)?)
        }),
    },
    Command {
        name: "fill",
        arguments: &[TOPIC, required("count", Kind::Large), required("value_size", Kind::Number)],
        about: "Appends `count` records of `value_size` bytes, round-robin over the partitions, with keys from `0` up.",
        answer: Answer::Nothing,
        run: Run::Later(|session, args| {
            Box::pin(async move {
                let topic = args.text("topic")?;
                let count = args.get("count")?;
                let size = args.get("value_size")?;
                done(session.cluster.fill_async(&topic, count, size).await)
            })
        }),
    },
    Command {
        name: "delete_records",
        arguments: &[TOPIC, PARTITION, required("earliest", Kind::Large)],
        about: "Deletes the records of a partition below `earliest`, as retention does.",
        answer: Answer::Nothing,
        run: Run::Now(|session, args| {
            let (topic, partition) = topic_and_partition(args)?;
            done(session.cluster.delete_records(&topic, partition, args.get("earliest")?))
        }),
    },
    Command {
        name: "compact",
        arguments: &[TOPIC, PARTITION],
        about: "Removes each of a partition's records whose key a later record has, as compaction does.",
        answer: Answer::Nothing,
        run: Run::Now(|session, args| {
            let (topic, partition) = topic_and_partition(args)?;
            done(session.cluster.compact(&topic, partition))
        }),
    },
    Command {
        name: "damage_binary_records",
        arguments: &[TOPIC, PARTITION],
        about: "Replaces each byte of a partition's records that is not UTF-8 with U+FFFD, as real followers do.",
        answer: Answer::Nothing,
        run: Run::Now(|session, args| {
            let (topic, partition) = topic_and_partition(args)?;
            done(session.cluster.damage_binary_records(&topic, partition))
        }),
    },
    Command {
        name: "hold_watermark",
        arguments: &[TOPIC, PARTITION, required("offset", Kind::Large)],
        about: "Keeps a partition's high watermark from passing `offset`, until another call raises that.",
        answer: Answer::Nothing,
        run: Run::Now(|session, args| {
            let (topic, partition) = topic_and_partition(args)?;
            done(session.cluster.hold_watermark(&topic, partition, Some(args.get("offset")?)))
        }),
    },
    Command {
        name: "lose_tail",
        arguments: &[TOPIC, PARTITION, required("end", Kind::Large)],
        about: "Removes a partition's records from offset `end` on and cuts all connections, as a crash does.",
        answer: Answer::Nothing,
        run: Run::Now(|session, args| {
            let (topic, partition) = topic_and_partition(args)?;
            done(session.cluster.lose_tail(&topic, partition, args.get("end")?))
        }),
    },
    Command {
        name: "end_offsets",
        arguments: &[TOPIC],
        about: "The end offset of each partition; empty if the topic does not exist.",
        answer: Answer::Offsets,
        run: Run::Now(|session, args| ok(session.cluster.end_offsets(&args.text("topic")?))),
    },
    Command {
        name: "move_leader",
        arguments: &[TOPIC, PARTITION, BROKER],
        about: "Makes another broker a partition's leader and increments the leader epoch.",
        answer: Answer::Nothing,
        run: Run::Now(|session, args| {
            let (topic, partition) = topic_and_partition(args)?;
            done(session.cluster.move_leader(&topic, partition, args.get("broker")?))
        }),
    },
    Command {
        name: "leader",
        arguments: &[TOPIC, PARTITION],
        about: "The broker that leads a partition, running or not.",
        answer: Answer::Number,
        run: Run::Now(|session, args| {
            let (topic, partition) = topic_and_partition(args)?;
            ok(session.cluster.leader(&topic, partition)?)
        }),
    },
    Command {
        name: "move_coordinator",
        arguments: &[GROUP, BROKER],
        about: "Makes another broker a group's coordinator.",
        answer: Answer::Nothing,
        run: Run::Now(|session, args| {
            done(session.cluster.move_coordinator(&args.text("group")?, args.get("broker")?))
        }),
    },
    Command {
        name: "coordinator",
        arguments: &[GROUP],
        about: "The broker that coordinates a group, running or not.",
        answer: Answer::Number,
        run: Run::Now(|session, args| ok(session.cluster.coordinator(&args.text("group")?))),
    },
    Command {
        name: "expire_member",
        arguments: &[GROUP, required("member", Kind::Text)],
        about: "Expires a member now, as if its session had ended.",
        answer: Answer::Nothing,
        run: Run::Now(|session, args| done(session.cluster.expire_member(&args.text("group")?, &args.text("member")?))),
    },
    Command {
        name: "fail_membership_write",
        arguments: &[GROUP, optional("outcome", Kind::Text, "lost")],
        about: "Fails the write of a cooperative group's next membership change. `outcome` says whether the change is `lost` or `stored` despite the error.",
        answer: Answer::Nothing,
        run: Run::Now(|session, args| {
            let group = args.text("group")?;
            let outcome = args.optional("outcome")?.unwrap_or_default();
            done(session.cluster.fail_membership_write(&group, outcome))
        }),
    },
    Command {
        name: "committed",
        arguments: &[GROUP, TOPIC],
        about: "A group's committed offsets in a topic, by partition.",
        answer: Answer::Offsets,
        run: Run::Now(|session, args| ok(session.cluster.committed(&args.text("group")?, &args.text("topic")?))),
    },
    Command {
        name: "group",
        arguments: &[GROUP],
        about: "A group's `topic`, `generation`, `state` and `members` (partitions by member id); null if it does not exist.",
        answer: Answer::Other,
        run: Run::Now(|session, args| ok(session.cluster.group(&args.text("group")?))),
    },
    Command {
        name: "subscription_group",
        arguments: &[GROUP],
        about: "A subscription group: `epoch`, `target_epoch` and `members`, each with `epoch`, `state`, and its partitions by topic, `assigned` and `pending_revocation`; null if it does not exist.",
        answer: Answer::Other,
        run: Run::Now(|session, args| ok(session.cluster.subscription_group(&args.text("group")?))),
    },
    Command {
        name: "send",
        arguments: &[BROKER, required("text", Kind::Text)],
        about: "Sends one command line to a broker over a new plain connection. Returns the reply as text.",
        answer: Answer::Other,
        run: Run::Later(|session, args| {
            Box::pin(async {
                let options = session.cluster.options();
                let broker = session.broker(args)?;
                let address = &session.cluster.brokers()[broker];
                let reply = send_line(&*options.network, address, options.wire_version, &args.text("text")?).await;
                ok(reply
                    .map_err(|error| Failure::new("no_reply", format!("no reply from broker {broker}: {error}")))?)
            })
        }),
    },
    Command {
        name: "fail_next",
        arguments: &[COMMAND, TIMES, required("error", Kind::Text)],
        about: "Answers the next `times` requests of a command with this error, without executing them.",
        answer: Answer::Nothing,
        run: Run::Now(|session, args| {
            done(session.cluster.fail_next(&args.text("command")?, times(args)?, &args.text("error")?))
        }),
    },
    Command {
        name: "fail_reply",
        arguments: &[COMMAND, TIMES, required("error", Kind::Text)],
        about: "Executes the next `times` requests of a command, but answers with this error.",
        answer: Answer::Nothing,
        run: Run::Now(|session, args| {
            done(session.cluster.fail_reply(&args.text("command")?, times(args)?, &args.text("error")?))
        }),
    },
    Command {
        name: "lose_reply",
        arguments: &[COMMAND, TIMES],
        about: "Executes the next `times` requests of a command and cuts the connection instead of replying.",
        answer: Answer::Nothing,
        run: Run::Now(|session, args| done(session.cluster.lose_reply(&args.text("command")?, times(args)?))),
    },
    Command {
        name: "corrupt_next",
        arguments: &[COMMAND, TIMES],
        about: "Executes the next `times` requests of a command and corrupts the replies.",
        answer: Answer::Nothing,
        run: Run::Now(|session, args| done(session.cluster.corrupt_next(&args.text("command")?, times(args)?))),
    },
    Command {
        name: "repeat_reply",
        arguments: &[COMMAND, TIMES],
        about: "Executes the next `times` requests of a command and sends each reply twice.",
        answer: Answer::Nothing,
        run: Run::Now(|session, args| done(session.cluster.repeat_reply(&args.text("command")?, times(args)?))),
    },
    Command {
        name: "clear_faults",
        arguments: &[],
        about: "Cancels all injected request and write faults that are still pending. Does not undo `hold`.",
        answer: Answer::Nothing,
        run: Run::Now(|session, _| {
            session.cluster.clear_faults();
            Ok(Value::Bool(true))
        }),
    },
    Command {
        name: "hold",
        arguments: &[COMMAND],
        about: "Blocks the next request of a command until `release`. Returns an id for this hold, valid on this control connection.",
        answer: Answer::Number,
        run: Run::Now(Session::hold),
    },
    Command {
        name: "release",
        arguments: &[HOLD],
        about: "Lets the request that a `hold` has blocked continue, or cancels the hold if it has blocked none yet.",
        answer: Answer::Nothing,
        run: Run::Now(Session::release),
    },
    Command {
        name: "is_held",
        arguments: &[HOLD],
        about: "Whether this hold has blocked a request yet.",
        answer: Answer::Truth,
        run: Run::Now(|session, args| ok(session.held(args)?.is_reached())),
    },
    Command {
        name: "wait_held",
        arguments: &[HOLD, TIMEOUT],
        about: "Waits until this hold has blocked a request.",
        answer: Answer::Nothing,
        run: Run::Wait(|session, args| {
            Box::pin(async {
                session.held(args)?.reached().await;
                Ok(Value::Bool(true))
            })
        }),
    },
    Command {
        name: "requests",
        arguments: &[],
        about: "The last 10,000 requests, oldest first: objects with `broker`, `connection`, `command` and `text`.",
        answer: Answer::Other,
        run: Run::Now(|session, _| ok(session.cluster.requests())),
    },
    Command {
        name: "clear_requests",
        arguments: &[],
        about: "Clears the request log.",
        answer: Answer::Nothing,
        run: Run::Now(|session, _| {
            session.cluster.clear_requests();
            Ok(Value::Bool(true))
        }),
    },
    Command {
        name: "wait_for_requests",
        arguments: &[COMMAND, COUNT, TIMEOUT],
        about: "Waits until the request log has at least `count` requests of a command.",
        answer: Answer::Nothing,
        run: Run::Wait(|session, args| {
            let name = or_fail!(args.text("command"));
            let command = or_fail!(cluster::command(&name));
            let count = or_fail!(args.get::<usize>("count"));
            session.wait_for(move |cluster| cluster.shared().read(|state| state.journal.count(command)) >= count)
        }),
    },
    Command {
        name: "wait_for_committed",
        arguments: &[GROUP, TOPIC, PARTITION, OFFSET, TIMEOUT],
        about: "Waits until a group has committed at least this offset.",
        answer: Answer::Nothing,
        run: Run::Wait(|session, args| {
            let group = or_fail!(args.text("group"));
            let (topic, partition) = or_fail!(topic_and_partition(args));
            let offset = or_fail!(args.get::<u64>("offset"));
            session.wait_for(move |cluster| {
                cluster.committed(&group, &topic).get(&partition).is_some_and(|committed| *committed >= offset)
            })
        }),
    },
    Command {
        name: "wait_for_end_offset",
        arguments: &[TOPIC, PARTITION, OFFSET, TIMEOUT],
        about: "Waits until a partition's end is at least at this offset.",
        answer: Answer::Nothing,
        run: Run::Wait(|session, args| {
            let (topic, partition) = or_fail!(topic_and_partition(args));
            let offset = or_fail!(args.get::<u64>("offset"));
            session
                .wait_for(move |cluster| cluster.end_offsets(&topic).get(&partition).is_some_and(|end| *end >= offset))
        }),
    },
    Command {
        name: "wait_for_members",
        arguments: &[GROUP, COUNT, TIMEOUT],
        about: "Waits until a group has exactly this many members.",
        answer: Answer::Nothing,
        run: Run::Wait(|session, args| {
            let group = or_fail!(args.text("group"));
            let count = or_fail!(args.get::<usize>("count"));
            session.wait_for(move |cluster| {
                let subscribers = || cluster.subscription_group(&group).map_or(0, |found| found.members.len());
                cluster.group(&group).map_or_else(subscribers, |found| found.members.len()) == count
            })
        }),
    },
    Command {
        name: "wait_for_generation",
        arguments: &[GROUP, required("generation", Kind::Large), TIMEOUT],
        about: "Waits until a group is at least at this generation.",
        answer: Answer::Nothing,
        run: Run::Wait(|session, args| {
            let group = or_fail!(args.text("group"));
            let generation = or_fail!(args.get::<u64>("generation"));
            session.wait_for(move |cluster| cluster.group(&group).is_some_and(|found| found.generation >= generation))
        }),
    },
    Command {
        name: "wait_for_leader",
        arguments: &[TOPIC, PARTITION, BROKER, TIMEOUT],
        about: "Waits until this broker leads a partition.",
        answer: Answer::Nothing,
        run: Run::Wait(|session, args| {
            let (topic, partition) = or_fail!(topic_and_partition(args));
            let broker = or_fail!(session.broker(args));
            session.wait_for(move |cluster| cluster.leader(&topic, partition).is_ok_and(|it| it == broker))
        }),
    },
    Command {
        name: "wait_for_connections",
        arguments: &[BROKER, COUNT, TIMEOUT],
        about: "Waits until a broker has exactly this many connections.",
        answer: Answer::Nothing,
        run: Run::Wait(|session, args| {
            let broker = or_fail!(session.broker(args));
            let count = or_fail!(args.get::<usize>("count"));
            session.wait_for(move |cluster| cluster.connections(broker) == count)
        }),
    },
    Command {
        name: "stop",
        arguments: &[],
        about: "Stops all brokers and the control port. A `cursus-embedded` process then exits.",
        answer: Answer::Nothing,
        run: Run::Later(|session, _| {
            Box::pin(async {
                session.cluster.stop().await;
                Ok(Value::Bool(true))
            })
        }),
    },
];
