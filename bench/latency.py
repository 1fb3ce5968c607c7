#!/usr/bin/env python3
"""Measure how long records take from being sent to being polled, and what a consumer costs that has little to do.

Each program reads a thousand records a second for some seconds, and then has nothing to read in 64 partitions. Programs
of yours are given `--seconds` and print what `cursus-bench latency` prints: CURSUS_BENCH_PEERS="name=command".
"""

import argparse
import subprocess
from contextlib import ExitStack
from statistics import median
from uuid import uuid4

from measuring import add_wire_version, built, cluster, peers, publish, told

RATE = 1_000
MODES = ("auto", "streaming", "polling")


def main() -> None:
    """Measure in rounds, and print the medians."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument(
        "--on", metavar="HOST:PORT", help="brokers that are there, instead of a cluster that is started"
    )
    parser.add_argument("--seconds", type=int, default=5)
    parser.add_argument("--rounds", type=int, default=5)
    add_wire_version(parser)
    arguments = parser.parse_args()
    bench = str(built() / "cursus-bench")
    programs = {f"engine, {mode}": [bench, "latency", f"--set=mode={mode}"] for mode in MODES} | peers()
    measured: dict[str, list[tuple[float, ...]]] = {name: [] for name in programs}
    with ExitStack() as stack:
        brokers = f"--brokers={arguments.on or stack.enter_context(cluster(built(), 1, 1, [], arguments.wire_version))}"
        for _ in range(arguments.rounds):
            for name, command in programs.items():
                busy, idle = f"--topic=busy-{uuid4()}", f"--topic=idle-{uuid4()}"
                publish(built(), [brokers, idle, "--partitions=64", "--records=64"])
                publish(built(), [brokers, busy, "--partitions=6", "--records=6"])
                # Longer than the reader takes to begin and to measure.
                more = f"--records={RATE * (arguments.seconds + 15)}"
                write = [bench, "publish", brokers, busy, "--partitions=6", more, f"--rate={RATE}"]
                with subprocess.Popen(write) as writer:
                    options = [brokers, f"--seconds={arguments.seconds}"]
                    read = told([*command, *options, busy, f"--group=busy-{uuid4()}"])
                    writer.kill()
                rest = told([*command, *options, idle, f"--group=idle-{uuid4()}"])
                measured[name].append((read["p50_ms"], read["p99_ms"], read["cores"] * 100, rest["cores"] * 100))
    print(f"{'':<24}{'p50':>10}{'p99':>12}{'of a core':>12}{'idle, 64 partitions':>22}")
    for name, rounds in measured.items():
        half, most, busy_share, idle_share = (median(each) for each in zip(*rounds, strict=True))
        print(f"{name:<24}{half:>7.1f} ms{most:>9.1f} ms{busy_share:>10.1f} %{idle_share:>20.2f} %")


if __name__ == "__main__":
    main()
