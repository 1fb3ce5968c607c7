//! `stop_at_end`, and the redrive of dead letters.

use std::future::ready;
use std::sync::{Arc, Mutex};

use cursus_consumer::{Consumer, Failure, Handler, Record, RunOptions, Topic};

use crate::consumers::{started, within_timeout};
use crate::fixture::{Fixture, unique};

/// Runs a service to its end, with a handler that fails at one offset of every partition.
async fn serve(consumer: &Consumer, letters: &Topic, bad_offset: u64) {
    let handler = Handler::each_record(move |record: Record| {
        ready(if record.offset() == bad_offset { Err(Failure::new("a bad deploy")) } else { Ok(()) })
    });
    let options = RunOptions::default().max_retries(1).dead_letter_topic(letters.as_str());
    within_timeout("the service", consumer.run_with(options, handler)).await.unwrap();
}

/// Redrives the letters of the fixture's group, and returns the partitions and offsets of their originals.
async fn redrive(fixture: &Fixture, letters: &Topic) -> Vec<(u32, u64)> {
    let group = fixture.group.to_string();
    let consumer = fixture.consumer(&[
        ("topic", letters.as_str().into()),
        ("group_id", format!("{group}-redrive").as_str().into()),
        ("stop_at_end", true.into()),
    ]);
    let handled = Arc::new(Mutex::new(Vec::new()));
    let shared = Arc::clone(&handled);
    let handler = Handler::each_record(move |record: Record| {
        if let Some(letter) = record.dead_letter().filter(|letter| letter.group.as_ref() == Some(&group)) {
            assert_eq!(letter.original.value(), format!("{}:{}:", letter.partition, letter.offset).as_bytes());
            shared.lock().unwrap().push((letter.partition, letter.original.offset()));
        }
        ready(Ok::<_, Failure>(()))
    });
    within_timeout("the redrive", consumer.run_with(RunOptions::default(), handler)).await.unwrap();
    let mut handled = handled.lock().unwrap().clone();
    handled.sort_unstable();
    handled
}

async fn a_redrive_handles_each_letter_of_one_group_once() {
    let (fixture, letters) = (Fixture::any().await, Topic::new(unique("letters")).unwrap());
    // The third partition stays empty.
    fixture.create(3).await;
    fixture.create_topic(&letters, 4).await;
    fixture.fill(2, 0..10, 0).await;

    let service = fixture.consumer(&[("stop_at_end", true.into())]);
    started(&service).await;
    fixture.fill(2, 10..20, 0).await;
    serve(&service, &letters, 9).await;
    assert_eq!([fixture.committed(0).await, fixture.committed(1).await], [10, 10]);
    let other = fixture.consumer(&[("stop_at_end", true.into()), ("group_id", unique("other").as_str().into())]);
    serve(&other, &letters, 3).await;
    assert_eq!(redrive(&fixture, &letters).await, [(0, 9), (1, 9)]);
    assert_eq!(redrive(&fixture, &letters).await, []);

    serve(&fixture.consumer(&[("stop_at_end", true.into())]), &letters, 15).await;
    assert_eq!(redrive(&fixture, &letters).await, [(0, 15), (1, 15)]);
    assert_eq!(fixture.ends().await, [(0, 20), (1, 20), (2, 0)].into());
}

crate::harness::tests! {
    one thread:
        a_redrive_handles_each_letter_of_one_group_once;
}
