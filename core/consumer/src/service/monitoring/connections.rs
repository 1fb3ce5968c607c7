//! Accepts connections, and bounds what they can cost. `serve_monitoring` documents these limits.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::net::Shutdown;
use std::sync::Arc;

use hyper::body::Incoming;
use hyper::{Request, header::HOST, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use socket2::SockRef;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{self, JoinHandle};
use tokio::time::{Duration, Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::routes::Routes;

const MAX_CONNECTIONS: usize = 128;
/// A browser sends the cookies of every other application on the same host.
const MAX_HEADER_BYTES: usize = 32 * 1024;
/// The time for a connection's only request and its response.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(10);
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(10);
/// How long a connection may keep its descriptor while the process has no other. Kubernetes gives a probe one second.
const DESCRIPTOR_GRACE: Duration = Duration::from_millis(500);

struct Connection {
    task: JoinHandle<()>,
    accepted: Instant,
}

pub(super) async fn serve(listener: TcpListener, routes: Routes, closing: CancellationToken) {
    closing.run_until_cancelled(accept(&listener, Arc::new(routes))).await;
    // On Linux this frees the port even while a child process that is being started has a copy of the socket.
    let _ = SockRef::from(&listener).shutdown(Shutdown::Both);
}

async fn accept(listener: &TcpListener, routes: Arc<Routes>) {
    let mut connections: VecDeque<Connection> = VecDeque::new();
    loop {
        let accepted = listener.accept().await;
        connections.retain(|connection| !connection.task.is_finished());

        // The oldest connection makes room, so that idle ones cannot keep a probe out.
        let needs_room = match accepted {
            Ok(_) => connections.len() >= MAX_CONNECTIONS,
            // The process usually has no descriptor left. Linux reports that even if no client is waiting, so the error
            // directly follows the probe that has taken the last one.
            Err(_) => connections.front().is_some_and(|oldest| oldest.accepted.elapsed() >= DESCRIPTOR_GRACE),
        };
        if needs_room && let Some(oldest) = connections.pop_front() {
            oldest.task.abort();
        }

        match accepted {
            Ok((stream, _)) => {
                let task = tokio::spawn(answer(stream, Arc::clone(&routes)));
                connections.push_back(Connection { task, accepted: Instant::now() });
                // In a burst, a request that has arrived is answered before later connections can displace it.
                task::yield_now().await;
            }
            Err(_) => sleep(ACCEPT_RETRY_DELAY).await,
        }
    }
}

async fn answer(stream: TcpStream, routes: Arc<Routes>) {
    let routes = &routes;
    let service = service_fn(move |request: Request<Incoming>| async move {
        let response = routes.respond(request.method(), request.headers().get(HOST), request.uri().path()).await;
        Ok::<_, Infallible>(response)
    });
    let connection = http1::Builder::new()
        .keep_alive(false)
        // Tools such as netcat close their sending side after the request.
        .half_close(true)
        .max_buf_size(MAX_HEADER_BYTES)
        .serve_connection(TokioIo::new(stream), service);
    // A client's failure is not the consumer's, so it is not logged.
    let _ = timeout(CONNECTION_TIMEOUT, connection).await;
}
