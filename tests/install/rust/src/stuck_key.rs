//! Giving up on a key that stays down.

use crate::work;

use cursus_consumer::{Failure, HandlerContext, Record, is_network_error};

pub async fn deliver(record: Record) -> anyhow::Result<()> {
    let waited = HandlerContext::current().unwrap_or_default().waited;
    match work(&record).await {
        Err(error) if is_network_error(error.as_ref()) && waited.as_secs() > 600 => {
            Err(Failure::permanent(format!("the endpoint has been down for ten minutes: {error:#}")).into())
        }
        result => result,
    }
}
