//! A coordinator that is cut off from its peers, and is the first broker that a client asks.

use std::time::Duration;

use cursus_consumer::{Environment, Settings, Value, admin::Admin};
use cursus_wire::Group;
use tokio::time::sleep;

use crate::consumers::{Seen, TIMEOUT, closed, polled, read, started, within_timeout};
use crate::fixture::{Fixture, unique};
use crate::harness::ignore;

async fn group_coordinated_by(fixture: &Fixture, broker: &str) -> Group {
    loop {
        let group = unique("group").parse().unwrap();
        if fixture.coordinator(&group).await == broker {
            return group;
        }
    }
}

async fn a_coordinator_that_is_cut_off_is_passed_over() {
    let mut fixture = Fixture::with_faults().await;
    fixture.create(1).await;
    fixture.fill(1, 0..10, 50).await;
    let founder = fixture.consumer(&[]);
    started(&founder).await;
    closed(&founder).await;
    let former = fixture.coordinator(&fixture.group).await;
    let newer_group = within_timeout("a second group", group_coordinated_by(&fixture, &former)).await;
    if !fixture.is_v2() || !fixture.cluster().cut_off(&former) {
        drop(fixture);
        ignore("this needs Wire v2, and a control command that can cut a broker off");
    }

    let all = fixture.brokers.clone();
    fixture.brokers.retain(|broker| *broker != former);
    within_timeout("a failover", async {
        for group in [&fixture.group, &newer_group] {
            while fixture.coordinator(group).await == former {
                sleep(Duration::from_millis(200)).await;
            }
        }
    })
    .await;
    let founder = fixture.consumer(&[("group_id", newer_group.as_str().into())]);
    started(&founder).await;
    closed(&founder).await;

    let brokers = Value::List([vec![former.clone()], fixture.brokers.clone()].concat());
    let consumer = fixture.consumer(&[("brokers", brokers.clone())]);
    read(&consumer, &mut Seen::default(), 10).await;
    consumer.commit(&polled(&consumer), Some(TIMEOUT)).await.unwrap();
    closed(&consumer).await;

    for brokers in [brokers, former.into()] {
        let values = [("brokers", brokers.clone()), ("topic", fixture.topic.as_str().into())];
        let admin = Admin::new(Settings::from_values(values).unwrap(), Environment::current(), TIMEOUT);
        let description = admin.describe_group(fixture.group.as_str(), fixture.topic.as_str()).await.unwrap();
        assert_eq!(description.partitions[&fixture.tp(0)].committed, Some(10));

        let member = fixture.consumer(&[
            ("brokers", brokers),
            ("group_id", newer_group.as_str().into()),
            ("require_existing_group", true.into()),
        ]);
        started(&member).await;
        closed(&member).await;
    }
    fixture.brokers = all;
}

crate::harness::tests! {
    one thread:
        a_coordinator_that_is_cut_off_is_passed_over;
}
