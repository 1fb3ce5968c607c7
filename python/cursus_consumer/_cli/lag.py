"""Prints a group's lag, once or as a live table."""

import sys
import time
from dataclasses import dataclass

from cursus_consumer import PartitionDescription, TimedOutError, TopicPartition
from cursus_consumer._cli.arguments import Arguments
from cursus_consumer._cli.clients import group_topics, open_admin
from cursus_consumer._cli.output import table
from cursus_consumer._cli.positions import select
from cursus_consumer._cli.status import Outage
from cursus_consumer._native import Admin

DEFAULT_INTERVAL = 2.0
CLEAR_SCREEN = "\x1b[H\x1b[J"


@dataclass(frozen=True)
class Snapshot:
    """A group's committed offsets, lag and member count at one point in time."""

    partitions: dict[TopicPartition, PartitionDescription]
    members: int
    taken: float

    @property
    def total(self) -> int:
        """The sum of the partitions' lags. An unknown lag counts as 0."""
        return sum(found.lag or 0 for found in self.partitions.values())


def run(args: Arguments) -> None:
    """Print the lag. With `--watch`, an outage after the first table does not end the command."""
    admin, outage = open_admin(args, args.group), Outage()
    previous = measure(admin, args)
    show(previous, None, args)
    printed = 1
    while args.watch and printed != args.count:
        time.sleep(args.interval or DEFAULT_INTERVAL)
        try:
            current = measure(admin, args)
        except TimedOutError as error:
            outage.begin(error)
            continue
        outage.end()
        show(current, previous, args)
        previous, printed = current, printed + 1


def measure(admin: Admin, args: Arguments) -> Snapshot:
    """Look up the lag of the selected partitions."""
    groups = [admin.describe_group(admin.configured_group(), topic) for topic in group_topics(admin, args.topic)]
    partitions = {
        each: group.partitions[each] for group in groups for each in select(group.partitions, args.partitions)
    }
    return Snapshot(partitions, len(groups[0].members), time.monotonic())


def show(current: Snapshot, previous: Snapshot | None, args: Arguments) -> None:
    """Print one lag table. With `--watch` and text output on a terminal, it replaces the previous table."""
    columns = ("partition", "committed", "lag", "member")
    rows = [(partition, found.committed, found.lag, found.member) for partition, found in current.partitions.items()]
    if args.format == "json":
        extra = {"time": round(time.time(), 3)} if args.watch else {}
        fields = [(each.topic, each.partition, *rest, *extra.values()) for each, *rest in rows]
        table(("topic", *columns, *extra), fields, args.format)
        return
    if args.watch:
        separator = "\n" if previous else ""
        print(f"{CLEAR_SCREEN if sys.stdout.isatty() else separator}{args.group} at {time.strftime('%X')}")
    table(columns, rows, args.format)
    trend = f" ({(current.total - previous.total) / (current.taken - previous.taken):+,.1f}/s)" if previous else ""
    print(f"total lag {current.total}{trend}, {current.members} members", flush=True)
