//! Accepts control connections and answers their requests.

use std::fmt::Display;
use std::io;
use std::time::Duration;

use cursus_net::{Listener, Socket};
use serde_json::{Map, Value, json};
use tokio::io::AsyncWriteExt;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::failure::{Failure, Outcome};
use super::lines::{Line, Lines, MAX_LINE_LENGTH};
use super::session::Session;
use crate::cluster::Cluster;

/// How long a closing connection has to deliver its last reply.
const GRACE: Duration = Duration::from_secs(5);

/// Serves the control port until the cluster is stopped, and keeps the cluster alive meanwhile. There is no
/// authentication, so make sure that only trusted clients can reach the listener.
///
/// # Cancel safety
///
/// Dropping the future closes the listener and all its connections.
pub async fn serve(cluster: Cluster, listener: Box<dyn Listener>) {
    let stopped = cluster.shared().root.clone();
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            biased;
            () = stopped.cancelled() => break,
            Some(_) = connections.join_next() => {}
            accepted = listener.accept() => match accepted {
                Ok((socket, _)) => drop(connections.spawn(serve_connection(cluster.clone(), socket))),
                // The process is probably out of file descriptors. Retry after a delay.
                Err(_) => sleep(Duration::from_millis(20)).await,
            },
        }
    }
    drop(listener);
    let _ = timeout(GRACE, async { while connections.join_next().await.is_some() {} }).await;
}

/// Answers the requests of one control connection in order. When the connection ends, any broker requests that it
/// blocked with `hold` are released.
async fn serve_connection(cluster: Cluster, socket: Box<dyn Socket>) -> io::Result<()> {
    let stopped = cluster.shared().root.clone();
    let (half, mut out) = tokio::io::split(socket);
    let mut lines = Lines::new(half);
    let session = Session::new(cluster);
    loop {
        let line = tokio::select! {
            biased;
            line = lines.next() => line?,
            () = stopped.cancelled() => return Ok(()),
        };
        let reply = match line {
            Line::End => return Ok(()),
            Line::TooLong => {
                let message = format!("the line exceeds {MAX_LINE_LENGTH} bytes; closing the connection");
                let reply = reply(&Value::Null, Err(Failure::new("line_too_long", message)));
                out.write_all(reply.as_bytes()).await?;
                out.shutdown().await?;
                // Drain the input: closing with unread data resets the connection, which can discard the reply.
                let _ = timeout(GRACE, lines.skip()).await;
                return Ok(());
            }
            Line::Whole(line) if line.trim_ascii().is_empty() => continue,
            Line::Whole(line) => {
                let (id, parsed) = read(&line);
                let outcome = match parsed {
                    Ok((command, arguments)) => session.request(&command, arguments, lines.closed()).await,
                    Err(failure) => Err(failure),
                };
                reply(&id, outcome)
            }
        };
        out.write_all(reply.as_bytes()).await?;
        out.flush().await?;
    }
}

fn reply(id: &Value, outcome: Outcome) -> String {
    let mut line = match outcome {
        Ok(ok) => json!({ "id": id, "ok": ok }),
        Err(failure) => json!({ "id": id, "error": { "kind": failure.kind(), "message": failure.to_string() } }),
    }
    .to_string();
    line.push('\n');
    line
}

/// A command's name and its arguments.
type ParsedRequest = Result<(String, Map<String, Value>), Failure>;

/// Parses a request line. Returns its `id` (null if there is none), and its command and arguments or the parse error.
fn read(line: &[u8]) -> (Value, ParsedRequest) {
    let bad = |message: &dyn Display| {
        let message =
            format!("{message}; expected a line such as {{\"id\": 1, \"do\": \"kill_broker\", \"broker\": 0}}");
        Err(Failure::new("bad_request", message))
    };
    let mut fields = match serde_json::from_slice(line) {
        Ok(Value::Object(fields)) => fields,
        Ok(_) => return (Value::Null, bad(&"the line is not a JSON object")),
        Err(error) => return (Value::Null, bad(&format_args!("the line is not JSON: {error}"))),
    };
    let id = fields.remove("id").unwrap_or_default();
    match fields.remove("do") {
        Some(Value::String(name)) => (id, Ok((name, fields))),
        _ => (id, bad(&"the request needs a \"do\" field with the name of a command")),
    }
}
