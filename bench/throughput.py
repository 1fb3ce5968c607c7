#!/usr/bin/env python3
"""Time the operations of operations.py, and print a table for each record size and language.

The clusters and each program run in separate processes. Each round runs every program of a table once, so that
background load affects them alike. Figures are medians over the rounds, and so are the ratios.
"""

import argparse
import os
import sys
from contextlib import ExitStack
from dataclasses import dataclass
from fnmatch import fnmatch
from pathlib import Path
from statistics import median

import chart
from measuring import Program, add_wire_version, peers
from operations import BARE, LANGUAGES, OPERATIONS, Operation
from readers import PEERS, Topics, commands

BESIDE = "other checkout"
# The chart shows these languages and operations, with these labels.
CHART_LANGUAGES = {"python": "Python", "node": "Node"}
CHART_OPERATIONS = {"loop-parse": "loop", "service-parse": "service, by key"}


@dataclass
class Row:
    """An operation's program, and those that it is compared with."""

    operation: Operation
    records: int
    ours: Program
    others: dict[str, Program]


def selected(patterns: list[str], language: str) -> list[Operation]:
    """List a language's operations that match a pattern, and their baselines."""
    available = [operation for operation in OPERATIONS if language in operation.languages]
    matching = [operation for operation in available if any(fnmatch(operation.name, each) for each in patterns)]
    baselines = {operation.baseline for operation in matching}
    return [operation for operation in available if operation in matching or operation.name in baselines]


def row_of(operation: Operation, language: str, topics: Topics, arguments: argparse.Namespace) -> Row:
    """Prepare the programs of a row."""
    # The programs of CURSUS_BENCH_PEERS do what the bare loop does.
    names = [*operation.peers, *(peers() if BARE in operation.peers else [])]
    names = [name for name in names if language in PEERS[name].languages and not arguments.no_peers]
    count = topics.count(operation, names)
    others = {name: topics.peer_program(name, operation, count) for name in names}
    if arguments.beside:
        others[BESIDE] = topics.our_program(commands(arguments.beside.resolve())[language], operation, count)
    return Row(operation, count, topics.our_program(commands()[language], operation, count), others)


def measure(rows: list[Row], rounds: int) -> None:
    """Run each distinct program once in each round. Rows that name the same program of a peer share its results."""
    distinct: dict[tuple[str, ...], Program] = {}
    for row in rows:
        row.ours = distinct.setdefault(tuple(row.ours.command), row.ours)
        row.others = {name: distinct.setdefault(tuple(other.command), other) for name, other in row.others.items()}
    programs = list(distinct.values())
    for number in range(rounds):
        if sys.stderr.isatty():
            print(f"round {number + 1} of {rounds}", end="\r", file=sys.stderr, flush=True)
        # Alternate the order, because each run affects the next.
        for program in reversed(programs) if number % 2 else programs:
            program.measure([])


def ratio(ours: list[float], theirs: list[float]) -> str:
    """Format the median of the rounds' ratios, and their range if there are several."""
    each = [here / there for here, there in zip(ours, theirs, strict=True)]
    extremes = f" ({min(each):.2f} to {max(each):.2f})" if len(each) > 1 else ""
    return f"{median(each):,.2f}{extremes}"


def cells(row: Row, by_name: dict[str, Program]) -> dict[str, str]:
    """Format a row's figures, by the heading of their column."""
    ours = row.ours
    found = {"records": f"{row.records:,}", "records/s": f"{median(ours.rates):,.0f}"}
    found["CPU µs/record"] = f"{median(ours.costs) * 1e6:,.2f}"
    baseline = by_name.get(row.operation.baseline or "")
    found["CPU / baseline's"] = ratio(ours.costs, baseline.costs) if baseline else ""
    found["baseline"] = baseline.name if baseline else ""
    if ours.delays:
        found["p99 loop delay, ms"] = f"{median(ours.delays):.1f}"
    for name, other in row.others.items():
        found[f"rate / {name}'s"] = ratio(ours.rates, other.rates)
    if BESIDE in row.others:
        found[f"CPU / {BESIDE}'s"] = ratio(ours.costs, row.others[BESIDE].costs)
    return found


def table(title: str, rows: list[Row]) -> str:
    """Lay out the rows, with the columns that any of them has."""
    by_name = {row.operation.name: row.ours for row in rows}
    figures = {row.operation.name: cells(row, by_name) for row in rows}
    headings = {heading: heading for found in figures.values() for heading in found}
    lines = {title: headings, **figures}
    widths = {heading: max(len(line.get(heading, "")) for line in lines.values()) + 3 for heading in headings}
    name_width = max(map(len, lines))
    text = []
    for name, line in lines.items():
        columns = "".join(line.get(heading, "").rjust(width) for heading, width in widths.items())
        text.append(f"{name:<{name_width}}{columns}".rstrip())
    return "\n".join(text)


def bars(language: str, rows: list[Row]) -> list[chart.Bar]:
    """Describe a language's charted rows, and then the peers' loops, which those rows share."""
    prefix = CHART_LANGUAGES[language]
    charted = [row for row in rows if row.operation.name in CHART_OPERATIONS]
    found = [chart.bar(f"{prefix}: {CHART_OPERATIONS[row.operation.name]}", row.ours) for row in charted]
    for name, peer in charted[0].others.items():
        found.append(chart.bar(f"{prefix}: {name}, loop", peer, is_peer=True))
    return found


def parsed() -> argparse.Namespace:
    """Read the command line."""
    names = [operation.name for operation in OPERATIONS]
    parser = argparse.ArgumentParser(
        description=__doc__,
        epilog=f"operations: {', '.join(names)}",
        formatter_class=argparse.ArgumentDefaultsHelpFormatter,
    )
    parser.add_argument(
        "--operations", nargs="+", default=["*"], metavar="NAME", help="names, or patterns as in a shell"
    )
    parser.add_argument("--languages", nargs="+", default=LANGUAGES, choices=LANGUAGES, help="our readers")
    parser.add_argument(
        "--sizes", nargs="+", type=int, default=[100, 1_000, 10_000], help="bytes of a value, at least 100"
    )
    parser.add_argument("--no-peers", action="store_true", help="run only our programs")
    parser.add_argument("--records", type=int, default=4_000_000, help="100-byte records for the fastest operations")
    parser.add_argument("--rounds", type=int, default=3, help="runs of each program")
    parser.add_argument("--quick", action="store_true", help="a quarter of the records, one round")
    parser.add_argument("--partitions", type=int, default=24, help="partitions of each topic")
    parser.add_argument("--brokers", type=int, default=3, help="brokers in the embedded cluster")
    parser.add_argument("--on", metavar="HOST:PORT", help="write topics to these brokers and read from them")
    parser.add_argument("--set", action="append", default=[], metavar="NAME=VALUE", help="a setting of our readers")
    parser.add_argument("--beside", type=Path, help="another checkout to compare with, built by `make bench`")
    parser.add_argument("--chart", type=Path, help="measure only the chart's first panel, and draw it in this file")
    add_wire_version(parser)
    arguments = parser.parse_args()
    if arguments.chart:
        arguments.languages = list(CHART_LANGUAGES)
        arguments.operations = list(CHART_OPERATIONS)
        arguments.sizes = [100]
    for pattern in arguments.operations:
        if not any(fnmatch(name, pattern) for name in names):
            parser.error(f"no operation matches {pattern!r}: --help lists them")
    if min(arguments.sizes) < 100:
        parser.error("a value below 100 bytes is not valid JSON: use WHAT=scaling for those")
    if arguments.quick:
        arguments.records, arguments.rounds = arguments.records // 4, 1
    return arguments


def main() -> None:
    """Measure and print each table."""
    arguments = parsed()
    layout = f"up to {arguments.records:,} records in {arguments.partitions} partitions, Wire v{arguments.wire_version}"
    print(f"{layout}; medians of {arguments.rounds} rounds; {os.cpu_count()} processors", flush=True)
    charted: list[chart.Bar] = []
    for size in arguments.sizes:
        with ExitStack() as stack:
            topics = Topics(stack, arguments, size)
            for language in arguments.languages:
                operations = selected(arguments.operations, language)
                rows = [row_of(operation, language, topics, arguments) for operation in operations]
                if rows:
                    measure(rows, arguments.rounds)
                    print(f"\n{table(f'{language}, {size:,} bytes', rows)}", flush=True)
                if arguments.chart:
                    charted += bars(language, rows)

    if arguments.chart:
        caption = chart.caption_beside_kafka_clients(arguments.partitions)
        chart.update(
            "parse", chart.Panel(title="Parsing each value as JSON", caption=caption, bars=charted), arguments.chart
        )


if __name__ == "__main__":
    main()
