"""Prints a topic's records."""

import logging
import shlex
import sys
from contextlib import suppress

from cursus_consumer import BrokerResponseError, Consumer, PendingCommit, RebalancingError, TopicPartition
from cursus_consumer._cli.arguments import Arguments
from cursus_consumer._cli.clients import open_admin, open_consumer, settings
from cursus_consumer._cli.output import report, write
from cursus_consumer._cli.positions import Offsets, remaining_offsets, start_offsets
from cursus_consumer._cli.status import Progress


def run(args: Arguments) -> None:
    """Read as a member of `--group`, or else with manually assigned partitions."""
    # `Progress` reports outages sooner than this logger, and also their end.
    logging.getLogger("cursus_consumer.outage").disabled = True
    configured = settings(args, args.group)
    if args.group and args.start:
        explain_ignored_start(args)
    with open_consumer(configured) as consumer:
        read(consumer, args, args.start or ("latest" if configured["auto_offset_reset"] == "latest" else "earliest"))


def explain_ignored_start(args: Arguments) -> None:
    """Report it if the group's committed offsets override `--from`."""
    admin = open_admin(args, args.group)
    group = admin.configured_group()
    # The group may be new. The join reports any other rejection.
    with suppress(BrokerResponseError):
        if any(admin.committed(group, args.topic)):
            report(f"group {group} resumes at its committed offsets: --from applies only to partitions without one.")
            report("Brokers cannot rewind a group. Leave out --group, or create one with the same connection options:")
            report(f"  cursus-consumer {shlex.quote(args.topic)} --replay NEW_GROUP --from {args.start}")


def read(consumer: Consumer, args: Arguments, position: str) -> None:
    """Print records until the partitions end or `--count` is reached."""
    starts = None if args.group else start_offsets(consumer, args, position)
    ends: Offsets | None = None

    # Track end offsets per assignment, so that the command does not wait for other members' partitions.
    @consumer.on_assigned
    def begin(_: Consumer, assigned: list[TopicPartition]) -> None:
        nonlocal ends
        ends = None if args.follow else consumer.end_offsets(assigned, args.timeout)

    @consumer.on_revoked
    def end(*_: object) -> None:
        nonlocal ends
        ends = None

    if starts is not None:
        consumer.assign(starts)
    consumer.start(args.timeout)
    progress, terminal, printed = Progress(consumer, args.topic), sys.stdout.isatty(), 0
    pending: PendingCommit | None = None
    try:
        while args.count is None or printed < args.count:
            left = None if ends is None else remaining_offsets(consumer, ends)
            if left == 0:
                break
            progress.update(printed, left)
            # After a rebalance, the new owner reads and commits these records.
            with suppress(RebalancingError):
                batch = consumer.poll(0.5, max_records=None if args.count is None else args.count - printed)
                if batch:
                    if terminal:
                        progress.clear()
                    write(batch, args.format, terminal)
                    printed += len(batch)
                    pending = consumer.commit_async(batch) if args.group else None
                elif ends is not None and not any(consumer.lag(args.timeout).values()):
                    break
        if pending:
            with suppress(RebalancingError):
                pending.result(args.timeout)
    finally:
        progress.clear()
