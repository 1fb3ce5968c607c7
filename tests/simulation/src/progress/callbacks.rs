//! Rebalance callbacks that follow the manual's recipes: seek when assigned, and commit when revoked.

use std::sync::Arc;

use cursus_consumer::{ErrorKind, Rebalance, State, TopicPartition};

use super::member::Member;
use super::violation::Fault;

/// Handles a member's rebalance events until it has closed.
pub(super) async fn listen(member: Arc<Member>) {
    let driver = member.consumer.driver();
    while member.consumer.state() != State::Closed {
        let changed = driver.changed();
        let Some(event) = driver.next_rebalance() else {
            changed.await;
            continue;
        };
        member.note("callback", format_args!("{:?}", event.rebalance()));
        match event.rebalance() {
            Rebalance::Assigned(partitions) if member.trial.draw.one_in(2) => seek(&member, partitions).await,
            Rebalance::Revoked(_) if member.trial.draw.one_in(2) => drop(member.commit_all().await),
            _ => {}
        }
        event.done();
    }
}

/// Looks up the committed offsets slowly, and seeks to them. The partitions may be revoked meanwhile.
async fn seek(member: &Member, partitions: &[TopicPartition]) {
    member.trial.spend(&[0, 10, 150]).await;
    let committed = member.trial.committed();
    for name in partitions {
        let target = committed.get(&name.partition).copied().unwrap_or(0);
        member.note("seek in callback", format_args!("partition {} to {target}", name.partition));
        if let Err(error) = member.consumer.seek(name, target)
            && error.kind() != ErrorKind::Closed
            // The script checks the error that has closed the consumer.
            && !error.is_fatal()
        {
            member.trial.model().report(Fault::Error, format!("in an assignment callback: {error}"));
        }
    }
}
