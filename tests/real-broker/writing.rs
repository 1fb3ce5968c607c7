//! The broker's partitioning of records by key.

use std::collections::BTreeMap;

use cursus_wire::partition_of;

use crate::client::Client;
use crate::fixture::Fixture;

async fn keys_map_to_stable_partitions() {
    let fixture = Fixture::any().await;
    fixture.create(6).await;
    let mut client = Client::connect(&fixture.brokers[0]).await.unwrap();
    let mut expected: BTreeMap<u32, u64> = (0..6).map(|partition| (partition, 0)).collect();
    for key in
        ["a", "b", "c", "key-1", "key-2", "ключ", "0", "1", "2", "3", "4", "5", "6", "a-long-key-of-an-order-4711"]
    {
        client.tell(&format!("PUBLISH topic={} producerId=p key={key} message=v", fixture.topic)).await;
        *expected.entry(partition_of(key.as_bytes(), 6)).or_default() += 1;
    }
    assert!(expected.values().filter(|count| **count > 0).count() > 3, "too few partitions are used: {expected:?}");
    assert_eq!(fixture.ends().await, expected);
}

crate::harness::tests! {
    one thread:
        keys_map_to_stable_partitions;
}
