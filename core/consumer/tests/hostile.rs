//! Malicious brokers. Whatever they send, a consumer must not crash, hang or use unbounded memory. Once the attack
//! stops, it must read every record once and in order.

#[path = "hostile/peer.rs"]
mod peer;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use cursus_consumer::{Consumer, Environment, ErrorKind, Settings, State, Topic, TopicPartition};
use cursus_embedded::WireVersion::{V1, V2};
use cursus_embedded::{Cluster, WireVersion};
use cursus_nonpoison::Mutex;
use cursus_wire::binary::frame::Status;
use cursus_wire::{MAX_BODY, RecordBatch};
use peer::{Act, Frame, between};
use tokio::time::{Instant, timeout};

/// The memory limit: a frame plus read-ahead for each of two partitions, and the in-process cluster. No attack declares
/// a valid frame of more than 16 MiB, because a consumer allocates the declared length.
const MAX_MEMORY: u64 = 48 << 20;

/// A way to tamper with the replies to some commands. `heals` says whether the consumer must recover afterwards; it
/// cannot if the forged reply is plausible, such as a very high committed offset.
struct Attack {
    name: &'static str,
    on: &'static [&'static str],
    heals: bool,
    act: fn(&Frame) -> Act,
}

fn text(reply: &Frame, body: impl AsRef<[u8]>) -> Act {
    Act::Send(reply.with_body(body))
}

fn error(reply: &Frame, code: &[u8], fields: &[(&str, &str)]) -> Act {
    Act::Send(reply.with_error(code, fields))
}

/// The first bytes of a batch. On Wire v2 they include the version and the flags, because unknown ones are fatal.
fn batch_magic(reply: &Frame) -> &'static [u8] {
    if reply.envelope.is_some() { b"CBV2\0\x02\0\0" } else { b"\xba\x7c" }
}

/// Sends the reply with its text transformed.
fn altered(reply: &Frame, alter: impl Fn(&str) -> String) -> Act {
    text(reply, alter(&String::from_utf8_lossy(&reply.body)))
}

/// Sends the reply with every number replaced.
fn numbered(reply: &Frame, number: &str) -> Act {
    altered(reply, |text| {
        let (mut out, mut in_number) = (String::new(), false);
        for c in text.chars() {
            match c.is_ascii_digit() {
                false => out.push(c),
                true if !in_number => out.push_str(number),
                true => {}
            }
            in_number = c.is_ascii_digit();
        }
        out
    })
}

/// Every command that a consumer sends between connecting and committing.
const ALL: &[&str] = &[
    "NEGOTIATE",
    "METADATA",
    "FIND_COORDINATOR",
    "JOIN_GROUP",
    "SYNC_GROUP",
    "FETCH_OFFSET",
    "LIST_OFFSETS",
    "DESCRIBE",
    "CONSUME",
    "STREAM",
    "HEARTBEAT",
    "BATCH_COMMIT",
];
const READS: &[&str] = &["CONSUME", "STREAM"];
const JOINS: &[&str] = &["JOIN_GROUP", "SYNC_GROUP"];

/// The attacks that both wire versions allow.
const ATTACKS: &[Attack] = &[
    Attack {
        name: "an oversized frame length",
        on: ALL,
        heals: true,
        act: |reply| Act::Send(reply.with_length(u32::MAX as usize)),
    },
    Attack {
        name: "a frame that ends early",
        on: ALL,
        heals: true,
        act: |reply| Act::Send(reply.with_length(MAX_BODY)),
    },
    Attack {
        name: "an empty frame",
        on: ALL,
        heals: true,
        act: |reply| Act::Send([reply.with_body(""), reply.whole()].concat()),
    },
    Attack { name: "byte by byte", on: JOINS, heals: true, act: |reply| Act::Drip(reply.whole()) },
    Attack { name: "the same reply twice", on: ALL, heals: true, act: |reply| Act::Send(reply.whole().repeat(2)) },
    Attack { name: "replies without end", on: ALL, heals: true, act: |reply| Act::Flood(reply.whole()) },
    Attack {
        name: "a text before records",
        on: READS,
        heals: true,
        act: |reply| Act::Send([reply.with_body("OK"), reply.whole()].concat()),
    },
    Attack { name: "endless keep-alives", on: &["STREAM"], heals: false, act: |reply| Act::Flood(reply.with_body("")) },
    Attack { name: "a text instead of records", on: READS, heals: true, act: |reply| text(reply, "OK") },
    Attack {
        name: "records instead of a text",
        on: &["HEARTBEAT", "JOIN_GROUP", "METADATA"],
        heals: true,
        act: |reply| text(reply, [batch_magic(reply), b"\0\x01t\0\0\0\0"].concat()),
    },
    Attack {
        name: "a text that begins like records",
        on: READS,
        heals: true,
        act: |reply| text(reply, [batch_magic(reply), b"ERROR: no"].concat()),
    },
    Attack {
        name: "an excessive record count",
        on: READS,
        heals: true,
        act: |reply| {
            let mut lying = reply.body.to_vec();
            // The count precedes the first record. A keep-alive has none.
            if let Ok(batch) = RecordBatch::parse(reply.body.clone()) {
                let records = batch.encoded_length(0..batch.len());
                lying[reply.body.len() - records - 4..][..4].fill(0xff);
            }
            text(reply, lying)
        },
    },
    Attack {
        name: "endless leader redirects",
        on: READS,
        heals: true,
        act: |reply| match reply.envelope {
            Some(_) => error(reply, b"NOT_LEADER", &[("leader", "127.0.0.1:1")]),
            None => text(reply, "ERROR: NOT_LEADER LEADER_IS 127.0.0.1:1"),
        },
    },
    Attack {
        name: "endless coordinator redirects",
        on: JOINS,
        heals: true,
        act: |reply| error(reply, b"NOT_COORDINATOR", &[("host", "127.0.0.1"), ("port", "1")]),
    },
    Attack {
        name: "partitions that don't exist",
        on: JOINS,
        heals: true,
        act: |reply| altered(reply, |text| text.replace("=[", "=[7 4294967295 ")),
    },
    Attack {
        name: "partitions twice",
        on: JOINS,
        heals: true,
        act: |reply| altered(reply, |text| text.replace("=[", "=[1 0 0 1 ")),
    },
    Attack {
        name: "the largest number everywhere",
        on: ALL,
        heals: false,
        act: |reply| numbered(reply, "18446744073709551615"),
    },
    Attack {
        name: "more than the largest number",
        on: &["JOIN_GROUP", "SYNC_GROUP", "HEARTBEAT", "METADATA", "FETCH_OFFSET"],
        heals: true,
        act: |reply| numbered(reply, "18446744073709551616"),
    },
    Attack {
        name: "invalid UTF-8",
        on: ALL,
        heals: true,
        act: |reply| text(reply, [&reply.body[..], b" x=\xff\xfe"].concat()),
    },
    Attack { name: "a non-UTF-8 error", on: ALL, heals: true, act: |reply| error(reply, b"\xff\xfe\xfd", &[]) },
    Attack {
        name: "terminal escapes in an error",
        on: ALL,
        heals: true,
        act: |reply| error(reply, b"\x1b[2J", &[("k\x07", "\x1b[2J")]),
    },
    Attack {
        name: "terminal escapes in a close reason",
        on: &["STREAM"],
        heals: true,
        act: |reply| {
            let close = format!("STREAM_CONTROL type=CLOSE reason=\"\\x1b[2J{}\"", "x".repeat(100_000));
            Act::Send(reply.encode(Some(Status::StreamEnd), close.as_bytes()))
        },
    },
    Attack {
        name: "terminal escapes in names",
        on: &["METADATA", "FIND_COORDINATOR", "JOIN_GROUP", "SYNC_GROUP", "HEARTBEAT"],
        heals: true,
        act: |reply| altered(reply, |text| text.replace("127.0.0.1", "\x1b[2J").replace("member=", "member=\x1b[2J")),
    },
    Attack {
        name: "an error of a megabyte",
        on: ALL,
        heals: true,
        act: |reply| {
            // Wire v2 has at most 256 fields, so the values must be long there.
            let (value, count) =
                if reply.envelope.is_some() { ("b".repeat(4_000), 250) } else { ("b".to_owned(), 250_000) };
            let names: Vec<_> = (0..count).map(|number| format!("a{}", number % 250)).collect();
            let fields: Vec<_> = names.iter().map(|name| (name.as_str(), value.as_str())).collect();
            error(reply, b"raft_apply_failed", &fields)
        },
    },
];

/// The attacks on the header and the structured errors of Wire v2.
const V2_ATTACKS: &[Attack] = &[
    Attack {
        name: "a wrong checksum",
        on: ALL,
        heals: true,
        act: |reply| Act::Send(reply.with_header(|header| header.checksum ^= 1)),
    },
    Attack {
        name: "an unknown request id",
        on: ALL,
        heals: true,
        act: |reply| Act::Send(reply.with_header(|header| header.envelope.request_id += 1_000)),
    },
    Attack {
        name: "a reply marked as an error",
        on: ALL,
        heals: true,
        act: |reply| Act::Send(reply.encode(Some(Status::Error), &reply.body)),
    },
    Attack {
        name: "a reply marked as the end of a stream",
        on: ALL,
        heals: true,
        act: |reply| Act::Send(reply.encode(Some(Status::StreamEnd), &reply.body)),
    },
];

fn consumer(broker: &str, mode: &str) -> Consumer {
    let settings = Settings::builder().brokers(broker).topic("t").group_id("g").mode(mode).enable_auto_commit(false);
    let settings = settings.heartbeat_interval_ms(50u64).retry_backoff_ms(10u64).retry_backoff_max_ms(100u64);
    // Use a short timeout, since some attacks leave requests unanswered.
    let settings = settings.request_timeout_ms(500u64).fetch_wait_ms(50u64).max_buffered_bytes(1 << 20);
    Consumer::new(settings.build().unwrap(), Environment::current())
}

/// Asserts that the reported errors are short and free of control characters.
fn assert_printable(name: &str, consumer: &Consumer) {
    let statistics = consumer.statistics();
    let mut texts = statistics.given_up;
    texts.extend([statistics.last_error, statistics.member, statistics.coordinator].into_iter().flatten());
    texts.extend(statistics.partitions.into_values().filter_map(|partition| partition.leader));
    texts.extend(consumer.fatal_error().map(|error| error.to_string()));
    for text in texts {
        assert!(text.len() < 20_000 && !text.contains(char::is_control), "{name}: {text:?}");
    }
}

/// Runs `work` on this thread and checks its peak memory use.
fn bounded(name: &str, work: impl Future<Output = ()>) {
    let taken = allocation_counter::measure(|| {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(work);
    });
    assert!(taken.bytes_max < MAX_MEMORY, "{name}: {} bytes", taken.bytes_max);
}

/// Reads all records, and asserts that they arrive once and in order.
async fn read_all(name: &str, consumer: &Consumer) {
    let mut next = [0, 0];
    let reading = async {
        while next != [50, 50] {
            match consumer.poll(Some(Duration::from_secs(1))).await {
                Ok(batch) => {
                    for record in batch.iter() {
                        let partition = record.partition().partition as usize;
                        assert_eq!(record.offset(), next[partition], "{name}: {}", record.partition());
                        next[partition] += 1;
                    }
                }
                // After a rebalance, the uncommitted records are redelivered.
                Err(error) if error.kind() == ErrorKind::Rebalancing => next = [0, 0],
                Err(error) => panic!("{name}: {error:?}"),
            }
        }
    };
    let read = timeout(Duration::from_secs(30), reading).await;
    assert!(read.is_ok(), "{name}: read up to {next:?}; {:#?}", consumer.statistics());
}

fn positions(consumer: &Consumer) -> BTreeMap<TopicPartition, u64> {
    consumer.statistics().partitions.into_iter().map(|(name, partition)| (name, partition.position)).collect()
}

/// Retries a commit until it succeeds, and checks that the cluster has stored it.
async fn commit_all(name: &str, cluster: &Cluster, consumer: &Consumer) {
    let all = BTreeMap::from([(0, 50), (1, 50)]);
    // Not the consumer's positions, which a rebalance may already have reset.
    let topic = Topic::new("t").unwrap();
    let ends: BTreeMap<_, _> =
        all.iter().map(|(&partition, &end)| (TopicPartition::new(topic.clone(), partition), end)).collect();
    let committing = async {
        loop {
            match consumer.commit(&ends, Some(Duration::from_secs(1))).await {
                Ok(()) => break,
                // An earlier attempt with an unknown outcome was stored, so nothing will be redelivered.
                Err(error) if error.kind() == ErrorKind::Rebalancing && cluster.committed("g", "t") == all => break,
                // After a rebalance, the uncommitted records are redelivered.
                Err(error) if error.kind() == ErrorKind::Rebalancing => read_all(name, consumer).await,
                Err(_) => {}
            }
        }
    };
    assert!(timeout(Duration::from_secs(30), committing).await.is_ok(), "{name}: no commit in 30 s");
    assert_eq!(cluster.committed("g", "t"), all, "{name}");
}

/// Runs each attack separately. Several run in parallel, because they mostly wait.
fn each(
    version: WireVersion,
    mode: &'static str,
    run: impl AsyncFn(&'static Attack, &'static str, &'static str) + Sync,
) {
    // An attack needs about 30 descriptors. The tests take turns, so that their total does not grow with the cores.
    static TURN: Mutex<()> = Mutex::new(());
    let _turn = TURN.lock();
    let is_full = std::env::var_os("CURSUS_TEST_FULL").is_some_and(|value| !value.is_empty());
    let attacks = ATTACKS.iter().chain(if version == V2 { V2_ATTACKS } else { &[] });
    let cases = attacks.flat_map(|attack| attack.on.iter().map(move |command| (attack, *command)));
    let is_asked = |command: &str| match mode {
        _ if command == "DESCRIBE" && version != V2 => false,
        "polling" => command != "STREAM",
        // Commands other than fetches do not depend on the mode, so only a full run repeats them.
        _ if is_full => command != "CONSUME",
        _ => command == "STREAM",
    };
    let cases = Mutex::new(cases.filter(|(_, command)| is_asked(command)));
    std::thread::scope(|scope| {
        for _ in 0..16 {
            scope.spawn(|| {
                loop {
                    let Some((attack, command)) = cases.lock().next() else { return };
                    let name: &str = format!("{} to {command}, {mode}", attack.name).leak();
                    bounded(name, run(attack, command, name));
                }
            });
        }
    });
}

fn heals(version: WireVersion, mode: &'static str) {
    each(version, mode, async |attack, command, name| {
        if !attack.heals {
            return;
        }
        let left = AtomicUsize::new(3);
        let (cluster, broker) = between(version, move |request, reply| {
            let is_meant = request.starts_with(command);
            #[allow(deprecated, reason = "the oldest supported Rust lacks `try_update`")]
            let again =
                is_meant && left.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |n| n.checked_sub(1)).is_ok();
            again.then(|| (attack.act)(reply))
        })
        .await;
        let consumer = consumer(&broker, mode);
        read_all(name, &consumer).await;
        commit_all(name, &cluster, &consumer).await;
        assert_printable(name, &consumer);
        consumer.close(None).await;
        cluster.stop().await;
    });
}

fn lasts(version: WireVersion, mode: &'static str) {
    each(version, mode, async |attack, command, name| {
        let (cluster, broker) =
            between(version, move |request, reply| request.starts_with(command).then(|| (attack.act)(reply))).await;
        let consumer = consumer(&broker, mode);
        let begun = Instant::now();
        for _ in 0..5 {
            let polled = timeout(Duration::from_secs(5), consumer.poll(Some(Duration::from_millis(100)))).await;
            assert!(polled.is_ok(), "{name}: a poll of 100 ms took over 5 s");
            assert_printable(name, &consumer);
        }
        let offsets = positions(&consumer);
        let committed =
            timeout(Duration::from_secs(5), consumer.commit(&offsets, Some(Duration::from_millis(100)))).await;
        assert!(committed.is_ok(), "{name}: a commit of 100 ms took over 5 s");
        let asked = cluster.requests().len();
        assert!(asked < 2_000, "{name}: {asked} requests in {:?}", begun.elapsed());
        let closed = timeout(Duration::from_secs(10), consumer.close(Some(Duration::from_millis(500)))).await;
        assert!(closed.is_ok() && consumer.state() == State::Closed, "{name}: close took over 10 s");
        cluster.stop().await;
    });
}

#[test]
fn consumer_recovers_from_attacks_in_polling_mode() {
    heals(V2, "polling");
}

#[test]
fn consumer_recovers_from_attacks_in_streaming_mode() {
    heals(V2, "streaming");
}

#[test]
fn endless_attacks_block_neither_poll_nor_close_in_polling_mode() {
    lasts(V2, "polling");
}

#[test]
fn endless_attacks_block_neither_poll_nor_close_in_streaming_mode() {
    lasts(V2, "streaming");
}

fn old_records(version: WireVersion, mode: &'static str) {
    bounded("old records", async {
        let first: Mutex<Vec<Bytes>> = Mutex::default();
        let (cluster, broker) = between(version, move |request, reply| {
            let mut first = first.lock();
            let has_records = READS.iter().any(|read| request.starts_with(read))
                && request.contains("partition=0")
                && reply.body.len() > 200;
            if has_records {
                first.push(reply.body.clone());
            }
            (has_records && first.len() <= 5).then(|| Act::Send([reply.with_body(&first[0]), reply.whole()].concat()))
        })
        .await;
        let consumer = consumer(&broker, mode);
        read_all("old records", &consumer).await;
        cluster.fill("t", 20, 100).unwrap();
        let mut offsets = Vec::new();
        let reading = async {
            while offsets.len() < 20 {
                let batch = consumer.poll(Some(Duration::from_secs(1))).await.unwrap();
                offsets.extend(batch.iter().map(|record| (record.partition().partition, record.offset())));
            }
        };
        timeout(Duration::from_secs(30), reading).await.expect("the new records");
        offsets.sort_unstable();
        assert_eq!(offsets, (0..2).flat_map(|p| (50..60).map(move |offset| (p, offset))).collect::<Vec<_>>());
        consumer.close(None).await;
        cluster.stop().await;
    });
}

#[test]
fn records_that_were_read_already_are_not_delivered_again_while_polling() {
    old_records(V2, "polling");
}

#[test]
fn records_that_were_read_already_are_not_delivered_again_while_streaming() {
    old_records(V2, "streaming");
}

/// Wire v1 has frames, errors and an adapter of its own. Its default mode is polling.
mod v1 {
    use super::{V1, heals, lasts, old_records};

    #[test]
    fn consumer_recovers_from_attacks_in_polling_mode() {
        heals(V1, "polling");
    }

    #[test]
    fn consumer_recovers_from_attacks_in_streaming_mode() {
        heals(V1, "streaming");
    }

    #[test]
    fn endless_attacks_block_neither_poll_nor_close_in_polling_mode() {
        lasts(V1, "polling");
    }

    #[test]
    fn endless_attacks_block_neither_poll_nor_close_in_streaming_mode() {
        lasts(V1, "streaming");
    }

    #[test]
    fn records_that_were_read_already_are_not_delivered_again_while_polling() {
        old_records(V1, "polling");
    }

    #[test]
    fn records_that_were_read_already_are_not_delivered_again_while_streaming() {
        old_records(V1, "streaming");
    }
}
