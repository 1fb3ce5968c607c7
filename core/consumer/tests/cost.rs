//! Counts the allocations and socket calls of reading. `make bench` measures time.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use cursus_consumer::{Consumer, Environment, Settings};
use cursus_embedded::{Cluster, Options};
use cursus_net::{BoxFuture, Listener, Network, Socket, Tcp};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::runtime::Builder;

/// A network that counts socket reads and writes, each of which is a system call.
#[derive(Clone, Default)]
struct Counted(Arc<AtomicU64>);

struct CountedSocket(Box<dyn Socket>, Arc<AtomicU64>);

impl Network for Counted {
    fn resolve<'a>(&'a self, host: &'a str, port: u16) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        Tcp.resolve(host, port)
    }

    fn connect(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Socket>>> {
        Box::pin(async move {
            let socket = Tcp.connect(address).await?;
            Ok(Box::new(CountedSocket(socket, Arc::clone(&self.0))) as Box<dyn Socket>)
        })
    }

    fn listen(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Listener>>> {
        Tcp.listen(address)
    }
}

impl AsyncRead for CountedSocket {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.1.fetch_add(1, Ordering::Relaxed);
        Pin::new(&mut self.0).poll_read(context, into)
    }
}

impl AsyncWrite for CountedSocket {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.1.fetch_add(1, Ordering::Relaxed);
        Pin::new(&mut self.0).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(context)
    }
}

const RECORDS: usize = 200_000;

#[test]
fn no_allocation_or_system_call_is_made_per_record() {
    for (mode, partitions) in [("polling", 1), ("polling", 50), ("streaming", 1), ("streaming", 50)] {
        // The cluster has threads of its own, whose work isn't counted.
        let theirs = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let cluster = theirs.block_on(async {
            let cluster = Cluster::start(Options { brokers: 1, ..Options::default() }).await.unwrap();
            cluster.create_topic("t", partitions).unwrap();
            cluster.fill("t", RECORDS as u64, 100).unwrap();
            cluster
        });
        let calls = Counted::default();
        let settings = Settings::builder().brokers(cluster.brokers()[0].as_str()).topic("t").group_id("g").mode(mode);
        let ours = Builder::new_current_thread().enable_all().build().unwrap();
        let environment = ours.block_on(async { Environment::current().with_network(Arc::new(calls.clone())) });
        let consumer = Consumer::new(settings.build().unwrap(), environment);
        ours.block_on(consumer.start(Some(Duration::from_secs(30)))).unwrap();
        let before = calls.0.load(Ordering::Relaxed);
        let (mut read, mut polls) = (0, 0);
        let allocated = allocation_counter::measure(|| {
            ours.block_on(async {
                while read < RECORDS {
                    let batch = consumer.poll(Some(Duration::from_secs(30))).await.unwrap();
                    consumer.ack_batch(&batch).unwrap();
                    read += batch.len();
                    polls += 1;
                }
            });
        });
        let (calls, allocations) = (calls.0.load(Ordering::Relaxed) - before, allocated.count_total);
        let what = format!("{mode}, {partitions} partitions: {allocations} allocations, {calls} calls, {polls} polls");
        // Allocations scale with polls and system calls with frames, not with records.
        // A partition may also open connections, and their number depends on scheduling.
        let partitions = u64::from(partitions);
        assert!(allocations < 30 * polls + 200 * partitions, "{what}");
        assert!(calls < RECORDS as u64 / 100 + 20 * partitions, "{what}");
        ours.block_on(consumer.close(None));
        theirs.block_on(cluster.stop());
    }
}
