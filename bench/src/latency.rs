//! Measures publish-to-poll latency and idle CPU use.

use std::time::Duration;

use cursus_consumer::{Consumer, Environment, Settings};
use serde_json::{Value, json};
use tokio::runtime::Builder;
use tokio::time::Instant;

use crate::Result;
use crate::meter::Meter;
use crate::publish::now;

/// Warm-up time for the group, connections and backoffs.
const BEFORE: Duration = Duration::from_secs(3);

pub(crate) fn run(settings: Settings, time: Duration) -> Result<Value> {
    Builder::new_multi_thread().worker_threads(1).enable_all().build()?.block_on(async {
        let consumer = Consumer::new(settings, Environment::current());
        consumer.start(Some(Duration::from_secs(30))).await?;
        let begun = Instant::now();
        while begun.elapsed() < BEFORE {
            let batch = consumer.poll(Some(Duration::from_millis(100))).await?;
            consumer.ack_batch(&batch)?;
        }
        let (meter, begun) = (Meter::start()?, Instant::now());
        let mut took = Vec::new();
        while begun.elapsed() < time {
            let batch = consumer.poll(Some(time.saturating_sub(begun.elapsed()))).await?;
            let now = now();
            let sent = |value: &[u8]| value.first_chunk().map_or(now, |sent| u64::from_be_bytes(*sent));
            took.extend(batch.iter().map(|record| now.saturating_sub(sent(record.value()))));
            consumer.ack_batch(&batch)?;
        }
        let measured = meter.stop(took.len() as u64)?;
        took.sort_unstable();
        let part = |part: f64| took.get((took.len() as f64 * part) as usize).map(|micros| *micros as f64 / 1e3);
        consumer.close(None).await;
        Ok(json!({
            "records": took.len(),
            "p50_ms": part(0.5),
            "p99_ms": part(0.99),
            "cores": measured.cpu_seconds() / measured.seconds(),
        }))
    })
}
