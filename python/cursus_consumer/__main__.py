"""The command line: `python -m cursus_consumer orders` prints a topic's records or a group's lag."""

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

TIMEOUT = 10.0
"""The timeout of broker requests, in seconds."""

EXAMPLES = """
examples:
  python -m cursus_consumer --brokers localhost:9000 orders
  python -m cursus_consumer orders --from -10 --follow              the last 10 records per partition, then new ones
  python -m cursus_consumer orders --format json | jq .value
  python -m cursus_consumer orders --group billing --lag            a group's lag, without joining it
  python -m cursus_consumer orders --group billing --follow         join the group and commit the printed records

Settings are also read from environment variables such as CURSUS_CONSUMER_BROKERS, and from the --settings file.
"""


def arguments() -> Namespace:
    """Parse and validate the command line."""
    parser = ArgumentParser(
        prog="python -m cursus_consumer",
        description="Print the records of a Cursus topic, or a consumer group's lag.",
        epilog=EXAMPLES,
        formatter_class=RawDescriptionHelpFormatter,
    )
    parser.add_argument("topic")
    parser.add_argument("--brokers", metavar="HOST:PORT,…", help="the bootstrap brokers")
    parser.add_argument(
        "--from",
        dest="start",
        metavar="POSITION",
        help="beginning, end, an offset, or -N for the last N records of each partition; a group's committed offsets "
        "take precedence (default: the auto_offset_reset setting, or beginning)",
    )
    parser.add_argument("--follow", action="store_true", help="keep printing new records until Ctrl-C")
    parser.add_argument("--group", help="join this consumer group and commit the printed records")
    parser.add_argument("--lag", action="store_true", help="print the group's lag per partition and exit")
    parser.add_argument(
        "--format",
        choices=["text", "json", "hex"],
        default="text",
        help="text prints only values; json and hex add the partition, offset and key (default: text)",
    )
    parser.add_argument("--count", type=int, metavar="N", help="exit after N records")
    parser.add_argument(
        "--settings", metavar="FILE", help="read settings from this TOML file's [cursus_consumer] table"
    )
    parser.add_argument("--set", action="append", default=[], metavar="NAME=VALUE", help="set any setting; repeatable")
    parser.add_argument("--version", action="version", version=__version__)
    args = parser.parse_args()
    args.set = {name: value for name, _, value in (each.partition("=") for each in args.set)}
    for name, explicit in (("topic", args.topic), ("brokers", args.brokers), ("group_id", args.group)):
        if explicit and name in args.set:
            parser.error(f"{name} is given twice: by --set, and as {explicit}")
    if args.set.get("commit_mode", "").strip().lower() not in ("", "manual"):
        parser.error("commit_mode can only be manual here: the command commits each batch after printing it")
    args.group = args.set.pop("group_id", args.group)
    if args.start not in (None, "beginning", "end") and not args.start.removeprefix("-").isdecimal():
        parser.error(f"--from {args.start} is invalid: use beginning, end or a number")
    if args.group and args.start not in (None, "beginning", "end"):
        parser.error("with --group, --from must be beginning or end: it applies only if no offset is committed")
    if args.lag and not args.group:
        parser.error("--lag requires --group")
    if args.count is not None and args.count < 1:
        parser.error("--count must be 1 or more")
    return args


def settings(args: Namespace) -> Any:
    """Merge the settings. The command line overrides the environment, which overrides the file."""
    found: dict[str, Any] = {"auto_offset_reset": "earliest", **load_settings(args.settings)}
    # The command commits each batch after printing it.
    found |= {"enable_auto_commit": False, "commit_mode": None}
    if args.start in ("beginning", "end"):
        found["auto_offset_reset"] = "latest" if args.start == "end" else "earliest"
    if not args.group:
        # Joining an application's group by accident would take records from it. Only the command line can name a group.
        found = {name: value for name, value in found.items() if not name.startswith("group_")}
    found |= {name: _read_setting(name, value) for name, value in args.set.items()}
    explicit = {"topic": args.topic, "brokers": args.brokers, "group_id": args.group}
    found |= {name: value for name, value in explicit.items() if value}
    return found


def start(consumer: Consumer, topic: str, position: str) -> dict[TopicPartition, int | None]:
    """Return the start offset of each partition."""
    begins = consumer.begin_offsets(consumer.partitions_for(topic, TIMEOUT), TIMEOUT)
    if position == "beginning":
        return dict(begins)
    ends = consumer.end_offsets(begins, TIMEOUT)
    if position == "end":
        return dict(ends)
    if position.startswith("-"):
        return dict(tail_offsets(consumer, begins, ends, -int(position)))
    return {partition: min(max(begins[partition], int(position)), end) for partition, end in ends.items()}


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
        consumer.start(TIMEOUT)
        while remaining_offsets(consumer, searching):
            batch = consumer.poll(0.1)
            for partition, records in batch.by_partition().items():
                seen[partition].extend(offset for offset in records.offsets if offset < ends[partition])
            if not batch and not any(consumer.lag(TIMEOUT).values()):
                break
        for partition, offsets in seen.items():
            if len(offsets) == count or lows[partition] == begins[partition]:
                starts[partition] = offsets[0] if offsets else ends[partition]
                del searching[partition]
        window *= 8
    return starts


def text(payload: bytes) -> str:
    """Decode a payload, escaping terminal control characters."""
    shown = payload.decode("utf-8", "backslashreplace")
    return "".join(c if c.isprintable() or c == "\t" else c.encode("unicode_escape").decode() for c in shown)


def line(record: Record, form: str) -> str:
    """Format a record as one line."""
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
    """A progress line on stderr, shown only on a terminal."""

    def __init__(self, topic: str) -> None:
        self.topic = topic
        self.shown = sys.stderr is not None and sys.stderr.isatty()
        self.started = self.last = time.monotonic()

    def update(self, read: int, left: int | None) -> None:
        """Redraw the line, at most five times per second."""
        now = time.monotonic()
        if not self.shown or now - self.last < 0.2:
            return
        self.last = now
        ahead = "" if left is None else f", {left:,} remaining"
        rate = read / (now - self.started)
        print(f"\r\x1b[K{self.topic}: {read:,} records, {rate:,.0f}/s{ahead}", end="", file=sys.stderr, flush=True)

    def clear(self) -> None:
        """Erase the line before other output."""
        if self.shown:
            print("\r\x1b[K", end="", file=sys.stderr, flush=True)


def read(consumer: Consumer, args: Namespace, position: str) -> None:
    """Print records until the partitions end or `--count` is reached."""
    starts = None if args.group else start(consumer, args.topic, position)
    ends: dict[TopicPartition, int] | None = None

    # Track end offsets per assignment, so that the command does not wait for other members' partitions.
    @consumer.on_assigned
    def begin(_: Consumer, assigned: list[TopicPartition]) -> None:
        nonlocal ends
        ends = None if args.follow else consumer.end_offsets(assigned, TIMEOUT)

    @consumer.on_revoked
    def end(*_: object) -> None:
        nonlocal ends
        ends = None

    if starts is not None:
        consumer.assign(starts)
    consumer.start(TIMEOUT)
    progress, terminal, printed = Progress(args.topic), sys.stdout.isatty(), 0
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
                elif ends is not None and not any(consumer.lag(TIMEOUT).values()):
                    break
        if pending:
            with suppress(RebalancingError):
                pending.result(TIMEOUT)
    finally:
        progress.clear()


def remaining_offsets(consumer: Consumer, ends: dict[TopicPartition, int]) -> int:
    """Return the total number of offsets between the current positions and `ends`."""
    return sum(max(0, end - (consumer.position(partition) or 0)) for partition, end in ends.items())


def write(batch: Batch, form: str, terminal: bool) -> None:
    """Print a batch's records in one write."""
    if form == "text" and not terminal:
        # A pipe or file gets the raw bytes, without escaping.
        sys.stdout.buffer.write(b"\n".join([*batch.values(), b""]))
    else:
        print("\n".join(line(record, form) for record in batch))
    sys.stdout.flush()


def lag(consumer: Consumer, form: str) -> None:
    """Print the group's committed offset and lag per partition."""
    group = consumer.describe_group(TIMEOUT)
    rows = [
        (partition, found.committed, found.lag, found.member) for partition, found in sorted(group.partitions.items())
    ]
    if form == "json":
        for partition, committed, offsets_behind, member in rows:
            fields = {"topic": partition.topic, "partition": partition.partition}
            print(json.dumps({**fields, "committed": committed, "lag": offsets_behind, "member": member}))
        return
    shown = [(str(partition), *("-" if it is None else str(it) for it in rest)) for partition, *rest in rows]
    table([("partition", "committed", "lag", "member"), *shown])
    print(f"total lag {sum(offsets_behind or 0 for _, _, offsets_behind, _ in rows)}, {len(group.members)} members")


def table(rows: Iterable[tuple[str, ...]]) -> None:
    """Print rows in aligned columns."""
    rows = list(rows)
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    for row in rows:
        print("  ".join(cell.ljust(width) for cell, width in zip(row, widths, strict=True)).rstrip())


def main() -> int:
    """Run the command and return its exit status."""
    args = arguments()
    if sys.stdout is None:
        # Standard output is closed, so discard the output.
        sys.stdout = open(os.devnull, "w")  # noqa: PTH123, SIM115
    if isinstance(sys.stdout, TextIOWrapper):
        # Escape characters that the terminal's encoding cannot represent.
        sys.stdout.reconfigure(errors="backslashreplace")
    # Exit cleanly on SIGTERM, so that the printed records are committed.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))
    try:
        configured = settings(args)
        latest = configured["auto_offset_reset"] == "latest"
        # Use `closing`, because entering the consumer itself would join the group, even for `--lag`.
        with closing(Consumer(**configured)) as consumer:
            if args.lag:
                lag(consumer, args.format)
            else:
                read(consumer, args, args.start or ("end" if latest else "beginning"))
            # Flush here, so that a broken pipe is caught below.
            sys.stdout.flush()
    except KeyboardInterrupt:
        return 128 + signal.SIGINT
    except BrokenPipeError:
        # The reader, such as `head`, has exited. Redirect the output, or Python would report the error again at exit.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
    except (CursusError, OSError) as error:
        unknown = isinstance(error, CursusError) and error.broker and error.broker.code == "topic_not_found"
        print(f"there is no topic {args.topic}" if unknown else f"{type(error).__name__}: {error}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
