"""Formats records and tables for stdout, and messages for stderr."""

import json
import sys
from base64 import b64encode
from collections.abc import Iterable, Sequence
from typing import Any

from cursus_consumer import Batch, Record

ERASE_LINE = "\r\x1b[K"
EVENT_FIELDS = ("event_type", "event_id", "schema_version", "aggregate_version")


class CommandError(Exception):
    """A failure that the command prints without the exception's class name, before it exits with status 1."""


def escape(text: str) -> str:
    """Escape terminal control characters."""
    return "".join(c if c.isprintable() or c == "\t" else c.encode("unicode_escape").decode() for c in text)


def report(message: str) -> None:
    """Print a line on stderr, replacing any progress line."""
    if sys.stderr is not None:
        print((ERASE_LINE if sys.stderr.isatty() else "") + escape(message), file=sys.stderr, flush=True)


def line(record: Record, form: str) -> str:
    """Format a record as one line."""
    if form == "text":
        return escape(record.value.decode("utf-8", "backslashreplace"))
    if form == "hex":
        return f"{record.partition}@{record.offset} {record.key.hex() or '-'} {record.value.hex()}"
    fields: dict[str, Any] = {"topic": record.topic, "partition": record.partition, "offset": record.offset}
    payloads = {"key": record.key, "value": record.value}
    details = record.details()
    if details.metadata:
        payloads["metadata"] = details.metadata
    for name, payload in payloads.items():
        try:
            fields[name] = payload.decode()
        except UnicodeDecodeError:
            fields[f"{name}_base64"] = b64encode(payload).decode()
    return json.dumps(fields | {name: value for name in EVENT_FIELDS if (value := getattr(details, name)) is not None})


def write(batch: Batch, form: str, terminal: bool) -> None:
    """Print a batch's records in one write."""
    if form == "text" and not terminal:
        # A pipe or file gets the raw bytes, without escaping.
        unwritten = memoryview(b"\n".join([*batch.values(), b""]))
        # With PYTHONUNBUFFERED, a write to a disk that fills up stores only a part, and raises nothing.
        while unwritten:
            unwritten = unwritten[sys.stdout.buffer.write(unwritten) :]
    else:
        print("\n".join(line(record, form) for record in batch))
    sys.stdout.flush()


def cell(value: object) -> str:
    """Format one value of a table."""
    if isinstance(value, list):
        value = ",".join(value) or None
    return "-" if value is None else escape(str(value))


def table(columns: Sequence[str], rows: Iterable[Sequence[object]], form: str) -> None:
    """Print rows in aligned columns, or as one JSON object each."""
    if form == "json":
        for row in rows:
            print(json.dumps(dict(zip(columns, row, strict=True))))
    else:
        lines = [[cell(value) for value in row] for row in (columns, *rows)]
        widths = [max(map(len, column)) for column in zip(*lines, strict=True)]
        for cells in lines:
            print("  ".join(text.ljust(width) for text, width in zip(cells, widths, strict=True)).rstrip())
    sys.stdout.flush()
