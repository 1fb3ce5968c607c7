//! Many members of one group in one process.

use std::time::{Duration, Instant};

use cursus_consumer::{Consumer, Environment, Settings, State};
use futures_util::future::join_all;
use serde_json::{Value, json};
use tokio::runtime::Builder;
use tokio::time::sleep;

use crate::Result;
use crate::meter::Meter;

/// How long idle CPU use is measured.
const IDLE: Duration = Duration::from_secs(5);

pub(crate) fn run(settings: &Settings, count: usize) -> Result<Value> {
    Builder::new_multi_thread().worker_threads(1).enable_all().build()?.block_on(async {
        let begun = Instant::now();
        let members: Vec<_> = (0..count).map(|_| Consumer::new(settings.clone(), Environment::current())).collect();
        // Every member must keep polling, because each join rebalances the group.
        let polling = join_all(members.iter().map(|member| async move {
            while member.state() != State::Closed {
                let _ = member.poll(None).await.and_then(|batch| member.ack_batch(&batch));
            }
        }));
        let all = async {
            let share = |member: &Consumer| member.assignment().len();
            while members.iter().any(|member| member.state() != State::Running || share(member) == 0) {
                sleep(Duration::from_millis(5)).await;
            }
            let started = begun.elapsed().as_secs_f64();
            sleep(Duration::from_secs(1)).await;
            let meter = Meter::start()?;
            sleep(IDLE).await;
            let idle = meter.stop(0)?;
            let closing = Instant::now();
            join_all(members.iter().map(|member| member.close(None))).await;
            let closed = closing.elapsed().as_secs_f64();
            Ok(json!({
                "start_seconds": started,
                "cores": idle.cpu_seconds() / idle.seconds(),
                "close_seconds": closed,
                "peak_bytes": idle.peak_bytes(),
            }))
        };
        tokio::join!(all, polling).0
    })
}
