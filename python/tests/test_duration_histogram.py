"""OpenTelemetry's `messaging.process.duration`."""

import json

import pytest
from cursus_consumer.opentelemetry import instrument
from opentelemetry.sdk.metrics import MeterProvider
from opentelemetry.sdk.metrics.export import InMemoryMetricReader

pytestmark = pytest.mark.second_tier


def test_handler_calls_are_recorded_by_error_type(cluster, make_consumer):
    cluster.produce("orders", ['{"id": 1}', "{", "{}"], partition=0)
    consumer, reader = make_consumer(stop_at_end=True), InMemoryMetricReader()
    instrument(consumer, meter_provider=MeterProvider([reader], shutdown_on_exit=False))
    consumer.run(lambda record: json.loads(record.value)["id"], max_retries=0, on_failure=lambda *_: None)
    metrics = {it.name: it for it in reader.get_metrics_data().resource_metrics[0].scope_metrics[0].metrics}
    points = metrics["messaging.process.duration"].data.data_points
    counts = {point.attributes.get("error.type"): point.count for point in points}
    assert counts == {None: 1, "json.decoder.JSONDecodeError": 1, "KeyError": 1}
    assert (points[0].explicit_bounds[0], points[0].attributes["messaging.destination.name"]) == (0.005, "orders")
    assert metrics["messaging.process.duration.count"].data.data_points[0].value == 3
