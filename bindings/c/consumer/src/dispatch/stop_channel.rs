//! Wakes a background task from a signal handler.

pub(crate) use platform::{Sender, channel};

/// A self-pipe, because writing to a descriptor is async-signal-safe.
#[cfg(unix)]
mod platform {
    use cursus_bindings_common::Timeout;
    use cursus_bindings_common::future::blocking::block_until;
    use cursus_consumer::{Error, ErrorKind, Result};
    use tokio::net::unix::pipe;

    pub(crate) use crate::dispatch::event_fd::EventFd as Sender;

    pub(crate) struct Receiver(pipe::Receiver);

    pub(crate) fn channel() -> Result<(Sender, Receiver)> {
        let event = Sender::new()?;
        // Registering the descriptor with Tokio must happen inside the runtime, so do it in a future.
        let register = async { pipe::Receiver::from_owned_fd_unchecked(event.read.try_clone()?) };
        let registered = block_until(register, Timeout::NEVER.deadline()).expect("there is no deadline");
        let receiver = registered.map_err(|error| {
            Error::new(ErrorKind::Internal, format!("cannot register the stop file descriptor: {error}"))
        })?;
        Ok((event, Receiver(receiver)))
    }

    impl Receiver {
        /// Waits for a signal. Returns false if no more can arrive.
        pub(crate) async fn signalled(&self) -> bool {
            let is_open = self.0.readable().await.is_ok();
            while let Ok(length) = self.0.try_read(&mut [0; 64]) {
                if length == 0 {
                    break;
                }
            }
            is_open
        }
    }
}

/// Windows runs signal and console handlers on a thread of their own, so they may take locks.
#[cfg(windows)]
mod platform {
    use std::sync::Arc;

    use cursus_consumer::Result;
    use tokio::sync::Notify;

    pub(crate) struct Sender(Arc<Notify>);

    pub(crate) struct Receiver(Arc<Notify>);

    pub(crate) fn channel() -> Result<(Sender, Receiver)> {
        let notify = Arc::new(Notify::new());
        Ok((Sender(Arc::clone(&notify)), Receiver(notify)))
    }

    impl Sender {
        pub(crate) fn signal(&self) {
            self.0.notify_one();
        }
    }

    impl Receiver {
        pub(crate) async fn signalled(&self) -> bool {
            self.0.notified().await;
            true
        }
    }
}
