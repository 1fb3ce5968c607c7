//! Dispatches control commands by name.

use std::future::pending;
use std::time::Duration;

use serde_json::{Map, Value};
use tokio::time::timeout;

use super::arguments::{Arguments, Signature};
use super::failure::{Failure, Outcome};
use super::session::Session;
use super::table::{self, Run};
use crate::error::ControlError;

/// The default `timeout_ms` of commands that wait.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);

impl Session {
    /// Executes a command from [`TABLE`](super::TABLE) and returns its result.
    ///
    /// # Errors
    ///
    /// The command is unknown, an argument is invalid, or the operation fails or times out.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future cancels a command that waits for a condition. Any other command may already have taken
    /// effect.
    pub async fn call(&self, command: &str, arguments: Map<String, Value>) -> Outcome {
        self.request(command, arguments, pending()).await
    }

    /// Executes a request. A command that waits for a condition fails early if the cluster stops, or if `gone`
    /// completes because the client has disconnected.
    pub(super) async fn request(
        &self,
        command: &str,
        arguments: Map<String, Value>,
        gone: impl Future<Output = ()>,
    ) -> Outcome {
        let command = table::find(command)?;
        let signature = Signature { name: command.name, arguments: command.arguments };
        let args = Arguments::read(signature, arguments)?;
        let answer = match command.run {
            Run::Now(run) => run(self, &args),
            Run::Later(run) => run(self, &args).await,
            Run::Wait(run) => {
                let stopped = self.cluster.shared().root.clone();
                let time_limit = args.optional("timeout_ms")?.map_or(DEFAULT_TIMEOUT, Duration::from_millis);
                tokio::select! {
                    biased;
                    waited = timeout(time_limit, run(self, &args)) => waited.unwrap_or_else(|_| {
                        let name = command.name;
                        let time_limit = time_limit.as_millis();
                        let message = format!("{name} timed out after {time_limit} ms; current state: {:?}", self.cluster);
                        Err(Failure::new("timed_out", message))
                    }),
                    () = stopped.cancelled() => Err(ControlError::Stopped.into()),
                    () = gone => Err(Failure::new("closed", "the connection was closed during the wait")),
                }
            }
        }?;
        debug_assert!(command.answer.fits(&answer), "{command:?} answers {answer}, not {:?}", command.answer);
        Ok(answer)
    }
}
