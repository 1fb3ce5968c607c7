//! Splits a control connection's input into lines.

use std::io;

use bytes::{Buf, BytesMut};
use cursus_net::Socket;
use tokio::io::{AsyncReadExt, ReadHalf};

/// The maximum line length in bytes. It fits a 16 MiB record in base64.
pub(super) const MAX_LINE_LENGTH: usize = 24 << 20;

/// The minimum buffer space for each read.
const READ: usize = 16 << 10;

pub(super) enum Line {
    Whole(Vec<u8>),
    /// The line exceeds the limit. The connection cannot be used further.
    TooLong,
    End,
}

/// A buffered line reader.
pub(super) struct Lines {
    half: ReadHalf<Box<dyn Socket>>,
    buffer: BytesMut,
    /// The number of buffered bytes already searched for a newline.
    scanned: usize,
    ended: bool,
}

impl Lines {
    pub(super) fn new(half: ReadHalf<Box<dyn Socket>>) -> Self {
        Self { half, buffer: BytesMut::new(), scanned: 0, ended: false }
    }

    /// Returns the next line without its newline. The last line before EOF need not have one.
    pub(super) async fn next(&mut self) -> io::Result<Line> {
        loop {
            if let Some(at) = self.buffer[self.scanned..].iter().position(|byte| *byte == b'\n') {
                let line = self.buffer.split_to(self.scanned + at).to_vec();
                self.buffer.advance(1);
                self.scanned = 0;
                return Ok(Line::Whole(line));
            }
            self.scanned = self.buffer.len();
            if self.scanned > MAX_LINE_LENGTH {
                return Ok(Line::TooLong);
            }
            if self.ended && self.buffer.is_empty() {
                return Ok(Line::End);
            }
            if self.ended {
                self.scanned = 0;
                return Ok(Line::Whole(self.buffer.split().to_vec()));
            }
            self.read_on().await?;
        }
    }

    async fn read_on(&mut self) -> io::Result<()> {
        self.buffer.reserve(READ);
        self.ended = self.half.read_buf(&mut self.buffer).await? == 0;
        Ok(())
    }

    /// Discards all input until EOF.
    pub(super) async fn skip(&mut self) {
        self.buffer.clear();
        while !self.ended {
            if self.read_on().await.is_err() {
                return;
            }
            self.buffer.clear();
        }
    }

    /// Waits for the peer to close the connection, buffering its input up to the line limit.
    pub(super) async fn closed(&mut self) {
        while !self.ended {
            if self.buffer.len() > MAX_LINE_LENGTH {
                return std::future::pending().await;
            }
            if self.read_on().await.is_err() {
                self.ended = true;
            }
        }
    }
}
