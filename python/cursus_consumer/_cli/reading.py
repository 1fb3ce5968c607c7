"""Reads up to the end offsets, and gives up if the brokers are unreachable."""

from collections.abc import Generator
from contextlib import suppress

from cursus_consumer import Batch, ClosedError, Consumer, TopicPartition
from cursus_consumer._cli.arguments import Arguments
from cursus_consumer._cli.clients import open_consumer, settings
from cursus_consumer._cli.output import CommandError

POLL_SECONDS = 0.5


def check_reachable(consumer: Consumer, timeout: float) -> None:
    """Raise `TimedOutError` unless the leaders respond. The consumer itself would wait through any outage."""
    consumer.end_offsets(consumer.assignment(), timeout)


def check_end(consumer: Consumer) -> None:
    """Raise an error unless the consumer has closed because it reached the end."""
    if not consumer.reached_end:
        raise consumer.fatal_error or CommandError("the consumer stopped before the end: run the command again")


def read_to_end(args: Arguments, starts: dict[TopicPartition, int]) -> Generator[Batch, None, None]:
    """Yield the existing records from these offsets on, without a group."""
    with open_consumer(settings(args, "") | {"stop_at_end": True}) as consumer, suppress(ClosedError):
        consumer.assign(starts)
        consumer.start(args.timeout)
        while True:
            if batch := consumer.poll(POLL_SECONDS):
                yield batch
            else:
                check_reachable(consumer, args.timeout)
    check_end(consumer)
