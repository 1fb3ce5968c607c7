//! Converts health, metrics and histograms to the package's dataclasses.

use cursus_consumer::metrics::{MetricFamily, Sample, SampleValue};
use cursus_consumer::{HealthReport, Histogram};
use pyo3::prelude::*;
use pyo3::types::{IntoPyDict, PyDict};

const MODULE: &str = "cursus_consumer._monitoring";

pub(crate) fn health(py: Python<'_>, health: HealthReport) -> PyResult<Bound<'_, PyAny>> {
    py.import(MODULE)?.getattr("Health")?.call1((health.live, health.ready, health.reason))
}

pub(crate) fn histogram<'py>(py: Python<'py>, histogram: &Histogram) -> PyResult<Bound<'py, PyAny>> {
    let fields = PyDict::new(py);
    fields.set_item("count", histogram.count())?;
    fields.set_item("sum", histogram.sum())?;
    fields.set_item("buckets", Vec::from_iter(histogram.buckets()))?;
    py.import("cursus_consumer._histogram")?.getattr("Histogram")?.call((), Some(&fields))
}

pub(crate) fn metrics(py: Python<'_>, families: Vec<MetricFamily>) -> PyResult<Vec<Bound<'_, PyAny>>> {
    let module = py.import(MODULE)?;
    let family_class = module.getattr("MetricFamily")?;
    let sample_class = module.getattr("Sample")?;

    let sample = |Sample { labels, value, .. }| {
        let value = match value {
            SampleValue::Number(value) => value.into_pyobject(py)?.into_any(),
            SampleValue::Histogram(value) => histogram(py, &value)?,
        };
        sample_class.call1((labels.into_py_dict(py)?, value))
    };
    let family = |MetricFamily { metric, samples, .. }| {
        let samples = samples.into_iter().map(sample).collect::<PyResult<Vec<_>>>()?;
        let kind = metric.kind().name();
        let labels = metric.label_names();
        family_class.call1((metric.name, kind, metric.help, metric.otel_name, metric.unit, labels, samples))
    };
    families.into_iter().map(family).collect()
}
