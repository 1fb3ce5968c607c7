"""A FastStream application on aiokafka, which is its faster back end for both workloads."""

from typing import Any

import orjson
import uvloop
from faststream import AckPolicy, FastStream
from faststream.kafka import KafkaBroker, KafkaMessage, Topic
from workload import CONCURRENCY, Workload, parsed


async def decode(message: KafkaMessage) -> Any:
    """Parse a value with the same parser as the other services."""
    return orjson.loads(message.body)


async def main() -> None:
    """Run until the workload ends the process."""
    arguments = parsed()
    workload = Workload(arguments)
    # By default, FastStream logs and validates every record, which the other services do not.
    broker = KafkaBroker(arguments.brokers.split(","), logger=None, apply_types=False)
    subscribe = broker.subscriber(
        Topic(arguments.topic, declare=False),
        group_id=arguments.group,
        auto_offset_reset="earliest",
        decoder=decode,
        no_reply=True,
        # AckPolicy.ACK waits for a commit after every record.
        ack_policy=AckPolicy.ACK_FIRST,
        # More workers slow down a handler that never waits.
        max_workers=CONCURRENCY if workload.waits else 1,
    )
    subscribe(workload.handle_async)
    await FastStream(broker, logger=None).run()


if __name__ == "__main__":
    uvloop.run(main())
