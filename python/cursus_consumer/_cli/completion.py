"""Decides when the command has printed all records, although a group can change its assignment at any time."""

import time

from cursus_consumer import (
    AuthorizationError,
    BrokerResponseError,
    Consumer,
    InvalidStateError,
    State,
    TopicPartition,
    UnsupportedError,
)
from cursus_consumer._cli.arguments import Arguments
from cursus_consumer._cli.output import report
from cursus_consumer._cli.positions import Offsets, remaining_offsets

DESCRIBE_INTERVAL = 0.5
"""The shortest time between two `describe_group` requests, in seconds."""


class Completion:
    """Compares each partition's position with the end offset that the partition had when it was first assigned."""

    def __init__(self, consumer: Consumer, args: Arguments) -> None:
        self.consumer, self.args = consumer, args
        self.ends: Offsets = {}
        self.assigned: set[TopicPartition] = set()
        self.changed = self.next_description = time.monotonic()
        self.was_assigned = self.has_reported = False
        consumer.on_assigned(self._on_assigned)

    def _on_assigned(self, *_: object) -> None:
        self.was_assigned = True
        self.remaining()

    def remaining(self) -> int:
        """Return the total distance, in offsets, from the assigned partitions' positions to their ends.

        A partition's end offset is fetched once, when this method first finds the partition assigned.
        """
        assigned = set(self.consumer.assignment())
        if assigned != self.assigned:
            if added := assigned - self.ends.keys():
                self.ends |= self.consumer.end_offsets(added, self.args.timeout)
            self.assigned, self.changed = assigned, time.monotonic()
        return remaining_offsets(self.consumer, {each: end for each, end in self.ends.items() if each in assigned})

    def is_reached(self, is_idle: bool) -> bool:
        """Return True if nothing is left to print. `is_idle` means that the last poll was empty."""
        if self.remaining() and not is_idle:
            return False
        before = self._running_assignment()
        # If a log ends in a transaction marker, the position never reaches the end offset. A lag of 0 in every
        # partition therefore also counts as the end.
        if self.remaining() and any(self.consumer.lag(self.args.timeout).values()):
            return False
        if before is None or before[1] != self.assigned or (self.args.group and not self._has_full_share()):
            return False
        # A rebalance during the checks above could have hidden partitions from them, so report the end only if the
        # assignment has not changed since.
        return self._running_assignment() == before

    def _running_assignment(self) -> tuple[int, set[TopicPartition]] | None:
        stats = self.consumer.stats()
        return (stats.local_generation, set(stats.partitions)) if stats.state is State.RUNNING else None

    def _has_full_share(self) -> bool:
        """Return False while other members may still have to release partitions to this one."""
        try:
            member = self.consumer.group_metadata()
        except (InvalidStateError, UnsupportedError):
            member = None
        if member is None or member.ownership is None:
            # The group is not cooperative. In an eager (classic or multi-topic) group, `on_assigned` shows that the
            # assignment has arrived, even if it is empty. A subscription group reports no empty assignment and does not
            # support `describe_group`, so a member without partitions can only wait for `--timeout`.
            return self.was_assigned or self._has_timed_out()
        if time.monotonic() < self.next_description:
            return False
        self.next_description = time.monotonic() + DESCRIBE_INTERVAL
        try:
            group = self.consumer.describe_group(self.args.timeout)
        except (AuthorizationError, BrokerResponseError):
            return self._has_timed_out()
        owners = [each.member for each in group.partitions.values()]
        granted = {partition for partition, each in group.partitions.items() if each.member == member.member}
        # Once a cooperative rebalance is complete, the members' partition counts differ by at most one. If another
        # member has at least two more than this one, this member may still receive partitions.
        is_balanced = all(len(each.partitions) <= len(granted) + 1 for each in group.members)
        if not is_balanced and not self.has_reported:
            self.has_reported = True
            report(f"waiting for other members of group {group.group} to release partitions")
        return is_balanced and None not in owners and granted == self.assigned

    def _has_timed_out(self) -> bool:
        return time.monotonic() - self.changed >= self.args.timeout
