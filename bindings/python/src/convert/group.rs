//! Converts group metadata and descriptions to the package's dataclasses.

use cursus_consumer::{GroupDescription, GroupMetadata};
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyList};

use super::partition::TopicPartition;

const MODULE: &str = "cursus_consumer._group";

pub(crate) fn metadata<'py>(py: Python<'py>, source: &GroupMetadata) -> PyResult<Bound<'py, PyAny>> {
    let GroupMetadata { group, topic, member, generation, ownership } = source;
    let fields = (group, topic, member, generation, ownership.as_deref());
    py.import(MODULE)?.getattr("GroupMetadata")?.call1(fields)
}

pub(crate) fn description<'py>(py: Python<'py>, source: &GroupDescription) -> PyResult<Bound<'py, PyAny>> {
    let module = py.import(MODULE)?;
    let member_class = module.getattr("GroupMember")?;
    let partition_class = module.getattr("PartitionDescription")?;

    let members = PyList::empty(py);
    for found in &source.members {
        let assigned = TopicPartition::list(py, &found.partitions)?;
        members.append(member_class.call1((&found.member, assigned))?)?;
    }

    let partitions = PyDict::new(py);
    for (name, found) in &source.partitions {
        let description = partition_class.call1((&found.member, found.committed, found.lag))?;
        partitions.set_item(TopicPartition(name.clone()), description)?;
    }

    let description = (&source.group, &source.topic, &source.state, source.generation, members, partitions);
    module.getattr("GroupDescription")?.call1(description)
}
