//! Fills a topic with JSON values. At a fixed rate, each value starts with its send time, and the JSON follows.

use std::io::{Write as _, copy, sink};
use std::thread::{sleep, spawn};
use std::time::{Duration, Instant, SystemTime};

use clap::Args;
use cursus_consumer::net::{Randomness as _, SplitMix};
use cursus_wire::command::{Create, ListOffsets};
use cursus_wire::reply::Published;
use cursus_wire::{Record, Reply as _, Topic};

use crate::Result;
use crate::connection::Connection;
use crate::values::order;

/// Maximum records per request.
const AT_ONCE: u64 = 1_000;

/// The topic's layout and its records.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// How many partitions it has.
    #[arg(long, default_value_t = 6)]
    partitions: u32,
    /// How many bytes a value has.
    #[arg(long, default_value_t = 100)]
    size: usize,
    /// Records per second; unlimited by default.
    #[arg(long)]
    rate: Option<u64>,
    /// The number of distinct keys, which occur in random order. Records have no key by default.
    #[arg(long)]
    keys: Option<u64>,
    /// The event type of each record.
    #[arg(long, default_value = "")]
    event_type: String,
    /// The metadata of each record.
    #[arg(long, default_value = "")]
    metadata: String,
    /// Write only the records that the topic lacks.
    #[arg(long)]
    top_up: bool,
}

/// Microseconds since 1970.
pub(crate) fn now() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().map_or(0, |time| time.as_micros() as u64)
}

pub(crate) fn run(brokers: &[String], topic: &Topic, mut records: u64, options: &Options) -> Result<()> {
    let Options { partitions, size, rate, keys, .. } = *options;
    let (event_type, metadata) = (options.event_type.as_bytes(), options.metadata.as_bytes());
    let template = Record { producer_id: b"bench", event_type, metadata, ..Default::default() };
    let mut bootstrap = Connection::bootstrap(brokers)?;
    bootstrap.call(Create { topic: topic.clone(), partitions: Some(partitions) })?;
    if options.top_up {
        let offsets = bootstrap.call(ListOffsets { topic: topic.clone(), partition: None })?;
        records = records.saturating_sub(offsets.partitions.iter().map(|bounds| bounds.log_end).sum());
    }
    if records == 0 {
        return Ok(());
    }
    let mut leaders = bootstrap.connect_to_leaders(topic)?;
    if rate.is_some() {
        // Do not wait for acknowledgements, which would delay the next record.
        for leader in &leaders {
            let mut answers = leader.socket.try_clone()?;
            spawn(move || copy(&mut answers, &mut sink()));
        }
    }
    let begun = Instant::now();
    let (random, stride) = (SplitMix::seeded(1), u64::from(partitions));
    // Equal requests, in a whole number of turns, spread the records evenly over the partitions.
    let turns = records.div_ceil(stride * AT_ONCE).max(1);
    let at_once = records.div_ceil(stride * turns);
    let (mut sent, mut turn) = (0, 0);
    while sent < records {
        let count = rate.map_or(at_once, |_| 1).min(records - sent);
        if let Some(rate) = rate {
            let due = Duration::from_secs_f64(sent as f64 / rate as f64);
            sleep(due.saturating_sub(begun.elapsed()));
        }
        let send_time = if rate.is_some() { now().to_be_bytes().to_vec() } else { Vec::new() };
        let json_size = size.saturating_sub(send_time.len());
        let values: Vec<_> = (0..count).map(|_| [send_time.as_slice(), &order(&random, json_size)].concat()).collect();
        // Each key belongs to one partition.
        let draw = |keys: u64| (random.below(keys.div_ceil(stride)) * stride + u64::from(turn)).to_string();
        let drawn: Vec<_> = (0..count).map(|_| keys.map(draw).unwrap_or_default()).collect();
        let batch: Vec<_> =
            drawn.iter().zip(&values).map(|(key, value)| Record { key: key.as_bytes(), value, ..template }).collect();
        let at = turn as usize % leaders.len();
        let request = leaders[at].encode_batch(topic, turn, "1", &batch)?;
        match rate {
            Some(_) => leaders[at].socket.write_all(&request)?,
            None => drop(Published::parse(&leaders[at].exchange(&request)?)?),
        }
        sent += count;
        turn = (turn + 1) % partitions;
    }
    // Let in-flight requests arrive.
    sleep(rate.map_or(Duration::ZERO, |_| Duration::from_secs(1)));
    Ok(())
}
