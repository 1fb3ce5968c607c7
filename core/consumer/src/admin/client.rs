//! The admin client: a connection pool without a consumer's background task, and the retry and timeout policy of its
//! requests.

use std::sync::Arc;

use cursus_wire::{Group, InvalidName, Topic};
use tokio::sync::{Mutex, mpsc};
use tokio::time::{Duration, sleep, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;

use crate::error::{Error, ErrorKind, Result};
use crate::transport::{
    ConnectionPool, Coordinator, Handshake, Quota, RequestError, Resolver, Routes, TransportContext, is_retryable,
};
use crate::{Environment, Settings, context::Context, group::member::Identity, health::Operation};
use crate::{offsets::QueryClient, protocol::Negotiator, shared::Shared};

/// Sends administrative requests. Only [`create_group`](Self::create_group) changes the cluster.
pub struct Admin {
    pub(super) cx: Arc<Context>,
    pub(super) resolver: Arc<Resolver>,
    pub(super) timeout: Duration,
    handshake_errors: Mutex<mpsc::UnboundedReceiver<Error>>,
    _close_connections: DropGuard,
}

impl Admin {
    /// Creates a client without connecting. Each operation retries temporary failures for `timeout`.
    pub fn new(settings: Settings, environment: Environment, timeout: Duration) -> Self {
        let shared = Arc::new(Shared::new(settings, environment));
        let (fatal, handshake_errors) = mpsc::unbounded_channel();
        let tasks = TaskTracker::new();
        let cancelled = CancellationToken::new();
        let resolver = Arc::new(Resolver::new(&shared.environment, tasks.clone(), cancelled.clone()));
        let (transport, negotiator) = transport(&shared, &resolver, fatal);

        let runtime = shared.environment.runtime.clone();
        let bootstrap = shared.settings.bootstrap();
        let pool = ConnectionPool::new(Arc::new(transport), runtime, tasks.clone(), cancelled.clone(), bootstrap, 1, 0);
        Self {
            cx: Arc::new(Context::new(shared, Arc::new(pool), negotiator, tasks)),
            resolver,
            timeout,
            handshake_errors: Mutex::new(handshake_errors),
            _close_connections: cancelled.drop_guard(),
        }
    }

    /// Returns the group name that requests use: `group_id`, or `group_template` expanded for the configured topic.
    pub fn configured_group(&self) -> Option<Group> {
        let settings = &self.cx.settings;
        match settings.topic() {
            Some(topic) => settings.group_of(topic).ok().flatten(),
            None => settings.group().cloned(),
        }
    }

    /// Returns the group that reads `topic`: `group_id`, or `group_template` expanded for that topic.
    pub fn group_of(&self, topic: &str) -> Result<Option<Group>> {
        self.cx.settings.group_of(&name(topic)?)
    }

    pub(super) fn coordinator(&self, group: &Group) -> Coordinator {
        Coordinator::new(group.clone(), self.cx.pool.clone(), self.cx.health.clone())
    }

    pub(super) fn queries(&self, group: Option<Group>, topic: &Topic) -> QueryClient {
        QueryClient { may_be_missing: false, ..Identity::new(&self.cx, group).queries(&self.cx, topic) }
    }

    /// Runs an operation until it ends, times out or the brokers reject the settings. Errors start with "cannot {action}".
    pub(super) async fn within<T>(&self, action: &str, operation: impl Future<Output = Result<T>>) -> Result<T> {
        let limit = self.timeout;
        self.cx.health.status().last_error = None;
        let result = tokio::select! {
            biased;
            Some(error) = async { self.handshake_errors.lock().await.recv().await } => return Err(error),
            result = timeout(limit, operation) => result,
        };

        // If the brokers rejected the settings, the operation may have failed before the handshake error arrived.
        // Prefer the handshake error, because it includes the remedy.
        if let Ok(mut errors) = self.handshake_errors.try_lock()
            && let Ok(error) = errors.try_recv()
        {
            return Err(error);
        }
        result.unwrap_or_else(|_| {
            let cause = self.cx.health.status().last_error.clone().unwrap_or_else(|| "no response".to_owned());
            Err(Error::new(ErrorKind::TimedOut, format!("cannot {action} within {limit:?}: {cause}")))
        })
    }

    /// Repeats an idempotent request until it succeeds, fails permanently or times out.
    pub(super) async fn retry<T, F>(&self, action: &str, attempt: impl Fn() -> F) -> Result<T>
    where
        F: Future<Output = Result<T, RequestError>>,
    {
        let attempts = async {
            let mut backoff = self.cx.backoff();
            loop {
                match attempt().await {
                    Ok(value) => return Ok(value),
                    Err(RequestError::Broker(error)) if !is_retryable(&error.meaning()) => {
                        return Err(Error::from_broker(ErrorKind::Broker, format!("cannot {action}: {error}"), error));
                    }
                    Err(error) => self.cx.health.failed(Operation::Query, &error.to_string()),
                }
                sleep(backoff.next()).await;
            }
        };
        self.within(action, Box::pin(attempts)).await
    }
}

/// Builds the context for opening connections, and returns it with the negotiator that selects the wire version.
pub(super) fn transport(
    shared: &Shared,
    resolver: &Arc<Resolver>,
    fatal: mpsc::UnboundedSender<Error>,
) -> (TransportContext, Arc<Negotiator>) {
    let settings = &shared.settings;
    let negotiator = Arc::new(Negotiator::new(settings, Arc::clone(&shared.health)));
    let context = TransportContext {
        network: Arc::clone(&shared.environment.network),
        resolver: Arc::clone(resolver),
        routes: Routes::new(settings),
        connect_timeout: Duration::from_millis(settings.connect_timeout_ms()),
        request_timeout: settings.request_timeout(),
        hedge_delay: settings.hedge_delay(),
        health: Arc::clone(&shared.health),
        buffers: Arc::default(),
        handshake: Arc::new(Handshake::new(settings, shared.credentials.clone(), fatal)),
        connector: Arc::<Negotiator>::clone(&negotiator),
        quota: Quota::new(Arc::clone(&shared.health)),
        late_errors: mpsc::unbounded_channel().0,
    };
    (context, negotiator)
}

/// Validates a topic or group name.
pub(super) fn name<T: std::str::FromStr<Err = InvalidName>>(text: &str) -> Result<T> {
    text.parse().map_err(|error: InvalidName| Error::new(ErrorKind::InvalidArgument, error.to_string()))
}
