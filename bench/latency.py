#!/usr/bin/env python3
"""Measure publish-to-poll latency, and the CPU use of a lightly loaded or idle consumer.

Each program reads 1,000 records per second, then idles on 64 partitions. To compare your own program, set
CURSUS_BENCH_PEERS="name=command". It receives `--seconds` and must print the same JSON as `cursus-bench latency`.
"""

import argparse
import subprocess
from contextlib import ExitStack
from statistics import median
from uuid import uuid4

from measuring import add_wire_version, built, cluster, peers, publish, result_of

RATE = 1_000
MODES = ("auto", "streaming", "polling")


def main() -> None:
    """Measure in rounds, and print the medians."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("--on", metavar="HOST:PORT", help="use these brokers instead of an embedded cluster")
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
                # Keep publishing until the reader has started and finished measuring.
                more = f"--records={RATE * (arguments.seconds + 15)}"
                write = [bench, "publish", brokers, busy, "--partitions=6", more, f"--rate={RATE}"]
                with subprocess.Popen(write) as writer:
                    options = [brokers, f"--seconds={arguments.seconds}"]
                    read = result_of([*command, *options, busy, f"--group=busy-{uuid4()}"])
                    writer.kill()
                rest = result_of([*command, *options, idle, f"--group=idle-{uuid4()}"])
                measured[name].append((read["p50_ms"], read["p99_ms"], read["cores"] * 100, rest["cores"] * 100))
    print(f"{'':<24}{'p50':>10}{'p99':>12}{'of a core':>12}{'idle, 64 partitions':>22}")
    for name, rounds in measured.items():
        half, most, busy_share, idle_share = (median(each) for each in zip(*rounds, strict=True))
        print(f"{name:<24}{half:>7.1f} ms{most:>9.1f} ms{busy_share:>10.1f} %{idle_share:>20.2f} %")


if __name__ == "__main__":
    main()
