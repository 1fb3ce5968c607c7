"""Each way to consume as a whole program, for the tables of test_promises.py.

A program passes lists of records to a blocking `sink`, until the consumer is closed. In the asyncio forms, the sink
blocks the event loop. The loops and polls acknowledge each list afterwards, unless `acks` is false.
"""

from contextlib import suppress

from cursus_consumer import ClosedError, to_thread


def poll(consumer, sink, acks=True):
    with suppress(ClosedError):
        while True:
            batch = consumer.poll()
            try:
                sink(batch)
            except Exception:
                consumer.nack(batch)
                raise
            if acks:
                consumer.ack(batch)


def record_loop(consumer, sink, acks=True):
    for record in consumer:
        sink([record])
        if acks:
            consumer.ack(record)


def batch_loop(consumer, sink, acks=True):
    for batch in consumer.batches():
        sink(batch)
        if acks:
            consumer.ack(batch)


def record_handler(consumer, sink, **options):
    consumer.run(lambda record: sink([record]), **options)


def batch_handler(consumer, sink, **options):
    consumer.run_batches(sink, **options)


async def async_poll(consumer, sink, acks=True):
    with suppress(ClosedError):
        while True:
            batch = await consumer.poll()
            try:
                sink(batch)
            except Exception:
                consumer.nack(batch)
                raise
            if acks:
                consumer.ack(batch)


async def async_record_loop(consumer, sink, acks=True):
    async for record in consumer:
        sink([record])
        if acks:
            consumer.ack(record)


async def async_batch_loop(consumer, sink, acks=True):
    async for batch in consumer.batches():
        sink(batch)
        if acks:
            consumer.ack(batch)


async def async_record_handler(consumer, sink, **options):
    await consumer.run(lambda record: to_thread(sink, [record]), **options)


async def async_batch_handler(consumer, sink, **options):
    await consumer.run_batches(lambda batch: to_thread(sink, batch), **options)


LOOPS = [poll, record_loop, batch_loop, async_poll, async_record_loop, async_batch_loop]
HANDLERS = [record_handler, batch_handler, async_record_handler, async_batch_handler]
WAYS = LOOPS + HANDLERS
