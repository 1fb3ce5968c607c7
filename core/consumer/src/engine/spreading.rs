//! What an application asks of several topics at once: each session answers for its own, and it hears one answer.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::protocol::Groups;
use super::session::{Claims, Identity, Session};
use super::subscribing::by_session;
use super::{Answer, Engine, Outcome, Question};
use crate::error::{Error, ErrorKind, Result};
use crate::types::TopicPartition;

impl Engine {
    /// Commits. Each group takes its part or refuses it; where one refuses, the others' parts may count all the same.
    pub(super) fn commit(&mut self, claims: Claims, all: bool, deadline: Option<Instant>, answer: Answer<()>) {
        if let Err(stale) = self.common.shared.delivery.check_claims(&claims) {
            let _ = answer.send(Err(stale));
            return;
        }
        let shares = by_session(&self.sessions, claims);
        let ask = |session: &mut Session, share, answer| session.commit(share, all, deadline, answer);
        self.spread(shares, answer, ask, |_| ());
    }

    pub(super) fn ask(&mut self, question: Question) {
        if let Some(error) = self.cannot_ask(&question) {
            return question.refuse(error);
        }
        match question {
            Question::Committed { partition, answer } => {
                let of = self.sessions.values_mut().find(|session| session.topic == partition.topic);
                match of {
                    Some(session) => session.ask_for_application(Question::Committed { partition, answer }),
                    None => drop(answer.send(Err(self.common.shared.delivery.ended()))),
                }
            }
            Question::Bounds { partitions, answer } => {
                let all = partitions.into_iter().map(|partition| (partition, ())).collect();
                let shares = by_session(&self.sessions, all);
                let ask = |session: &mut Session, share: BTreeMap<TopicPartition, ()>, answer| {
                    let partitions: BTreeSet<_> = share.into_keys().collect();
                    session.ask_for_application(Question::Bounds { partitions, answer });
                };
                self.spread(shares, answer, ask, together);
            }
            Question::Lag { positions, answer } => {
                let shares = by_session(&self.sessions, positions);
                let ask = |session: &mut Session, positions, answer| {
                    session.ask_for_application(Question::Lag { positions, answer });
                };
                self.spread(shares, answer, ask, together);
            }
            Question::Partitions { topic, answer } => {
                // The topic need not be subscribed to, so the query runs in a session that never starts.
                let mut session =
                    Session::new(0, self.common.clone(), topic.clone(), Identity::new(&self.common, None));
                session.ask_for_application(Question::Partitions { topic, answer });
                for operation in session.take_operations() {
                    self.operations.push(Box::pin(async move { (0, operation.await) }));
                }
            }
            Question::Group { answer } => {
                let mut sessions = self.sessions.values_mut();
                match (sessions.next(), sessions.next()) {
                    (Some(session), None) => session.ask_for_application(Question::Group { answer }),
                    _ => {
                        let groups: Vec<_> = self.sessions.values().map(|session| session.group.to_string()).collect();
                        let message = format!(
                            "this consumer is in {} groups, {}: there is no one to describe",
                            groups.len(),
                            groups.join(", ")
                        );
                        let _ = answer.send(Err(Error::new(ErrorKind::InvalidState, message)));
                    }
                }
            }
        }
    }

    /// Why nobody here can be asked.
    fn cannot_ask(&self, question: &Question) -> Option<Error> {
        let is_read =
            |partition: &&TopicPartition| self.sessions.values().any(|session| session.topic == partition.topic);
        let dropped = match question {
            Question::Committed { partition, .. } => Some(partition).filter(|partition| !is_read(partition)),
            Question::Bounds { partitions, .. } => partitions.iter().find(|partition| !is_read(partition)),
            Question::Lag { .. } | Question::Partitions { .. } => None,
            Question::Group { .. } => {
                let Groups::Subscription(_) = &self.groups else { return None };
                let group = self.common.shared.settings.group_id().unwrap_or_default();
                let message = format!("group {group:?} is a subscription group, which brokers can't describe");
                return Some(Error::new(ErrorKind::InvalidState, message));
            }
        };
        dropped.map(|partition| {
            let message =
                format!("{partition} is of a topic that this consumer doesn't read any more: subscribe to it first");
            Error::new(ErrorKind::InvalidArgument, message)
        })
    }

    /// Asks each session for its share. Whoever asked hears the first error, or all answers as one.
    fn spread<S, T: Send + 'static>(
        &mut self,
        mut shares: BTreeMap<usize, S>,
        mut answer: Answer<T>,
        ask: impl Fn(&mut Session, S, Answer<T>),
        together: impl FnOnce(Vec<T>) -> T + Send + 'static,
    ) {
        if shares.len() == 1
            && let Some((id, share)) = shares.pop_first()
            && let Some(session) = self.sessions.get_mut(&id)
        {
            return ask(session, share, answer);
        }
        let mut answers = Vec::new();
        for (id, share) in shares {
            let (told, hears) = oneshot::channel();
            if let Some(session) = self.sessions.get_mut(&id) {
                ask(session, share, told);
                answers.push(hears);
            }
        }
        let delivery = std::sync::Arc::clone(&self.common.shared.delivery);
        self.operations.push(Box::pin(async move {
            let all = join_all(answers);
            tokio::select! {
                biased;
                // Nobody waits any more, and those who were asked needn't go on.
                () = answer.closed() => {}
                all = all => {
                    let all: Result<Vec<T>> = all.into_iter().map(|one| one.unwrap_or_else(|_| Err(delivery.ended()))).collect();
                    let _ = answer.send(all.map(together));
                }
            }
            (0, Outcome::Nothing)
        }));
    }
}

fn together<T>(all: Vec<BTreeMap<TopicPartition, T>>) -> BTreeMap<TopicPartition, T> {
    all.into_iter().flatten().collect()
}
