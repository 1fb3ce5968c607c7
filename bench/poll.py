"""Read a topic once from Python, and print the measurements. work.py has what it does with each record or batch."""

import itertools
import json
import time
from collections.abc import Callable
from functools import partial

from cursus_consumer import AsyncConsumer, Batch, Consumer, Record, TopicPartition, handler_context, serve_monitoring
from meter import Meter, parsed
from work import DELAYS, Work, calls, finisher, requests, settings_of

# An empty poll of this length fails the benchmark.
POLL_TIMEOUT = 10.0
NO_RECORDS = f"no records arrived within {POLL_TIMEOUT} s"


def loop(consumer: Consumer, work: Work, finish: Work, records: int) -> None:
    for record in itertools.islice(consumer, records):
        work(record)
        finish(record)


def poll(max_records: int | None, consumer: Consumer, work: Work, finish: Work, records: int) -> None:
    while records > 0:
        batch = consumer.poll(POLL_TIMEOUT, max_records=max_records)
        if not batch:
            raise SystemExit(NO_RECORDS)
        work(batch)
        finish(batch)
        records -= len(batch)


def batches(consumer: Consumer, work: Work, finish: Work, records: int) -> None:
    for batch in consumer.batches():
        work(batch)
        finish(batch)
        records -= len(batch)
        if records <= 0:
            break


def run(consumer: Consumer, work: Work, _: Work, records: int) -> None:
    countdown = itertools.count(records - 1, -1)

    def handle(record: Record) -> None:
        if not next(countdown):
            consumer.stop()
        work(record)

    consumer.run(handle)


def run_batches(consumer: Consumer, work: Work, _: Work, records: int) -> None:
    def handle(batch: Batch) -> None:
        nonlocal records
        work(batch)
        records -= len(batch)
        if records <= 0:
            consumer.stop()

    consumer.run_batches(handle)


def checkpoints(consumer: Consumer, work: Work, _: Work, records: int) -> None:
    stored: dict[TopicPartition, str | None] = {}

    def handle(batch: Batch) -> None:
        nonlocal records
        call, partition = handler_context(), batch[0].topic_partition
        if stored.get(partition) != call.previous_checkpoint:
            raise RuntimeError(f"{partition} has another checkpoint")
        stored[partition] = call.checkpoint
        work(batch)
        records -= len(batch)
        if records <= 0:
            consumer.stop()

    consumer.run_batches(handle, load_checkpoint=stored.get)


def processes(consumer: Consumer, work: Work, _finish: Work, _records: int) -> None:
    """Run two worker processes, which cannot share a count, so this needs `stop_at_end`. Their CPU time is omitted."""
    consumer.run(work, processes=2)


WAYS: dict[str, Callable[[Consumer, Work, Work, int], None]] = {
    "loop": loop,
    "poll": partial(poll, None),
    "poll-one": partial(poll, 1),
    "batches": batches,
    "run": run,
    "run-batches": run_batches,
    "checkpoints": checkpoints,
    "processes": processes,
    "service": run,
}


def wait(delay_of: Callable[[Record], float], record: Record) -> None:
    if delay := delay_of(record):
        time.sleep(delay)


def wait_for_records(consumer: Consumer | AsyncConsumer) -> None:
    """Wait until the first records have arrived, without the poll that a service would not make."""
    deadline = time.monotonic() + POLL_TIMEOUT
    while not consumer.stats().buffered_bytes:
        if time.monotonic() > deadline:
            raise SystemExit(NO_RECORDS)
        time.sleep(0.001)


def main() -> None:
    """Measure one program."""
    arguments = parsed(__doc__, WAYS)
    created = time.perf_counter()
    consumer = Consumer(**settings_of(arguments))
    waits: dict[str, Work] = {name: partial(wait, delay_of) for name, delay_of in DELAYS.items()}
    work = (calls(consumer) | requests(consumer) | waits)[arguments.work]
    with consumer:
        if arguments.way == "service":
            serve_monitoring(consumer, "127.0.0.1:0")
            consumer.stop_on_signals()
        consumer.start(POLL_TIMEOUT)
        wait_for_records(consumer)
        meter = Meter()
        WAYS[arguments.way](consumer, work, finisher(consumer, arguments.work), arguments.records)
        measured = meter.stop(arguments.records) | {"start_seconds": meter.begun - created}
    print(json.dumps(measured))


if __name__ == "__main__":
    main()
