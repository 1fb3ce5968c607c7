//! A handler that uses sqlx.

use std::error::Error;
use std::time::Duration;

use cursus_consumer::Record;
use sqlx::postgres::{PgPool, PgPoolOptions};

// Use sqlx 0.9.1 or later. If a rebalance or a timeout drops a call during `begin`, earlier versions return the
// connection to the pool inside the transaction. Later calls then succeed, but their rows are never committed.
pub fn pool(database_url: &str) -> sqlx::Result<PgPool> {
    PgPoolOptions::new().acquire_timeout(Duration::from_secs(10)).connect_lazy(database_url)
}

pub async fn insert(pool: &PgPool, record: &Record) -> sqlx::Result<()> {
    let mut connection = pool.acquire().await?;
    let query = sqlx::query("INSERT INTO orders VALUES ($1) ON CONFLICT DO NOTHING").bind(record.value());
    let result = query.execute(&mut *connection).await;
    if result.as_ref().is_err_and(|error| is_database_outage(error)) {
        connection.close_on_drop(); // it may lead to a read-only server
    }
    result.map(drop)
}

/// Pass it to `unavailable_on`.
pub fn is_database_outage(error: &(dyn Error + 'static)) -> bool {
    // A failed connection, a restart, a full disk, too many connections and a read-only server.
    let outages = ["08", "57P0", "53100", "53300", "25006"];
    // A wrong statement causes 08P01.
    let is_outage = |code: &str| code != "08P01" && outages.iter().any(|it| code.starts_with(it));
    match error.downcast_ref() {
        Some(sqlx::Error::Io(_) | sqlx::Error::Tls(_) | sqlx::Error::PoolTimedOut) => true,
        Some(sqlx::Error::Database(error)) => error.code().is_some_and(|code| is_outage(&code)),
        _ => false,
    }
}
