//! The services that are injected into a consumer.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use cursus_net::{Network, Randomness, SystemRandomness, Tcp};
use tokio::time::{Instant, Timeout};

use crate::cpu::{self, CpuReading};

/// The runtime, network, randomness and wall clock that a consumer uses. Tests and simulations can replace each of them.
#[derive(Clone)]
pub struct Environment {
    pub(crate) runtime: tokio::runtime::Handle,
    pub(crate) network: Arc<dyn Network>,
    pub(crate) randomness: Arc<dyn Randomness>,
    pub(crate) wall_clock: Arc<dyn Fn() -> SystemTime + Send + Sync>,
    pub(crate) cpu_meter: Arc<dyn Fn() -> Option<CpuReading> + Send + Sync>,
}

/// Returns the date and time, which tokio's clock does not provide.
#[allow(clippy::disallowed_methods)]
fn system_time() -> SystemTime {
    SystemTime::now()
}

impl Environment {
    /// Uses the current tokio runtime, TCP and the operating system's randomness.
    ///
    /// # Panics
    ///
    /// Panics outside a tokio runtime.
    pub fn current() -> Self {
        Self::on(tokio::runtime::Handle::current())
    }

    /// Like [`current`](Self::current), on the given runtime. The consumer can then be used from any executor,
    /// except that a [run](crate::Consumer::run_with) needs tokio.
    pub fn on(runtime: tokio::runtime::Handle) -> Self {
        Self {
            runtime,
            network: Arc::new(Tcp),
            randomness: Arc::new(SystemRandomness),
            wall_clock: Arc::new(system_time),
            cpu_meter: Arc::new(cpu::read),
        }
    }

    /// Uses `network` to resolve host names and open connections, instead of the system's DNS and TCP.
    #[must_use]
    pub fn with_network(self, network: Arc<dyn Network>) -> Self {
        Self { network, ..self }
    }

    /// Replaces the source of member id suffixes and backoff jitter.
    #[must_use]
    pub fn with_randomness(self, randomness: Arc<dyn Randomness>) -> Self {
        Self { randomness, ..self }
    }

    /// Replaces the source of the time in dead letters. Timers use the runtime's clock.
    #[must_use]
    pub fn with_wall_clock(self, now: impl Fn() -> SystemTime + Send + Sync + 'static) -> Self {
        Self { wall_clock: Arc::new(now), ..self }
    }

    /// Replaces the source of the CPU time that the diagnosis of a slow service reads. A simulation needs this, because
    /// the process's real CPU time says nothing about simulated time.
    #[doc(hidden)]
    #[must_use]
    pub fn with_cpu_meter(self, read: impl Fn() -> Option<CpuReading> + Send + Sync + 'static) -> Self {
        Self { cpu_meter: Arc::new(read), ..self }
    }

    /// Like tokio's `timeout_at`, for callers that may be on another executor. They borrow this runtime's timer.
    pub(crate) fn timeout_at<F: Future>(&self, deadline: Instant, future: F) -> Timeout<F> {
        let is_in_runtime = tokio::runtime::Handle::try_current().is_ok();
        let _entered = if is_in_runtime { None } else { Some(self.runtime.enter()) };
        tokio::time::timeout_at(deadline, future)
    }

    /// Like tokio's `yield_now`, which resumes only once the current task has returned to its scheduler. That never happens
    /// under a nested executor, so the next tick of this runtime's timer ends the wait too.
    pub(crate) async fn yield_now(&self) {
        let yielded = {
            let _entered = self.runtime.enter();
            tokio::time::timeout(Duration::from_micros(1), tokio::task::yield_now())
        };
        // A nested executor does not renew tokio's budget either.
        let _ = tokio::task::unconstrained(yielded).await;
    }
}

impl fmt::Debug for Environment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Environment").finish_non_exhaustive()
    }
}
