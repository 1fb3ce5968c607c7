//! Measures what rare, partial and total failures cost a service with the default failure options and
//! `assume_outage_for`, alone and on the backgrounds of an ordinary day. Its records have 2,000 keys.

pub mod assumed_outages;
mod combinations;
mod ledger;
mod service;
mod setup;

use std::sync::Arc;
use std::time::Duration;

use cursus_embedded::{Cluster, Options};
use tokio::time::sleep;

pub use self::combinations::{BACKGROUNDS, COMBINED_INCIDENTS, combine};
pub use self::ledger::Costs;
use self::service::Service;
use self::setup::topic_name;
pub use self::setup::{Background, Incident, Setup, Workload, partition_incidents};
use crate::scene::{Scene, play};

/// The time between the records of live traffic.
const LIVE_INTERVAL: Duration = Duration::from_millis(10);

/// Appends the records with these offsets to a partition, which is counted through the topics.
fn produce(cluster: &Cluster, workload: Workload, partition: u64, offsets: impl Iterator<Item = u64>) {
    let numbers = offsets.map(|offset| partition + offset * workload.all_partitions());
    let records = numbers.map(|record| (workload.key_of(record).to_string(), "v"));
    let topic = topic_name((partition / workload.partitions) as usize);
    cluster.produce(&topic, (partition % workload.partitions) as u32, records).expect("the topic exists");
}

async fn produce_live(cluster: Cluster, workload: Workload) {
    for offset in 0..u64::MAX {
        for partition in 0..workload.all_partitions() {
            produce(&cluster, workload, partition, std::iter::once(offset));
            sleep(LIVE_INTERVAL).await;
        }
    }
}

fn fill(scene: &Scene, setup: Setup) {
    let workload = setup.workload;
    for topic in (0..workload.topics).map(topic_name) {
        scene.cluster.create_topic(&topic, workload.partitions as u32).expect("the topic is new");
    }
    if setup.has(Background::LiveTraffic) {
        tokio::spawn(produce_live(scene.cluster.clone(), workload));
        return;
    }
    for partition in 0..workload.all_partitions() {
        produce(&scene.cluster, workload, partition, 0..setup.backlog());
    }
}

/// The numbers of the records that have a dead letter now.
async fn read_letters(scene: &Scene, workload: Workload) -> Vec<u64> {
    let (count, mut numbers) = (scene.cluster.end_offsets("dead")[&0] as usize, Vec::new());
    let reader =
        scene.consumer(&[("topic", "dead".into()), ("group_id", "readers".into()), ("commit_mode", "auto".into())]);
    while numbers.len() < count {
        for record in reader.poll(None).await.expect("the topic exists").iter() {
            let letter = record.dead_letter().expect("the topic has only letters");
            numbers.push(workload.number_of(letter.topic.as_str(), letter.partition, letter.offset));
        }
    }
    reader.close(None).await;
    numbers.truncate(count);
    numbers
}

/// Runs the service through an incident.
pub fn measure(incident: Incident, setup: Setup) -> Costs {
    let config = Options { cooperative_groups: true, ..Options::default() };
    play(config, async |scene| {
        scene.cluster.create_topic("dead", 1).expect("the topic is new");
        fill(scene, setup);
        let service = Arc::new(Service::new(incident, setup));
        let mut members = vec![service.member(scene)];
        service.watch(&members[0].0).await;
        if setup.has_handover {
            members.push(service.member(scene));
        }
        service.watch(&members[0].0).await;
        if setup.has_handover {
            members[0].0.stop(None);
            members.reverse();
        }
        service.watch(&members[0].0).await;
        let ledger = service.ledger().clone();
        let letters = read_letters(scene, setup.workload).await;
        for (consumer, task) in members {
            consumer.stop(None);
            task.await.expect("the run ends normally");
        }
        ledger.total(&letters, |record| service.is_bad(record))
    })
}
