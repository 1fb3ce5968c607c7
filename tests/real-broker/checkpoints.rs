//! A run with checkpoints, while a broker restarts or loses records, or the destination is restored.

use crate::consumers::{closed, until, within_timeout};
use crate::destination::{Destination, Table, assert_gap};
use crate::fixture::Fixture;
use crate::starting::truncated_topic;

async fn a_run_outlasts_a_restart_refills_its_destination_and_ends_at_a_replaced_tail() {
    let mut fixture = Fixture::own(&[]).await;
    fixture.create(1).await;
    fixture.fill(1, 0..50, 50).await;
    let destination = Destination::default();
    destination.job(&fixture).await.unwrap();
    let backup = destination.table(0);

    let consumer = fixture.consumer(&[]);
    let running = destination.run(&consumer);
    fixture.broker().terminate().await;
    fixture.broker().copy_data("data", "backup");
    fixture.broker().restart().await;
    fixture.fill(1, 50..60, 50).await;
    until("the records after the restart", &consumer, |_| destination.offsets(0).len() == 60).await;

    destination.restore(0, backup);
    fixture.fill(1, 60..70, 50).await;
    until("the refill", &consumer, |_| destination.offsets(0).len() == 70).await;

    fixture.broker().kill();
    fixture.broker().copy_data("backup", "data");
    fixture.broker().restart().await;
    fixture.fill(1, 50..90, 80).await;
    assert_gap(within_timeout("the run to end", running).await.unwrap(), "the record at offset 69 is not the one");
    assert_eq!(destination.offsets(0), Vec::from_iter(0..70));
    closed(&consumer).await;
}

async fn a_run_starts_at_the_oldest_record_but_not_at_a_deleted_checkpoint() {
    let fixture = truncated_topic().await;
    let destination = Destination::default();
    destination.restore(0, Table { checkpoint: Some("5".to_owned()), offsets: Vec::new() });
    assert_gap(destination.job(&fixture).await, "the unread offsets 5 to");

    let earliest = fixture.earliest(0).await;
    for checkpoint in [None, Some(earliest.to_string())] {
        destination.restore(0, Table { checkpoint, offsets: Vec::new() });
        destination.job(&fixture).await.unwrap();
        assert_eq!(destination.offsets(0), Vec::from_iter(earliest..100));
    }
}

async fn an_idle_member_refills_a_restored_destination() {
    let fixture = Fixture::any().await;
    fixture.create(2).await;
    fixture.fill(2, 0..10, 50).await;
    let destination = Destination::default();
    destination.job(&fixture).await.unwrap();
    let backups = [destination.table(0), destination.table(1)];

    let members = [(); 2].map(|()| fixture.consumer(&[("max_poll_interval_ms", 5_000u64.into())]));
    let _runs = members.each_ref().map(|member| destination.run(member));
    for member in &members {
        until("a partition each", member, |_| members.iter().all(|member| member.assignment().len() == 1)).await;
    }
    fixture.fill(2, 10..20, 50).await;
    let has_rows = |counts: [usize; 2]| [0, 1].map(|partition| destination.offsets(partition).len()) == counts;
    until("the new rows", &members[0], |_| has_rows([20, 20])).await;

    for (partition, backup) in (0..).zip(backups) {
        destination.restore(partition, backup);
    }
    fixture.fill(1, 20..21, 50).await;
    until("the refill of both partitions", &members[0], |_| has_rows([21, 20])).await;
    assert_eq!(destination.offsets(1), Vec::from_iter(0..20));
    for member in &members {
        closed(member).await;
    }
}

crate::harness::tests! {
    one thread:
        an_idle_member_refills_a_restored_destination,
        a_run_outlasts_a_restart_refills_its_destination_and_ends_at_a_replaced_tail,
        a_run_starts_at_the_oldest_record_but_not_at_a_deleted_checkpoint;
}
