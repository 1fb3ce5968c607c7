//! Replays the requests recorded from a standalone Wire v2 broker, and compares the replies.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use cursus_embedded::{Cluster, Options};
use cursus_wire::binary::frame::Status;
use cursus_wire::binary::{batch, error};
use cursus_wire::cooperative;
use serde_json::{Map, Value, json};

use crate::client::{Client, Scripted, numbered, piped, recording};

/// Sends a recorded request, and returns the reply in the form of the recording.
async fn exchange(client: &mut Client, request: &Value) -> Value {
    let mut fields = Vec::from_iter(request["fields"].as_object().unwrap());
    fields.sort_by_key(|(name, _)| *name == "message");
    let fields = fields.into_iter().map(|(name, value)| format!("{name}={}", value.as_str().unwrap()));
    let line = format!("{} {}", request["command"].as_str().unwrap(), Vec::from_iter(fields).join(" "));
    let (envelope, payload) = client.send(&line).await.frame().await.unwrap().unwrap();
    if envelope.status == Status::Error {
        let error = error::decode(&payload).unwrap();
        let fields = Map::from_iter(error.fields.into_iter().map(|(name, value)| (name, value.into())));
        let class = error.class.unwrap().name();
        return json!({ "error": error.code, "class": class, "retryable": error.retryable, "fields": fields });
    }
    if payload.starts_with(&batch::MAGIC) {
        return json!({ "offsets": Vec::from_iter(crate::client::batch(payload).iter().map(|record| record.offset)) });
    }
    let text = std::str::from_utf8(&payload).unwrap();
    match text.strip_prefix("OK cooperative=") {
        Some(grants) => json!({ "cooperative": cooperative::decode::<Value>("cooperative", grants).unwrap() }),
        None => json!({ "text": text }),
    }
}

/// Removes what varies between runs: the port, the times, and the letters of a topic's random id.
fn comparable(mut reply: Value, port: &str) -> Value {
    let Some(text) = reply["text"].as_str() else { return reply };
    let mut text = text.replace("PORT", port);
    for name in ["last_heartbeat", "last_rebalance"] {
        let key = format!("\"{name}\":\"");
        let mut parts = text.split(&key);
        let first = parts.next().unwrap().to_owned();
        text = parts.fold(first, |text, part| text + name + part.split_once('"').unwrap().1);
    }
    if let Some((before, id)) = text.split_once("instance_id=") {
        let id = id.replace(|c: char| c.is_ascii_uppercase() || ('2'..='7').contains(&c), "X");
        text = format!("{before}instance_id={id}");
    }
    reply["text"] = text.into();
    reply
}

#[tokio::test(start_paused = true)]
async fn a_standalone_broker_answers_as_recorded() {
    // The last suffix goes to a join that is refused.
    let randomness = Arc::new(Scripted(&[6068, 6572, 0], AtomicUsize::new(0)));
    let mut config = Options { randomness, ..piped(1) };
    (config.cooperative_groups, config.min_in_sync_replicas) = (true, 2);
    let cluster = Cluster::start(config).await.unwrap();
    let port = cluster.brokers()[0].rsplit_once(':').unwrap().1.to_owned();
    let requests = recording("wire2");
    assert_eq!(requests.len(), 76);
    let mut differences = Vec::new();
    for request in &requests {
        // Use a new connection, since an existing cursor would override a read's start offset.
        let actual = comparable(exchange(&mut Client::connect(&cluster, 0).await, request).await, &port);
        let recorded = comparable(request["reply"].clone(), &port);
        if actual != recorded {
            differences.push(format!("{}\n  recorded: {recorded}\n  actual:   {actual}", request["note"]));
        }
        // The recording leaves out the three records that were written to each new partition.
        if request["note"] == "create" {
            for partition in 0..2 {
                cluster.produce(request["fields"]["topic"].as_str().unwrap(), partition, numbered(3)).unwrap();
            }
        }
    }
    assert!(differences.is_empty(), "{} replies differ:\n{}", differences.len(), differences.join("\n"));
}
