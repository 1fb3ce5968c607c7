//! Injected faults, queued per command.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use crate::watch;

/// The faults that apply to one request.
#[derive(Debug, Default)]
pub(crate) struct Fault {
    /// Blocks the request until the test releases its `Hold`.
    pub(crate) hold: Option<Arc<Gate>>,
    /// Replies with this error instead of executing the request.
    pub(crate) error: Option<String>,
    /// Executes the request, then cuts the connection instead of replying.
    pub(crate) lose: bool,
    /// Executes the request, then replies with this error.
    pub(crate) error_after: Option<String>,
    /// Executes the request, then corrupts or repeats the reply.
    pub(crate) reply: ReplyFault,
}

/// The faults that apply to a reply, or to the first batch of a stream.
#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct ReplyFault {
    pub(crate) corrupt: bool,
    /// Sends the reply twice.
    pub(crate) repeat: bool,
}

/// An error text, with the number of requests that it will still fail.
#[derive(Debug)]
struct QueuedError {
    left: usize,
    text: String,
}

type Errors = VecDeque<QueuedError>;

/// The pending faults by command.
#[derive(Debug, Default)]
pub(crate) struct Faults {
    errors: BTreeMap<&'static str, Errors>,
    errors_after: BTreeMap<&'static str, Errors>,
    lose: BTreeMap<&'static str, usize>,
    corrupt: BTreeMap<&'static str, usize>,
    repeat: BTreeMap<&'static str, usize>,
    holds: BTreeMap<&'static str, VecDeque<Arc<Gate>>>,
}

fn take(counts: &mut BTreeMap<&'static str, usize>, command: &str) -> bool {
    let Some(left) = counts.get_mut(command).filter(|left| **left > 0) else { return false };
    *left -= 1;
    true
}

fn take_error(errors: &mut BTreeMap<&'static str, Errors>, command: &str) -> Option<String> {
    let errors = errors.get_mut(command)?;
    while errors.front().is_some_and(|error| error.left == 0) {
        errors.pop_front();
    }
    let error = errors.front_mut()?;
    error.left -= 1;
    Some(error.text.clone())
}

impl Faults {
    pub(crate) fn fail(&mut self, command: &'static str, times: usize, error: &str) {
        self.errors.entry(command).or_default().push_back(QueuedError { left: times, text: error.to_owned() });
    }

    pub(crate) fn deny(&mut self, command: &'static str, times: usize, error: &str) {
        self.errors_after.entry(command).or_default().push_back(QueuedError { left: times, text: error.to_owned() });
    }

    pub(crate) fn lose(&mut self, command: &'static str, times: usize) {
        *self.lose.entry(command).or_default() += times;
    }

    pub(crate) fn corrupt(&mut self, command: &'static str, times: usize) {
        *self.corrupt.entry(command).or_default() += times;
    }

    pub(crate) fn repeat(&mut self, command: &'static str, times: usize) {
        *self.repeat.entry(command).or_default() += times;
    }

    pub(crate) fn hold(&mut self, command: &'static str, gate: Arc<Gate>) {
        self.holds.entry(command).or_default().push_back(gate);
    }

    /// Removes all pending faults. Each `Hold`, which blocks a request, stays in effect.
    pub(crate) fn clear(&mut self) {
        let holds = std::mem::take(&mut self.holds);
        *self = Self { holds, ..Self::default() };
    }

    /// Dequeues the faults for an incoming request. A `Hold` may block the request, and at most one other fault
    /// applies, in this order: error before execution, error after execution, lost reply, corrupt reply, repeated
    /// reply.
    pub(crate) fn next(&mut self, command: &str) -> Fault {
        let mut fault = Fault::default();
        if let Some(gates) = self.holds.get_mut(command) {
            // Skip holds that were released before any request reached them.
            while let Some(gate) = gates.pop_front() {
                let is_released = *gate.released.borrow();
                if !is_released {
                    fault.hold = Some(gate);
                    break;
                }
            }
        }

        fault.error = take_error(&mut self.errors, command);
        if fault.error.is_some() {
            return fault;
        }
        fault.error_after = take_error(&mut self.errors_after, command);
        if fault.error_after.is_some() {
            return fault;
        }
        if take(&mut self.lose, command) {
            fault.lose = true;
        } else if take(&mut self.corrupt, command) {
            fault.reply.corrupt = true;
        } else if take(&mut self.repeat, command) {
            fault.reply.repeat = true;
        }
        fault
    }
}

/// The state shared between a [`Hold`] and the request that it blocks.
#[derive(Debug)]
pub(crate) struct Gate {
    reached: watch::Sender<bool>,
    released: watch::Sender<bool>,
}

impl Gate {
    /// Records that a request has been blocked, and wakes a test that is waiting for that.
    pub(crate) fn reach(&self) {
        self.reached.send_replace(true);
    }

    /// Signals that a request has arrived, and blocks it until the hold is released.
    pub(crate) async fn pass(&self) {
        self.reach();
        // The sender lives in `self`, so waiting can't fail.
        drop(self.released.subscribe().wait_for(|released| *released).await);
    }
}

/// Blocks the next request of one command until [`Hold::release`] is called or this value is dropped.
#[derive(Debug)]
#[must_use = "dropping a hold releases it"]
pub struct Hold {
    gate: Arc<Gate>,
}

impl Hold {
    pub(crate) fn new() -> (Self, Arc<Gate>) {
        let gate = Arc::new(Gate { reached: watch::Sender::new(false), released: watch::Sender::new(false) });
        (Self { gate: gate.clone() }, gate)
    }

    /// Waits until this hold has blocked a request.
    pub async fn reached(&self) {
        drop(self.gate.reached.subscribe().wait_for(|reached| *reached).await);
    }

    /// Whether this hold has blocked a request, even if it has since been released.
    pub fn is_reached(&self) -> bool {
        *self.gate.reached.borrow()
    }

    /// Releases the held request, or cancels the hold if no request has reached it.
    pub fn release(self) {
        // Dropping `self` releases the request.
    }

    pub(crate) fn open(&self) {
        self.gate.released.send_replace(true);
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        self.open();
    }
}

/// Makes a reply undecodable: a batch gets an impossible record count, and a text an invalid UTF-8 first byte.
pub(crate) fn damage(head: &mut [u8], is_batch: bool) {
    if is_batch {
        let from = head.len().saturating_sub(4);
        head[from..].fill(0x7f);
    } else if let Some(first) = head.first_mut() {
        *first ^= 0x80;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn faults_apply_one_per_request_in_priority_order() {
        let mut faults = Faults::default();
        faults.fail("CONSUME", 2, "a");
        faults.fail("CONSUME", 0, "never");
        faults.fail("CONSUME", 1, "b");
        faults.deny("CONSUME", 1, "c");
        faults.lose("CONSUME", 1);
        faults.corrupt("CONSUME", 1);
        faults.repeat("CONSUME", 1);
        let errors: Vec<_> = (0..3).map(|_| faults.next("CONSUME").error.unwrap()).collect();
        assert_eq!(errors, ["a", "a", "b"]);
        assert_eq!(faults.next("CONSUME").error_after.as_deref(), Some("c"));
        assert!(faults.next("CONSUME").lose);
        assert!(faults.next("CONSUME").reply.corrupt);
        assert!(faults.next("CONSUME").reply.repeat);
        let clean = faults.next("CONSUME");
        assert!(
            clean.error.is_none() && !clean.lose && !clean.reply.corrupt && !clean.reply.repeat && clean.hold.is_none()
        );
    }

    #[tokio::test]
    async fn a_hold_blocks_one_request_and_a_dropped_hold_blocks_none() {
        let mut faults = Faults::default();
        let (dropped, gate) = Hold::new();
        faults.hold("LIST", gate);
        drop(dropped);
        let (hold, gate) = Hold::new();
        faults.hold("LIST", gate);
        let held = faults.next("LIST").hold.expect("the second hold holds");
        assert!(faults.next("LIST").hold.is_none());
        assert!(!hold.is_reached());
        let waiting = tokio::spawn(async move { held.pass().await });
        hold.reached().await;
        assert!(!waiting.is_finished());
        hold.release();
        waiting.await.unwrap();
    }
}
