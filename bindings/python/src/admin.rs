//! The administrative requests of the `cursus-consumer` command, such as listing topics and groups.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cursus_bindings_common::runtime::environment;
use cursus_consumer::{Result, admin};
use pyo3::prelude::*;
use pyo3::types::PyDict;

use crate::interop::errors::OrRaise;
use crate::interop::runtime::{enter, wait_forever};

type PartitionRow = (Option<String>, Option<u64>, Option<u64>);
type GroupRow = (String, Vec<String>, Option<usize>);
type CheckRow = (bool, &'static str, String, String);

/// Administrative requests, for the command line. Only `create_group` changes the cluster.
#[pyclass(frozen, module = "cursus_consumer._native")]
pub(crate) struct Admin(admin::Admin);

/// Blocks until an administrative request completes. No deadline is needed, because the request has its own timeout.
fn wait<T: Send>(py: Python<'_>, operation: impl Future<Output = Result<T>> + Send) -> PyResult<T> {
    wait_forever(py, operation)?.or_raise(py)
}

#[pymethods]
impl Admin {
    #[new]
    fn new(py: Python<'_>, settings: &Bound<'_, PyDict>, timeout_ms: u64) -> PyResult<Self> {
        let settings = crate::convert::settings::settings(py, Some(settings))?;
        let timeout = Duration::from_millis(timeout_ms);
        enter(py, || Ok(Self(admin::Admin::new(settings, environment()?, timeout))))
    }

    /// Return the configured group's name after applying `group_template`, or an empty string without a group.
    fn configured_group(&self) -> String {
        self.0.configured_group().map(|group| group.to_string()).unwrap_or_default()
    }

    /// Return each topic's partition count.
    fn topics(&self, py: Python<'_>) -> PyResult<BTreeMap<String, Option<usize>>> {
        wait(py, self.0.topics())
    }

    /// Return `(rows, problem)`, with a row `(leader, first offset, end offset)` per partition.
    ///
    /// Unknown values are None. `problem` says why offsets are missing, if any are.
    fn partitions(&self, py: Python<'_>, topic: &str) -> PyResult<(Vec<PartitionRow>, Option<String>)> {
        let (partitions, problem) = wait(py, self.0.partitions(topic))?;
        let rows = partitions.into_iter().map(|partition| {
            let (begin, end) = partition.offsets.unzip();
            (partition.leader, begin, end)
        });
        Ok((rows.collect(), problem))
    }

    /// Return `(rows, problems)`, with a row `(name, topics, member count)` per group.
    ///
    /// `problems` has the messages of the failed requests that may have left the rows incomplete.
    fn groups(&self, py: Python<'_>) -> PyResult<(Vec<GroupRow>, BTreeSet<String>)> {
        let listing = wait(py, self.0.groups())?;
        let rows = listing.groups.into_iter().map(|(name, group)| (name, group.topics, group.members));
        Ok((rows.collect(), listing.problems))
    }

    /// Return a group's topics, or None if it does not exist.
    fn group_topics(&self, py: Python<'_>, group: &str) -> PyResult<Option<Vec<String>>> {
        Ok(wait(py, self.0.find_group(group))?.map(|group| group.topics))
    }

    /// Return an existing group's members, and its lag in one topic.
    fn describe_group<'py>(&self, py: Python<'py>, group: &str, topic: &str) -> PyResult<Bound<'py, PyAny>> {
        let description = wait(py, self.0.describe_group(group, topic))?;
        crate::convert::group::description(py, &description)
    }

    /// Return an existing group's committed offsets in partition order.
    fn committed(&self, py: Python<'_>, group: &str, topic: &str) -> PyResult<Vec<Option<u64>>> {
        wait(py, self.0.committed(group, topic))
    }

    /// Raise an error if the group exists.
    fn check_new_group(&self, py: Python<'_>, group: &str) -> PyResult<()> {
        wait(py, self.0.check_new_group(group))
    }

    /// Create a group with these committed offsets. Raise an error if the group already exists.
    fn create_group(&self, py: Python<'_>, group: &str, topic: &str, offsets: &Bound<'_, PyDict>) -> PyResult<()> {
        wait(py, self.0.create_group(group, topic, &offsets.extract()?))
    }

    /// Test each step of connecting, and return a row `(succeeded, step, target, description)` for each.
    ///
    /// `target` is the address, group or topic that the step checked.
    fn check(&self, py: Python<'_>, topic: Option<&str>) -> PyResult<Vec<CheckRow>> {
        let results = wait(py, self.0.check(topic))?;
        let rows = results.into_iter().map(|result| {
            let succeeded = result.outcome.is_ok();
            let (Ok(description) | Err(description)) = result.outcome;
            (succeeded, result.step, result.target, description)
        });
        Ok(rows.collect())
    }
}
