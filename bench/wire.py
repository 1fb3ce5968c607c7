#!/usr/bin/env python3
"""Compare the wire versions in one run. Needs only the Rust binaries.

One cluster per version holds the same records. Every program reads its whole topic once per round, and alternate rounds
run in reverse order. Figures are medians. A ratio is the median of the per-round ratios, followed by their range.
"""

import argparse
import os
from pathlib import Path
from statistics import median

from measuring import TOPIC, Program, built, cluster, ratios

ENGINE = {"batches": ["engine"], "every key and value": ["engine", "--touch"]}

Row = tuple[Program, Program]
"""A program and its baseline."""


def rows(v2: list[str], v1: list[str], other_binary: Path | None) -> list[Row]:
    """List the programs in running order, given the options that select each cluster."""
    binary = str(built() / "cursus-bench")
    bare = Program("v2 bare loop", [binary, "bare", *v2], in_group=False)
    found = [(bare, bare)]
    found += [(Program(f"v2 engine, {name}", [binary, *words, *v2]), bare) for name, words in ENGINE.items()]
    bare = Program("v1 bare loop", [binary, "bare", *v1], in_group=False)
    found.append((bare, bare))
    for name, words in ENGINE.items():
        engine = Program(f"v1 engine, {name}", [binary, *words, *v1])
        if other_binary is None:
            found.append((engine, bare))
        else:
            other = Program(f"v1 other checkout, {name}", [str(other_binary), *words, *v1])
            found += [(other, bare), (engine, other)]
    return found


def table(measured: list[Row]) -> str:
    """Format each program's medians and its ratios to its baseline."""
    lines = [f"{'':<40}{'records/s':>12}{'CPU/record':>12}{'rate ratio':>12}{'CPU ratio':>29}{'':19}baseline"]
    for program, baseline in measured:
        line = f"{program.name:<40}{median(program.rates):>12,.0f}{median(program.costs) * 1e9:>9.1f} ns"
        lines.append(line if program is baseline else f"{line}    {ratios(program, baseline):<56}{baseline.name}")
    return "\n".join(lines)


def main() -> None:
    """Measure in rounds, and print the table."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("--records", type=int, default=4_000_000, help="number of records in all partitions")
    parser.add_argument("--size", type=int, default=100, help="bytes per value")
    parser.add_argument("--partitions", type=int, default=6, help="number of partitions")
    parser.add_argument("--brokers", type=int, default=3, help="brokers per cluster")
    parser.add_argument("--batch", type=int, default=8192, help="maximum records per frame")
    parser.add_argument("--rounds", type=int, default=9, help="runs per program")
    parser.add_argument("--beside", type=Path, help="another checkout, whose engine is the baseline on Wire v1")
    arguments = parser.parse_args()
    other_binary = arguments.beside and arguments.beside.resolve() / "target/release/cursus-bench"
    if other_binary and not other_binary.exists():
        parser.error(f"{other_binary} is missing: run `cargo build --release -p cursus-bench` in {arguments.beside}")
    print(
        f"{arguments.records:,} records of {arguments.size} bytes, {arguments.partitions} partitions, "
        f"{arguments.batch} records per frame; medians of {arguments.rounds} rounds; {os.cpu_count()} processors\n",
        flush=True,
    )
    options = [f"--topic={TOPIC}", f"--records={arguments.records}", f"--batch={arguments.batch}"]
    layout = (built(), arguments.brokers, arguments.partitions, [(arguments.records, arguments.size)])
    with cluster(*layout, wire_version=2) as v2, cluster(*layout, wire_version=1) as v1:
        measured = rows([f"--brokers={v2}"], [f"--brokers={v1}"], other_binary)
        # The first read of freshly written memory is slower.
        for program, baseline in measured:
            if program is baseline:
                Program("warm-up", program.command, in_group=False).measure(options)
        for number in range(arguments.rounds):
            for program, _ in reversed(measured) if number % 2 else measured:
                program.measure(options)
    print(table(measured))


if __name__ == "__main__":
    main()
