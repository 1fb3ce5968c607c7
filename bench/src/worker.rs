//! One member of a rolling restart. It consumes until its standard input closes, then commits, leaves and prints its records.

use std::time::Duration;

use cursus_consumer::{Commit, Consumer, Environment, ErrorKind, Settings};
use tokio::runtime::Builder;

use crate::Result;
use crate::publish::now;

/// Returns the partition, offset, publish time and poll time of each record. Times are in microseconds.
pub(crate) fn run(settings: Settings) -> Result<Vec<[u64; 4]>> {
    let stop = std::thread::spawn(|| std::io::stdin().lines().count());
    Builder::new_current_thread().enable_all().build()?.block_on(async {
        let (consumer, mut records) = (Consumer::new(settings, Environment::current()), Vec::new());
        while !stop.is_finished() {
            let batch = match consumer.poll(Some(Duration::from_millis(50))).await {
                Err(error) if error.kind() == ErrorKind::Rebalancing => continue,
                batch => batch?,
            };
            let polled = now();
            records.extend(batch.iter().map(|record| {
                let sent = record.value().first_chunk().map_or(polled, |sent| u64::from_be_bytes(*sent));
                [record.partition().partition.into(), record.offset(), sent, polled]
            }));
            consumer.ack_batch(&batch)?;
        }
        // A rebalance can fence this commit. Its records then count as duplicates.
        let _ = consumer.commit(Commit::All, None).await;
        consumer.close(None).await;
        Ok(records)
    })
}
