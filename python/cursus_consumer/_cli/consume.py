"""Prints a topic's records."""

import logging
import os
import shlex
import sys
from contextlib import suppress

from cursus_consumer import BrokerResponseError, ClosedError, Consumer, PendingCommit, RebalancingError
from cursus_consumer._cli.arguments import Arguments
from cursus_consumer._cli.clients import open_admin, open_consumer, settings
from cursus_consumer._cli.output import CommandError, report, write
from cursus_consumer._cli.positions import start_offsets
from cursus_consumer._cli.reading import POLL_SECONDS, check_end, check_reachable
from cursus_consumer._cli.status import Progress, report_log


def run(args: Arguments) -> None:
    """Read as a member of `--group`, or else with manually assigned partitions."""
    if args.group and sys.__stdout__ is None:
        raise CommandError(
            f"standard output is closed, so group {args.group} would commit records that were not written: "
            f"to discard them, redirect the output to {os.devnull}"
        )
    # Disable the library's outage warnings: `Progress` reports outages sooner, and also reports the recovery.
    logging.getLogger("cursus_consumer.outage").disabled = True
    report_log("cursus_consumer.end")
    configured = settings(args, args.group) | {"stop_at_end": not args.follow}
    if args.group and args.start:
        explain_ignored_start(args)
    with open_consumer(configured) as consumer:
        read(consumer, args, args.start or ("latest" if configured["auto_offset_reset"] == "latest" else "earliest"))


def explain_ignored_start(args: Arguments) -> None:
    """Print a notice if the group has committed offsets, which take precedence over `--from`."""
    admin = open_admin(args, args.group)
    group = admin.configured_group()
    # The lookup fails if the group does not exist yet. Any other broker error is reported when the consumer joins.
    with suppress(BrokerResponseError):
        if any(admin.committed(group, args.topic)):
            report(f"group {group} resumes at its committed offsets: --from applies only to partitions without one.")
            report("Brokers cannot rewind a group. Leave out --group, or run this with the same connection options:")
            report(f"  cursus-consumer {shlex.quote(args.topic)} --replay NEW_GROUP --from {args.start}")


def read(consumer: Consumer, args: Arguments, position: str) -> None:
    """Print records until the partitions end or `--count` is reached."""
    if not args.group:
        consumer.assign(start_offsets(consumer, args, position))
    consumer.start(args.timeout)
    progress, terminal, printed = Progress(consumer, args.topic), sys.stdout.isatty(), 0
    pending: PendingCommit | None = None
    has_ended = False
    try:
        while args.count is None or printed < args.count:
            progress.update(printed, shows_lag=not args.follow)
            try:
                batch = consumer.poll(POLL_SECONDS, max_records=None if args.count is None else args.count - printed)
                if batch:
                    if terminal:
                        progress.clear()
                    write(batch, args.format, terminal)
                    printed += len(batch)
                    # A cooperative rebalance during the write may have revoked some partitions. Commit the others.
                    if args.group and (owned := batch.owned()):
                        pending = consumer.commit_async(owned)
                elif not args.follow:
                    check_reachable(consumer, args.timeout)
                    if pending:
                        committing, pending = pending, None
                        committing.result(args.timeout)
            except RebalancingError:
                # The new owner of a revoked partition reads and commits the records that this command has not.
                continue
            except ClosedError:
                has_ended = True
                break
        # A failed commit also leaves the job incomplete. Check it first, because its error gives the cause.
        if pending:
            with suppress(RebalancingError):
                pending.result(args.timeout)
        if has_ended:
            check_end(consumer)
    finally:
        progress.clear()
