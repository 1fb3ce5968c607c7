"""`python -m cursus_consumer orders`: read a topic in a terminal or a pipe, or look how far a group is."""

import json
import os
import signal
import sys
import time
from argparse import ArgumentParser, Namespace, RawDescriptionHelpFormatter
from base64 import b64encode
from collections import deque
from collections.abc import Iterable
from contextlib import closing, suppress
from io import TextIOWrapper
from typing import Any

from cursus_consumer import (
    Batch,
    Consumer,
    CursusError,
    PendingCommit,
    RebalancingError,
    Record,
    TopicPartition,
    __version__,
    load_settings,
)
from cursus_consumer._native import _read_setting

PATIENCE = 10.0
"""How long brokers may take to answer a question, in seconds."""

EXAMPLES = """
examples:
  python -m cursus_consumer --brokers localhost:9000 orders
  python -m cursus_consumer orders --from -10 --follow              the last 10 of each partition, and what comes
  python -m cursus_consumer orders --format json | jq .value
  python -m cursus_consumer orders --group billing --lag            how far a group is; nobody joins
  python -m cursus_consumer orders --group billing --follow         as a member, which commits what is printed

Settings stand in the environment too, CURSUS_CONSUMER_BROKERS for one, or in a file: see --settings.
"""


def arguments() -> Namespace:
    """Return what the command line says."""
    parser = ArgumentParser(
        prog="python -m cursus_consumer",
        description="Read a topic of a Cursus cluster.",
        epilog=EXAMPLES,
        formatter_class=RawDescriptionHelpFormatter,
    )
    parser.add_argument("topic")
    parser.add_argument("--brokers", metavar="HOST:PORT,…", help="where to find the cluster")
    parser.add_argument(
        "--from",
        dest="start",
        metavar="WHERE",
        help="beginning, end, an offset, or -N for the last N records of each partition; a group's committed offsets "
        "take precedence (default: as auto_offset_reset is set, else beginning)",
    )
    parser.add_argument("--follow", action="store_true", help="go on with what comes, until Ctrl-C")
    parser.add_argument("--group", help="read as a member of this group, and commit what was printed")
    parser.add_argument("--lag", action="store_true", help="print how far the group is, and nothing else")
    parser.add_argument(
        "--format", choices=["text", "json", "hex"], default="text", help="a value, or all, in each line"
    )
    parser.add_argument("--count", type=int, metavar="N", help="end after so many records")
    parser.add_argument("--settings", metavar="FILE", help="a TOML file with settings in its table [cursus_consumer]")
    parser.add_argument("--set", action="append", default=[], metavar="NAME=VALUE", help="any other setting")
    parser.add_argument("--version", action="version", version=__version__)
    given = parser.parse_args()
    given.set = {name: value for name, _, value in (each.partition("=") for each in given.set)}
    for name, own in (("topic", given.topic), ("brokers", given.brokers), ("group_id", given.group)):
        if own and name in given.set:
            parser.error(f"{name} is given twice: by --set, and as {own}")
    if given.set.get("commit_mode", "").strip().lower() not in ("", "manual"):
        parser.error("commit_mode can only be manual here: the command commits each batch after printing it")
    given.group = given.set.pop("group_id", given.group)
    if given.start not in (None, "beginning", "end") and not given.start.removeprefix("-").isdecimal():
        parser.error(f"--from {given.start} is neither beginning nor end nor a number")
    if given.group and given.start not in (None, "beginning", "end"):
        parser.error("a group goes on where it has committed: with it, --from is beginning or end, for where it hasn't")
    if given.lag and not given.group:
        parser.error("--lag wants the --group that it is of")
    if given.count is not None and given.count < 1:
        parser.error("--count is 1 or more")
    return given


def settings(given: Namespace) -> Any:
    """Return the consumer's settings: of the command line, over the environment's, over the file's."""
    found: dict[str, Any] = {"auto_offset_reset": "earliest", **load_settings(given.settings)}
    # The command commits each batch after printing it.
    found |= {"enable_auto_commit": False, "commit_mode": None}
    if given.start in ("beginning", "end"):
        found["auto_offset_reset"] = "latest" if given.start == "end" else "earliest"
    if not given.group:
        # Joining an application's group by accident would take records from it. Only the command line can name a group.
        found = {name: value for name, value in found.items() if not name.startswith("group_")}
    found |= {name: _read_setting(name, value) for name, value in given.set.items()}
    own = {"topic": given.topic, "brokers": given.brokers, "group_id": given.group}
    found |= {name: value for name, value in own.items() if value}
    return found


def start(consumer: Consumer, topic: str, where: str) -> dict[TopicPartition, int | None]:
    """Return where to begin in each partition."""
    begins = consumer.begin_offsets(consumer.partitions_for(topic, PATIENCE), PATIENCE)
    if where == "beginning":
        return dict(begins)
    ends = consumer.end_offsets(begins, PATIENCE)
    if where == "end":
        return dict(ends)
    if where.startswith("-"):
        return dict(tail_offsets(consumer, begins, ends, -int(where)))
    return {partition: min(max(begins[partition], int(where)), end) for partition, end in ends.items()}


def tail_offsets(
    consumer: Consumer, begins: dict[TopicPartition, int], ends: dict[TopicPartition, int], count: int
) -> dict[TopicPartition, int]:
    """Return the offset at which the last `count` records of each partition start.

    Transaction markers, aborted records and compaction leave gaps between offsets, so this reads a growing window.
    """
    starts = dict(ends)
    searching = dict(ends) if count else {}
    window = 2 * count
    while searching:
        lows = {partition: max(begins[partition], end - window) for partition, end in searching.items()}
        seen = {partition: deque[int](maxlen=min(count, end)) for partition, end in searching.items()}
        consumer.assign(lows)
        consumer.start(PATIENCE)
        while to_go(consumer, searching):
            batch = consumer.poll(0.1)
            for partition, records in batch.by_partition().items():
                seen[partition].extend(offset for offset in records.offsets if offset < ends[partition])
            if not batch and not any(consumer.lag(PATIENCE).values()):
                break
        for partition, offsets in seen.items():
            if len(offsets) == count or lows[partition] == begins[partition]:
                starts[partition] = offsets[0] if offsets else ends[partition]
                del searching[partition]
        window *= 8
    return starts


def text(payload: bytes) -> str:
    """Return a payload as text, without what would control a terminal."""
    shown = payload.decode("utf-8", "backslashreplace")
    return "".join(c if c.isprintable() or c == "\t" else c.encode("unicode_escape").decode() for c in shown)


def line(record: Record, form: str) -> str:
    """Return a record as a line."""
    if form == "text":
        return text(record.value)
    if form == "hex":
        return f"{record.partition}@{record.offset} {record.key.hex() or '-'} {record.value.hex()}"
    fields: dict[str, Any] = {"topic": record.topic, "partition": record.partition, "offset": record.offset}
    for name, payload in (("key", record.key), ("value", record.value)):
        try:
            fields[name] = payload.decode()
        except UnicodeDecodeError:
            fields[f"{name}_base64"] = b64encode(payload).decode()
    return json.dumps(fields)


class Progress:
    """A line on the terminal that tells how far it is, and is gone where something else is printed."""

    def __init__(self, topic: str) -> None:
        self.topic = topic
        self.shown = sys.stderr is not None and sys.stderr.isatty()
        self.begun = self.last = time.monotonic()

    def tell(self, read: int, left: int | None) -> None:
        """Show it, a few times a second."""
        now = time.monotonic()
        if not self.shown or now - self.last < 0.2:
            return
        self.last = now
        ahead = "" if left is None else f", {left:,} to go"
        rate = read / (now - self.begun)
        print(f"\r\x1b[K{self.topic}: {read:,} records, {rate:,.0f}/s{ahead}", end="", file=sys.stderr, flush=True)

    def clear(self) -> None:
        """Make room."""
        if self.shown:
            print("\r\x1b[K", end="", file=sys.stderr, flush=True)


def read(consumer: Consumer, given: Namespace, where: str) -> None:
    """Print records until there are no more, or enough."""
    starts = None if given.group else start(consumer, given.topic, where)
    ends: dict[TopicPartition, int] | None = None

    # In a group they change: what others read isn't this one's to wait for.
    @consumer.on_assigned
    def begin(_: Consumer, assigned: list[TopicPartition]) -> None:
        nonlocal ends
        ends = None if given.follow else consumer.end_offsets(assigned, PATIENCE)

    @consumer.on_revoked
    def end(*_: object) -> None:
        nonlocal ends
        ends = None

    if starts is not None:
        consumer.assign(starts)
    consumer.start(PATIENCE)
    progress, terminal, printed = Progress(given.topic), sys.stdout.isatty(), 0
    pending: PendingCommit | None = None
    try:
        while given.count is None or printed < given.count:
            left = None if ends is None else to_go(consumer, ends)
            if left == 0:
                break
            progress.tell(printed, left)
            # Behind a rebalance somebody else prints these, and commits them.
            with suppress(RebalancingError):
                batch = consumer.poll(0.5, max_records=None if given.count is None else given.count - printed)
                if batch:
                    if terminal:
                        progress.clear()
                    write(batch, given.format, terminal)
                    printed += len(batch)
                    pending = consumer.commit_async(batch) if given.group else None
                elif ends is not None and not any(consumer.lag(PATIENCE).values()):
                    break
        if pending:
            with suppress(RebalancingError):
                pending.result(PATIENCE)
    finally:
        progress.clear()


def to_go(consumer: Consumer, ends: dict[TopicPartition, int]) -> int:
    """Return how many offsets are left to where the partitions ended when this began."""
    return sum(max(0, end - (consumer.position(partition) or 0)) for partition, end in ends.items())


def write(batch: Batch, form: str, terminal: bool) -> None:
    """Print a batch's records, all at once."""
    if form == "text" and not terminal:
        # As they are, whatever they are.
        sys.stdout.buffer.write(b"\n".join([*batch.values(), b""]))
    else:
        print("\n".join(line(record, form) for record in batch))
    sys.stdout.flush()


def lag(consumer: Consumer, form: str) -> None:
    """Print how far the group is in each partition."""
    group = consumer.describe_group(PATIENCE)
    rows = [(place, found.committed, found.lag, found.member) for place, found in sorted(group.partitions.items())]
    if form == "json":
        for place, committed, behind, member in rows:
            fields = {"topic": place.topic, "partition": place.partition}
            print(json.dumps({**fields, "committed": committed, "lag": behind, "member": member}))
        return
    shown = [(str(place), *("-" if it is None else str(it) for it in rest)) for place, *rest in rows]
    table([("partition", "committed", "lag", "member"), *shown])
    print(f"{sum(behind or 0 for _, _, behind, _ in rows)} behind in all, {len(group.members)} members")


def table(rows: Iterable[tuple[str, ...]]) -> None:
    """Print columns."""
    rows = list(rows)
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    for row in rows:
        print("  ".join(cell.ljust(width) for cell, width in zip(row, widths, strict=True)).rstrip())


def main() -> int:
    """Do what the command line says, and return what to exit with."""
    given = arguments()
    if sys.stdout is None:
        # Whoever starts it with its output closed wants none.
        sys.stdout = open(os.devnull, "w")  # noqa: PTH123, SIM115
    if isinstance(sys.stdout, TextIOWrapper):
        # Not every terminal has every character.
        sys.stdout.reconfigure(errors="backslashreplace")
    # What was printed is committed also where a service manager ends it.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))
    try:
        configured = settings(given)
        latest = configured["auto_offset_reset"] == "latest"
        # By itself `with` would join the group, also for a look at it.
        with closing(Consumer(**configured)) as consumer:
            if given.lag:
                lag(consumer, given.format)
            else:
                read(consumer, given, given.start or ("end" if latest else "beginning"))
            # Now, where it can still be told that nobody reads on.
            sys.stdout.flush()
    except KeyboardInterrupt:
        return 128 + signal.SIGINT
    except BrokenPipeError:
        # Somebody has seen enough, `head` for one. Python would complain of it once more as it ends.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
    except (CursusError, OSError) as error:
        unknown = isinstance(error, CursusError) and error.broker and error.broker.code == "topic_not_found"
        print(f"there is no topic {given.topic}" if unknown else f"{type(error).__name__}: {error}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
