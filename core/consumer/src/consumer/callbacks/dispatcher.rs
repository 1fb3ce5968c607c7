//! Starts the callbacks that are due, waits for them, and passes on their failures.
//!
//! A waiting caller owns nothing, so it can be dropped or left unpolled at any point.

use std::collections::BTreeMap;
use std::panic::resume_unwind;
use std::sync::OnceLock;

use cursus_nonpoison::Mutex;
use tokio::time::Instant;

use super::call::{Call, Fault, Function, Kind, WaitOut, is_inside_callback};
use crate::consumer::Consumer;
use crate::delivery::RebalanceEvent;
use crate::error::{Error, ErrorKind, Result};
use crate::logging;
use crate::types::Rebalance;

/// The callbacks of one consumer.
#[derive(Default)]
pub(in crate::consumer) struct Callbacks {
    functions: Mutex<BTreeMap<Kind, Function>>,
    /// The first failure that no caller has received yet.
    fault: Mutex<Option<Fault>>,
    close_deadline: OnceLock<Instant>,
}

impl Callbacks {
    pub(super) fn set(&self, kind: Kind, function: Function) {
        let replaced = self.functions.lock().insert(kind, function);
        // Its destructor is application code, so it must run outside the lock.
        drop(replaced);
    }

    fn function_for(&self, event: &RebalanceEvent) -> Option<(Kind, Function)> {
        let functions = self.functions.lock();
        let kind = match event.rebalance() {
            Rebalance::Assigned(_) => Kind::Assigned,
            Rebalance::Revoked(_) if event.is_lost() && functions.contains_key(&Kind::Lost) => Kind::Lost,
            Rebalance::Revoked(_) => Kind::Revoked,
        };
        Some((kind, functions.get(&kind)?.clone()))
    }
}

/// A consumer that has callbacks.
#[derive(Clone, Copy)]
pub(in crate::consumer) struct Dispatcher<'a> {
    pub(super) consumer: &'a Consumer,
    callbacks: &'a Callbacks,
}

impl<'a> Dispatcher<'a> {
    pub(super) fn new(consumer: &'a Consumer, callbacks: &'a Callbacks) -> Self {
        Self { consumer, callbacks }
    }

    /// Rejects an operation that would wait for the callback that has called it.
    pub(in crate::consumer) fn check_outside_callback(self, operation: &str) -> Result<()> {
        if !is_inside_callback(self.consumer) {
            return Ok(());
        }
        let message =
            format!("{operation} is not allowed inside a callback: poll or iterate after the callback returns");
        Err(Error::new(ErrorKind::InvalidState, message))
    }

    /// Makes the next poll fail, on behalf of a call that cannot return an error.
    pub(in crate::consumer) fn reject(self, error: Error) {
        logging::error!(target: "cursus_consumer::handlers", "{error}");
        self.keep(Fault::Error(error));
    }

    pub(super) fn keep(self, fault: Fault) {
        let mut kept = self.callbacks.fault.lock();
        if kept.is_none() {
            *kept = Some(fault);
        }
    }

    /// Whether a callback may start, is running, or has left a failure.
    pub(super) fn has_work(self) -> bool {
        // A call stores its failure before it ends, so this order cannot miss both.
        self.is_busy() || self.callbacks.fault.lock().is_some()
    }

    fn is_busy(self) -> bool {
        self.consumer.shared().delivery.notifications.has_active_callback()
    }

    fn next_event(self) -> Option<RebalanceEvent> {
        self.consumer.shared().delivery.notifications.next_rebalance()
    }

    fn start(self, event: RebalanceEvent, wait_out: Option<&WaitOut>) {
        match self.callbacks.function_for(&event) {
            Some((kind, function)) => Call::new(self.consumer.clone(), kind, event, wait_out.cloned()).start(function),
            None => drop(event.done()),
        }
    }

    /// Starts callbacks until one has to wait or fails. Returns whether any has started.
    pub(super) fn start_due(self, wait_out: Option<&WaitOut>) -> Result<bool> {
        let mut has_started = false;
        loop {
            // Getting an event proves that the previous call has stored its failure. An early return requeues the event.
            let event = self.next_event();
            let fault = self.callbacks.fault.lock().take();
            match (fault, event) {
                (Some(Fault::Error(error)), _) => return Err(error),
                (Some(Fault::Panic(payload)), event) => {
                    drop(event);
                    resume_unwind(payload);
                }
                (None, Some(event)) => self.start(event, wait_out),
                (None, None) => return Ok(has_started),
            }
            has_started = true;
        }
    }

    /// Runs callbacks until none is due, or a stop or close is out of time. Returns false if `deadline` passes during a
    /// callback. One that this call has started also gets the revocation timeout.
    pub(in crate::consumer) async fn run_due(self, mut deadline: Option<Instant>) -> Result<bool> {
        let delivery = &self.consumer.shared().delivery;
        let patience = self.consumer.settings().revocation_timeout();
        let mut has_started_one = false;
        loop {
            let changed = delivery.lifecycle.changed();
            if self.start_due(None)? {
                // Returning at the deadline would let the body of the caller's loop overlap the callback. Waiting without
                // a limit would hang if the caller holds a lock that the callback needs.
                deadline = deadline.map(|deadline| deadline.max(Instant::now() + patience));
                has_started_one = true;
            }
            if !self.has_work() {
                return Ok(true);
            }

            let shutdown = self.shutdown_deadline();
            let limit = earliest(deadline, shutdown);
            if self.consumer.wait(changed, limit).await {
                continue;
            }
            if limit == shutdown {
                return Ok(true);
            }
            if has_started_one {
                delivery.notifications.warn_of_overtaken_callback(patience);
            }
            return Ok(false);
        }
    }

    /// Like [`run_due`](Self::run_due) for a close, which continues after a failure and leaves it to a loop or run.
    pub(super) async fn drain(self, deadline: Instant) {
        loop {
            let changed = self.consumer.shared().delivery.lifecycle.changed();
            while let Some(event) = self.next_event() {
                self.start(event, None);
            }
            if !self.is_busy() || !self.consumer.wait(changed, Some(deadline)).await {
                return;
            }
        }
    }

    pub(super) fn resume_panic(self) {
        let panic = self.callbacks.fault.lock().take_if(|fault| matches!(fault, Fault::Panic(_)));
        if let Some(Fault::Panic(payload)) = panic {
            resume_unwind(payload);
        }
    }

    pub(super) fn set_close_deadline(self, deadline: Instant) {
        self.callbacks.close_deadline.get_or_init(|| deadline);
    }

    fn shutdown_deadline(self) -> Option<Instant> {
        let stop = self.consumer.shared().delivery.stop.deadline();
        earliest(stop, self.callbacks.close_deadline.get().copied())
    }
}

fn earliest(first: Option<Instant>, second: Option<Instant>) -> Option<Instant> {
    first.into_iter().chain(second).min()
}
