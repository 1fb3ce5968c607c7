//! A proxy for one Wire v2 broker that answers fetches with frames that it has compressed in advance. A broker that
//! compresses on demand is much slower than the consumer, and so would hide the consumer's speed.

use std::collections::BTreeMap;
use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::str::FromStr;

use bytes::Bytes;
use clap::ValueEnum;
use cursus_wire::binary::frame::{HEADER, Header, Status, checksum};
use cursus_wire::binary::request::Arguments;
use cursus_wire::compression::Compression;
use cursus_wire::{Topic, reply::Records};
use lz4_flex::frame::{BlockSize, FrameEncoder, FrameInfo};

use crate::connection::Connection;
use crate::{Result, Source, bare};

#[derive(Debug, Clone, Copy, ValueEnum)]
pub(crate) enum Format {
    None,
    Gzip,
    Snappy,
    /// The LZ4 frames of the embedded cluster.
    Lz4,
    /// The layout of a real broker's LZ4 frames: 4 MiB blocks and a content checksum.
    BrokerLz4,
}

impl Format {
    fn compress(self, payload: &[u8]) -> Result<Vec<u8>> {
        let compression = match self {
            Self::None => Compression::None,
            Self::Gzip => Compression::Gzip,
            Self::Snappy => Compression::Snappy,
            Self::Lz4 => Compression::Lz4,
            Self::BrokerLz4 => {
                let layout = FrameInfo::new().block_size(BlockSize::Max4MB).content_checksum(true);
                let mut encoder = FrameEncoder::with_frame_info(layout, Vec::new());
                encoder.write_all(payload)?;
                return Ok(encoder.finish()?);
            }
        };
        Ok(compression.compress(payload)?)
    }
}

struct Payload {
    compressed: Vec<u8>,
    decompressed_length: usize,
    checksum: u32,
}

/// The payloads of a topic, by partition and last offset.
type Payloads = BTreeMap<(u32, u64), Payload>;

/// Prints the proxy's address, and serves until the process is killed.
pub(crate) fn run(source: &Source, format: Format) -> Result<()> {
    let payloads = compress_topic(source, format)?;
    let compressed: usize = payloads.values().map(|payload| payload.compressed.len()).sum();
    let decompressed: usize = payloads.values().map(|payload| payload.decompressed_length).sum();
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let ratio = format!("{:.2}", decompressed as f64 / compressed as f64);
    println!("{}", serde_json::json!({ "brokers": [listener.local_addr()?.to_string()], "ratio": [ratio] }));
    std::thread::scope(|threads| {
        loop {
            let (client, broker) = (listener.accept()?.0, TcpStream::connect(&source.brokers[0])?);
            // Every connection ends with an error, when the client closes it.
            threads.spawn(|| drop(serve(client, broker, &payloads)));
        }
    })
}

fn compress_topic(source: &Source, format: Format) -> Result<Payloads> {
    let (topic, mut payloads) = (Topic::new(&source.topic)?, Payloads::new());
    for (partition, mut leader) in (0..).zip(Connection::bootstrap(&source.brokers)?.connect_to_leaders(&topic)?) {
        loop {
            let Records(batch) = leader.call(bare::request(&topic, partition, source.records_per_frame())?)?;
            let Some((_, last)) = batch.bounds() else { break };
            let compressed = format.compress(batch.frame())?;
            let (decompressed_length, checksum) = (batch.frame().len(), checksum([&compressed[..]]));
            payloads.insert((partition, last), Payload { compressed, decompressed_length, checksum });
        }
    }
    Ok(payloads)
}

fn serve(mut client: TcpStream, mut broker: TcpStream, payloads: &Payloads) -> Result<()> {
    client.set_nodelay(true)?;
    broker.set_nodelay(true)?;
    loop {
        let (header, request) = read_frame(&mut client)?;
        if let Some(Payload { compressed, decompressed_length, checksum }) = requested(&header, &request, payloads)? {
            let (envelope, length) = (header.envelope.response(Status::Ok), compressed.len());
            let header = Header { envelope, length, decompressed_length: *decompressed_length, checksum: *checksum };
            client.write_all(&header.to_bytes())?;
            client.write_all(compressed)?;
        } else {
            broker.write_all(&request)?;
            client.write_all(&read_frame(&mut broker)?.1)?;
        }
    }
}

/// Returns the next frame, including its header.
fn read_frame(socket: &mut TcpStream) -> Result<(Header, Bytes)> {
    let mut head = [0; HEADER];
    socket.read_exact(&mut head)?;
    let header = Header::parse(&head)?;
    let mut frame = head.to_vec();
    frame.resize(HEADER + header.length, 0);
    socket.read_exact(&mut frame[HEADER..])?;
    Ok((header, frame.into()))
}

/// Returns the payload that answers a request, unless it is no fetch or its partition has no more records.
fn requested<'a>(header: &Header, request: &Bytes, payloads: &'a Payloads) -> Result<Option<&'a Payload>> {
    if header.envelope.command.name() != "CONSUME" {
        return Ok(None);
    }
    let payload = header.decode(request.slice(HEADER..))?;
    let arguments = Arguments::decode(&payload)?;
    let (partition, offset) = (number(&arguments, "partition")?, number(&arguments, "offset")?);
    Ok(payloads.range((partition, offset)..=(partition, u64::MAX)).next().map(|(_, payload)| payload))
}

fn number<T: FromStr>(arguments: &Arguments<'_>, name: &str) -> Result<T> {
    let field = arguments.fields.iter().find(|(field, _)| *field == name.as_bytes());
    let number = field.and_then(|(_, value)| str::from_utf8(value).ok()?.parse().ok());
    Ok(number.ok_or_else(|| format!("a fetch has no number for {name}"))?)
}
