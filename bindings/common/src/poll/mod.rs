//! The non-blocking state machine behind poll and iteration in every binding.
//!
//! A binding calls [`Client::step`] in a loop. Each step returns a result, a rebalance callback to run, or a future to
//! wait for. None of these borrows the client. The callback's event and the future can be dropped to cancel the
//! operation, whereas records that cannot be returned must be passed to `Client::requeue`.

pub mod event_loop;
pub mod source;
pub(crate) mod wait;

use std::ops::Deref;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use cursus_consumer::driver::{Changed, IteratorState, WaitGuard};
use cursus_consumer::{Error, ErrorKind, Result};
use tokio::sync::futures::OwnedNotified;

use crate::callbacks::{Caller, Dispatch, RebalanceEvent};
use crate::client::Client;
use crate::fork::ForkGuard;
use crate::panic::guard;
use crate::timeout::{Deadline, Timeout};
use source::{NextBatch, NextRecord, PollCall, PollSource};

/// The action that a binding must take next.
#[derive(Debug)]
pub enum Step<T> {
    /// The binding must return this value to the application or, if an interrupt prevents that, pass it to
    /// [`Client::requeue`].
    Done(T),
    /// The binding must run the application's rebalance callback, call [`RebalanceEvent::end`], then step again.
    Callback(RebalanceEvent),
    /// The binding must wait until this future resolves or the poll's deadline passes, then step again.
    Wait(WaitFuture),
}

/// Resolves when it is worth calling `step` again, for example because records have arrived. It consumes no records. In
/// a forked child it resolves immediately.
#[derive(Debug)]
pub struct WaitFuture(ForkGuard<WaitFor>);

#[derive(Debug)]
enum WaitFor {
    /// Anything that may change the result of a poll, such as the arrival of records. The guard suspends the
    /// `max_poll_interval_ms` timer.
    Change(Changed, #[allow(dead_code)] Option<WaitGuard>),
    /// The end of a rebalance callback that another thread or task is running.
    CallbackFinished(Pin<Box<OwnedNotified>>),
    /// Whichever of `Change` and `CallbackFinished` comes first.
    Either(Changed, Pin<Box<OwnedNotified>>),
}

impl Future for WaitFuture {
    type Output = ();
    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        match self.0.get_mut() {
            Ok(WaitFor::Change(changed, _)) => Pin::new(changed).poll(context),
            Ok(WaitFor::CallbackFinished(finished)) => finished.as_mut().poll(context),
            Ok(WaitFor::Either(changed, finished)) => match Pin::new(changed).poll(context) {
                Poll::Pending => finished.as_mut().poll(context),
                ready => ready,
            },
            Err(_) => Poll::Ready(()),
        }
    }
}

impl WaitFuture {
    /// Waits until the result of a poll may have changed or, if `finished` is given, until another caller's rebalance
    /// callback ends, whichever comes first.
    pub(crate) fn either(changed: Changed, finished: Option<Pin<Box<OwnedNotified>>>) -> Self {
        Self(ForkGuard::new(match finished {
            Some(finished) => WaitFor::Either(changed, finished),
            None => WaitFor::Change(changed, None),
        }))
    }

    /// Waits until another caller's rebalance callback ends.
    fn callback_finished(finished: Pin<Box<OwnedNotified>>) -> Self {
        Self(ForkGuard::new(WaitFor::CallbackFinished(finished)))
    }

    /// Waits until this future resolves or the deadline passes.
    pub async fn until(self, deadline: Deadline) {
        match deadline.remaining() {
            Some(remaining) => drop(tokio::time::timeout(remaining, self).await),
            None => self.await,
        }
    }
}

/// The state of one call in progress: a poll, or a request for an iteration's next record or batch.
#[derive(Debug)]
pub struct PollState<S> {
    source: S,
    caller: Caller,
    deadline: Deadline,
    /// The future to wait for if there are no records. It is created when the buffer is first found empty, and the
    /// buffer is then checked again, so that a record that arrives in between is not missed.
    changed: Option<WaitFuture>,
    /// True if this operation has run a rebalance callback that may have closed the consumer. It then also runs the
    /// callbacks that are still pending, because a `close` inside a callback cannot run them.
    ran_callback: bool,
}

impl<S> PollState<S> {
    fn new(source: S, caller: Caller, timeout: Timeout) -> Self {
        Self { source, caller, deadline: timeout.deadline(), changed: None, ran_callback: false }
    }

    /// Returns the deadline that bounds every wait of this operation.
    pub fn deadline(&self) -> Deadline {
        self.deadline
    }

    /// Limits the wait for an iteration's next record or batch. On timeout, the result is `None`.
    #[must_use]
    pub fn with_timeout(self, timeout: Timeout) -> Self {
        Self { deadline: timeout.deadline(), ..self }
    }

    /// Replaces the identity of this poll's caller, which is used to detect reentrant calls. An event-loop binding may
    /// find out only after starting a poll that the poll was called from inside a rebalance callback.
    pub fn set_caller(&mut self, caller: Caller) {
        self.caller = caller;
    }
}

impl PollState<PollCall> {
    /// Starts a poll for at most `max_records` records. It returns an empty batch on timeout.
    pub fn poll(caller: Caller, max_records: Option<usize>, timeout: Timeout) -> Self {
        Self::new(PollCall { max_records, open: None }, caller, timeout)
    }
}

impl<I: Deref<Target = IteratorState>> PollState<NextRecord<I>> {
    /// Requests the next record of an iteration. The result is `None` once the consumer is closed.
    pub fn record(caller: Caller, iteration: I) -> Self {
        Self::new(NextRecord(iteration), caller, Timeout::NEVER)
    }
}

impl<I: Deref<Target = IteratorState>> PollState<NextBatch<I>> {
    /// Requests the next batch of an iteration. The result is `None` once the consumer is closed.
    pub fn batch(caller: Caller, iteration: I) -> Self {
        Self::new(NextBatch(iteration), caller, Timeout::NEVER)
    }
}

impl Client {
    /// Advances a poll or an iteration without blocking.
    ///
    /// # Errors
    ///
    /// Those of [`Consumer::poll`](cursus_consumer::Consumer::poll), and [`ErrorKind::InvalidState`] if called from
    /// inside a rebalance callback.
    pub fn step<S: PollSource>(&self, state: &mut PollState<S>) -> Result<Step<S::Item>> {
        let driver = self.driver()?;
        self.warn_of_unused_run_options()?;
        let PollState { source, caller, deadline, changed, ran_callback } = state;

        // If the consumer is still running, the last callback did not close it.
        if *ran_callback && self.open().is_ok() && !driver.was_stopped() {
            *ran_callback = false;
        }

        loop {
            // Once the consumer is closed, the caller of `close` runs the remaining callbacks.
            let mut has_skipped = false;
            let skips_callbacks = || {
                has_skipped = !*ran_callback && matches!(self.was_closed(), Ok(true));
                has_skipped
            };

            // Records are usually available, so try to dequeue before preparing a wait.
            let dequeue = || guard(|| source.try_next(driver));
            match self.dispatcher().next_unless(driver, caller, skips_callbacks, dequeue) {
                Dispatch::Ready(found) if has_skipped => return Ok(Step::Done(found?.unwrap_or_default())),
                Dispatch::Ready(found) => match (found?, changed.take()) {
                    (Some(item), _) => return Ok(Step::Done(item)),
                    (None, None) => {
                        let change = WaitFor::Change(driver.changed(), source.begin_wait(driver));
                        *changed = Some(WaitFuture(ForkGuard::new(change)));
                    }
                    (None, Some(_)) if deadline.has_passed() => {
                        driver.check_timed_out()?;
                        return Ok(Step::Done(S::Item::default()));
                    }
                    (None, Some(changed)) => return Ok(Step::Wait(changed)),
                },
                Dispatch::Callback(event) => {
                    *ran_callback = true;
                    source.before_callback(driver);
                    return Ok(Step::Callback(event));
                }
                Dispatch::Wait(finished) => {
                    source.before_callback(driver);
                    if deadline.has_passed() {
                        return Ok(Step::Done(S::Item::default()));
                    }
                    return Ok(Step::Wait(WaitFuture::callback_finished(finished)));
                }
                Dispatch::Reentrant => return Err(reentrancy_error(S::NAME)),
            }
        }
    }

    /// Puts a record or batch from [`Step::Done`] back into the buffer, because an interrupt such as Ctrl-C kept it
    /// from reaching the application.
    pub fn requeue<S: PollSource>(&self, state: PollState<S>, item: &S::Item) -> Result<()> {
        // Requeue before dropping `state`, which ends this poll. Otherwise the next poll could start in between and
        // take the undelivered records for the application's.
        S::requeue(self.driver()?, item);
        drop(state);
        Ok(())
    }

    /// Returns the next rebalance callback to run, without dequeuing records. Used during close.
    ///
    /// If another caller is running a callback, this returns `Wait`, or `Done` once the deadline has passed. From
    /// inside a callback it returns `Done`, because the caller that runs that callback also runs the remaining ones.
    ///
    /// Until the deadline, it also returns `Wait` while a run is stopping.
    pub fn next_callback(&self, caller: &Caller, deadline: Deadline) -> Result<Step<()>> {
        let driver = self.driver()?;
        let changed = driver.changed();
        let follows_stop = driver.was_stopped() && !deadline.has_passed();
        let awaits_stop = follows_stop && driver.is_run_stopping();
        if follows_stop && !awaits_stop {
            // The run may have failed before the stop reached its revocation, so revoke as a close without a stop does.
            let remaining = deadline.slice(Duration::MAX);
            guard(|| Ok(driver.revoke_before_close(Some(remaining))))?;
        }

        Ok(match self.dispatcher().next(driver, caller, || ()) {
            Dispatch::Ready(()) if awaits_stop => Step::Wait(WaitFuture::either(changed, None)),
            Dispatch::Callback(event) => Step::Callback(event),
            Dispatch::Wait(finished) if !deadline.has_passed() => Step::Wait(WaitFuture::callback_finished(finished)),
            Dispatch::Ready(()) | Dispatch::Wait(_) | Dispatch::Reentrant => Step::Done(()),
        })
    }
}

/// Builds the error for a poll or an iteration started from inside a rebalance callback.
pub(crate) fn reentrancy_error(operation: &str) -> Error {
    let message = format!("{operation} is not allowed inside a callback: poll or iterate after the callback returns");
    Error::new(ErrorKind::InvalidState, message)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::mpsc::channel;
    use std::thread;

    use cursus_consumer::{Rebalance, Settings, Value};
    use cursus_embedded::{Cluster, Options};

    use super::*;
    use crate::SharedFuture;
    use crate::callbacks::CallbackOutcome;
    use crate::future::blocking::block_for;

    const TIMEOUT: Duration = Duration::from_secs(20);

    fn block<F: Future>(future: F) -> F::Output {
        block_for(std::pin::pin!(future), TIMEOUT).expect("the future completes before the timeout")
    }

    fn client(records: u64, more: &[(&str, Value)]) -> (Cluster, Arc<Client>) {
        let cluster = block(Cluster::start(Options::default())).unwrap();
        cluster.create_topic("t", 2).unwrap();
        cluster.fill("t", records, 10).unwrap();
        let settings: [(&str, Value); 3] =
            [("brokers", cluster.brokers().into()), ("topic", "t".into()), ("group_id", "g".into())];
        let settings = Settings::from_values(settings.into_iter().chain(more.iter().cloned())).unwrap();
        (cluster, Arc::new(Client::new(settings, cursus_consumer::driver::Runtime::Rust).unwrap()))
    }

    /// Steps to completion like an async binding. Returns the item and the rebalance events seen.
    async fn run<S: PollSource>(client: Arc<Client>, mut state: PollState<S>) -> Result<(S::Item, Vec<Rebalance>)> {
        let mut events = Vec::new();
        loop {
            match client.step(&mut state)? {
                Step::Done(item) => return Ok((item, events)),
                Step::Callback(event) => {
                    // Simulate an async callback.
                    tokio::task::yield_now().await;
                    events.push(event.rebalance()?.clone());
                    event.end(CallbackOutcome::Returned);
                }
                Step::Wait(waiting) => drop(tokio::time::timeout(state.deadline().slice(TIMEOUT), waiting).await),
            }
        }
    }

    /// Asserts at compile time that the value can move to another task or thread.
    const fn assert_send<T: Send + 'static>(_: &T) {}

    #[test]
    fn poll_waker_and_event_can_move_across_awaits_and_threads() {
        let (cluster, client) = client(0, &[]);
        client.listen().unwrap();
        let (called, calls) = channel();
        let wake_up = client.driver().unwrap().wake_up(move || called.send(()).unwrap());
        assert_send(&wake_up);
        let mut poll = PollState::poll(Caller::new(), None, Timeout::NEVER);
        // Start the poll on this thread. It waits for the assignment. The first step starts the engine, which could
        // finish joining before that step returns, so hold the join.
        let join = cluster.hold("JOIN_GROUP");
        let Step::Wait(waiting) = client.step(&mut poll).unwrap() else { panic!("nothing is assigned yet") };
        block(join.reached());
        join.release();
        assert_send(&poll);
        assert_send(&waiting);
        // Await the poll's wait future on the async runtime.
        let pending = SharedFuture::spawn(async move {
            waiting.await;
            Ok(())
        });
        block(pending.unwrap().done()).unwrap();
        // Step it on another thread until the assignment event arrives.
        let (client_there, mut poll) = (Arc::clone(&client), poll);
        let (event, mut poll) = thread::spawn(move || {
            loop {
                match client_there.step(&mut poll).unwrap() {
                    Step::Callback(event) => {
                        assert!(matches!(event.rebalance(), Ok(Rebalance::Assigned(all)) if all.len() == 2));
                        return (event, poll);
                    }
                    Step::Wait(waiting) => block(waiting),
                    other => panic!("expected the assignment event first: {other:?}"),
                }
            }
        })
        .join()
        .unwrap();
        assert_send(&event);
        // While the callback runs, another caller on this thread waits instead of failing.
        let mut concurrent = PollState::poll(Caller::new(), None, Timeout::NEVER);
        let Step::Wait(turn) = client.step(&mut concurrent).unwrap() else { panic!("expected a wait") };
        // A reentrant call is rejected.
        let error = client.step(&mut poll).unwrap_err();
        assert!(error.kind() == ErrorKind::InvalidState && error.message().contains("callback"), "{error}");
        block(async move {
            tokio::task::yield_now().await;
            event.end(CallbackOutcome::Returned);
            turn.await;
        });
        drop(concurrent);
        wake_up.arm();
        cluster.fill("t", 1, 10).unwrap();
        calls.recv_timeout(TIMEOUT).expect("the waker is called");
        let (batch, events) = block(run(Arc::clone(&client), poll)).unwrap();
        assert_eq!((batch.len(), events.len()), (1, 0));
        // The waker outlives the client.
        drop(client);
        wake_up.arm();
        drop(wake_up);
    }

    #[test]
    fn records_do_not_wake_a_wait_for_another_state() {
        let (cluster, client) = client(1, &[]);
        // `start` can return before the engine has announced that the consumer is running. The first record follows
        // that announcement.
        client.ack_batch(&block(client.consumer().unwrap().poll(None)).unwrap()).unwrap();
        let mut changed = client.driver().unwrap().state_changed();
        cluster.fill("t", 1, 10).unwrap();
        block(client.consumer().unwrap().poll(None)).unwrap();
        assert_eq!(block_for(Pin::new(&mut changed), Duration::ZERO), None);
        block(client.close(Timeout::CLOSE).unwrap());
        block(changed);
    }

    #[test]
    fn armed_waker_suspends_the_poll_interval() {
        let interval = Duration::from_secs(2);
        let (cluster, client) = client(0, &[("max_poll_interval_ms", (interval.as_millis() as u64).into())]);
        block(client.consumer().unwrap().start(None)).unwrap();
        let (called, calls) = channel();
        let wake_up = client.driver().unwrap().wake_up(move || called.send(()).unwrap());
        // The state has not changed since the waker was created, so only a record can trigger it.
        wake_up.arm();
        assert!(calls.recv_timeout(interval * 3 / 2).is_err(), "an idle consumer causes no wakeup");
        assert_eq!(cluster.group("g").unwrap().members.len(), 1, "the consumer is still a member");
        cluster.fill("t", 1, 10).unwrap();
        calls.recv_timeout(TIMEOUT).expect("a record triggers the waker");
        let poll = PollState::poll(Caller::new(), None, Timeout::NEVER);
        let (batch, _) = block(run(Arc::clone(&client), poll)).unwrap();
        assert_eq!(batch.len(), 1, "the poll returns the record");
        let empty = |cluster: &Cluster| cluster.group("g").is_none_or(|group| group.members.is_empty());
        block(cluster.wait_for("the member to leave", empty));
        let poll = PollState::poll(Caller::new(), None, Timeout::NEVER);
        let error = block(run(Arc::clone(&client), poll)).map(|(batch, _)| batch).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::MaxPollInterval);
    }

    #[test]
    fn poll_runs_the_last_revocation_only_if_the_consumer_was_closed_during_its_callback() {
        for closes_in_callback in [true, false] {
            let (_cluster, client) = client(0, &[]);
            client.listen().unwrap();
            block(client.consumer().unwrap().start(None)).unwrap();
            let mut poll = PollState::poll(Caller::new(), None, Timeout::NEVER);
            let Step::Callback(assigned) = client.step(&mut poll).unwrap() else { panic!("expected the assignment") };
            let close = || block(client.close(Timeout::CLOSE).unwrap());
            if closes_in_callback {
                close();
                assigned.end(CallbackOutcome::Returned);
                assert!(matches!(client.step(&mut poll), Ok(Step::Callback(_))));
            } else {
                assigned.end(CallbackOutcome::Returned);
                assert!(matches!(client.step(&mut poll), Ok(Step::Wait(_))));
                close();
                assert_eq!(client.step(&mut poll).unwrap_err().kind(), ErrorKind::Closed);
                let last = client.next_callback(&Caller::new(), Timeout::CLOSE.deadline());
                assert!(matches!(last, Ok(Step::Callback(_))));
            }
        }
    }

    #[test]
    fn concurrent_polls_do_not_keep_the_last_revocation_from_a_close_that_cannot_wait() {
        let (_cluster, client) = client(0, &[]);
        block(client.consumer().unwrap().start(None)).unwrap();
        client.listen().unwrap();
        block(client.close(Timeout::CLOSE).unwrap());
        let expired = Timeout::from_duration(Duration::ZERO).deadline();
        thread::scope(|scope| {
            let polls = scope.spawn(|| {
                for _ in 0..20_000 {
                    let mut poll = PollState::poll(Caller::new(), None, Timeout::NEVER);
                    assert_eq!(client.step(&mut poll).unwrap_err().kind(), ErrorKind::Closed);
                }
            });
            while !polls.is_finished() {
                // The event is dropped, so it is delivered again.
                assert!(matches!(client.next_callback(&Caller::new(), expired), Ok(Step::Callback(_))));
            }
        });
    }

    #[test]
    fn iteration_redelivers_requeued_records_and_ends_on_close() {
        let (_cluster, client) = client(4, &[]);
        let iteration = Arc::new(IteratorState::default());
        let step = || PollState::record(Caller::this_thread(), Arc::clone(&iteration));
        let first = block(run(Arc::clone(&client), step())).unwrap().0.unwrap();
        let again = Some(first);
        client.requeue(step(), &again).unwrap();
        let second = block(run(Arc::clone(&client), step())).unwrap().0.unwrap();
        assert_eq!(again.map(|record| record.offset()), Some(second.offset()));
        client.listen().unwrap();
        block(client.consumer().unwrap().close(None));
        let deadline = Timeout::CLOSE.deadline();
        let Step::Callback(event) = client.next_callback(&Caller::new(), deadline).unwrap() else {
            panic!("close revokes")
        };
        assert!(matches!(event.rebalance(), Ok(Rebalance::Revoked(partitions)) if partitions.len() == 2));
        assert!(matches!(client.next_callback(&Caller::new(), deadline).unwrap(), Step::Wait(_)));
        event.end(CallbackOutcome::Returned);
        assert!(matches!(client.next_callback(&Caller::new(), deadline).unwrap(), Step::Done(())));
        assert!(block(run(Arc::clone(&client), step())).unwrap().0.is_none(), "the iteration is over");
    }
}
