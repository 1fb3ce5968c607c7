//! Closes a request channel without stranding a caller.

use tokio::sync::mpsc::UnboundedReceiver;

/// Closes the channel, and returns every unread message whose `send` succeeds.
///
/// Both `try_recv` and dropping the receiver miss a message that another thread is still sending. It then stays in the
/// channel as long as a sender exists, so a caller that awaits its response would hang.
pub(crate) async fn close_and_drain<T>(mut receiver: UnboundedReceiver<T>) -> Vec<T> {
    receiver.close();
    let mut messages = Vec::new();
    while let Some(message) = receiver.recv().await {
        messages.push(message);
    }
    messages
}

#[cfg(test)]
mod tests {
    use tokio::sync::mpsc::unbounded_channel;
    use tokio::task::spawn_blocking;

    use super::*;

    #[tokio::test]
    async fn a_send_during_the_close_either_fails_or_is_returned() {
        for _ in 0..2_000 {
            let (sender, mut receiver) = unbounded_channel();
            let _idle_sender = sender.clone();
            let sent = spawn_blocking(move || (0..500).take_while(|number| sender.send(*number).is_ok()).count());
            assert_eq!(receiver.recv().await, Some(0));
            let drained = close_and_drain(receiver).await;
            assert_eq!(drained.len() + 1, sent.await.unwrap());
        }
    }
}
