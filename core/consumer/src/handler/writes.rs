//! Connects a run to the engine's writer: checks its destinations, and sends its dead letters and outputs.

use std::ops::ControlFlow;
use std::sync::{Arc, Weak};

use cursus_wire::Topic;
use cursus_wire::publish::NewEvent;
use futures_util::future::join_all;
use tokio::sync::{Notify, oneshot};
use tokio_util::sync::CancellationToken;

use super::queue::{OutputWrite, PositionSearch, Write};
use super::run::RunState;
use super::scheduler::Scheduler;
use crate::address::Address;
use crate::context::Context;
use crate::delivery::HandlerView;
use crate::engine::{Message, Query};
use crate::error::Result;
use crate::health::Operation;
use crate::writer::{Destination, Source};

impl RunState {
    /// Starts the consumer and allows calls, once every destination has passed its check.
    pub(super) async fn check_destinations(&self) {
        let destinations = &self.policy.destinations;
        if destinations.is_empty() {
            return;
        }
        let check = |destination: &Destination| {
            let destination = destination.clone();
            self.ask_engine(|responder| Query::CheckDestination(destination, responder))
        };
        let answers: Option<Vec<_>> = join_all(destinations.iter().map(check)).await.into_iter().collect();
        let Some(answers) = answers else { return };

        let facts: Result<Vec<_>> = answers.into_iter().collect();
        let facts = facts.map(|facts| &self.topic_facts.get_or_init(|| facts)[..]);
        if facts.is_ok() {
            // The engine ignores this if the consumer has already started.
            (self.send)(Message::Start);
        }
        self.with(|scheduler, view| scheduler.on_topics_checked(facts, view));
    }

    pub(super) async fn write_letters(&self, Write { epoch, letters, cancellation }: Write) {
        let destination = self.policy.destinations.last().expect("only a run with that topic has letters").clone();
        let Some(result) = self.write(destination, Box::new(letters), &cancellation).await else { return };
        self.unless_cancelled(&cancellation, |scheduler, view| scheduler.on_written(epoch, result, view));
    }

    /// Writes one partition's outputs until it has none left.
    pub(super) async fn write_outputs(self: &Arc<Self>, write: OutputWrite) {
        let cancellation = write.cancellation.clone();
        let destination = self.policy.destinations[write.target.topic].clone();
        let source = OutputSource { run: Arc::downgrade(self), write };
        if let Some(Err(error)) = self.write(destination, Box::new(source), &cancellation).await {
            self.unless_cancelled(&cancellation, |scheduler, view| scheduler.on_outputs_failed(error, view));
        }
    }

    pub(super) async fn find_position(&self, PositionSearch { target, epoch, request, cancellation }: PositionSearch) {
        let destination = self.policy.destinations[target.topic].clone();
        let result = self.ask_engine(|responder| Query::OutputPosition(destination, request, responder));
        let Some(Some(result)) = cancellation.run_until_cancelled(result).await else { return };
        self.unless_cancelled(&cancellation, |scheduler, view| match result {
            Ok(position) => scheduler.on_output_position(target, epoch, position, view),
            Err(error) => scheduler.on_outputs_failed(error, view),
        });
    }

    async fn write(
        &self,
        destination: Destination,
        source: Box<dyn Source>,
        cancellation: &CancellationToken,
    ) -> Option<Result<()>> {
        let result = self.ask_engine(|responder| Query::Write(destination, source, responder));
        cancellation.run_until_cancelled(result).await?
    }

    /// Writes are cancelled under the scheduler's lock, so only a check under that lock is reliable.
    fn unless_cancelled<T>(
        &self,
        cancellation: &CancellationToken,
        operation: impl FnOnce(&mut Scheduler, &mut HandlerView<'_>) -> T,
    ) -> Option<T> {
        self.with(|scheduler, view| if cancellation.is_cancelled() { None } else { Some(operation(scheduler, view)) })
    }

    /// Returns `None` if the consumer closes, as it does after a fatal error. That ends the run too.
    async fn ask_engine<T>(&self, query: impl FnOnce(oneshot::Sender<Result<T>>) -> Query) -> Option<Result<T>> {
        let (responder, response) = oneshot::channel();
        (self.send)(Message::Query(query(responder)));
        match response.await.ok()? {
            Err(error) if error.is_fatal() => {
                (self.send)(Message::Fail(error));
                None
            }
            result => Some(result),
        }
    }
}

/// Lets the writer take one partition's outputs from the scheduler just before it sends them.
struct OutputSource {
    /// The run keeps its consumer alive, which the engine must not do.
    run: Weak<RunState>,
    write: OutputWrite,
}

impl OutputSource {
    fn with<T>(&self, operation: impl FnOnce(&mut Scheduler, &mut HandlerView<'_>) -> T) -> Option<T> {
        self.run.upgrade()?.unless_cancelled(&self.write.cancellation, operation)
    }
}

impl Source for OutputSource {
    fn operation(&self, topic: &Topic) -> Operation {
        Operation::Outputs(topic.clone(), Some(self.write.target.partition))
    }

    fn describe(&self) -> String {
        "outputs".to_owned()
    }

    fn partition(&mut self, count: u32) -> Option<u32> {
        let OutputWrite { target, partitions, .. } = self.write;
        if count > partitions {
            self.with(|scheduler, view| scheduler.on_output_topic_grown(target.topic, count, view));
        }
        (count >= partitions).then_some(target.partition)
    }

    fn next_request(&mut self, limit: usize, _: &Topic, leader: &Address, _: &Context) -> Arc<[NewEvent]> {
        self.with(|scheduler, view| scheduler.next_outputs(self.write.target, limit, leader, view)).unwrap_or_default()
    }

    fn refilled(&self) -> Option<&Notify> {
        Some(&self.write.refilled)
    }

    fn on_written(&mut self) -> ControlFlow<()> {
        let next = self.with(|scheduler, view| scheduler.on_outputs_written(self.write.target, view));
        next.unwrap_or(ControlFlow::Break(()))
    }
}
