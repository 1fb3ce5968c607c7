//! Rust's column of the shared table of wrapped errors.

use std::error::Error;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cursus_consumer::{Failure, Handler, HandlerContext, RunOptions, is_network_error};
use serde_json::Value;

use crate::common::*;

type Link = Box<dyn Error + Send + Sync>;

#[derive(Debug, thiserror::Error)]
#[error("{name}")]
struct ApplicationError {
    name: String,
    source: Option<Link>,
}

fn build(chain: &[Value]) -> Option<Link> {
    let (name, causes) = chain.split_first()?;
    let error = ApplicationError { name: name.as_str().unwrap().to_owned(), source: build(causes) };
    Some(match error.name.as_str() {
        "unavailable" => Failure::unavailable(error).into(),
        "permanent" => Failure::permanent(error).into(),
        "refused" => io::Error::from(io::ErrorKind::ConnectionRefused).into(),
        _ => error.into(),
    })
}

fn is_named(error: &(dyn Error + 'static), name: &str) -> bool {
    error.downcast_ref::<ApplicationError>().is_some_and(|error| error.name == name)
}

#[tokio::test]
async fn wrapped_errors_get_the_verdicts_of_the_shared_table() {
    let rows: Vec<Value> = serde_json::from_str(include_str!("../../../../tests/cases/wrapped-errors.json")).unwrap();
    let cluster = cluster_with(1, 1, rows.len() as u64).await;
    let job = consumer_with(&cluster, &[("stop_at_end", true.into())]);
    let errors = Mutex::new(Vec::from_iter(rows.iter().map(|row| build(row["chain"].as_array().unwrap()))));
    let verdicts = Arc::new(Mutex::new(vec!["given up"; rows.len()]));
    let noted = verdicts.clone();
    let handler = Handler::each_record(move |record| {
        let index = record.offset() as usize;
        let error = errors.lock().unwrap()[index].take();
        if error.is_none() {
            let attempt = HandlerContext::current().unwrap().attempt;
            noted.lock().unwrap()[index] = if attempt == 1 { "waits" } else { "retried" };
        }
        std::future::ready(error.map_or(Ok(()), Err))
    });
    let handler = handler
        .unavailable_on(is_network_error)
        .unavailable_on(|error| is_named(error, "outage"))
        .permanent_on(|error| is_named(error, "bad"))
        .on_failure(|_, _| async { Ok(()) });
    let options = RunOptions::default().max_retries(1).retry_backoff(Duration::from_millis(1));
    within_timeout("the run", job.run_with(options, handler)).await.unwrap();

    for (row, verdict) in rows.iter().zip(verdicts.lock().unwrap().iter()) {
        assert_eq!(row["rust"], *verdict, "{}", row["chain"]);
    }
}
