//! A peer that damages, repeats and reorders frames.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use cursus_consumer::ErrorKind;
use cursus_embedded::Compression;
use cursus_wire::binary::frame::{Envelope, HEADER, Header, MAX_PAYLOAD, Status};
use cursus_wire::binary::{CommandId, error};
use cursus_wire::{BrokerError, RecordBatch};
use futures_util::future::join_all;

use super::proxy::proxy;
use super::support::*;
use crate::common::*;

type Damage = fn(&mut Header);

const DAMAGE: [(&str, Damage); 9] = [
    ("checksum", |header| header.checksum ^= 1),
    ("short length", |header| header.length -= 1),
    ("length above the limit", |header| header.length = MAX_PAYLOAD + 1),
    ("small decompressed size", |header| header.decompressed_length -= 1),
    ("large decompressed size", |header| header.decompressed_length += 1000),
    ("request id", |header| header.envelope.request_id += 1000),
    ("command", |header| header.envelope.command = CommandId::PUBLISH),
    ("status", |header| header.envelope.status = Status::Error),
    ("compression", |header| header.envelope.compression = Compression::Gzip),
];

async fn survives(command: &'static str, compression: &str, (name, damage): (&str, Damage)) {
    let cluster = start(options(), 1, 50).await;
    let is_done = AtomicBool::new(false);
    let brokers = proxy(&cluster, move |envelope: Envelope, payload: &Bytes| {
        (envelope.command.name() == command && !is_done.swap(true, Ordering::Relaxed)).then(|| {
            let frame = envelope.encode(payload).unwrap();
            let mut header = Header::parse(frame.first_chunk().unwrap()).unwrap();
            damage(&mut header);
            [&header.to_bytes(), &frame[HEADER..]].concat()
        })
    });
    let mode = if command == "STREAM" { "streaming" } else { "polling" };
    let consumer =
        consumer_with(&cluster, &[brokers.await, ("mode", mode.into()), ("compression", compression.into())]);
    let case = format!("wrong {name} in {command} with {compression}");
    assert_eq!(offsets(&consumer, 50).await, Vec::from_iter(0..50), "{case}");
    within_timeout("the commit", consumer.commit(&polled(&consumer), None)).await.unwrap();
    assert_eq!((cluster.committed("g", "t")[&0], consumer.statistics().corrupt_frames), (50, 1), "{case}");
    closed(&consumer).await;
    cluster.stop().await;
}

#[tokio::test]
async fn a_damaged_frame_is_counted_and_loses_no_record() {
    for command in ["CONSUME", "STREAM", "FETCH_OFFSET", "BATCH_COMMIT"] {
        for compression in ["none", "snappy", "lz4"] {
            join_all(DAMAGE.map(|damage| survives(command, compression, damage))).await;
        }
    }
}

#[tokio::test]
async fn an_unknown_record_version_is_fatal_and_named() {
    for mode in ["polling", "streaming"] {
        let cluster = start(options(), 1, 1).await;
        let brokers = proxy(&cluster, |envelope: Envelope, payload: &Bytes| {
            let batch = RecordBatch::parse(payload.clone()).ok().filter(|batch| batch.len() == 1)?;
            let mut changed = payload.to_vec();
            changed[payload.len() - batch.encoded(0).len() + 5] = 9;
            Some(envelope.encode(&changed).unwrap().into())
        });
        let error = fatal_error(&consumer_with(&cluster, &[brokers.await, ("mode", mode.into())])).await;
        assert!(error.kind() == ErrorKind::Unsupported && error.message().contains("record version 9"), "{error}");
        cluster.stop().await;
    }
}

#[tokio::test]
async fn the_second_error_for_one_fetch_is_skipped() {
    let cluster = start(options(), 4, 400).await;
    cluster.fail_reply("CONSUME", 2, "leader_not_found").unwrap();
    let brokers = proxy(&cluster, |envelope: Envelope, payload: &Bytes| {
        let payloads = [&payload[..], &error::encode(&BrokerError::new("command_failed"))];
        let is_leaderless =
            envelope.status == Status::Error && error::decode(payload).unwrap().code == "leader_not_found";
        is_leaderless.then(|| payloads.map(|payload| envelope.encode(payload).unwrap()).concat())
    });
    let consumer = consumer_with(&cluster, &[brokers.await, ("max_connections_per_broker", 1u64.into())]);
    assert_eq!(offsets(&consumer, 400).await, Vec::from_iter(0..100));
    assert_eq!((consumer.statistics().corrupt_frames, consumer.statistics().reconnects), (0, 0));
    closed(&consumer).await;
    cluster.stop().await;
}

#[tokio::test]
async fn reordered_responses_reach_their_own_requests() {
    let cluster = start(options(), 2, 5).await;
    let first = consumer(&cluster);
    offsets(&first, 5).await;
    within_timeout("the commit", first.commit(&polled(&first), None)).await.unwrap();
    closed(&first).await;
    // The consumer then asks for each partition, and the replies do not name theirs.
    cluster.fail_next("FETCH_OFFSET", 1, "missing_partition").unwrap();
    let held = Mutex::new(Vec::new());
    let brokers = proxy(&cluster, move |envelope: Envelope, payload: &Bytes| {
        (envelope.command.name() == "FETCH_OFFSET" && envelope.status != Status::Error).then(|| {
            let mut held = held.lock().unwrap();
            held.insert(0, envelope.encode(payload).unwrap());
            if held.len() == 2 { std::mem::take(&mut *held).concat() } else { Vec::new() }
        })
    });
    let second = consumer_with(&cluster, &[brokers.await]);
    started(&second).await;
    assert_eq!(Vec::from_iter(second.statistics().partitions.values().map(|partition| partition.position)), [3, 2]);
    closed(&second).await;
    cluster.stop().await;
}
