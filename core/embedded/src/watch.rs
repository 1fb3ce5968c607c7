//! A deterministic subset of [`tokio::sync::watch`] that wakes receivers in FIFO order. Tokio's wake order depends on a
//! random generator that cannot be seeded, which would keep simulations from replaying.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use cursus_nonpoison::{RwLock, RwLockReadGuard};
use tokio::sync::Notify;

/// All senders have been dropped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Closed;

struct Channel<T> {
    value: RwLock<T>,
    version: AtomicU64,
    changed: Notify,
    senders: AtomicUsize,
}

impl<T> Channel<T> {
    fn version(&self) -> u64 {
        self.version.load(Ordering::SeqCst)
    }

    fn is_closed(&self) -> bool {
        self.senders.load(Ordering::SeqCst) == 0
    }
}

pub(crate) struct Sender<T>(Arc<Channel<T>>);

pub(crate) struct Receiver<T> {
    channel: Arc<Channel<T>>,
    /// The last version that this receiver has seen.
    seen: u64,
}

/// Creates a channel. The initial value counts as seen.
pub(crate) fn channel<T>(value: T) -> (Sender<T>, Receiver<T>) {
    let sender = Sender::new(value);
    let receiver = sender.subscribe();
    (sender, receiver)
}

impl<T> Sender<T> {
    pub(crate) fn new(value: T) -> Self {
        Self(Arc::new(Channel {
            value: RwLock::new(value),
            version: AtomicU64::new(0),
            changed: Notify::new(),
            senders: AtomicUsize::new(1),
        }))
    }

    /// Creates a receiver. The current value counts as seen.
    pub(crate) fn subscribe(&self) -> Receiver<T> {
        Receiver { channel: Arc::clone(&self.0), seen: self.0.version() }
    }

    /// Borrows the value. Updates block while the guard is held.
    pub(crate) fn borrow(&self) -> RwLockReadGuard<'_, T> {
        self.0.value.read()
    }

    /// Modifies the value and wakes the receivers. Blocks while the value is borrowed.
    pub(crate) fn send_modify(&self, change: impl FnOnce(&mut T)) {
        {
            let mut value = self.0.value.write();
            change(&mut value);
            self.0.version.fetch_add(1, Ordering::SeqCst);
        }
        self.0.changed.notify_waiters();
    }

    /// Replaces the value and returns the old one. Blocks while the value is borrowed.
    pub(crate) fn send_replace(&self, mut value: T) -> T {
        self.send_modify(|old| std::mem::swap(old, &mut value));
        value
    }
}

impl<T: Default> Default for Sender<T> {
    fn default() -> Self {
        Self::new(T::default())
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        self.0.senders.fetch_add(1, Ordering::SeqCst);
        Self(Arc::clone(&self.0))
    }
}

impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        if self.0.senders.fetch_sub(1, Ordering::SeqCst) == 1 {
            self.0.changed.notify_waiters();
        }
    }
}

impl<T: fmt::Debug> fmt::Debug for Sender<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Sender({:?})", self.0.value.read())
    }
}

impl<T> Clone for Receiver<T> {
    fn clone(&self) -> Self {
        Self { channel: Arc::clone(&self.channel), seen: self.seen }
    }
}

impl<T> Receiver<T> {
    /// Borrows the value. Updates block while the guard is held.
    pub(crate) fn borrow(&self) -> RwLockReadGuard<'_, T> {
        self.channel.value.read()
    }

    /// Borrows the value and marks it as seen.
    pub(crate) fn borrow_and_update(&mut self) -> RwLockReadGuard<'_, T> {
        let value = self.channel.value.read();
        self.seen = self.channel.version();
        value
    }

    /// Waits for a value that wasn't seen yet.
    pub(crate) async fn changed(&mut self) -> Result<(), Closed> {
        loop {
            let mut changed = std::pin::pin!(self.channel.changed.notified());
            changed.as_mut().enable();
            let version = self.channel.version();
            if version != self.seen {
                self.seen = version;
                return Ok(());
            }
            if self.channel.is_closed() {
                return Err(Closed);
            }
            changed.await;
        }
    }

    /// Waits until the value satisfies `condition`. After a concurrent update, the returned value may be newer than the
    /// one checked.
    pub(crate) async fn wait_for(
        &mut self,
        mut condition: impl FnMut(&T) -> bool,
    ) -> Result<RwLockReadGuard<'_, T>, Closed> {
        loop {
            if condition(&self.borrow_and_update()) {
                return Ok(self.channel.value.read());
            }
            self.changed().await?;
        }
    }
}

#[cfg(test)]
mod tests {
    use cursus_nonpoison::Mutex;

    use super::*;

    #[tokio::test]
    async fn receivers_wake_in_fifo_order() {
        let (sender, receiver) = channel(0);
        let order = Arc::new(Mutex::new(Vec::new()));
        let mut waiting = Vec::new();
        for i in 0..50 {
            let (mut receiver, order) = (receiver.clone(), Arc::clone(&order));
            waiting.push(tokio::spawn(async move {
                receiver.changed().await.unwrap();
                order.lock().push(i);
            }));
            tokio::task::yield_now().await;
        }
        sender.send_replace(1);
        for task in waiting {
            task.await.unwrap();
        }
        assert_eq!(*order.lock(), (0..50).collect::<Vec<_>>());
    }

    #[tokio::test]
    async fn a_change_is_seen_once_and_none_after_the_last_sender() {
        let (sender, mut receiver) = channel(0);
        sender.send_replace(1);
        sender.clone().send_modify(|value| *value += 1);
        assert_eq!(receiver.changed().await, Ok(()));
        assert_eq!(*receiver.wait_for(|value| *value == 2).await.unwrap(), 2);
        drop(sender);
        assert_eq!(receiver.changed().await, Err(Closed));
        assert!(receiver.wait_for(|value| *value == 3).await.is_err());
    }
}
