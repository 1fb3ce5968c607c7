//! The Rust programs of `make bench`. Each prints its measurements as one line of JSON. The Python scripts start them and the
//! cluster.
#![forbid(unsafe_code)]
#![allow(clippy::print_stdout)]

mod bare;
mod connection;
mod engine;
mod flood;
mod latency;
mod members;
mod meter;
mod precompressed;
mod publish;
mod read;
mod trickle;
mod values;
mod work;
mod worker;

use std::time::Duration;

use clap::{Args, Parser, Subcommand};
use cursus_wire::Topic;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

/// Runs one benchmark and prints its measurements as JSON.
#[derive(Debug, Parser)]
#[command(name = "cursus-bench", version)]
struct Arguments {
    #[command(subcommand)]
    program: Program,
}

#[derive(Debug, Subcommand)]
enum Program {
    /// Only reads frames and, on Wire v2, verifies their checksums: the baseline for the other programs.
    Bare {
        #[command(flatten)]
        source: Source,
        /// Requests in flight per connection.
        #[arg(long, default_value_t = 2)]
        depth: u32,
    },
    /// The engine, polled batch by batch.
    Engine {
        #[command(flatten)]
        source: Source,
        /// The consumer group; each run needs one of its own.
        #[arg(long)]
        group: String,
        /// Look at the key and the value of every record.
        #[arg(long)]
        touch: bool,
        /// A setting of the consumer, as `max_poll_records=8192`; may be repeated.
        #[arg(long = "set", value_name = "NAME=VALUE")]
        settings: Vec<String>,
        /// Worker threads for the engine. With 0, it runs on the polling thread.
        #[arg(long, default_value_t = 1)]
        threads: usize,
        /// Milliseconds to wait before the second poll, so that prefetching fills the buffer.
        #[arg(long, default_value_t = 0)]
        idle: u64,
    },
    /// The reader of `bench/throughput.py`. Environment variables give its settings and run options.
    Read {
        /// How to consume.
        way: read::Way,
        /// The work that the reader performs on each record or batch.
        work: String,
        #[command(flatten)]
        source: Source,
        /// The consumer group; each run needs one of its own.
        #[arg(long)]
        group: String,
    },
    /// Measures publish-to-poll latency and idle CPU use.
    Latency {
        #[command(flatten)]
        source: Source,
        /// The consumer group; each run needs one of its own.
        #[arg(long)]
        group: String,
        /// A setting of the consumer, as `mode=streaming`; may be repeated.
        #[arg(long = "set", value_name = "NAME=VALUE")]
        settings: Vec<String>,
        /// The measurement time in seconds. Without `--records`, the topic stays idle.
        #[arg(long, default_value_t = 10)]
        seconds: u64,
    },
    /// Writes single records to random partitions, and prints when each was acknowledged.
    Trickle {
        #[command(flatten)]
        source: Source,
        /// Records per second.
        #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
        rate: u64,
    },
    /// Reads the records of `trickle`, and prints when each was delivered.
    Deliveries {
        #[command(flatten)]
        source: Source,
        /// The consumer group; each run needs one of its own.
        #[arg(long)]
        group: String,
    },
    /// Measures starting, idling and closing many members of one group in this process.
    Members {
        #[command(flatten)]
        source: Source,
        /// The consumer group; each run needs one of its own.
        #[arg(long)]
        group: String,
        /// The number of members.
        #[arg(long)]
        members: usize,
    },
    /// Consumes until standard input closes, and prints every record's offset and times.
    Worker {
        #[command(flatten)]
        source: Source,
        /// The consumer group.
        #[arg(long)]
        group: String,
        /// A setting of the consumer, as `group_protocol=cooperative`; may be repeated.
        #[arg(long = "set", value_name = "NAME=VALUE")]
        settings: Vec<String>,
    },
    /// Serves the topic of one broker in frames that are compressed in advance, and prints the address.
    Precompressed {
        format: precompressed::Format,
        #[command(flatten)]
        source: Source,
    },
    /// Creates a topic and writes records to it.
    Publish {
        #[command(flatten)]
        source: Source,
        #[command(flatten)]
        options: publish::Options,
    },
    /// Measures how fast a standalone broker stores requests of `--batch` records.
    Flood {
        #[command(flatten)]
        source: Source,
        /// How many bytes a value has.
        #[arg(long)]
        size: usize,
        /// Connections, each with one request in flight. They must share the partitions equally.
        #[arg(long)]
        connections: usize,
    },
    /// Prints how many records a topic has.
    Count {
        #[command(flatten)]
        source: Source,
    },
}

/// The topic to read.
#[derive(Debug, Args)]
struct Source {
    /// The bootstrap brokers.
    #[arg(long, value_delimiter = ',', required = true)]
    brokers: Vec<String>,
    /// The topic.
    #[arg(long)]
    topic: String,
    /// How many records it has.
    #[arg(long, default_value_t = 0)]
    records: u64,
    /// Maximum records per frame; 8,192 by default.
    #[arg(long)]
    batch: Option<u32>,
}

impl Source {
    fn records_per_frame(&self) -> u32 {
        self.batch.unwrap_or(8192)
    }
}

fn main() -> Result<()> {
    let measured = match Arguments::parse().program {
        Program::Bare { source, depth } => bare::run(&source, depth)?,
        Program::Read { way, work, source, group } => {
            read::run(engine::settings(&source, &group, &[])?, source.records, way, &work)?
        }
        Program::Latency { source, group, settings, seconds } => {
            let settings = engine::settings(&source, &group, &settings)?;
            println!("{}", latency::run(settings, Duration::from_secs(seconds))?);
            return Ok(());
        }
        Program::Trickle { source, rate } => {
            println!("{}", serde_json::to_string(&trickle::write(&source, rate)?)?);
            return Ok(());
        }
        Program::Deliveries { source, group } => {
            let settings = engine::settings(&source, &group, &[])?;
            println!("{}", serde_json::to_string(&trickle::read(settings, source.records)?)?);
            return Ok(());
        }
        Program::Members { source, group, members } => {
            println!("{}", members::run(&engine::settings(&source, &group, &[])?, members)?);
            return Ok(());
        }
        Program::Worker { source, group, settings } => {
            println!("{}", serde_json::to_string(&worker::run(engine::settings(&source, &group, &settings)?)?)?);
            return Ok(());
        }
        Program::Precompressed { format, source } => return precompressed::run(&source, format),
        Program::Publish { source, options } => {
            return publish::run(&source.brokers, &Topic::new(&source.topic)?, source.records, &options);
        }
        Program::Flood { source, size, connections } => flood::run(&source, size, connections)?,
        Program::Count { source } => {
            println!("{}", serde_json::json!({ "records": flood::count(&source)? }));
            return Ok(());
        }
        Program::Engine { source, group, touch, settings, threads, idle } => {
            let settings = engine::settings(&source, &group, &settings)?;
            engine::run(settings, source.records, touch, threads, Duration::from_millis(idle))?
        }
    };
    println!("{}", serde_json::to_string(&measured)?);
    Ok(())
}
