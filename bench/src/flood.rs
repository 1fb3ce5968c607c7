//! Publishes batches as fast as a broker acknowledges them, for `bench/stages.py`.

use std::thread::scope;

use bytes::Bytes;
use cursus_consumer::net::SplitMix;
use cursus_wire::command::{ListOffsets, Metadata};
use cursus_wire::reply::Published;
use cursus_wire::{Record, Reply as _, Topic, WireVersion};

use crate::connection::Connection;
use crate::meter::{Measured, Meter};
use crate::values::order;
use crate::{Result, Source};

/// Writes at least `source.records` records to a standalone broker. The clock excludes encoding them.
pub(crate) fn run(source: &Source, size: usize, connections: usize) -> Result<Measured> {
    let topic = Topic::new(&source.topic)?;
    let mut bootstrap = Connection::bootstrap(&source.brokers)?;
    let partitions = bootstrap.call(Metadata { topic: topic.clone() })?.leaders.len();
    if !partitions.is_multiple_of(connections) {
        return Err(format!("{connections} connections cannot share {partitions} partitions equally").into());
    }

    let (random, count) = (SplitMix::seeded(1), source.records_per_frame());
    let fields: Vec<_> = (0..count).map(|key| (key.to_string(), order(&random, size))).collect();
    let template = Record { producer_id: b"bench", ..Default::default() };
    let batch: Vec<_> = fields.iter().map(|(key, value)| Record { key: key.as_bytes(), value, ..template }).collect();
    let encode = |partition| bootstrap.encode_batch(&topic, partition, "1", &batch);
    let requests = (0..partitions as u32).map(encode).collect::<Result<Vec<_>>>()?;
    let records_per_turn = u64::from(count) * partitions as u64;
    let turns = source.records.div_ceil(records_per_turn);

    let (address, version) = (&source.brokers[0], bootstrap.version);
    let meter = Meter::start()?;
    scope(|threads| {
        // Each partition belongs to one connection, which keeps its records in order, as a stage must.
        let mut senders = Vec::new();
        for share in requests.chunks(partitions / connections) {
            senders
                .push(threads.spawn(move || send(address, version, share, turns).map_err(|error| error.to_string())));
        }
        senders.into_iter().try_for_each(|sender| sender.join().expect("a sender does not panic"))
    })?;
    meter.stop(turns * records_per_turn)
}

fn send(address: &str, version: WireVersion, requests: &[Bytes], turns: u64) -> Result<()> {
    let mut connection = Connection::open(address, version)?;
    for _ in 0..turns {
        for request in requests {
            Published::parse(&connection.exchange(request)?)?;
        }
    }
    Ok(())
}

/// Returns the number of records that readers of the topic can see.
pub(crate) fn count(source: &Source) -> Result<u64> {
    let request = ListOffsets { topic: Topic::new(&source.topic)?, partition: None };
    let offsets = Connection::bootstrap(&source.brokers)?.call(request)?;
    Ok(offsets.partitions.iter().map(|bounds| bounds.high_watermark).sum())
}
