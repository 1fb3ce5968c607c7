//! The scripted rebalance callbacks, and the steps that wait for them.

use std::collections::BTreeMap;
use std::sync::Arc;

use cursus_consumer::{Consumer, ErrorKind, Rebalance, State, TopicPartition};
use cursus_nonpoison::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::checks::numbers;
use crate::consumer::TURN;
use crate::format::{Assigned, Change, Listen, OnRevoked, Told};
use crate::world::{Steps, World, within};

const SCRIPTED_FAILURE: &str = "scripted revocation failure";

/// The state that a consumer's callbacks share with the steps.
#[derive(Default)]
pub(crate) struct Callbacks {
    /// The rebalance events received so far.
    events: Mutex<Vec<Rebalance>>,
    is_waiting: Notify,
    may_continue: Notify,
    has_run_steps: Notify,
}

/// The actions of a `listen` step.
struct Listener {
    callbacks: Arc<Callbacks>,
    /// The steps for the first assignment callback, until it takes them.
    during: Mutex<Option<Steps>>,
    seek: BTreeMap<u32, u64>,
    /// The script and the steps for the first revocation callback, until it takes them.
    on_revoked: Mutex<Option<(OnRevoked, Steps)>>,
}

impl Listener {
    async fn on_assigned(self: Arc<Self>, consumer: Consumer, partitions: Vec<TopicPartition>) -> Result<(), String> {
        let result = self.choose_positions(&consumer, &partitions).await;
        self.callbacks.events.lock().push(Rebalance::Assigned(partitions));
        result
    }

    async fn choose_positions(&self, consumer: &Consumer, partitions: &[TopicPartition]) -> Result<(), String> {
        let during = self.during.lock().take();
        if let Some(steps) = during {
            steps.await?;
        }
        for partition in partitions {
            if let Some(offset) = self.seek.get(&partition.partition) {
                consumer.seek(partition, *offset).map_err(|error| format!("{error:?}"))?;
            }
        }
        Ok(())
    }

    async fn on_revoked(self: Arc<Self>, partitions: Vec<TopicPartition>) -> Result<(), String> {
        self.callbacks.events.lock().push(Rebalance::Revoked(partitions));
        let Some((script, steps)) = self.on_revoked.lock().take() else { return Ok(()) };
        if script.waits {
            self.callbacks.is_waiting.notify_one();
            self.callbacks.may_continue.notified().await;
        }
        let result = steps.await;
        self.callbacks.has_run_steps.notify_one();
        result?;
        if script.fails { Err(SCRIPTED_FAILURE.to_owned()) } else { Ok(()) }
    }
}

impl World {
    pub(crate) fn listen(self: &Arc<Self>, step: &Listen) -> Result<(), String> {
        let reader = self.reader(&step.consumer)?;
        let revocation_steps = self.clone().nested(step.on_revoked.steps.clone());
        let listener = Arc::new(Listener {
            callbacks: reader.callbacks.clone(),
            during: Mutex::new(Some(self.clone().nested(step.during.clone()))),
            seek: step.seek.clone(),
            on_revoked: Mutex::new(Some((step.on_revoked.clone(), revocation_steps))),
        });

        let shared = listener.clone();
        let on_assigned = move |consumer, partitions| shared.clone().on_assigned(consumer, partitions);
        reader.consumer.on_assigned(on_assigned).map_err(|error| format!("{error:?}"))?;
        let on_revoked = move |_, partitions| listener.clone().on_revoked(partitions);
        reader.consumer.on_revoked(on_revoked).map_err(|error| format!("{error:?}"))
    }

    /// Polls until exactly these rebalance events have been received, in order.
    pub(crate) async fn told(&self, step: &Told) -> Result<(), String> {
        let reader = self.reader(&step.consumer)?;
        let expected = &step.is;
        let deadline = Instant::now() + within(step.within_ms);
        loop {
            let found = reader.callbacks.events.lock().clone();
            if found.len() == expected.len() && found.iter().zip(expected).all(|(found, expected)| is(found, expected))
            {
                return Ok(());
            }
            if found.len() >= expected.len() || Instant::now() >= deadline || reader.consumer.state() == State::Closed {
                return Err(format!("the rebalance events are {found:?}, and should be {expected:?}"));
            }

            // Whatever its own timeout, the poll would wait for the callback up to the revocation timeout.
            let result = tokio::select! {
                result = reader.poll(TURN) => result,
                () = reader.callbacks.is_waiting.notified() => continue,
            };
            match result {
                Ok(batch) => {
                    if let Some(record) = batch.get(0) {
                        return Err(format!("poll returned {}@{}", record.partition(), record.offset()));
                    }
                }
                Err(error) if error.kind() == ErrorKind::Rebalancing => {}
                Err(error) => return Err(format!("poll failed: {error:?}")),
            }
        }
    }

    pub(crate) async fn end_callback(&self, consumer: &str) -> Result<(), String> {
        let reader = self.reader(consumer)?;
        reader.callbacks.may_continue.notify_one();
        reader.callbacks.has_run_steps.notified().await;
        Ok(())
    }

    pub(crate) async fn poll_until_callback_error(&self, consumer: &str) -> Result<(), String> {
        match self.reader(consumer)?.poll(within(None)).await {
            Err(error) if error.kind() == ErrorKind::HandlerFailed && error.message().contains(SCRIPTED_FAILURE) => {
                Ok(())
            }
            other => Err(format!("poll did not report the callback's error, but returned {other:?}")),
        }
    }
}

fn is(found: &Rebalance, expected: &Change) -> bool {
    let (found, expected) = match (found, expected) {
        (Rebalance::Assigned(found), Change::Assigned(expected))
        | (Rebalance::Revoked(found), Change::Revoked(expected)) => (numbers(found), expected),
        _ => return false,
    };
    match expected {
        Assigned::Partitions(expected) => found == *expected,
        Assigned::Count(count) => found.len() == *count,
    }
}
