#!/usr/bin/env python3
"""Measure how cost scales with partitions, record size, members per process and the size of a job.

A record's costs are relative to the bare loop, which reads the same frames in the same run.
"""

import argparse
import importlib.util
import sys
from contextlib import AbstractContextManager
from dataclasses import dataclass
from pathlib import Path
from statistics import median
from uuid import uuid4

from measuring import HERE, TOPIC, Program, add_wire_version, built, cluster, process, result_of, spread
lazy import matplotlib.pyplot as plt

PARTITIONS = (1, 6, 64, 250, 1_000)
# How many records there are of each size.
SIZES = {16: 4_000_000, 100: 4_000_000, 1_000: 1_000_000, 10_000: 100_000, 100_000: 10_000}
SPREAD = (1, 6, 64)
# Bytes per fetch, well below the 16 MiB limit of a Wire v1 response.
FRAME = 8_000_000
MEMBERS = (1, 5, 10, 25, 50)
IDLE_PARTITIONS = 2_000
# A job has few records, so that its figure shows what the topics and partitions themselves cost.
RECORDS_PER_PARTITION = 10

Curve = dict[int, float]


@dataclass
class Job:
    """A program that reads a whole backlog, and the topics that it reads."""

    command: list[str]
    topics: int
    partitions: int
    """Those of each topic."""

    def names(self) -> list[str]:
        """Return the topics' names."""
        return [f"{TOPIC}{number}" for number in range(self.topics)]

    def cluster(self, wire_version: int) -> AbstractContextManager[dict[str, list[str]]]:
        """Run a cluster that has the backlog."""
        command = [str(built() / "cursus-embedded"), f"--wire-version={wire_version}"]
        for name in self.names():
            command.append(f"--topic={name}:{self.partitions}")
            command.append(f"--produce={name}:{self.partitions * RECORDS_PER_PARTITION}:100")
        return process(command)

    def cpu_seconds(self, wire_version: int) -> float:
        """Run the job on a cluster of its own, and return its CPU time."""
        records = self.topics * self.partitions * RECORDS_PER_PARTITION
        with self.cluster(wire_version) as ready:
            settings = {"BROKERS": ",".join(ready["brokers"]), "TOPICS": ",".join(self.names()), "GROUP_ID": "job"}
            variables = [f"CURSUS_CONSUMER_{name}={value}" for name, value in settings.items()]
            took = result_of(["env", *variables, *self.command, str(records)])
        return took["user_seconds"] + took["system_seconds"]


PYTHON_RUN = [sys.executable, str(HERE / "job.py")]
MULTI_TOPIC = ["CURSUS_CONSUMER_GROUP_PROTOCOL=multi_topic", *PYTHON_RUN]
SEEKS = [*MULTI_TOPIC, f"--replay-at={RECORDS_PER_PARTITION - 1}"]
GROUP_PER_TOPIC = ["CURSUS_CONSUMER_GROUP_TEMPLATE={group}.{topic}", *PYTHON_RUN]
NODE_JOB = ["node", str(HERE / "job.mjs")]
# Each pair is a job, and one ten times as large.
JOBS = {
    "Python's run, 300 topics, multi_topic": (Job(MULTI_TOPIC, 300, 1), Job(MULTI_TOPIC, 3_000, 1)),
    "The same, with a seek in each topic": (Job(SEEKS, 300, 1), Job(SEEKS, 3_000, 1)),
    "Python's run, 300 topics, group_template": (Job(GROUP_PER_TOPIC, 300, 1), Job(GROUP_PER_TOPIC, 3_000, 1)),
    "Node's keyed job, 1,000 partitions": (Job(NODE_JOB, 1, 1_000), Job(NODE_JOB, 1, 10_000)),
}


def beside_bare(partitions: int, records: int, size: int, rounds: int, wire_version: int) -> tuple[float, float]:
    """Return the engine's rate, and its processor time per record, as shares of the bare loop's."""
    bench = str(built() / "cursus-bench")
    bare, engine = Program("bare", [bench, "bare"], in_group=False), Program("engine", [bench, "engine"])
    with cluster(built(), 3, partitions, [(records, size)], wire_version) as brokers:
        options = [f"--brokers={brokers}", f"--topic={TOPIC}", f"--records={records}"]
        options.append(f"--batch={min(8192, FRAME // size)}")
        Program("warm-up", bare.command, in_group=False).measure(options)
        for _ in range(rounds):
            bare.measure(options)
            engine.measure(options)
    rates = [ours / floor for ours, floor in zip(engine.rates, bare.rates, strict=True)]
    costs = [ours / floor for ours, floor in zip(engine.costs, bare.costs, strict=True)]
    return median(rates), median(costs)


def members(count: int, rounds: int, wire_version: int) -> dict[str, float]:
    """Measure several members of one group in one process."""
    command = [str(built() / "cursus-bench"), "members", f"--members={count}"]
    with cluster(built(), 3, max(MEMBERS), [(max(MEMBERS), 100)], wire_version) as brokers:
        options = [f"--brokers={brokers}", f"--topic={TOPIC}"]
        runs = [result_of([*command, *options, f"--group={uuid4()}"]) for _ in range(rounds)]
    return {name: median(run[name] for run in runs) for name in runs[0]}


def idle_cores(rounds: int, wire_version: int) -> float:
    """Return the CPU use of a consumer that has many partitions and no records."""
    command = [str(built() / "cursus-bench"), "latency", f"--topic={TOPIC}", "--seconds=10"]
    with cluster(built(), 3, IDLE_PARTITIONS, [], wire_version) as brokers:
        runs = [result_of([*command, f"--brokers={brokers}", f"--group={uuid4()}"]) for _ in range(rounds)]
    return median(run["cores"] for run in runs)


def print_jobs(rounds: int, wire_version: int) -> None:
    """Print the CPU time of each job at both its sizes, which alternate."""
    print(f"{'CPU time of a job':<44}{'as named':>10}{'10 times as large':>20}{'ratio':>8}")
    for name, (small, large) in JOBS.items():
        if wire_version == 1 and small.command in (MULTI_TOPIC, SEEKS):
            continue
        times = [(small.cpu_seconds(wire_version), large.cpu_seconds(wire_version)) for _ in range(rounds)]
        less, more = (median(column) for column in zip(*times, strict=True))
        ratios = spread([of_large / of_small for of_small, of_large in times])
        print(f"{name:<44}{less:>8.2f} s{more:>18.2f} s{ratios}".rstrip(), flush=True)


def draw(partitions: Curve, sizes: dict[int, Curve], idle: Curve, path: Path) -> None:
    """Draw the three curves."""
    if importlib.util.find_spec("matplotlib") is None:
        print("matplotlib is not installed: skipping the chart (pip install -r bench/requirements.txt)")
        return

    plt.rcParams.update({"svg.hashsalt": "cursus", "font.size": 8})
    figure, (left, middle, right) = plt.subplots(1, 3, figsize=(9, 2.6), layout="constrained")
    left.plot(list(partitions), list(partitions.values()), "o-")
    left.set(xscale="log", xlabel="partitions", title="processor time per record,\nof the bare loop's")
    for number, curve in sizes.items():
        middle.plot(list(curve), list(curve.values()), "o-", label=f"{number} partitions")
    middle.set(xscale="log", xlabel="bytes of a record", title="records per second,\nof the bare loop's")
    middle.legend(frameon=False)
    right.plot(list(idle), list(idle.values()), "o-")
    right.set(xlabel="members in one process", title="% of a core\nwith nothing to read")
    for axes in (left, middle, right):
        axes.set_ylim(bottom=0)
        axes.spines[["top", "right"]].set_visible(False)
    figure.savefig(path, metadata={"Date": None})


def main() -> None:
    """Print each curve, and draw them."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--chart", type=Path, help="write a chart to this file")
    parser.add_argument("--only-jobs", action="store_true", help="measure only the jobs of many topics or partitions")
    add_wire_version(parser)
    arguments = parser.parse_args()
    rounds = arguments.rounds
    print_jobs(rounds, arguments.wire_version)
    if arguments.only_jobs:
        return
    print(f"\n{'4,000,000 records of 100 bytes':<40}{'records/s of bare':>20}{'CPU/record of bare':>20}")
    partitions = {}
    for number in PARTITIONS:
        rate, partitions[number] = beside_bare(number, 4_000_000, 100, rounds, arguments.wire_version)
        print(f"{f'{number:,} partitions':<40}{rate:>20.2f}{partitions[number]:>20.1f}", flush=True)
    sizes: dict[int, Curve] = {}
    for number in SPREAD:
        sizes[number] = {}
        for size, records in SIZES.items():
            sizes[number][size], cost = beside_bare(number, records, size, rounds, arguments.wire_version)
            name = f"{size:,} bytes, {number} partitions"
            print(f"{name:<40}{sizes[number][size]:>20.2f}{cost:>20.1f}", flush=True)
    print(f"\n{'members in one process':<24}{'to start':>10}{'% of a core, idle':>20}{'to close':>10}{'peak':>10}")
    idle = {}
    for count in MEMBERS:
        took = members(count, rounds, arguments.wire_version)
        idle[count] = took["cores"] * 100
        start, close, peak = took["start_seconds"], took["close_seconds"], took["peak_bytes"] / 1e6
        print(f"{count:<24}{start:>8.2f} s{idle[count]:>20.2f}{close:>8.2f} s{peak:>7.0f} MB", flush=True)
    print(f"\nidle on {IDLE_PARTITIONS:,} partitions: {idle_cores(rounds, arguments.wire_version):.1%} of a core")
    if arguments.chart:
        draw(partitions, sizes, idle, arguments.chart)


if __name__ == "__main__":
    main()
