//! The commands, which a client encodes and a broker parses.
//!
//! Each command is a type, and [`Request`] ties it to the type of its reply.

mod argument;
mod table;

use bytes::Bytes;
use thiserror::Error;
use zeroize::Zeroizing;

use crate::cooperative::{self, Token};
use crate::fields::FieldError;
use crate::frame::{self, FrameError};
use crate::name::InvalidName;
use crate::reply;

pub use argument::{Commits, Escaped, Json, Message, PartitionOffset, Partitions};
pub use table::*;

/// The error for a command that cannot be parsed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum CommandError {
    /// The command name is unknown.
    #[error("unknown command {0:?}")]
    Unknown(String),
    /// An argument is missing or can't be read.
    #[error("{command}: {problem}")]
    Argument {
        /// The command's name.
        command: &'static str,
        /// Why the argument was rejected.
        #[source]
        problem: FieldError,
    },
    /// An argument is not a valid name.
    #[error("{command}: {problem}")]
    Name {
        /// The command's name.
        command: &'static str,
        /// Why the argument was rejected.
        #[source]
        problem: InvalidName,
    },
    /// An entry in a batch commit's offset list is not of the form `P<partition>:<offset>`.
    #[error("{entry:?} is not P<partition>:<offset>")]
    Entry {
        /// The invalid entry, truncated if it is long.
        entry: String,
    },
}

/// A command that a client can send, linked to the type of its reply.
pub trait Request: Into<Command> + Clone + Send + 'static {
    /// The type of a successful reply.
    type Reply: reply::Reply;
    /// The command's first word.
    const NAME: &'static str;

    /// The command as text.
    fn text(&self) -> String;

    /// Encodes the command's text as a Wire v1 frame.
    ///
    /// # Errors
    ///
    /// The command exceeds the frame limit.
    fn frame(&self) -> Result<Bytes, FrameError> {
        // Zeroize the text, because it may contain an authentication token.
        frame::encode_text(&Zeroizing::new(self.text()))
    }
}

/// A CONSUME, STREAM, COMMIT_OFFSET, BATCH_COMMIT or SEND_OFFSETS_TO_TXN request, with the fencing tokens by which a
/// member of a cooperative group proves that it owns the partitions. There is one token per partition, in the order of
/// the request's offsets. Without tokens, the request is sent unchanged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fenced<R>(pub R, pub Vec<Token>);

impl<R: Request> Request for Fenced<R> {
    type Reply = R::Reply;
    const NAME: &'static str = R::NAME;

    fn text(&self) -> String {
        Command::from(self.clone()).text()
    }
}

impl<R: Request> From<Fenced<R>> for Command {
    fn from(Fenced(request, tokens): Fenced<R>) -> Self {
        if tokens.is_empty() { request.into() } else { Self::Fenced(Box::new(request.into()), tokens) }
    }
}

fn fenced_text(command: &Command, tokens: &[Token]) -> String {
    let is_batch = matches!(command, Command::BatchCommit(_) | Command::SendOffsetsToTxn(_));
    match tokens {
        [token] if !is_batch => format!("{} ownership={}", command.text(), cooperative::encode(token)),
        _ => format!("{} ownerships={}", command.text(), cooperative::encode(tokens)),
    }
}

/// The isolation level of a fetch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Hash)]
pub enum Isolation {
    /// Hides open and aborted transactions, and control records.
    #[default]
    ReadCommitted,
    /// Returns every record, including those of open and aborted transactions, and control records.
    ReadUncommitted,
}

impl Isolation {
    /// The name on the wire.
    pub fn name(self) -> &'static str {
        match self {
            Self::ReadCommitted => "read_committed",
            Self::ReadUncommitted => "read_uncommitted",
        }
    }
}

/// How a transaction ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// The transaction's records become visible to `read_committed` consumers, and its offsets are committed.
    Commit,
    /// `read_committed` consumers never see the transaction's records, and its offsets are discarded.
    Abort,
}

impl Outcome {
    /// The name on the wire.
    pub fn name(self) -> &'static str {
        match self {
            Self::Commit => "commit",
            Self::Abort => "abort",
        }
    }
}

/// The empty key that the command table uses for the `P<partition>:<offset>` list, which has no key on the wire.
const PAIRS: &str = "";

/// The arguments of a command. Each lookup rescans the text, so nothing is copied.
#[derive(Clone, Copy)]
struct Arguments<'a> {
    /// The argument text before `message=`.
    words: &'a str,
    message: Option<&'a str>,
}

impl<'a> Arguments<'a> {
    fn new(rest: &'a str) -> Self {
        // `message=` consumes the rest of the line, including quotes and further `key=value` pairs.
        match rest.split_once("message=") {
            Some((words, message)) => Self { words, message: Some(message.trim()) },
            None => Self { words: rest, message: None },
        }
    }

    /// Returns the last value of a key. Commands, unlike replies, have no quoting.
    fn get(&self, key: &str) -> Option<&'a str> {
        if key == "message" {
            return self.message;
        }
        if key == PAIRS {
            return Some(self.words);
        }
        let value = |word: &'a str| word.split_once('=').filter(|(k, _)| *k == key).map(|(_, value)| value);
        self.words.split_whitespace().rev().find_map(value)
    }

    /// Whether each of the space-separated `words` is an argument.
    fn contains(&self, words: &str) -> bool {
        words.split(' ').all(|word| self.words.split_whitespace().any(|argument| argument == word))
    }
}

impl Command {
    /// Parses a command line without the Wire v1 topic prefix that precedes it in a frame. The command name is
    /// case-insensitive. Fencing tokens are ignored.
    ///
    /// # Errors
    ///
    /// The command is unknown, or an argument is missing or invalid.
    pub fn parse(text: &str) -> Result<Self, CommandError> {
        let text = text.trim();
        let (word, rest) = text.split_at(text.find(char::is_whitespace).unwrap_or(text.len()));
        let name = Self::NAMES.iter().find(|name| name.eq_ignore_ascii_case(word));
        Self::read(name.unwrap_or(&word), Arguments::new(rest))
    }
}

/// The optional feature that makes a Wire v1 broker add `class=` and `retryable=` to its errors.
pub const STRUCTURED_ERRORS: &str = "structured_errors_v1";

/// The feature that a broker lists in PROTOCOL_INFO if it supports [`Subscribe`]. It needs no negotiation.
pub const SUBSCRIPTION_GROUPS: &str = "subscription_groups_v1";
