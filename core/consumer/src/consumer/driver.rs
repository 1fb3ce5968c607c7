//! A consumer step by step, for other languages: whoever can't await, or awaits on an event loop of its own. Nothing here borrows from
//! the consumer, so that a promise, an event loop or a callback can hold it between two steps.
//!
//! A wait goes: look, prepare to wait ([`Driver::changed`]), look once more, wait. A [`WakeUp`] looks for itself as it is armed: look, arm, wait.
//! In Rust, use [`Consumer`]'s own methods, which do so; but for hearing of each [rebalance](Driver::next_rebalance).

use std::fmt;
use std::time::Duration;

use super::Consumer;
use crate::batch::{Batch, Record};
use crate::delivery::Polling;
use crate::error::{Error, ErrorKind, Result};
use crate::types::Iteration;

pub use crate::batch::{FramePart, Origin, RecordLayout};
pub use crate::delivery::{Changed, Iterating, Telling, WakeUp};
pub use cursus_wire::batch::SMALLEST_RECORD;

/// A batch's records frame by frame, for a language that looks into the memory by itself.
pub fn parts(batch: &Batch) -> impl ExactSizeIterator<Item = FramePart> {
    batch.parts()
}

/// A record as bytes, to be sent to another process: with the fence that it was read under.
pub fn pack(record: &Record) -> Vec<u8> {
    record.pack()
}

/// The record that [`pack`] made bytes of, in this process or another. It commits under the fence it was read under, in the
/// process of the consumer that read it, or is refused as that one would be.
///
/// Errors: [`ErrorKind::InvalidArgument`] for anything else.
pub fn unpack(packed: &[u8]) -> Result<Record> {
    Record::unpack(packed)
}

/// A batch as bytes, as [`pack`] does it for a record.
pub fn pack_batch(batch: &Batch) -> Vec<u8> {
    batch.pack()
}

/// The batch that [`pack_batch`] made bytes of: see [`unpack`].
pub fn unpack_batch(packed: &[u8]) -> Result<Batch> {
    Batch::unpack(packed)
}

/// A consumer's steps. It is a handle, as [`Consumer`] is.
#[derive(Clone, Debug)]
pub struct Driver(Consumer);

impl Consumer {
    /// The same consumer step by step.
    pub fn driver(&self) -> Driver {
        Driver(self.clone())
    }
}

impl Driver {
    /// The consumer.
    pub fn consumer(&self) -> &Consumer {
        &self.0
    }

    /// Begins a poll; [`Poll::take`] never waits. It returns `max_records` at most, and never more than the setting
    /// `max_poll_records`. While it is open the consumer is attended.
    ///
    /// Errors: [`ErrorKind::InvalidArgument`] for a `max_records` of 0; those of [`Consumer::poll`].
    pub fn begin_poll(&self, max_records: Option<usize>) -> Result<Poll> {
        if max_records == Some(0) {
            let spelling = self.0.settings().spelling();
            let (name, most) = (spelling.spell("max_records"), spelling.spell("max_poll_records"));
            let message = format!("{name}=0 is not accepted: it is 1 or more, or left out for as many as {most} says");
            return Err(Error::new(ErrorKind::InvalidArgument, message));
        }
        let max = self.0.max_poll_records();
        let max = max_records.map_or(max, |wanted| wanted.min(max));
        self.0.begin()?;
        self.restart_after_loop(None);
        let polling = self.0.0.shared.delivery.begin_poll()?;
        Ok(Poll { consumer: self.0.clone(), max, _polling: polling })
    }

    /// A future that ends at the next change of what a poll could find. Made before looking, it misses nothing.
    pub fn changed(&self) -> Changed {
        self.0.0.shared.delivery.changed()
    }

    /// A wake-up that calls this function: for an event loop that can't await. See [`WakeUp`].
    pub fn wake_up(&self, call: impl Fn() + Send + Sync + 'static) -> WakeUp {
        self.0.0.shared.delivery.wake_up(call)
    }

    /// Somebody waits for records step by step: while this lives, `max_poll_interval_ms` doesn't run.
    pub fn attend(&self) -> Attending {
        Attending(self.0.0.shared.delivery.attend())
    }

    /// From now on every change of the assignment is kept for [`next_rebalance`](Self::next_rebalance), and no record is
    /// delivered before all of them were taken. For those who call somebody back.
    pub fn listen(&self) {
        self.0.0.shared.delivery.listen();
    }

    /// The next change of the assignment since [`listen`](Self::listen), in order and one at a time. What was revoked can be
    /// committed until that is told where the application has dropped the topic, or in a subscription group, and not any more
    /// elsewhere. A new assignment may be in place already; it is told once a poll has raised that the one before has ended, or an
    /// iteration has stepped over it.
    pub fn next_rebalance(&self) -> Option<Telling> {
        self.0.0.shared.delivery.next_rebalance()
    }

    /// The next record of an iteration, if there is one by now. Asking for it says that the one before is processed; a rebalance
    /// is a boundary and not an error.
    pub fn try_next_record(&self, iteration: &Iterating) -> Result<Iteration<Record>> {
        self.restart_after_loop(Some(iteration));
        let found = self.0.rejoining(self.0.0.shared.delivery.next_record(iteration));
        // Where there is a record the consumer has begun, and most steps find one.
        if !matches!(found, Ok(Iteration::Item(_))) {
            self.begin_iteration()?;
        }
        found
    }

    /// The next batch of an iteration, if there is one by now. Otherwise as [`try_next_record`](Self::try_next_record).
    pub fn try_next_batch(&self, iteration: &Iterating) -> Result<Iteration<Batch>> {
        self.begin_iteration()?;
        self.restart_after_loop(Some(iteration));
        self.0.rejoining(self.0.0.shared.delivery.next_batch(iteration, self.0.max_poll_records()))
    }

    /// An iteration asks for more, which says that what it gave last is processed, and takes nothing yet: somebody is told something first.
    pub fn go_on(&self, iteration: &Iterating) {
        self.0.0.shared.delivery.go_on(iteration);
    }

    /// An iteration is left, as its language tells: the value goes that the loop held. What it had not finished is what comes next, also
    /// for [`position`](Consumer::position), [`lag`](Consumer::lag) and a commit of all.
    pub fn leave(&self, iteration: &Iterating) {
        self.0.0.shared.delivery.leave(iteration);
    }

    fn restart_after_loop(&self, iteration: Option<&Iterating>) {
        self.0.refetch(self.0.0.shared.delivery.restart_after_loop(iteration));
    }

    /// Iterating over a closed consumer ends; over one that failed it raises.
    fn begin_iteration(&self) -> Result<()> {
        match self.0.begin() {
            Err(error) if error.kind() != ErrorKind::Closed => Err(error),
            _ => Ok(()),
        }
    }

    /// Gives back a batch that was just taken and reaches nobody, because the language was interrupted: it comes again. What is
    /// given back already, isn't this consumer's or has been moved since is left out.
    pub fn give_back(&self, batch: &Batch) {
        self.0.0.shared.delivery.give_back(batch);
    }

    /// The same for a record.
    pub fn give_back_record(&self, record: &Record) {
        self.give_back(&Batch::new(record.consumer, None, vec![record.to_slice()]));
    }

    /// [`Consumer::begin_commit`] of all that was returned, while the language still has these `in_hand`: an interrupt may commit, and then
    /// keep them from the application.
    pub fn begin_commit_without(
        &self,
        in_hand: &[FramePart],
        timeout: Option<Duration>,
    ) -> Result<impl Future<Output = Result<()>> + Send + 'static + use<>> {
        self.0.begin_commit_without(in_hand, timeout)
    }
}

/// A poll in progress.
pub struct Poll {
    consumer: Consumer,
    max: usize,
    _polling: Polling,
}

impl Poll {
    /// Takes what is ready; nothing where there is nothing yet.
    pub fn take(&self) -> Result<Option<Batch>> {
        self.consumer.rejoining(self.consumer.0.shared.delivery.take(self.max))
    }
}

impl fmt::Debug for Poll {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Poll(of {:?})", self.consumer)
    }
}

/// Somebody who waits for records: see [`Driver::attend`].
pub struct Attending(#[allow(dead_code)] Polling);

impl fmt::Debug for Attending {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Attending")
    }
}
