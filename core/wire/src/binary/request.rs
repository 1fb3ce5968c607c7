//! Request payloads.
//!
//! ```text
//! "CRQ2" · version u16 · count u16 · positional str … · count u16 · (name str · value str) …
//! ```
//!
//! The broker joins the arguments into a v1 command line, without quoting, and parses that. So both versions share the
//! [`command`](crate::command) table, and whitespace still ends every value but `message`.

use std::collections::BTreeSet;

use bytes::{BufMut, Bytes};
use zeroize::Zeroizing;

use super::frame::Envelope;
use super::primitives::{Reader, ensure, put_str};
use super::{CodecError, CommandId, VERSION};
use crate::Command;
use crate::compression::Compression;

const MAGIC: [u8; 4] = *b"CRQ2";

/// The maximum number of positional arguments in a request, and also the maximum number of named fields.
const MAX_ARGUMENTS: usize = 1_024;

/// The arguments of a request. It does not implement `Debug`, because a value may be a token.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Arguments<'a> {
    /// Arguments without a name.
    pub positionals: Vec<&'a [u8]>,
    /// The named arguments as pairs of name and value, in order.
    pub fields: Vec<(&'a [u8], &'a [u8])>,
}

impl<'a> Arguments<'a> {
    /// Splits a text command line into its command id and its arguments, without validating or rewriting them.
    ///
    /// # Errors
    /// Wire v2 has no such command.
    pub fn from_line(line: &'a str) -> Result<(CommandId, Self), CodecError> {
        let (head, message) = match line.split_once(" message=") {
            Some((head, message)) => (head, Some(message)),
            None => (line, None),
        };
        let mut words = head.split_ascii_whitespace();
        let name = words.next().unwrap_or_default();
        let command = CommandId::from_name(name).filter(|command| *command != CommandId::NEGOTIATE);
        let command = command.ok_or_else(|| CodecError(format!("Wire v2 has no command {name:.40}")))?;
        let mut arguments = Self::default();
        for word in words {
            match word.split_once('=') {
                Some((name, value)) => arguments.fields.push((name.as_bytes(), value.as_bytes())),
                None => arguments.positionals.push(word.as_bytes()),
            }
        }
        if let Some(message) = message {
            arguments.fields.push((b"message", message.as_bytes()));
        }
        Ok((command, arguments))
    }

    /// Joins the arguments into the command line that the broker parses.
    pub fn to_line(&self, command: CommandId) -> Vec<u8> {
        let mut parts = vec![command.name().as_bytes()];
        parts.extend(self.positionals.iter().flat_map(|positional| [b" ", *positional]));
        parts.extend(self.fields.iter().flat_map(|(name, value)| [b" ", *name, b"=", *value]));
        parts.concat()
    }

    /// Encodes the payload.
    ///
    /// # Errors
    /// There are too many arguments, a field name is invalid or repeated, or a positional argument is empty or
    /// contains whitespace.
    pub fn encode(&self) -> Result<Zeroizing<Vec<u8>>, CodecError> {
        self.validate()?;
        let fields = self.fields.iter().flat_map(|(name, value)| [name, value]);
        // Allocate the exact size, because growing the buffer would leave a copy of an authentication token in freed
        // memory.
        let size: usize = self.positionals.iter().chain(fields.clone()).map(|part| 4 + part.len()).sum();
        let mut out = Vec::with_capacity(10 + size);

        out.put_slice(&MAGIC);
        out.put_u16(VERSION);
        out.put_u16(self.positionals.len() as u16);
        for positional in &self.positionals {
            put_str(&mut out, positional);
        }
        out.put_u16(self.fields.len() as u16);
        for part in fields {
            put_str(&mut out, part);
        }
        Ok(Zeroizing::new(out))
    }

    /// Decodes a payload.
    ///
    /// # Errors
    /// The payload is malformed. A broker then closes the connection.
    pub fn decode(payload: &'a [u8]) -> Result<Self, CodecError> {
        let mut reader = Reader(payload);
        ensure!(reader.bytes(MAGIC.len())? == MAGIC, "the request does not start with CRQ2");
        let version = reader.u16()?;
        ensure!(version == VERSION, "the request has version {version}, expected {VERSION}");
        let mut arguments = Self::default();
        for _ in 0..reader.u16()? {
            arguments.positionals.push(reader.str()?);
        }
        for _ in 0..reader.u16()? {
            let name = reader.str()?;
            let value = reader.str()?;
            arguments.fields.push((name, value));
        }
        reader.finish()?;
        arguments.validate()?;
        Ok(arguments)
    }

    fn validate(&self) -> Result<(), CodecError> {
        let count = self.positionals.len().max(self.fields.len());
        ensure!(count <= MAX_ARGUMENTS, "{count} arguments exceed the limit of {MAX_ARGUMENTS}");
        for (i, positional) in self.positionals.iter().enumerate() {
            let is_word = !positional.is_empty() && !positional.iter().any(|byte| b" \t\r\n".contains(byte));
            ensure!(is_word, "positional argument {i} is empty or contains whitespace");
        }

        let mut names = BTreeSet::new();
        for (i, (name, _)) in self.fields.iter().enumerate() {
            let is_name = matches!(name, [b'a'..=b'z' | b'_', ..])
                && name.iter().all(|byte| byte.is_ascii_alphanumeric() || *byte == b'_');
            let is_first = names.insert(name);
            ensure!(is_name && is_first, "the name of field {i} is invalid or repeated");
        }
        Ok(())
    }
}

/// Encodes a command as a whole request frame, in the form that Wire v2 brokers expect.
///
/// # Errors
/// The command exists only in v1, `Arguments::encode` rejects its arguments, or it exceeds the frame limit.
pub fn encode(command: &Command, request_id: u64, compression: Compression) -> Result<Bytes, CodecError> {
    if let Command::PublishEvents(batch) = command {
        return Envelope::request(CommandId::PUBLISH, request_id, compression).encode(&batch.encode_v2());
    }

    let line = Zeroizing::new(command.text());
    let (id, mut arguments) = Arguments::from_line(&line)?;
    let unfenced = if let Command::Fenced(command, _) = command { command } else { command };
    match unfenced {
        Command::BatchCommit(_) | Command::SendOffsetsToTxn(_) => {
            let offsets = arguments.positionals.pop().unwrap_or_default();
            arguments.fields.push((b"offsets", offsets));
        }
        Command::FetchOffset(_) => arguments.fields.push((b"include_found", b"true")),
        _ => {}
    }
    Envelope::request(id, request_id, compression).encode(&arguments.encode()?)
}
