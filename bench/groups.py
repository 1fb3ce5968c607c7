#!/usr/bin/env python3
"""Compare classic and cooperative groups in one run: a rolling restart under load, then throughput.

Each worker is a process that acks batches. After a steady phase, the oldest worker is closed and replaced at a fixed
interval. A record's partition counts as unmoved if a single worker consumed it during that record's interval.
"""

import argparse
import json
import subprocess
import time
from collections import defaultdict, deque
from statistics import quantiles
from typing import NamedTuple

from measuring import TOPIC, Program, built, process, ratios

PROTOCOLS = ("classic", "cooperative")
WARM_UP, STEADY, DRAIN = 6, 10, 6
"""Durations in seconds."""
BACKLOG = 4_000_000


class Delivery(NamedTuple):
    """One record as a worker received it. Times are in microseconds."""

    worker: int
    partition: int
    offset: int
    sent: int
    polled: int


def stop(worker: subprocess.Popen[str]) -> tuple[int, str]:
    """Close a worker gracefully, and return its process id and output."""
    output, _ = worker.communicate()
    if worker.returncode != 0:
        raise SystemExit(f"a worker ended with exit code {worker.returncode}")
    return worker.pid, output


def p99(deliveries: list[Delivery]) -> float:
    """Return the 99th percentile of the latency in milliseconds."""
    return quantiles([one.polled - one.sent for one in deliveries], n=100)[-1] / 1e3


def rolling_restart(bench: str, brokers: str, protocol: str, arguments: argparse.Namespace) -> str:
    """Run one rolling restart, and return its row of the table."""
    source = [f"--brokers={brokers}", f"--topic={protocol}"]
    total = (WARM_UP + STEADY + arguments.restarts * arguments.interval) * arguments.rate

    def start() -> subprocess.Popen[str]:
        command = [bench, "worker", *source, f"--group={protocol}", f"--set=group_protocol={protocol}"]
        return subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    workers, outputs = deque(start() for _ in range(arguments.workers)), []
    load = [f"--partitions={arguments.partitions}", f"--records={total}", f"--rate={arguments.rate}"]
    with subprocess.Popen([bench, "publish", *source, *load]):
        first_restart = time.time() + WARM_UP + STEADY
        for number in range(arguments.restarts):
            time.sleep(max(0, first_restart + number * arguments.interval - time.time()))
            outputs.append(stop(workers.popleft()))
            workers.append(start())
    time.sleep(DRAIN)
    outputs += map(stop, workers)

    deliveries = [Delivery(worker, *record) for worker, output in outputs for record in json.loads(output)]
    owners = defaultdict(set)

    def window(one: Delivery, shift: float = 0) -> tuple[int, float]:
        return one.partition, (one.sent / 1e6 + shift - first_restart) // arguments.interval

    for one in deliveries:
        # The margin includes the previous owner of a partition that moves at the very start of an interval.
        for shift in (0, 0.2):
            owners[window(one, shift)].add(one.worker)
    steady = p99([one for one in deliveries if -STEADY <= one.sent / 1e6 - first_restart < 0])
    during = [one for one in deliveries if one.sent / 1e6 >= first_restart]
    unmoved = p99([one for one in during if len(owners[window(one)]) == 1])
    distinct = len({(one.partition, one.offset) for one in deliveries})
    counts = f"{total:>10,}{total - distinct:>8}{len(deliveries) - distinct:>12}"
    return f"{protocol:<14}{counts}{steady:>12.1f}{unmoved:>12.1f}{unmoved / steady:>8.2f}{p99(during):>12.1f}"


def main() -> None:
    """Print both comparisons."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("--workers", type=int, default=8, help="consumer processes")
    parser.add_argument("--partitions", type=int, default=32, help="partitions of the topic")
    parser.add_argument("--rate", type=int, default=5_000, help="records per second")
    parser.add_argument("--restarts", type=int, default=16, help="number of restarts")
    parser.add_argument("--interval", type=int, default=2, help="seconds between restarts")
    parser.add_argument("--rounds", type=int, default=15, help="throughput runs per protocol")
    arguments = parser.parse_args()
    bench = str(built() / "cursus-bench")
    command = [str(built() / "cursus-embedded"), "--brokers=3", "--cooperative-groups"]
    command += [f"--topic={protocol}:{arguments.partitions}" for protocol in PROTOCOLS]
    with process([*command, f"--topic={TOPIC}:6", f"--produce={TOPIC}:{BACKLOG}:100"]) as ready:
        brokers = ",".join(ready["brokers"])
        latencies = f"{'p99 steady':>12}{'unmoved':>12}{'ratio':>8}{'all (ms)':>12}"
        print(f"{'':<14}{'records':>10}{'lost':>8}{'duplicates':>12}{latencies}", flush=True)
        for protocol in PROTOCOLS:
            print(rolling_restart(bench, brokers, protocol, arguments), flush=True)
        options = [f"--brokers={brokers}", f"--topic={TOPIC}", f"--records={BACKLOG}"]
        programs = [Program(name, [bench, "engine", f"--set=group_protocol={name}"]) for name in PROTOCOLS]
        Program("warm-up", programs[0].command).measure(options)
        for number in range(arguments.rounds):
            for program in reversed(programs) if number % 2 else programs:
                program.measure(options)
    print(f"\ncooperative / classic, records per second and CPU per record: {ratios(programs[1], programs[0])}")


if __name__ == "__main__":
    main()
