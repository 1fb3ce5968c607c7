//! A sink's loop and its timer.

use std::sync::Arc;
use std::time::Duration;

use cursus_consumer::{ErrorKind, State};
use tokio::time::{sleep, timeout};

use super::callback::on_revoked;
use super::sink::Sink;
use crate::progress::model::Mode;

/// Returns when the consumer has closed.
pub(super) async fn play(sink: Arc<Sink>) {
    // A strong reference would keep the consumer alive. Callbacks start only in this task, which has one.
    let weak = Arc::downgrade(&sink);
    let callback = move |_, revoked| on_revoked(weak.upgrade().expect("the program is running"), revoked);
    sink.check(sink.consumer.on_revoked(callback));
    if sink.trial.draw.one_in(2) {
        tokio::spawn(flush_periodically(sink.clone()));
    }
    consume(&sink).await;
    sink.close().await;
}

async fn consume(sink: &Sink) {
    let draw = &sink.trial.draw;
    let mut batches = draw.one_in(3).then(|| sink.consumer.batches());
    // Some sinks flush a filled buffer after every poll, and others mostly leave that to the timer and the callback. In
    // the default mode, those fail at their second poll.
    let polls_per_flush = if sink.mode == Mode::Default { draw.pick(&[1, 1, 1, 5]) } else { draw.pick(&[1, 5, 1_000]) };
    // No commit can pass a discarded row, so only a restart lets its partition continue.
    while !(sink.trial.is_settling() && sink.state().has_discarded_rows) {
        sink.ask_for_more();
        let next = async {
            match &mut batches {
                Some(batches) => batches.next().await,
                None => sink.consumer.poll(Some(sink.trial.millis(&[0, 5, 40]))).await.map(Some),
            }
        };
        // A callback outlasts a poll that is cancelled here, or that has waited for the revocation timeout.
        match timeout(sink.trial.millis(&[20, 50, 500]), next).await {
            Ok(Ok(Some(batch))) => sink.receive(&batch),
            Ok(Ok(None)) => return,
            Ok(Err(error)) if error.kind() == ErrorKind::HandlerFailed => {
                if !recover(sink).await {
                    return;
                }
                continue;
            }
            Ok(Err(error)) => {
                let has_ended = !error.is_retryable();
                sink.check::<()>(Err(error));
                if has_ended {
                    return;
                }
            }
            Err(_) if sink.state().is_in_callback => sink.note("callback outlasts a poll", format_args!("")),
            Err(_) => {}
        }

        let is_empty = sink.state().buffer.is_empty();
        if sink.trial.is_settling() || draw.one_in(if is_empty { 2 } else { polls_per_flush }) {
            flush(sink).await;
        }
        sink.trial.spend(&[0, 1, 10, 30]).await;
    }
}

/// Writes the buffer and commits, also if the buffer is empty. A write that fails drops its rows without a word.
async fn flush(sink: &Sink) {
    let rows = sink.take_rows();
    if !rows.is_empty() {
        sink.trial.spend(&[0, 0, 20]).await;
    }
    if !sink.trial.is_settling() && sink.trial.draw.one_in(12) {
        return sink.discard(&rows);
    }
    sink.write(rows).await;
}

/// Deals with the error of a callback. Returns false if the program ends because of it.
async fn recover(sink: &Sink) -> bool {
    let draw = &sink.trial.draw;
    if draw.one_in(2) {
        // As a `finally` block would.
        flush(sink).await;
    }
    if draw.one_in(2) && !sink.trial.is_settling() {
        return false;
    }

    let rows = std::mem::take(&mut sink.state().failed_rows);
    match draw.below(3) {
        0 => sink.write(rows).await,
        1 => sink.nack(&rows),
        _ => sink.discard(&rows),
    }
    true
}

/// Flushes, or only commits what is finished, whatever the loop and the callback are doing.
async fn flush_periodically(sink: Arc<Sink>) {
    while sink.consumer.state() != State::Closed {
        sleep(Duration::from_millis(sink.trial.draw.between(1, 60))).await;
        if sink.trial.draw.one_in(4) {
            flush(&sink).await;
        } else {
            sink.write(Vec::new()).await;
        }
    }
}
