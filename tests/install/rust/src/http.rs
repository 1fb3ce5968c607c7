//! A handler that uses reqwest.

use std::error::Error;
use std::io::{self, ErrorKind};
use std::time::{Duration, SystemTime};

use cursus_consumer::{Failure, Record};

/// After a 301, 302 or 303, reqwest would repeat the POST as a GET, which succeeds and stores nothing.
pub fn client() -> reqwest::ClientBuilder {
    reqwest::Client::builder().redirect(reqwest::redirect::Policy::none())
}

pub async fn post(client: &reqwest::Client, url: &str, record: &Record) -> anyhow::Result<()> {
    let request = client.post(url).body(record.value().to_vec()).timeout(Duration::from_secs(10));
    // The error's message goes to the log and to dead letters, and a URL may contain a secret.
    let response = request.send().await.map_err(reqwest::Error::without_url)?;
    let cause = format!("HTTP {}", response.status());
    match response.status().as_u16() {
        200..300 => Ok(()),
        429 | 502 | 503 | 504 | 529 => {
            Err(Failure::unavailable_for(retry_after(&response).unwrap_or_default(), cause).into())
        }
        400 | 422 => Err(Failure::permanent(cause).into()),
        _ => Err(anyhow::anyhow!(cause)),
    }
}

fn retry_after(response: &reqwest::Response) -> Option<Duration> {
    let text = response.headers().get("retry-after")?.to_str().ok()?;
    let until_date = || httpdate::parse_http_date(text).ok()?.duration_since(SystemTime::now()).ok();
    text.parse().map(Duration::from_secs).ok().or_else(until_date)
}

/// Pass it to `unavailable_on`.
pub fn is_http_outage(error: &(dyn Error + 'static)) -> bool {
    // Only the cause tells a body that is cut off from a malformed one. Add the crate `hyper` to read it.
    if let Some(error) = error.downcast_ref::<hyper::Error>() {
        let kind = error.source().and_then(|cause| cause.downcast_ref()).map(io::Error::kind);
        return !matches!(kind, Some(ErrorKind::InvalidData | ErrorKind::InvalidInput));
    }
    error.downcast_ref::<reqwest::Error>().is_some_and(|error| error.is_request() || error.is_timeout())
}
