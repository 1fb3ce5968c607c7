"""OpenTelemetry tracing of a poll loop: one span per partition of each batch.

    pip install opentelemetry-distro opentelemetry-exporter-otlp
    OTEL_SERVICE_NAME=billing opentelemetry-instrument python examples/tracing.py BROKERS TOPIC GROUP

- With handlers, `cursus_consumer.opentelemetry.instrument(consumer)` creates the spans for you.
- A span per record would often cost more than processing it. A failed record becomes a span event with its offset.
- Cursus records have no headers, so a span cannot link to the producer's. If you control the producer, put the trace
  context into the value.
- Database queries and requests made by `process` become child spans.
"""

import sys

from cursus_consumer import Batch, ClosedError, Consumer, Record, RetryableError, TopicPartition
from opentelemetry import trace
from opentelemetry.trace import SpanKind, StatusCode

tracer = trace.get_tracer("orders")


def process(record: Record) -> None:
    """Process a record."""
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
                # Retrying a malformed record cannot help, so record the error and continue.
                span.record_exception(error, {"cursus.offset": record.offset})
                span.set_status(StatusCode.ERROR, f"record {record.offset} can't be processed")


def main(brokers: str, topic: str, group: str) -> None:
    """Process until SIGTERM or Ctrl-C."""
    with Consumer(brokers=brokers, topic=topic, group_id=group) as consumer:
        consumer.stop_on_signals()
        while True:
            try:
                batch = consumer.poll()
                for partition, part in batch.by_partition().items():
                    process_all(group, partition, part)
                consumer.commit(batch)
            except RetryableError:
                continue
            except ClosedError:
                break


if __name__ == "__main__":
    if len(sys.argv) != 4:
        sys.exit("usage: tracing.py BROKERS TOPIC GROUP")
    main(*sys.argv[1:])
