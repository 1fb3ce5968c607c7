"""The same consumer against a real cluster: until it is interrupted, or has nothing new to read."""

from __future__ import annotations

import sys
import time

from cursus_consumer import Consumer, CursusError, RebalancingError
from show import console, say, table

#: Nothing new for so long counts as caught up.
QUIET_SECONDS = 3.0
#: How long the brokers may take to answer, in seconds.
PATIENCE = 15.0


def run(brokers: str, topic: str, group: str | None, commit: bool) -> int:
    if group is not None and not commit and not agreed(topic, group):
        return 1
    read: dict[int, int] = {}
    started = time.monotonic()
    try:
        good = look(brokers, topic, read) if group is None else take_part(brokers, topic, group, read)
    except CursusError as error:
        say(f"[red]{type(error).__name__}[/red]: {error}")
        return 1
    say(f"{sum(read.values()):,} records in {time.monotonic() - started:.1f} s.")
    return 0 if good else 1


def agreed(topic: str, group: str) -> bool:
    """Whoever works in that group doesn't get what this reads, which is nothing to do by surprise."""
    say(f"This joins group [bold]{group}[/bold], which takes partitions of topic [bold]{topic}[/bold] from others.")
    say("It commits what it reads: [bold]the group won't get these records again.[/bold] Without GROUP it only reads.")
    if not sys.stdin.isatty():
        say("Nobody is here to ask, so it hasn't joined. COMMIT=1 says that this is wanted.")
        return False
    try:
        answer = console.input("Join and commit? [y/N] ", markup=False)
    except EOFError:
        answer = ""
    if answer.strip().lower() in ("y", "yes"):
        return True
    say("It hasn't joined.")
    return False


def look(brokers: str, topic: str, read: dict[int, int]) -> bool:
    """Read all partitions from their beginnings, without a group: no other reader notices."""
    say(f"Reading topic [bold]{topic}[/bold] without a group: nothing is committed. Ctrl-C ends it.")
    with Consumer(brokers=brokers, topic=topic, consumer_id="demo") as consumer:
        consumer.assign(consumer.partitions_for(topic, timeout=PATIENCE))
        consumer.start(timeout=PATIENCE)
        follow(consumer, read)
        lag = consumer.lag(timeout=PATIENCE)
        places = [(tp.partition, consumer.position(tp), lag.get(tp)) for tp in consumer.assignment()]
    rows = [[partition, read.get(partition, 0), position, ahead] for partition, position, ahead in places]
    table(f"topic {topic}", ["partition", "records read", "position", "still ahead"], rows)
    return True


def take_part(brokers: str, topic: str, group: str, read: dict[int, int]) -> bool:
    """Read as a member of the group. True where what was read is committed."""
    say(f"Reading topic [bold]{topic}[/bold] as group [bold]{group}[/bold]. Ctrl-C ends it.")
    with Consumer(brokers=brokers, topic=topic, group_id=group, consumer_id="demo") as consumer:
        consumer.start(timeout=PATIENCE)
        say(f"Joined as {consumer.stats().member}, with {len(consumer.assignment())} partitions.")
        follow(consumer, read)
        try:
            consumer.commit()
        except RebalancingError as error:
            say(f"Not committed, and read again by whoever has it now: {error}")
        places = [(tp.partition, consumer.position(tp), consumer.committed(tp)) for tp in consumer.assignment()]
    say("Left the group.")
    rows = [[p, read.get(p, 0), position, "none" if done is None else done] for p, position, done in places]
    table(f"topic {topic}, group {group}", ["partition", "records read", "position", "committed offset"], rows)
    return all(done == position or (position == 0 and done is None) for _, position, done in places)


def follow(consumer: Consumer, read: dict[int, int]) -> None:
    """Read until nothing new comes for a while, or somebody has seen enough."""
    last, told = time.monotonic(), 0
    try:
        while time.monotonic() - last < QUIET_SECONDS:
            try:
                batch = consumer.poll(timeout=0.5)
            except RebalancingError as error:
                say(f"Another member came or went: {error}")
                last = time.monotonic()
                continue
            for record in batch:
                read[record.partition] = read.get(record.partition, 0) + 1
            if batch:
                last = time.monotonic()
            total = sum(read.values())
            if total >= told + 50_000:
                told = total
                say(f"{total:,} records, holding {len(consumer.assignment())} partitions")
        say("Caught up: nothing new came for a while.")
    except KeyboardInterrupt:
        say("Interrupted.")
