//! The log of received requests, which tests can inspect.

use std::collections::VecDeque;

use serde::Serialize;

/// The maximum number of requests kept.
const MAX_REQUESTS: usize = 10_000;

/// The maximum number of bytes kept per request.
const MAX_TEXT_LENGTH: usize = 2_000;

/// A request that a broker received.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Request {
    /// The index of the broker that received the request.
    pub broker: usize,
    /// The id of the connection on which the request arrived, unique within the cluster.
    pub connection: u64,
    /// The command name, `BATCH` for a record batch, or `MALFORMED`, `UNDECODABLE` or `UNKNOWN` for an invalid request.
    pub command: String,
    /// The command's text, cut off after 2,000 bytes; empty for a record batch.
    pub text: String,
}

#[derive(Debug, Default)]
pub(crate) struct Journal(VecDeque<Request>);

impl Journal {
    pub(crate) fn note(&mut self, broker: usize, connection: u64, command: &str, text: &[u8]) {
        if self.0.len() == MAX_REQUESTS {
            self.0.pop_front();
        }
        let text = String::from_utf8_lossy(&text[..text.len().min(MAX_TEXT_LENGTH)]).into_owned();
        self.0.push_back(Request { broker, connection, command: command.to_owned(), text });
    }

    pub(crate) fn requests(&self) -> Vec<Request> {
        self.0.iter().cloned().collect()
    }

    /// Counts the logged requests of a command.
    pub(crate) fn count(&self, command: &str) -> usize {
        self.0.iter().filter(|request| request.command == command).count()
    }

    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_requests_are_forgotten() {
        let mut journal = Journal::default();
        for i in 0..=MAX_REQUESTS as u64 {
            journal.note(0, i, "LIST", &[b'x'; MAX_TEXT_LENGTH + 1]);
        }
        let requests = journal.requests();
        assert_eq!((requests.len(), requests[0].connection), (MAX_REQUESTS, 1));
        assert_eq!(requests[0].text.len(), MAX_TEXT_LENGTH);
    }
}
