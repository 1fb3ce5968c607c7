"""Exceptions that refuse new attributes, as frozen dataclasses do, are treated like any other."""

from dataclasses import dataclass

import pytest
from blocking_adapter import BlockingAdapter
from cursus_consumer import Consumer, HandlerFailedError

pytestmark = pytest.mark.parametrize("consumer_class", [Consumer, BlockingAdapter])


@dataclass(frozen=True)
class FrozenError(Exception):
    source: str


def raiser(source):
    def fail(*arguments):
        raise FrozenError(source)

    return fail


@pytest.mark.second_tier
@pytest.mark.parametrize("is_traced", [False, True])
def test_from_the_handler_and_on_failure(cluster, consumer, is_traced):
    from cursus_consumer.opentelemetry import instrument
    from opentelemetry.sdk.trace import TracerProvider
    from opentelemetry.sdk.trace.export import SimpleSpanProcessor
    from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

    cluster.produce("orders", ["x"])
    spans, provider = InMemorySpanExporter(), TracerProvider(shutdown_on_exit=False)
    provider.add_span_processor(SimpleSpanProcessor(spans))
    instrument(getattr(consumer, "consumer", consumer), tracer_provider=provider, spans=is_traced)
    with pytest.raises(HandlerFailedError) as failed:
        consumer.run(raiser("handler"), on_failure=raiser("on_failure"), max_retries=0)
    cause = failed.value.__cause__
    assert (cause, cause.__context__) == (FrozenError("on_failure"), FrozenError("handler"))
    recorded = [(span.status.description, len(span.events)) for span in spans.get_finished_spans()]
    assert recorded == ([("FrozenError: handler", 1), ("FrozenError: on_failure", 1)] if is_traced else [])


def test_from_a_rebalance_callback_during_a_run(consumer):
    consumer.on_assigned(raiser("on_assigned"))
    with pytest.raises(FrozenError):
        consumer.run(print)
