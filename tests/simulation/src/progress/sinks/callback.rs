//! A sink's revocation callback, which may do anything with its rows except finish them without a write.

use std::io;
use std::sync::Arc;

use cursus_consumer::TopicPartition;

use super::sink::Sink;

#[derive(Debug, Clone, Copy)]
enum Action {
    Write,
    /// The write fails, and the callback passes its error on.
    Raise,
    /// The write fails, and the callback asks for the records again.
    Nack,
    /// The write fails, and the callback leaves the rows to the next flush.
    PutBack,
    /// The callback leaves the revoked partitions' rows to their next owner.
    DiscardRevoked,
    /// The write fails, and the callback swallows the error.
    DiscardAll,
}

pub(super) async fn on_revoked(sink: Arc<Sink>, revoked: Vec<TopicPartition>) -> io::Result<()> {
    use Action::{DiscardAll, DiscardRevoked, Nack, PutBack, Raise, Write};
    let action = if sink.trial.is_settling() {
        Write
    } else {
        sink.trial.draw.pick(&[Write, Write, Raise, Nack, PutBack, DiscardRevoked, DiscardAll])
    };
    sink.note("revocation callback", format_args!("{action:?} for {revoked:?}"));
    sink.state().is_in_callback = true;

    let mut rows = sink.take_rows();
    sink.trial.spend(&[0, 0, 10, 100, 300]).await;
    let mut result = Ok(());
    match action {
        Write => sink.write(rows).await,
        Raise => {
            sink.state().failed_rows.extend(rows);
            result = Err(io::Error::other("the store is down"));
        }
        Nack => sink.nack(&rows),
        PutBack => sink.state().buffer.extend(rows),
        DiscardRevoked => {
            let discarded: Vec<_> = rows.extract_if(.., |row| revoked.contains(row.record.partition())).collect();
            sink.discard(&discarded);
            sink.state().buffer.extend(rows);
        }
        DiscardAll => sink.discard(&rows),
    }
    sink.note("callback ends", format_args!(""));
    sink.end_callback(&revoked);
    result
}
