#!/usr/bin/env python3
"""Compare a Python loop with the same loop on Cursus's own Python client. Both parse every value as JSON.

That client speaks only Wire v1. The loops read from one embedded v1 broker, or from the real brokers that
CURSUS_BROKERS names. The benchmark leaves its topic and its groups on those.
"""

import argparse
import os
import sys
from contextlib import ExitStack
from importlib.metadata import version
from pathlib import Path
from uuid import uuid4

import chart
from measuring import HERE, Program, built, cluster, factor, publish


def programs() -> list[Program]:
    """List the loops, starting with ours."""
    loop = [sys.executable, str(HERE / "client_loops.py")]
    theirs = f"cursus-client {version('cursus-client')}"
    return [
        Program(f"cursus-consumer {version('cursus-consumer')}", [*loop, "cursus-consumer"]),
        Program(theirs, [*loop, "cursus-client"]),
        Program(f"{theirs}, commit_batch_size=1000000", [*loop, "cursus-client", "--commit-batch-size=1000000"]),
    ]


def print_table(measured: list[Program]) -> None:
    """Print each loop's rate, and how many times as fast ours was."""
    ours = measured[0]
    print(f"{'':<48}{'records/s':>10}{'':<24}ours is faster by")
    for program in measured:
        extremes = f" ({min(program.rates):,.0f} to {max(program.rates):,.0f})"
        faster_by = "" if program is ours else factor(ours, program)
        print(f"{program.name:<48}{program.rate:>10,.0f}{extremes:<24}{faster_by}".rstrip())


def panel(measured: list[Program], arguments: argparse.Namespace) -> chart.Panel:
    """Describe the results for the chart."""
    ours, default, tuned = measured
    server = "a real" if arguments.on else "an embedded"
    return chart.Panel(
        title="Python beside Cursus's own client, parsing each value with json.loads",
        caption=f"{arguments.size}-byte values from {server} Wire v1 broker, including startup.",
        bars=[
            chart.bar("Loop", ours),
            chart.bar("cursus-client", default, is_peer=True),
            chart.bar("cursus-client, committing rarely", tuned, is_peer=True),
        ],
    )


def main() -> None:
    """Write one topic, and let the loops read it in turn."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument(
        "--on",
        metavar="HOST:PORT",
        default=os.environ.get("CURSUS_BROKERS"),
        help="use these Wire v1 brokers instead of an embedded one",
    )
    parser.add_argument("--records", type=int, default=192_000, help="records in the topic")
    parser.add_argument("--size", type=int, default=100, help="bytes per value")
    parser.add_argument("--partitions", type=int, default=6, help="partitions of the topic")
    parser.add_argument("--rounds", type=int, default=5, help="runs of each loop, after one warm-up")
    parser.add_argument("--chart", type=Path, help="update chart.json, and draw its chart in this file")
    arguments = parser.parse_args()

    measured = programs()
    with ExitStack() as stack:
        brokers = arguments.on or stack.enter_context(cluster(built(), 1, 1, [], wire_version=1))
        options = [f"--brokers={brokers}", f"--topic=bench-{uuid4()}", f"--records={arguments.records}"]
        publish(built(), [*options, f"--partitions={arguments.partitions}", f"--size={arguments.size}"])
        Program("warm-up", measured[0].command).measure(options)
        for number in range(arguments.rounds):
            for program in reversed(measured) if number % 2 else measured:
                program.measure(options)

    print(
        f"Each loop parses {arguments.records:,} JSON values of {arguments.size} bytes from {arguments.partitions} "
        f"partitions on {arguments.on or 'one embedded Wire v1 broker'}.\n"
        f"Times include connecting and joining. Rounds: {arguments.rounds}.\n"
    )
    print_table(measured)
    if arguments.chart:
        chart.update("cursus-client", panel(measured, arguments), arguments.chart)


if __name__ == "__main__":
    main()
