"""Summarises a topic's dead letters by group, error type and location."""

import re
from dataclasses import dataclass
from datetime import datetime

from cursus_consumer import Record
from cursus_consumer._cli.arguments import Arguments
from cursus_consumer._cli.clients import open_consumer, settings
from cursus_consumer._cli.output import report, table
from cursus_consumer._cli.positions import start_offsets
from cursus_consumer._cli.reading import read_to_end

COLUMNS = ("group", "topic", "letters", "first", "last", "example", "location", "cause")

IDENTIFIER = re.compile(r"\b[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}\b|\b[\da-f]{16,}\b|\d+", re.IGNORECASE)
"""A UUID, a hash or a number. Causes often name their record, which would give each letter a row of its own."""

ERROR_TYPE = re.compile(r"(?:\w+\.)*_*[A-Z]\w*(?=:|$)")
"""The class name with which a cause from Python or Node starts."""


def kind_of(cause: str, location: str | None) -> str:
    """Return what tells the failures of one location apart. The message counts only if nothing else is known."""
    if error_type := ERROR_TYPE.match(cause):
        return error_type[0]
    return "" if location else IDENTIFIER.sub("#", cause)


@dataclass
class Row:
    """The letters of one group and topic that failed in the same way."""

    group: str | None
    topic: str
    location: str | None
    cause: str
    example: str
    """The position of the letter that has this `cause`, as `--from` takes it."""
    letters: int = 0
    first: datetime | None = None
    last: datetime | None = None

    def cells(self) -> tuple[object, ...]:
        """Return the values of `COLUMNS`."""
        first, last = (time and f"{time:%Y-%m-%dT%H:%M:%SZ}" for time in (self.first, self.last))
        return self.group, self.topic, self.letters, first, last, self.example, self.location, self.cause


class Summary:
    """Counts the letters of one group, or of all groups if `group` is empty."""

    def __init__(self, group: str) -> None:
        self.group = group
        self.rows: dict[tuple[str | None, ...], Row] = {}
        self.other_records = 0

    def add(self, record: Record) -> None:
        """Count a record."""
        letter = record.dead_letter()
        if letter is None:
            self.other_records += 1
            return
        if self.group and letter.group != self.group:
            return
        kind = kind_of(letter.cause, letter.location)
        new = Row(letter.group, letter.topic, letter.location, letter.cause, f"{record.partition}:{record.offset}")
        row = self.rows.setdefault((letter.group, letter.topic, letter.location, kind), new)
        row.letters += 1
        if letter.time:
            row.first = min(row.first or letter.time, letter.time)
            row.last = max(row.last or letter.time, letter.time)


def run(args: Arguments) -> None:
    """Read the topic to its end without a group, and print each group's most frequent causes first."""
    with open_consumer(settings(args, "")) as consumer:
        starts = start_offsets(consumer, args, args.start or "earliest")
    summary = Summary(args.group)
    for batch in read_to_end(args, starts):
        for record in batch:
            summary.add(record)
    rows = sorted(summary.rows.values(), key=lambda row: (row.group or "", -row.letters, row.topic, row.cause))
    table(COLUMNS, [row.cells() for row in rows], args.format)
    if not rows:
        report(f"found no dead letters{f' of group {args.group}' if args.group else ''} in {args.topic}")
    if summary.other_records:
        report(f"records that are not dead letters: {summary.other_records}")
