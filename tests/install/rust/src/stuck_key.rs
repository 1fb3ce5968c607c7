//! Giving up on a key that stays down.

use crate::work;

use cursus_consumer::{Failure, HandlerContext, Record};

pub async fn deliver(record: Record) -> anyhow::Result<()> {
    let waited = HandlerContext::current().unwrap_or_default().waited;
    match work(&record).await {
        Err(error) if waited.as_secs() > 600 => {
            Err(Failure::permanent(format!("the endpoint has been down for ten minutes: {error:#}")).into())
        }
        result => result,
    }
}
