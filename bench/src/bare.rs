//! The bare loop: one blocking socket per partition, with pipelined requests. It reads every response through one small
//! buffer and parses only the record count. On Wire v2 it also verifies the checksum, with the engine's CRC library.

use std::io::{Read as _, Write as _};

use bytes::Bytes;
use crc_fast::{CrcAlgorithm, Digest};
use cursus_wire::binary::record::RecordVersion;
use cursus_wire::command::Consume;
use cursus_wire::{Group, Member, Topic, WireVersion, batch, binary};

use crate::connection::Connection;
use crate::meter::{Measured, Meter};
use crate::{Result, Source};

/// The read buffer's size. It fits the CPU cache, so a larger one is not faster.
const READ: usize = 256 << 10;

pub(crate) fn run(source: &Source, depth: u32) -> Result<Measured> {
    let topic = Topic::new(&source.topic)?;
    let mut fetchers = Vec::new();
    for (partition, connection) in (0..).zip(Connection::bootstrap(&source.brokers)?.connect_to_leaders(&topic)?) {
        let mut fetcher = Fetcher::new(connection, &topic, partition, source.records_per_frame())?;
        for _ in 0..depth {
            fetcher.send_request()?;
        }
        fetchers.push(fetcher);
    }
    let mut buffer = vec![0; READ];
    let start = fetchers.first_mut().ok_or("the topic has no partitions")?.next(&mut buffer)?;
    let meter = Meter::start()?;
    let mut read = start;
    while read < source.records {
        let before = read;
        for fetcher in &mut fetchers {
            read += fetcher.next(&mut buffer)?;
        }
        if read == before {
            return Err(format!("the topic ends after {read} records").into());
        }
    }
    meter.stop(read - start)
}

/// A fetch that starts at offset 0, and then continues wherever the connection's last one ended.
pub(crate) fn request(topic: &Topic, partition: u32, max_records: u32) -> Result<Consume> {
    Ok(Consume {
        topic: topic.clone(),
        partition,
        offset: 0,
        member: Member::new("bare")?,
        // This group never commits, so reading starts at the requested offset.
        group: Some(Group::new("bare")?),
        generation: None,
        isolation: None,
        batch: Some(max_records),
        wait_ms: None,
    })
}

struct Fetcher {
    connection: Connection,
    /// The broker keeps a cursor for the connection, so every request is the same.
    request: Bytes,
    magic: &'static [u8],
    /// The length of an empty batch, which ends with the record count.
    head_length: usize,
}

impl Fetcher {
    fn new(connection: Connection, topic: &Topic, partition: u32, max_records: u32) -> Result<Self> {
        let consume = request(topic, partition, max_records)?;
        let (magic, empty): (&[u8], _) = match connection.version {
            WireVersion::V1 => (&batch::MAGIC, batch::encode(topic.as_str(), partition, "1", false, &[])),
            WireVersion::V2 => (
                &binary::batch::MAGIC,
                binary::batch::encode(RecordVersion::V3, topic.as_str(), partition, "1", false, &[]),
            ),
        };
        Ok(Self { request: connection.encode(consume)?, connection, magic, head_length: empty.len() })
    }

    fn send_request(&mut self) -> Result<()> {
        Ok(self.connection.socket.write_all(&self.request)?)
    }

    /// Reads a response, sends another request, and returns the number of records.
    fn next(&mut self, buffer: &mut [u8]) -> Result<u64> {
        let header = self.connection.read_header()?;
        let socket = &mut self.connection.socket;
        let head = &mut buffer[..self.head_length.min(header.length)];
        socket.read_exact(head)?;
        if !head.starts_with(self.magic) {
            return Err(format!("expected a batch, got {}…", String::from_utf8_lossy(head)).into());
        }
        let count = head.last_chunk().map_or(0, |count| u32::from_be_bytes(*count));
        let mut digest = Digest::new(CrcAlgorithm::Crc32Iscsi);
        digest.update(head);
        let mut left = header.length - head.len();
        while left > 0 {
            let limit = left.min(buffer.len());
            let read = socket.read(&mut buffer[..limit])?;
            if read == 0 {
                return Err("the broker closed the connection".into());
            }
            if header.checksum.is_some() {
                digest.update(&buffer[..read]);
            }
            left -= read;
        }
        header.verify(digest.finalize() as u32)?;
        self.send_request()?;
        Ok(u64::from(count))
    }
}
