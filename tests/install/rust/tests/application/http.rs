//! The recipe for reqwest, and the errors of reqwest without it.

use std::time::{Duration, SystemTime};

use application::http::{client, is_http_outage, post};
use cursus_consumer::{AnyError, Failure, Handler, Record, Topic, TopicPartition};
use tokio::net::TcpListener;

use crate::support::*;

async fn verdict_at(address: &str) -> Verdict {
    let (client, url) = (client().no_proxy().build().unwrap(), format!("http://{address}/?token=secret"));
    let handler = Handler::each_record(move |record| {
        let (client, url) = (client.clone(), url.clone());
        async move { post(&client, &url, &record).await }
    });
    verdict(handler.unavailable_on(is_http_outage)).await
}

async fn replying(status: &str) -> String {
    server(format!("HTTP/1.1 {status}\r\nConnection: close\r\nContent-Length: 0\r\n\r\n")).await
}

async fn error_at(address: &str) -> anyhow::Error {
    let record = Record::new(TopicPartition::new(Topic::new("orders").unwrap(), 0), 0, b"", b"order").unwrap();
    let client = reqwest::Client::builder().no_proxy().build().unwrap();
    post(&client, &format!("http://{address}/?token=secret"), &record).await.unwrap_err()
}

#[tokio::test]
async fn an_outage_makes_the_record_wait() {
    for address in [DEAD_ADDRESS.to_owned(), server("").await, replying("503 Service Unavailable").await] {
        assert_eq!(verdict_at(&address).await, Verdict::Waits, "{:#}", error_at(&address).await);
    }
}

#[tokio::test]
async fn other_replies_and_a_malformed_url_are_no_outage() {
    assert_eq!(verdict_at(&replying("200 OK").await).await, Verdict::Handled);
    let given_up = |attempts, cause: &str| Verdict::GivenUp(attempts, cause.to_owned());
    assert_eq!(verdict_at(&replying("400 Bad Request").await).await, given_up(1, "HTTP 400 Bad Request"));
    assert_eq!(verdict_at(&replying("404 Not Found").await).await, given_up(2, "HTTP 404 Not Found"));
    assert_eq!(verdict_at("127.0.0.1:port").await, given_up(2, "builder error: invalid port number"));
}

#[tokio::test]
async fn a_redirect_is_not_followed() {
    let target = replying("200 OK").await;
    for status in ["301 Moved Permanently", "302 Found", "303 See Other"] {
        let address = replying(&format!("{status}\r\nLocation: http://{target}/")).await;
        assert_eq!(verdict_at(&address).await, Verdict::GivenUp(2, format!("HTTP {status}")));
    }
}

/// Returns the verdicts of a handler that also reads the response's body, without a timeout and with one.
async fn verdicts_on_body(headers: &str, body: &str) -> Vec<Verdict> {
    let address = server(format!("HTTP/1.1 200 OK\r\nConnection: close\r\n{headers}\r\n\r\n{body}")).await;
    let client = || client().no_proxy();
    let mut verdicts = Vec::new();
    for builder in [client(), client().timeout(Duration::from_secs(60))] {
        let request = builder.build().unwrap().get(format!("http://{address}/"));
        let handler = Handler::each_record(move |_| {
            let request = request.try_clone().unwrap();
            async move { request.send().await?.json::<Vec<u32>>().await.map(drop) }
        });
        verdicts.push(verdict(handler.unavailable_on(is_http_outage)).await);
    }
    verdicts
}

#[tokio::test]
async fn a_body_that_is_cut_off_is_an_outage() {
    for (headers, body) in [("Content-Length: 6", "[1, "), ("Transfer-Encoding: chunked", "4\r\n[1, \r\n")] {
        assert_eq!(verdicts_on_body(headers, body).await, [Verdict::Waits, Verdict::Waits], "{headers}");
    }
}

#[tokio::test]
async fn a_malformed_body_is_no_outage() {
    for (headers, body) in [
        ("Content-Length: 4", "[1, "),
        ("Transfer-Encoding: chunked", "no size\r\n"),
        ("Content-Length: 1\r\nContent-Encoding: gzip", "\x1f"),
    ] {
        let verdicts = verdicts_on_body(headers, body).await;
        assert!(matches!(verdicts[..], [Verdict::GivenUp(2, _), Verdict::GivenUp(2, _)]), "{headers}: {verdicts:?}");
    }
}

#[tokio::test]
async fn an_error_does_not_show_the_url() {
    let message = format!("{:#}", error_at(DEAD_ADDRESS).await);
    assert!(message.contains("refused") && !message.contains("secret"), "{message}");
}

#[tokio::test]
async fn retry_after_has_seconds_or_a_future_date() {
    let failure = async |header: &str| {
        let address = replying(&format!("429 Too Many Requests\r\nRetry-After: {header}")).await;
        error_at(&address).await.downcast::<Failure>().unwrap()
    };
    let (cause, hour) = ("HTTP 429 Too Many Requests", Duration::from_secs(3_600));
    assert_eq!(failure("3600").await, Failure::unavailable_for(hour, cause));
    assert_ne!(failure(&httpdate::fmt_http_date(SystemTime::now() + hour)).await, Failure::unavailable(cause));
    assert_eq!(failure(&httpdate::fmt_http_date(SystemTime::now() - hour)).await, Failure::unavailable(cause));
    assert_eq!(failure("soon").await, Failure::unavailable(cause));
}

#[derive(Debug, thiserror::Error)]
enum OrderError {
    #[error(transparent)]
    Http(#[from] reqwest::Error),
}

/// Returns the verdict of a run without predicates, whose handler converts reqwest's errors into `E`.
async fn default_verdict<E>(address: &str, timeout: Duration) -> Verdict
where
    E: From<reqwest::Error> + Into<AnyError> + Send + 'static,
{
    let client = reqwest::Client::builder().no_proxy().timeout(timeout).build().unwrap();
    let request = client.get(format!("http://{address}/"));
    let handler = Handler::each_record(move |_| {
        let request = request.try_clone().unwrap();
        async move {
            request.send().await?.error_for_status()?.json::<Vec<u32>>().await?;
            Ok::<_, E>(())
        }
    });
    verdict(handler).await
}

async fn default_verdicts(address: &str, timeout: Duration) -> [Verdict; 4] {
    let verdicts = tokio::join!(
        default_verdict::<reqwest::Error>(address, timeout),
        default_verdict::<anyhow::Error>(address, timeout),
        default_verdict::<eyre::Report>(address, timeout),
        default_verdict::<OrderError>(address, timeout),
    );
    verdicts.into()
}

const LONG: Duration = Duration::from_secs(60);
const ALL_WAIT: [Verdict; 4] = [const { Verdict::Waits }; 4];

#[tokio::test]
async fn by_default_a_busy_server_is_an_outage() {
    for status in ["429 Too Many Requests", "502 Bad Gateway", "503 Service Unavailable", "503 Busy", "504 ", "529 "] {
        assert_eq!(default_verdicts(&replying(status).await, LONG).await, ALL_WAIT, "{status}");
    }
}

#[tokio::test]
async fn by_default_a_closed_connection_is_an_outage() {
    for reply in [
        "",
        "HTTP/1.1 200 OK\r\nContent-",
        "HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\n[1, ",
        "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n4\r\n[1, \r\n",
    ] {
        assert_eq!(default_verdicts(&server(reply).await, LONG).await, ALL_WAIT, "{reply}");
    }
}

#[tokio::test]
async fn by_default_a_silent_server_is_an_outage() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    assert_eq!(default_verdicts(&address, Duration::from_millis(20)).await, ALL_WAIT);
}

#[tokio::test]
async fn by_default_a_rejection_and_a_malformed_reply_are_no_outage() {
    for address in [
        replying("400 Bad Request").await,
        replying("404 (503 Service Unavailable)").await,
        replying("500 Internal Server Error").await,
        server("HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 4\r\n\r\n[1, ").await,
        server("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nno size\r\n").await,
    ] {
        for verdict in default_verdicts(&address, LONG).await {
            assert!(matches!(verdict, Verdict::GivenUp(2, _)), "{verdict:?}");
        }
    }
}
