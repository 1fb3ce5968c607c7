"""Handle live records in an asyncio service, and print the measurements of live.py."""

import asyncio

from cursus_consumer import AsyncConsumer, Record
from live import THREADS, Measurement, parsed


async def main() -> None:
    """Measure a keyed handler."""
    arguments = parsed()
    brokers = arguments.brokers.split(",")
    consumer = AsyncConsumer(
        brokers=brokers, topic=arguments.topic, group_id=arguments.group, auto_offset_reset="latest"
    )
    measurement = Measurement(arguments.seconds, consumer.stop)

    async def handle(record: Record) -> None:
        measurement.handle(record.value)

    async with consumer:
        await consumer.run(handle, ordering="key", concurrency=THREADS)
    measurement.print_result()


if __name__ == "__main__":
    asyncio.run(main())
