//! Both ends of a quiet topic, for `bench/trickle.py`. Each prints a time in microseconds for every value.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::thread::sleep;
use std::time::{Duration, Instant};

use cursus_consumer::net::{Randomness as _, SplitMix};
use cursus_consumer::{Consumer, Environment, Settings};
use cursus_wire::command::Metadata;
use cursus_wire::reply::Published;
use cursus_wire::{Record, Reply as _, Topic};
use tokio::runtime::Builder;

use crate::connection::Connection;
use crate::engine::POLL_TIMEOUT;
use crate::publish::now;
use crate::{Result, Source};

type Times = BTreeMap<String, u64>;

/// Writes single records to random partitions, and returns when each was acknowledged.
pub(crate) fn write(source: &Source, rate: u64) -> Result<Times> {
    let topic = Topic::new(&source.topic)?;
    let mut bootstrap = Connection::bootstrap(&source.brokers)?;
    let leaders = bootstrap.call(Metadata { topic: topic.clone() })?.leaders;
    let mut connections = BTreeMap::new();
    for leader in &leaders {
        if let Entry::Vacant(entry) = connections.entry(leader) {
            entry.insert(Connection::open(leader, bootstrap.version)?);
        }
    }

    // In a cluster, only `all` waits until readers can see the record. A standalone broker refuses it.
    let acks = if source.brokers.len() > 1 { "all" } else { "1" };
    let (random, begun) = (SplitMix::seeded(now()), Instant::now());
    let interval = 1_000_000 / rate;
    let mut acknowledged = Times::new();
    for number in 0..source.records {
        // A fixed interval could keep in step with a reader's timer.
        let due = Duration::from_micros(number * interval + random.below(interval));
        sleep(due.saturating_sub(begun.elapsed()));
        let partition = random.below(leaders.len() as u64) as u32;
        let leader = connections.get_mut(&leaders[partition as usize]).ok_or("a leader has no connection")?;
        let value = now().to_string();
        let record = Record { producer_id: b"bench", value: value.as_bytes(), ..Default::default() };
        let request = leader.encode_batch(&topic, partition, acks, &[record])?;
        Published::parse(&leader.exchange(&request)?)?;
        acknowledged.insert(value, now());
    }
    Ok(acknowledged)
}

/// Prints a line once it has joined, and returns when each record was delivered.
pub(crate) fn read(settings: Settings, count: u64) -> Result<Times> {
    Builder::new_multi_thread().worker_threads(1).enable_all().build()?.block_on(async {
        let consumer = Consumer::new(settings, Environment::current());
        consumer.start(Some(POLL_TIMEOUT)).await?;
        println!("started");
        let (mut records, mut delivered) = (consumer.records(), Times::new());
        while (delivered.len() as u64) < count {
            let record = records.next().await?.ok_or("the consumer was closed")?;
            delivered.insert(str::from_utf8(record.value())?.to_owned(), now());
            consumer.ack(&record)?;
        }
        consumer.close(None).await;
        Ok(delivered)
    })
}
