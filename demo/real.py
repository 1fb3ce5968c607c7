"""Reads from a real cluster until the consumer has caught up or is interrupted."""

import sys
import time
from collections.abc import Callable

from cursus_consumer import Batch, Consumer, CursusError, RebalancingError, RetryableError
from output import console, log, table

#: The time without new records after which the consumer counts as caught up.
QUIET_SECONDS = 3.0
#: The timeout of broker requests, in seconds.
TIMEOUT = 15.0


def run(brokers: str, topic: str, group: str | None, commit: bool) -> int:
    if group is not None and not commit and not confirm(topic, group):
        return 1
    read: dict[int, int] = {}
    started = time.monotonic()
    try:
        ok = read_without_group(brokers, topic, read) if group is None else read_in_group(brokers, topic, group, read)
    except CursusError as error:
        log(f"[red]{type(error).__name__}[/red]: {error}")
        return 1
    log(f"{sum(read.values()):,} records in {time.monotonic() - started:.1f} s.")
    return 0 if ok else 1


def confirm(topic: str, group: str) -> bool:
    """Ask for confirmation, because the group's other members will not receive the records that the demo commits."""
    log(f"Joining group [bold]{group}[/bold] takes partitions of [bold]{topic}[/bold] from its other members.")
    log("The demo commits offsets: [bold]the group won't get these records again.[/bold] Omit GROUP to only read.")
    if not sys.stdin.isatty():
        log("Not joining: there is no terminal to ask for confirmation. Set COMMIT=1 to confirm.")
        return False
    try:
        answer = console.input("Join and commit? [y/N] ", markup=False)
    except EOFError:
        answer = ""
    if answer.strip().lower() in ("y", "yes"):
        return True
    log("Not joining.")
    return False


def read_without_group(brokers: str, topic: str, read: dict[int, int]) -> bool:
    """Read all partitions from the beginning without a group, which does not affect other consumers."""
    log(f"Reading topic [bold]{topic}[/bold] without a group: nothing is committed. Ctrl-C ends it.")
    with Consumer(brokers=brokers, topic=topic, consumer_id="demo") as consumer:
        consumer.assign(consumer.partitions_for(topic, timeout=TIMEOUT))
        consumer.start(timeout=TIMEOUT)
        follow(consumer, read)
        lag = consumer.lag(timeout=TIMEOUT)
        positions = [(tp.partition, consumer.position(tp), lag.get(tp)) for tp in consumer.assignment()]
    rows = [[partition, read.get(partition, 0), position, ahead] for partition, position, ahead in positions]
    table(f"topic {topic}", ["partition", "records read", "position", "lag"], rows)
    return True


def read_in_group(brokers: str, topic: str, group: str, read: dict[int, int]) -> bool:
    """Read as a member of the group. Returns True if all records read were committed."""
    log(f"Reading topic [bold]{topic}[/bold] as group [bold]{group}[/bold]. Ctrl-C ends it.")
    with Consumer(brokers=brokers, topic=topic, group_id=group, consumer_id="demo") as consumer:
        consumer.start(timeout=TIMEOUT)
        log(f"Joined as {consumer.stats().member}, with {len(consumer.assignment())} partitions.")
        follow(consumer, read, consumer.ack)
        try:
            consumer.commit()
        except RetryableError as error:
            log(f"The commit failed, so the group may read these records again: {error}")
        positions = [(tp.partition, consumer.position(tp), consumer.committed(tp)) for tp in consumer.assignment()]
    log("Left the group.")
    rows = [[p, read.get(p, 0), position, "none" if done is None else done] for p, position, done in positions]
    table(f"topic {topic}, group {group}", ["partition", "records read", "position", "committed offset"], rows)
    return all(done == position or (position == 0 and done is None) for _, position, done in positions)


def follow(consumer: Consumer, read: dict[int, int], ack: Callable[[Batch], None] | None = None) -> None:
    """Poll until no records arrive for QUIET_SECONDS, or until Ctrl-C. A group's member passes its `ack` method."""
    last, reported = time.monotonic(), 0
    try:
        while time.monotonic() - last < QUIET_SECONDS:
            try:
                batch = consumer.poll(timeout=0.5)
            except RebalancingError as error:
                log(f"The group rebalanced: {error}")
                last = time.monotonic()
                continue
            for record in batch:
                read[record.partition] = read.get(record.partition, 0) + 1
            if ack is not None:
                ack(batch)
            if batch:
                last = time.monotonic()
            total = sum(read.values())
            if total >= reported + 50_000:
                reported = total
                log(f"{total:,} records, {len(consumer.assignment())} partitions assigned")
        log("Caught up: there are no new records.")
    except KeyboardInterrupt:
        log("Interrupted.")
