"""OpenTelemetry: a span for each partition's part of a batch, with the names that its conventions have for messaging.

    pip install opentelemetry-distro opentelemetry-exporter-otlp
    OTEL_SERVICE_NAME=billing opentelemetry-instrument python examples/tracing.py BROKERS TOPIC GROUP

- A span for each record would cost more than most records do. What fails is an event of the span, with its offset.
- Records of Cursus have no headers, so that a span can't be linked to whoever wrote them. Where you write them
  yourself, put the context into the value.
- Whatever `process` does within is a child of the span: a query of a database, a request to another service.
"""

import sys
from contextlib import suppress

from cursus_consumer import Batch, Consumer, MaxPollIntervalError, RebalancingError, Record, TopicPartition
from opentelemetry import trace
from opentelemetry.trace import SpanKind, StatusCode

tracer = trace.get_tracer("orders")


def process(record: Record) -> None:
    """Do whatever a record asks for."""
    int(record.value)


def process_all(group: str, partition: TopicPartition, batch: Batch) -> None:
    """Process a partition's records in a span of their own."""
    attributes: dict[str, str | int] = {
        "messaging.system": "cursus",
        "messaging.operation.name": "process",
        "messaging.operation.type": "process",
        "messaging.destination.name": partition.topic,
        "messaging.destination.partition.id": str(partition.partition),
        "messaging.consumer.group.name": group,
        "messaging.batch.message_count": len(batch),
        "cursus.first_offset": batch[0].offset,
        "cursus.last_offset": batch[-1].offset,
    }
    with tracer.start_as_current_span(
        f"process {partition.topic}", kind=SpanKind.CONSUMER, attributes=attributes
    ) as span:
        for record in batch:
            try:
                process(record)
            except ValueError as error:
                # This one will never be any better. It is noted, and the others go on.
                span.record_exception(error, {"cursus.offset": record.offset})
                span.set_status(StatusCode.ERROR, f"record {record.offset} can't be processed")


def main(brokers: str, topic: str, group: str) -> None:
    """Process until interrupted."""
    with Consumer(brokers=brokers, topic=topic, group_id=group, commit_mode="manual") as consumer:
        while True:
            try:
                for partition, batch in consumer.poll().by_partition().items():
                    process_all(group, partition, batch)
                    consumer.commit_async(batch)
            except (RebalancingError, MaxPollIntervalError):
                continue


if __name__ == "__main__":
    if len(sys.argv) != 4:
        sys.exit("usage: tracing.py BROKERS TOPIC GROUP")
    with suppress(KeyboardInterrupt):
        main(*sys.argv[1:])
