//! The recipe for sqlx, against a server that fails as PostgreSQL does.

use std::time::Duration;

use anyhow::Context;
use application::postgres::{insert, is_database_outage, pool};
use cursus_consumer::Handler;
use sqlx::postgres::PgPoolOptions;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use crate::support::*;

async fn verdict_at(address: &str) -> Verdict {
    let url = format!("postgres://orders@{address}/orders?sslmode=disable");
    // An attempt to connect must fail within this time, or a refusal for any reason becomes a timeout.
    let timeout = if address == DEAD_ADDRESS { Duration::from_millis(20) } else { Duration::from_secs(2) };
    let pool = PgPoolOptions::new().acquire_timeout(timeout).connect_lazy(&url).unwrap();
    let handler = Handler::each_record(move |record| {
        let pool = pool.clone();
        async move { insert(&pool, &record).await.context("cannot save") }
    });
    verdict(handler.unavailable_on(is_database_outage)).await
}

/// Starts a server that sends an `ErrorResponse` with this SQLSTATE.
async fn failing_with(code: &str) -> String {
    let fields = format!("SFATAL\0VFATAL\0C{code}\0Mrejected\0\0");
    server([&b"E"[..], &(fields.len() as u32 + 4).to_be_bytes(), fields.as_bytes()].concat()).await
}

#[tokio::test]
async fn each_phase_of_a_restart_makes_the_record_wait() {
    assert_eq!(verdict_at(&failing_with("57P01").await).await, Verdict::Waits, "shutting down");
    assert_eq!(verdict_at(&server("").await).await, Verdict::Waits, "a closed connection");
    assert_eq!(verdict_at(DEAD_ADDRESS).await, Verdict::Waits, "down");
    assert_eq!(verdict_at(&failing_with("57P03").await).await, Verdict::Waits, "starting up");
    assert_eq!(verdict_at(&failing_with("25006").await).await, Verdict::Waits, "read-only");
}

#[tokio::test]
async fn a_full_disk_makes_the_record_wait() {
    assert_eq!(verdict_at(&failing_with("53100").await).await, Verdict::Waits);
}

#[tokio::test]
async fn errors_that_a_record_can_cause_are_no_outage() {
    // A constraint violation, a statement timeout and a wrong number of parameters.
    for code in ["23505", "57014", "08P01"] {
        let cause = "cannot save: error returned from database: rejected".to_owned();
        assert_eq!(verdict_at(&failing_with(code).await).await, Verdict::GivenUp(2, cause), "{code}");
    }
}

/// Reads the length and the body of a client's message.
async fn read_body(client: &mut TcpStream) -> String {
    let mut body = vec![0; client.read_u32().await.unwrap() as usize - 4];
    client.read_exact(&mut body).await.unwrap();
    String::from_utf8_lossy(&body).into_owned()
}

async fn read_message(client: &mut TcpStream) -> String {
    let kind = char::from(client.read_u8().await.unwrap());
    format!("{kind} {}", read_body(client).await)
}

#[tokio::test]
async fn a_call_that_is_dropped_in_begin_leaves_no_transaction_open() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let pool = pool(&format!("postgres://orders@{}/orders?sslmode=disable", listener.local_addr().unwrap())).unwrap();
    let receive_begin = async {
        let (mut client, _) = listener.accept().await.unwrap();
        read_body(&mut client).await;
        // `AuthenticationOk`, and `ReadyForQuery` outside a transaction.
        client.write_all(b"R\0\0\0\x08\0\0\0\0Z\0\0\0\x05I").await.unwrap();
        assert_eq!(read_message(&mut client).await, "Q BEGIN\0");
        client
    };
    let mut client = tokio::select! {
        client = within_timeout(receive_begin) => client,
        result = pool.begin() => panic!("begin has returned without a reply: {result:?}"),
    };

    // `CommandComplete`, and `ReadyForQuery` inside a transaction.
    client.write_all(b"C\0\0\0\x0aBEGIN\0Z\0\0\0\x05T").await.unwrap();
    assert_eq!(within_timeout(read_message(&mut client)).await, "Q ROLLBACK\0");
}
