//! The broker's partitioning of records by key.

use std::collections::BTreeMap;

use cursus_wire::partition_of;

use crate::client::Client;
use crate::place::Place;

async fn a_key_goes_where_it_always_goes() {
    let place = Place::any().await;
    place.create(6).await;
    let mut client = Client::connect(&place.brokers[0]).await.unwrap();
    let mut expected: BTreeMap<u32, u64> = (0..6).map(|partition| (partition, 0)).collect();
    for key in
        ["a", "b", "c", "key-1", "key-2", "ключ", "0", "1", "2", "3", "4", "5", "6", "a-long-key-of-an-order-4711"]
    {
        client.tell(&format!("PUBLISH topic={} producerId=p key={key} message=v", place.topic)).await;
        *expected.entry(partition_of(key.as_bytes(), 6)).or_default() += 1;
    }
    assert!(expected.values().filter(|count| **count > 0).count() > 3, "{expected:?} proves little");
    assert_eq!(place.ends().await, expected);
}

crate::harness::tests! {
    one thread:
        a_key_goes_where_it_always_goes;
}
