//! One run with random options, whose handlers fail, hang, acknowledge, commit and seek.

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cursus_consumer::{Batch, Batching, Handler, HandlerError, Ordering, Record, RunOptions};

use super::member::{Held, Member, batch_of};
use super::trial::lock;

#[derive(Debug, Clone, Copy, Default)]
struct Options {
    /// `None` selects `Consumer::run`, which has no options.
    ordering: Option<Ordering>,
    concurrency: usize,
    max_pending: usize,
    max_retries: u32,
    batch_size: Option<usize>,
    has_timeout: bool,
    has_failure_callback: bool,
}

struct Handlers {
    member: Arc<Member>,
    options: Options,
    /// The times that a call may take, in milliseconds.
    pace: &'static [u64],
    /// One call in this many fails, and as many use the consumer.
    rarity: u64,
    /// How often the call that begins with this partition and offset has failed.
    failures: Mutex<BTreeMap<(u32, u64), u32>>,
}

/// Runs handlers until they fail, the consumer closes or the application drops the run. `held` are earlier records.
pub(super) async fn run(member: &Arc<Member>, held: &[Held]) {
    let draw = &member.trial.draw;
    let handlers = Arc::new(Handlers {
        member: member.clone(),
        options: draw_options(member),
        pace: if member.trial.has_bursts { &[0] } else { draw.pick(&[&[0][..], &[0, 0, 1, 10], &[2, 15]]) },
        rarity: if member.trial.has_bursts { 500 } else { draw.pick(&[4, 15, 100]) },
        failures: Mutex::default(),
    });
    member.notice_handovers();
    member.note("run", format_args!("{:?}", handlers.options));
    member.trial.model().begin_run(member.id);
    let result = tokio::select! {
        biased;
        result = handlers.run() => result,
        () = interfere(member, held) => Err(None),
    };
    let Err(failed) = result else { return };
    member.note(if failed.is_some() { "run failed" } else { "run abandoned" }, format_args!(""));
    member.trial.model().abandon_run(member.id);
    if let Some(failed) = failed.filter(|_| draw.one_in(2)) {
        dismiss(member, &failed);
    }
}

fn draw_options(member: &Member) -> Options {
    let draw = &member.trial.draw;
    if draw.one_in(8) {
        return Options::default();
    }
    Options {
        ordering: Some(draw.pick(&[Ordering::Partition, Ordering::Key, Ordering::None])),
        concurrency: draw.pick(&[1, 3, 16]),
        max_pending: if member.trial.has_bursts { 4_000 } else { draw.pick(&[2, 8, 1_000]) },
        max_retries: draw.pick(&[0, 0, 2]),
        batch_size: draw.pick(&[None, None, None, Some(2), Some(6)]),
        has_timeout: draw.one_in(4),
        has_failure_callback: draw.one_in(3),
    }
}

/// Uses the consumer from outside the handlers. Returning drops the run.
async fn interfere(member: &Member, held: &[Held]) {
    let (trial, lasts) = (&member.trial, member.trial.draw.one_in(2));
    loop {
        trial.spend(&[3, 20, 100]).await;
        if trial.is_settling() {
            member.resume_all();
            return pending().await;
        }
        match trial.draw.below(12) {
            0 => member.seek_anywhere(),
            1 => member.pause_any(),
            2 | 3 => member.resume_all(),
            4 => drop(member.commit_somehow(held).await),
            5..9 if !lasts => return,
            _ => {}
        }
    }
}

/// Skips the records that ended the run.
fn dismiss(member: &Member, failed: &Batch) {
    member.notice_handovers();
    member.note("skip", format_args!("up to {:?}", failed.next_offsets()));
    if member.check(member.consumer.ack_batch(failed)).is_some() {
        for record in failed.iter() {
            member.trial.model().dismiss(member.id, record.partition().partition, record.offset());
        }
    }
}

impl Handlers {
    /// The error has the failed records, if the consumer reports them.
    async fn run(self: &Arc<Self>) -> Result<(), Option<Batch>> {
        let error = match self.options.ordering {
            Some(ordering) => match self.run_with(ordering).await {
                Ok(()) => return Ok(()),
                Err(HandlerError::Failed { records, .. }) => return Err(Some(records)),
                Err(HandlerError::Consumer(error)) => error,
            },
            None => {
                let this = self.clone();
                match self.member.consumer.run(move |record| this.clone().handle(batch_of([&record]))).await {
                    Ok(()) => return Ok(()),
                    Err(HandlerError::Consumer(error)) => error,
                    Err(_) => return Err(None),
                }
            }
        };
        self.member.check::<()>(Err(error));
        Err(None)
    }

    async fn run_with(self: &Arc<Self>, ordering: Ordering) -> Result<(), HandlerError> {
        let Options { concurrency, max_pending, max_retries, batch_size, has_timeout, has_failure_callback, .. } =
            self.options;
        let mut options = RunOptions::default().ordering(ordering).concurrency(concurrency).max_pending(max_pending);
        options = options.max_retries(max_retries).retry_backoff(Duration::from_millis(5));
        if has_timeout {
            options = options.handler_timeout(Duration::from_millis(40));
        }
        let (consumer, this, callback) = (&self.member.consumer, self.clone(), self.clone());
        if let Some(size) = batch_size {
            let batching = Batching::new(size.min(max_pending), self.member.trial.millis(&[0, 10]))?;
            let mut handler = Handler::each_batch(batching, move |batch| this.clone().handle(batch));
            if has_failure_callback {
                handler = handler.on_failure(move |batch, _| callback.clone().on_failure(batch));
            }
            return consumer.run_with(options, handler).await;
        }
        let mut handler = Handler::each_record(move |record: Record| this.clone().handle(batch_of([&record])));
        if has_failure_callback {
            handler = handler.on_failure(move |record, _| callback.clone().on_failure(batch_of([&record])));
        }
        consumer.run_with(options, handler).await
    }

    fn is_unusual(&self) -> bool {
        !self.member.trial.is_settling() && self.member.trial.draw.one_in(self.rarity)
    }

    async fn handle(self: Arc<Self>, batch: Batch) -> Result<(), &'static str> {
        let (member, trial) = (&self.member, &self.member.trial);
        let held = member.receive("handler call", &batch);
        if self.is_unusual() {
            self.use_consumer(&batch, &held);
        }
        trial.spend(self.pace).await;
        if !self.is_unusual() {
            return self.succeed(&held);
        }
        let hangs = self.options.has_timeout && trial.draw.one_in(2);
        // After a stop, the failure callback is not called. The record stays unfinished, and no commit may pass it.
        let is_given_up = self.options.has_failure_callback && !member.is_stopping();
        let is_final = self.count_failure(&held[0]) > self.options.max_retries && !is_given_up;
        self.fail(&held, hangs || is_final);
        if hangs { pending().await } else { Err("failed") }
    }

    async fn on_failure(self: Arc<Self>, batch: Batch) -> Result<(), cursus_consumer::AnyError> {
        let held = self.member.receive("failure callback", &batch);
        self.member.trial.spend(self.pace).await;
        if self.is_unusual() {
            self.fail(&held, true);
            return Err("failed".into());
        }
        Ok(self.succeed(&held)?)
    }

    fn use_consumer(&self, batch: &Batch, held: &[Held]) {
        let member = &self.member;
        match member.trial.draw.below(3) {
            0 => {
                member.note("ack in handler", format_args!("{held:?}"));
                held.iter().for_each(|held| member.trial.model().ack_in_handler(held.delivery));
                // Whether the commit mode allows it makes no difference.
                let _ = member.consumer.ack_batch(batch);
            }
            1 => drop(member.commit_somehow(held)),
            _ => member.seek(held[0].record.partition()),
        }
    }

    fn count_failure(&self, first: &Held) -> u32 {
        let mut failures = lock(&self.failures);
        let count = failures.entry((first.delivery.partition, first.delivery.offset)).or_default();
        *count += 1;
        *count
    }

    fn succeed(&self, held: &[Held]) -> Result<(), &'static str> {
        self.member.note("call succeeded", format_args!("{held:?}"));
        let mut model = self.member.trial.model();
        held.iter().for_each(|held| model.succeed(held.delivery));
        Ok(())
    }

    fn fail(&self, held: &[Held], interrupts: bool) {
        self.member.note("call failed", format_args!("{held:?}"));
        let mut model = self.member.trial.model();
        held.iter().for_each(|held| model.fail(held.delivery));
        if interrupts {
            model.interrupt_run(self.member.id);
        }
    }
}
