//! A sink's revocation callback, which does whatever a correct application may do with its rows.

use std::io;
use std::sync::Arc;

use cursus_consumer::TopicPartition;

use super::sink::{Actor, Sink};

#[derive(Debug, Clone, Copy)]
enum Action {
    WriteAndCommitAll,
    WriteAndCommitRows,
    /// The write fails, and the callback passes its error on.
    Raise,
    /// The write fails, and the callback asks for the records again.
    Nack,
    /// The write fails, and the callback leaves the rows to the loop's next flush.
    PutBack,
    /// The callback leaves the revoked partitions' rows to their next owner.
    Discard,
}

pub(super) async fn on_revoked(sink: Arc<Sink>, revoked: Vec<TopicPartition>) -> io::Result<()> {
    use Action::{Discard, Nack, PutBack, Raise, WriteAndCommitAll, WriteAndCommitRows};
    let action = if sink.trial.is_settling() {
        WriteAndCommitAll
    } else {
        sink.trial.draw.pick(&[WriteAndCommitAll, WriteAndCommitRows, Raise, Nack, PutBack, Discard])
    };
    sink.note("revocation callback", format_args!("{action:?} for {revoked:?}"));
    sink.state().is_in_callback = true;
    sink.state().excludes_timer = true;

    let mut rows = sink.take_rows();
    let has_failed_before = sink.state().failed_rows.is_some();
    sink.trial.spend(&[0, 0, 10, 100, 300]).await;
    let mut result = Ok(());
    match action {
        // A commit of rows would pass over those that the earlier callback has dropped.
        WriteAndCommitRows if !has_failed_before => {
            sink.store(&rows);
            sink.commit_rows(&rows).await;
        }
        WriteAndCommitAll | WriteAndCommitRows => {
            sink.store(&rows);
            sink.commit_all(Actor::Callback).await;
        }
        Raise => {
            sink.state().failed_rows.get_or_insert_default().extend(rows);
            sink.state().follows_failure = true;
            result = Err(io::Error::other("the store is down"));
        }
        Nack => sink.nack(&rows),
        PutBack => sink.state().buffer.extend(rows),
        Discard => {
            let discarded: Vec<_> = rows.extract_if(.., |row| revoked.contains(row.partition())).collect();
            // The manual requires the `nack`, but the consumer must also be safe without it after a slow callback.
            // After a fast one it is not: the loop's commit can precede the release and cover the discarded rows.
            let has_outlasted_poll = !sink.state().excludes_timer;
            if !has_outlasted_poll {
                sink.nack(&discarded);
            }
            sink.state().buffer.extend(rows);
        }
    }
    sink.note("callback ends", format_args!(""));
    sink.end_callback(&revoked);
    result
}
