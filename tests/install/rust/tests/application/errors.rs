//! The error types that applications use.

use std::error::Error;
use std::future::ready;

use cursus_consumer::classify::Classify;
use cursus_consumer::{AnyError, Failure, Handler, is_network_error};
use tokio::net::TcpStream;

use crate::support::*;

#[derive(Debug, thiserror::Error)]
enum OrderError {
    #[error(transparent)]
    Classified(#[from] Failure),
    #[error(transparent)]
    Io(#[from] std::io::Error),
}

async fn verdict_on<E: Into<AnyError> + Send + 'static>(error: fn() -> E) -> Verdict {
    verdict(Handler::each_record(move |_| ready(Err(error())))).await
}

#[tokio::test]
async fn a_failure_counts_in_every_error_type() {
    fn down() -> Failure {
        Failure::unavailable("down")
    }
    assert_eq!(verdict_on(|| anyhow::Error::from(down())).await, Verdict::Waits);
    assert_eq!(verdict_on(|| eyre::Report::from(down())).await, Verdict::Waits);
    assert_eq!(verdict_on(|| eyre::Report::from(down()).wrap_err("cannot save")).await, Verdict::Waits);
    assert_eq!(verdict_on(|| OrderError::from(down())).await, Verdict::Waits);
    assert_eq!(verdict_on(|| Box::<dyn Error + Send + Sync>::from(down())).await, Verdict::Waits);
}

#[tokio::test]
async fn a_classified_result_counts_in_every_error_type() {
    async fn check<E: From<Failure> + Into<AnyError> + Send + 'static>() {
        fn save() -> eyre::Result<()> {
            Err(eyre::eyre!("the disk is full").wrap_err("cannot save"))
        }
        let waiting = Handler::each_record(|_| async { Ok::<_, E>(save().unavailable()?) });
        assert_eq!(verdict(waiting).await, Verdict::Waits);
        let bad = Handler::each_record(|_| async { Ok::<_, E>(save().permanent()?) });
        assert_eq!(verdict(bad).await, Verdict::GivenUp(1, "cannot save: the disk is full".to_owned()));
    }
    check::<anyhow::Error>().await;
    check::<eyre::Report>().await;
    check::<OrderError>().await;
    check::<Box<dyn Error + Send + Sync>>().await;
    check::<Failure>().await;
}

#[tokio::test]
async fn a_classified_result_keeps_its_line_under_the_context_of_eyre() {
    use eyre::WrapErr;

    let (result, line) = (Err::<(), _>(eyre::eyre!("the disk is full")).permanent(), line!());
    let error = result.wrap_err("cannot save").unwrap_err();
    let error = std::sync::Mutex::new(Some(error));
    let handler = Handler::each_record(move |_| ready(Err(error.lock().unwrap().take().unwrap())));

    let cluster = cluster(&["order"]).await;
    let options = cursus_consumer::RunOptions::default().max_retries(1).dead_letter_topic("orders.failed");
    within_timeout(job(&cluster, "orders").run_with(options, handler)).await.unwrap();
    let record = within_timeout(job(&cluster, "orders.failed").records().next()).await.unwrap().unwrap();
    let letter = record.dead_letter().unwrap();
    assert_eq!(letter.cause, "cannot save: the disk is full");
    assert_eq!(letter.location, Some(format!("{}:{line}", file!())));
}

#[tokio::test]
async fn a_refused_connection_counts_in_every_error_type() {
    async fn connect<E: From<std::io::Error>>(_: cursus_consumer::Record) -> Result<(), E> {
        Ok(TcpStream::connect(DEAD_ADDRESS).await.map(drop)?)
    }
    let verdicts = [
        verdict(Handler::each_record(connect::<anyhow::Error>).unavailable_on(is_network_error)).await,
        verdict(Handler::each_record(connect::<eyre::Report>).unavailable_on(is_network_error)).await,
        verdict(Handler::each_record(connect::<OrderError>).unavailable_on(is_network_error)).await,
    ];
    assert_eq!(verdicts, [const { Verdict::Waits }; 3]);
}

#[tokio::test]
async fn a_letter_has_the_message_and_its_causes() {
    let error = || eyre::Report::from(serde_json::from_str::<u32>("").unwrap_err()).wrap_err("bad amount");
    let cause = "bad amount: EOF while parsing a value at line 1 column 0";
    assert_eq!(verdict_on(error).await, Verdict::GivenUp(2, cause.to_owned()));
}

#[tokio::test]
async fn the_first_recipe_gives_up_only_the_bad_record() {
    let cluster = cluster(&["good", "", "good"]).await;
    within_timeout(application::failures::consume(&job(&cluster, "orders"))).await.unwrap();
    assert_eq!((cluster.committed("orders", "orders")[&0], cluster.end_offsets("orders.failed")[&0]), (3, 1));
}

#[tokio::test]
async fn the_first_recipe_gets_through_nine_bad_records_in_a_row() {
    let cluster = cluster(&[["malformed"; 9].as_slice(), &["good"]].concat()).await;
    within_timeout(application::failures::consume(&job(&cluster, "orders"))).await.unwrap();
    assert_eq!((cluster.committed("orders", "orders")[&0], cluster.end_offsets("orders.failed")[&0]), (10, 9));
}

#[tokio::test]
async fn the_first_recipe_gives_up_a_record_that_causes_a_panic() {
    let cluster = cluster(&["good", "panic", "good"]).await;
    within_timeout(application::failures::consume(&job(&cluster, "orders"))).await.unwrap();
    assert_eq!((cluster.committed("orders", "orders")[&0], cluster.end_offsets("orders.failed")[&0]), (3, 1));
}

#[tokio::test]
async fn a_key_that_has_only_begun_to_wait_is_not_given_up() {
    let partition = cursus_consumer::TopicPartition::new(cursus_consumer::Topic::new("orders").unwrap(), 0);
    let record = cursus_consumer::Record::new(partition, 0, b"key", b"refused").unwrap();
    let handler = Handler::each_record(move |_| application::stuck_key::deliver(record.clone()));
    assert_eq!(verdict(handler.unavailable_on(is_network_error)).await, Verdict::Waits);
}
