//! Uses the Rust API of version 0.1.0 with exhaustive literals and matches, and by its original names. If this file stops
//! compiling, the change breaks existing programs: add a new type instead of editing the test.
// Those programs may deny warnings.
#![deny(deprecated)]

use cursus_consumer::driver::{Attending, Iterating, Telling};
use cursus_consumer::{Commit, Iteration};
use cursus_embedded::{Cluster, Options};
use cursus_wire::batch::{self, CorruptBatch, Payload};
use cursus_wire::reply::{Metadata, TransactionState};
use cursus_wire::{Command, Record, RecordBatch, TextReply};

use crate::common::*;

#[tokio::test]
async fn cluster_options_keep_their_fields() {
    let cluster = Cluster::start(Default::default()).await.unwrap();
    let Options {
        brokers,
        session_timeout,
        expiry_check,
        leader_election,
        coordinator_commit_lag,
        rebalance_lag,
        metadata_lag,
        follower_lag,
        recovery,
        idle_timeout,
        subscription_groups,
        host,
        port,
        advertised_host,
        advertised,
        date,
        network,
        randomness,
    } = cluster.options().clone();
    let mut options = Options {
        brokers,
        session_timeout,
        expiry_check,
        leader_election,
        coordinator_commit_lag,
        rebalance_lag,
        metadata_lag,
        follower_lag,
        recovery,
        idle_timeout,
        subscription_groups,
        host,
        port,
        advertised_host,
        advertised,
        date,
        network,
        randomness,
    };
    let times: [_; 9] = options.times();
    assert_eq!(times[0].0, "session_timeout_ms");
    assert_eq!(Cluster::start(options).await.unwrap().brokers().len(), 3);
}

#[test]
fn wire_structs_keep_their_fields() {
    let metadata = Metadata { topic: tp(0).topic, leaders: vec!["h:1".to_owned()], epochs: vec![1] };
    assert_eq!(Metadata::from_text(&metadata.to_text()), Ok(metadata));

    let frame = batch::encode("t", 0, "1", false, &[Record { offset: 7, value: b"v", ..Record::default() }]);
    let CorruptBatch { at, length, problem } = RecordBatch::parse(frame.slice(..2)).unwrap_err();
    assert_eq!((at, length), (2, 2), "{problem}");
    let batch = RecordBatch::parse(frame).unwrap();
    let Payload { offset, producer_id, key, value } = batch.payload(0);
    assert_eq!((offset, value), (7, &b"v"[..]));
    assert!(!Payload { offset, producer_id, key, value }.is_control());
}

#[test]
fn wire_enums_keep_their_variants() {
    use Command::*;

    let is_finished = TransactionState::ALL.map(|state| match state {
        TransactionState::Open | TransactionState::Committing => false,
        TransactionState::Committed | TransactionState::Aborted => true,
    });
    assert_eq!(is_finished, [false, false, true, true]);

    match Command::parse("LIST").unwrap() {
        List(_) => {}
        Auth(_)
        | Negotiate(_)
        | ProtocolInfo(_)
        | Create(_)
        | Delete(_)
        | ListCluster(_)
        | Metadata(_)
        | ListOffsets(_)
        | FindTransactionCoordinator(_)
        | FindCoordinator(_)
        | JoinGroup(_)
        | SyncGroup(_)
        | Heartbeat(_)
        | LeaveGroup(_)
        | Subscribe(_)
        | Unsubscribe(_)
        | FetchOffset(_)
        | CommitOffset(_)
        | BatchCommit(_)
        | GroupStatus(_)
        | ListGroups(_)
        | Consume(_)
        | Stream(_)
        | Publish(_)
        | InitProducerId(_)
        | BeginTxn(_)
        | TxnPublish(_)
        | SendOffsetsToTxn(_)
        | EndTxn(_)
        | TxnStatus(_) => panic!("LIST was parsed as another command"),
    }
}

#[tokio::test]
async fn original_method_names_still_work() {
    let cluster = cluster_with(1, 1, 3).await;
    let consumer = consumer(&cluster);
    consumer.begin().unwrap();
    fetched(&cluster, &consumer).await;
    let driver = consumer.driver();
    let _guard: Attending = driver.attend();
    let event: Option<Telling> = driver.next_rebalance();
    assert!(event.is_none());

    let take = || driver.begin_poll(None).unwrap().take().unwrap().unwrap();
    driver.give_back(&take());
    let iterator = Iterating::default();
    let Ok(Iteration::Item(record)) = driver.try_next_record(&iterator) else { panic!("no record was requeued") };
    driver.give_back_record(&record);
    driver.go_on(&iterator);
    driver.leave(&iterator);
    assert_eq!(take().len(), 3);

    within_timeout("the commit", consumer.begin_commit(Commit::Record(&record), None).unwrap()).await.unwrap();
    assert_eq!(cluster.committed("g", "t")[&0], 1);
    within_timeout("the commit", driver.begin_commit_without(&[], None).unwrap()).await.unwrap();
    assert_eq!(cluster.committed("g", "t")[&0], 3);
    closed(&consumer).await;
}

#[test]
fn a_failure_is_still_unwind_safe() {
    let failure = cursus_consumer::Failure::new("bad");
    assert_eq!(std::panic::catch_unwind(|| failure.to_string()).unwrap(), "bad");
    assert_eq!(std::panic::catch_unwind(move || failure.to_string()).unwrap(), "bad");
}

mod glob_import {
    #[allow(unused_imports)]
    use cursus_consumer::error::*;
    use cursus_consumer::*;

    trait ResultExt<T> {
        fn permanent(self) -> Result<T, Failure>;
    }

    impl<T, E: std::fmt::Display> ResultExt<T> for Result<T, E> {
        fn permanent(self) -> Result<T, Failure> {
            self.map_err(|error| Failure::permanent(format!("bad order: {error}")))
        }
    }

    #[test]
    fn a_program_can_still_have_its_own_permanent_method() {
        assert_eq!(Err::<(), _>("empty").permanent(), Err(Failure::permanent("bad order: empty")));
    }
}
