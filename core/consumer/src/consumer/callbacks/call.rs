//! One call of a rebalance callback.

use std::any::Any;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use futures_util::{FutureExt, future::BoxFuture};
use tokio::runtime::Handle;
use tracing::Instrument;

use crate::consumer::Consumer;
use crate::delivery::{CallbackOutcome, RebalanceEvent};
use crate::error::{Error, ErrorKind, Result};
use crate::handler::AnyError;
use crate::logging;
use crate::types::{Rebalance, TopicPartition, listed};

tokio::task_local! {
    /// The ids of the consumers whose callbacks enclose the running code. A callback may poll another consumer.
    static ENCLOSING: Vec<u64>;
}

pub(super) type Function =
    Arc<dyn Fn(Consumer, Vec<TopicPartition>) -> BoxFuture<'static, Result<(), AnyError>> + Send + Sync>;

/// Tells a run of a callback's error. Returns true if the run waits it out.
pub(in crate::consumer) type WaitOut = Arc<dyn Fn(&AnyError) -> bool + Send + Sync>;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Assigned,
    Revoked,
    Lost,
}

impl Kind {
    fn name(self) -> &'static str {
        match self {
            Self::Assigned => "on_assigned",
            Self::Revoked => "on_revoked",
            Self::Lost => "on_lost",
        }
    }
}

/// How a callback failed.
pub(super) enum Fault {
    Error(Error),
    Panic(Box<dyn Any + Send>),
}

/// Whether the running code is part of one of this consumer's callbacks.
pub(super) fn is_inside_callback(consumer: &Consumer) -> bool {
    let id = consumer.shared().delivery.consumer_id;
    ENCLOSING.try_with(|ids| ids.contains(&id)).unwrap_or(false)
}

pub(super) struct Call {
    consumer: Consumer,
    kind: Kind,
    partitions: Vec<TopicPartition>,
    /// `None` once the call has ended.
    event: Option<RebalanceEvent>,
    /// Set if a run has started the call.
    wait_out: Option<WaitOut>,
}

impl Call {
    pub(super) fn new(consumer: Consumer, kind: Kind, event: RebalanceEvent, wait_out: Option<WaitOut>) -> Self {
        let (Rebalance::Assigned(partitions) | Rebalance::Revoked(partitions)) = event.rebalance().clone();
        Self { consumer, kind, partitions, event: Some(event), wait_out }
    }

    /// Runs the callback up to its first wait, and the rest as a task.
    ///
    /// If only polls drove it, a cancelled poll or an idle stream would leave it suspended with its locks held. A loop
    /// body that needs one of those locks would then never poll again.
    pub(super) fn start(self, function: Function) {
        let shared = self.consumer.shared();
        let runtime = Handle::try_current().unwrap_or_else(|_| shared.environment.runtime.clone());
        let mut enclosing = ENCLOSING.try_with(Vec::clone).unwrap_or_default();
        enclosing.push(shared.delivery.consumer_id);

        let _entered = runtime.enter();
        let mut call = ENCLOSING.scope(enclosing, self.run(function)).in_current_span().boxed();
        if call.as_mut().now_or_never().is_none() {
            runtime.spawn(call);
        }
    }

    async fn run(mut self, function: Function) {
        let called = async { function(self.consumer.clone(), self.partitions.clone()).await };
        let outcome = AssertUnwindSafe(called).catch_unwind().await;
        let fault = match outcome {
            Ok(Ok(())) => None,
            Ok(Err(cause)) if self.is_waited_out(&cause) => None,
            Ok(Err(cause)) => Some(Fault::Error(self.report(cause))),
            Err(payload) => Some(Fault::Panic(payload)),
        };
        self.end(fault);
    }

    fn is_waited_out(&self, cause: &AnyError) -> bool {
        self.kind == Kind::Assigned && self.wait_out.as_ref().is_some_and(|wait_out| wait_out(cause))
    }

    /// Logs a failure, because no poll may follow. Returns the error for the poll that does.
    fn report(&self, cause: AnyError) -> Error {
        let name = self.kind.name();
        let partitions = if self.partitions.is_empty() { "no partitions".to_owned() } else { listed(&self.partitions) };
        let message = format!("the rebalance callback {name} failed for {partitions}: {}", cause.summary());
        logging::warn!(target: "cursus_consumer::handlers", "{message}");

        match cause.downcast_ref::<Error>() {
            // A loop that continues after retryable errors must also survive a commit that its callback could not make.
            Some(error) if error.is_retryable() => error.clone(),
            _ => Error::from_application(ErrorKind::HandlerFailed, message, Box::new(cause)),
        }
    }

    fn end(&mut self, fault: Option<Fault>) {
        let Some(event) = self.event.take() else { return };
        let outcome = if fault.is_some() { CallbackOutcome::Failed } else { CallbackOutcome::Returned };
        // Store the fault first, because the end lets polls deliver records and a stop close the consumer.
        if let Some(fault) = fault
            && let Some(dispatcher) = self.consumer.dispatcher()
        {
            dispatcher.keep(fault);
        }
        event.end(outcome);
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        // A dropped event would be queued again, and its callback would start twice.
        if self.event.is_some() {
            let error = self.report("its runtime was shut down: close the consumer before that".into());
            self.end(Some(Fault::Error(error)));
        }
    }
}
