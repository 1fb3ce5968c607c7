//! The response to each request.

use std::sync::Arc;

use hyper::header::{self, HeaderValue};
use hyper::{Method, Response, StatusCode};
use tokio::{sync::Mutex, task};

use super::{hosts::Hosts, json, monitored::MonitoredConsumer, page::Page};
use crate::{HealthReport, metrics};

const TEXT: &str = "text/plain; charset=utf-8";
const PROMETHEUS: &str = "text/plain; version=0.0.4; charset=utf-8";

pub(super) struct Routes {
    consumers: Arc<[MonitoredConsumer]>,
    hosts: Hosts,
    page: Page,
    /// Requests wait here for the formatting thread, so that one whose connection ends leaves no work behind.
    formatting: Arc<Mutex<()>>,
}

impl Routes {
    pub(super) fn new(consumers: Arc<[MonitoredConsumer]>, hosts: Hosts) -> Self {
        Self { consumers, hosts, page: Page::new(), formatting: Arc::default() }
    }

    /// Treats HEAD like GET, because hyper omits the body.
    pub(super) async fn respond(&self, method: &Method, host: Option<&HeaderValue>, path: &str) -> Response<String> {
        if let Some(refusal) = self.hosts.refusal(host) {
            return response(StatusCode::FORBIDDEN, TEXT, refusal);
        }
        if method != Method::GET && method != Method::HEAD {
            let mut response = response(StatusCode::METHOD_NOT_ALLOWED, TEXT, "use GET or HEAD");
            response.headers_mut().insert(header::ALLOW, HeaderValue::from_static("GET, HEAD"));
            return response;
        }
        match path {
            "/livez" => self.probe(|health| health.live),
            "/readyz" => self.probe(|health| health.ready),
            "/metrics" => self.report(PROMETHEUS, format_metrics).await,
            "/stats" => self.report("application/json", json::format).await,
            "/" => self.status_page(),
            _ => response(StatusCode::NOT_FOUND, TEXT, "use /, /livez, /readyz, /metrics or /stats"),
        }
    }

    fn probe(&self, passes: fn(&HealthReport) -> bool) -> Response<String> {
        let mut reasons = Vec::new();
        for consumer in self.consumers.iter() {
            let health = consumer.health();
            if passes(&health) || consumer.is_retired(&self.consumers) {
                continue;
            }
            let reason = health.reason.unwrap_or_default();
            match self.consumers.len() {
                1 => reasons.push(reason),
                _ => reasons.push(format!("{consumer}: {reason}")),
            }
        }
        if reasons.is_empty() {
            return response(StatusCode::OK, TEXT, "ok");
        }
        response(StatusCode::SERVICE_UNAVAILABLE, TEXT, reasons.join("\n"))
    }

    async fn report(&self, content_type: &'static str, format: fn(&[MonitoredConsumer]) -> String) -> Response<String> {
        let turn = Arc::clone(&self.formatting).lock_owned().await;
        let consumers = Arc::clone(&self.consumers);
        let formatting = task::spawn_blocking(move || {
            let _turn = turn;
            format(&consumers)
        });
        match formatting.await {
            Ok(body) => response(StatusCode::OK, content_type, body),
            Err(_) => response(StatusCode::INTERNAL_SERVER_ERROR, TEXT, "formatting failed: please report this bug"),
        }
    }

    fn status_page(&self) -> Response<String> {
        let mut response = response(StatusCode::OK, "text/html; charset=utf-8", &self.page.html);
        response.headers_mut().insert(header::CONTENT_SECURITY_POLICY, self.page.security_policy.clone());
        response
    }
}

fn format_metrics(consumers: &[MonitoredConsumer]) -> String {
    let families: Vec<_> = consumers.iter().flat_map(MonitoredConsumer::metrics).collect();
    metrics::exposition(&families)
}

fn response(status: StatusCode, content_type: &'static str, body: impl Into<String>) -> Response<String> {
    let mut response = Response::new(body.into());
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    // A reason can contain markup, which a browser must not take for a page.
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}
