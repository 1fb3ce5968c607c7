//! The state of one control client.

use std::collections::BTreeMap;
use std::sync::Arc;

use cursus_net::BoxFuture;
use cursus_nonpoison::Mutex;
use serde_json::{Value, json};

use super::arguments::Arguments;
use super::failure::{Failure, Outcome};
use crate::cluster::Cluster;
use crate::error::ControlError;
use crate::state::faults::Hold;

/// Executes control commands by name. It owns the holds that its `hold` commands create, each of which blocks one
/// broker request until it is released.
///
/// It can be used from several threads at once. A waiting command does not block the others.
#[derive(Debug)]
pub struct Session {
    pub(super) cluster: Cluster,
    holds: Mutex<Holds>,
}

/// The client's unreleased holds (blocks on broker requests) by id. Dropping the session releases them.
#[derive(Debug, Default)]
struct Holds {
    made: u64,
    open: BTreeMap<u64, Arc<Hold>>,
}

impl Session {
    /// Creates an executor of control commands for `cluster`. It holds a handle, so the cluster is not dropped before
    /// it.
    pub fn new(cluster: Cluster) -> Self {
        Self { cluster, holds: Mutex::default() }
    }

    /// Returns the cluster on which the control commands act.
    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// Returns the `broker` argument after checking that the broker exists.
    pub(super) fn broker(&self, args: &Arguments) -> Result<usize, Failure> {
        let broker = args.get("broker")?;
        let count = self.cluster.options().brokers;
        if broker < count { Ok(broker) } else { Err(ControlError::NoBroker { broker, count }.into()) }
    }

    pub(super) fn hold(&self, args: &Arguments) -> Outcome {
        let command = args.text("command")?;
        // `Cluster::hold` does not validate the command name. `fail_next` does, and with a count of 0 it does nothing
        // else.
        self.cluster.fail_next(&command, 0, "")?;
        let mut holds = self.holds.lock();
        holds.made += 1;
        let number = holds.made;
        holds.open.insert(number, Arc::new(self.cluster.hold(&command)));
        Ok(json!(number))
    }

    pub(super) fn release(&self, args: &Arguments) -> Outcome {
        let hold = self.held(args)?;
        self.holds.lock().open.remove(&args.get("hold")?);
        // Unblock the request explicitly. Dropping the `Hold` would do that too, but a concurrent `wait_held` may still
        // have a reference to it.
        hold.open();
        Ok(Value::Bool(true))
    }

    pub(super) fn held(&self, args: &Arguments) -> Result<Arc<Hold>, Failure> {
        let number = args.get("hold")?;
        let holds = self.holds.lock();
        holds.open.get(&number).cloned().ok_or_else(|| {
            let existing: Vec<String> = holds.open.keys().map(u64::to_string).collect();
            let existing = if existing.is_empty() { "none".to_owned() } else { existing.join(", ") };
            Failure::new(
                "no_hold",
                format!("no hold {number} is open on this control connection; its open holds are: {existing}"),
            )
        })
    }

    pub(super) fn wait_for<'a>(
        &'a self,
        mut condition: impl FnMut(&Cluster) -> bool + Send + 'a,
    ) -> BoxFuture<'a, Outcome> {
        Box::pin(async move {
            // The description is empty so that a timed-out wait is not listed in the cluster's `Debug` output. The
            // control port reports the timeout to its client instead.
            self.cluster.wait_for("", &mut condition).await;
            Ok(Value::Bool(true))
        })
    }
}
