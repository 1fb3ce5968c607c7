//! Fault injection and the request log.

use cursus_wire::batch::RecordBatch;

use super::client::{Client, with_topic};
use crate::client::numbered;

#[tokio::test(start_paused = true)]
async fn a_damaged_reply_cannot_be_read() {
    let cluster = with_topic(1, 1).await;
    cluster.produce("t", 0, numbered(2)).unwrap();
    let mut client = Client::connect(&cluster, 0).await;
    for command in ["LIST", "GROUP_STATUS group=x", "PUBLISH topic=t producerId=p message=x"] {
        cluster.corrupt_next(command.split(' ').next().unwrap(), 1).unwrap();
        client.send_request(command).await;
        assert!(String::from_utf8(client.receive().await.unwrap().to_vec()).is_err(), "{command}");
    }
    cluster.corrupt_next("CONSUME", 2).unwrap();
    for _ in 0..2 {
        client.send_request("CONSUME topic=t partition=0 offset=0 member=m").await;
        assert!(RecordBatch::parse(client.receive().await.unwrap()).is_err());
    }
    assert!(client.offsets("partition=0 offset=0").await.is_empty(), "the cursor has still advanced");
}

#[tokio::test(start_paused = true)]
async fn a_repeated_reply_is_sent_twice() {
    let cluster = with_topic(1, 1).await;
    let mut client = Client::connect(&cluster, 0).await;
    cluster.repeat_reply("LIST", 1).unwrap();
    let first = client.call("LIST").await;
    assert_eq!(client.call("METADATA topic=t").await, first, "the duplicate is read as the next reply");
    assert!(client.call("LIST").await.contains("partitions=1"), "all later replies are off by one");
}

#[tokio::test(start_paused = true)]
async fn requests_that_are_no_command_are_remembered_under_names_of_their_own() {
    let cluster = with_topic(1, 1).await;
    let mut client = Client::connect(&cluster, 0).await;
    client.call("metadata topic=t").await;
    client.call_raw(&cursus_wire::batch::encode("t", 0, "1", false, &[])).await;
    client.call_raw(b"").await;
    client.call_raw(b"\0\0BOGUS").await;
    let requests = cluster.requests();
    let seen: Vec<_> = requests.iter().map(|r| (r.command.as_str(), r.text.as_str())).collect();
    assert_eq!(seen, [("METADATA", "metadata topic=t"), ("BATCH", ""), ("UNDECODABLE", ""), ("MALFORMED", "BOGUS")]);
}
