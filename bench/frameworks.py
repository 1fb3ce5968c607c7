#!/usr/bin/env python3
"""Compare a full service with confluent-kafka, Quix Streams, FastStream, kafkajs and kafka-crab-js.

Every service parses each value as JSON. In the second workload it then computes a checksum, and in the third it waits
1 ms. Ours read from an embedded cluster, and the peers read a copy of that topic from librdkafka's mock cluster.
The first run installs the Python frameworks.
"""

import argparse
import os
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path
from statistics import geometric_mean

import chart
from measuring import HANDLERS, HERE, Program, factor, keyed, mock_cluster

# The mock cluster retains little more than this in four partitions.
RECORDS = 100_000
# A peer that waits for one call at a time needs about 10 s for these.
FEW_RECORDS = 10_000
ENVIRONMENT = HERE.parent / "target/bench-frameworks"
FRAMEWORKS_PYTHON = str(ENVIRONMENT / "bin/python")

WORKLOADS = {
    "parse": "A handler that parses each value as JSON",
    "compute": "A handler that parses each value and then computes its checksum in Python",
    "wait": "A handler that parses each value and then waits 1 ms",
}


@dataclass
class Service:
    """A program that runs one workload."""

    program: Program
    ours: Program | None = None
    """For a peer, our service in the same language."""
    our_loop: Program | None = None
    """For a peer that is a loop, ours."""

    @property
    def is_peer(self) -> bool:
        return self.ours is not None


@dataclass
class Comparison:
    """Services that run one workload on the same records."""

    workload: str
    records: int
    services: list[Service]


def comparison(workload: str, records: int) -> Comparison:
    """List the services that are compared in a workload with this many records."""

    def program(name: str, interpreter: str, script: str) -> Program:
        return Program(name, [interpreter, str(HANDLERS / script), workload])

    confluent_style = "64 threads" if workload == "wait" else "loop"
    python = program("Python: service, by key", sys.executable, "cursus_service.py")
    confluent = program(f"Python: confluent-kafka, {confluent_style}", sys.executable, "confluent_service.py")
    quix = program("Python: Quix Streams", FRAMEWORKS_PYTHON, "quix_service.py")
    faststream = program("Python: FastStream on aiokafka", FRAMEWORKS_PYTHON, "faststream_service.py")
    node = program("Node: service, by key", "node", "cursus-service.mjs")
    kafkajs = program("Node: kafkajs eachMessage", "node", "kafkajs-service.mjs")
    crab = program("Node: kafka-crab-js stream", "node", "crab-service.mjs")
    loop = program("Python: loop", sys.executable, "cursus_loop.py")

    services = [Service(python)]
    frameworks = [Service(quix, ours=python), Service(faststream, ours=python)]
    if workload == "parse":
        # throughput.py compares the other peers in this workload, on more records.
        services += frameworks
    elif workload == "compute":
        services += [Service(loop), Service(confluent, ours=python, our_loop=loop)]
    else:
        services.append(Service(confluent, ours=python))
        if records == FEW_RECORDS:
            services += [*frameworks, Service(node), Service(kafkajs, ours=node), Service(crab, ours=node)]
    return Comparison(workload, records, services)


def install_frameworks() -> None:
    """Install the pinned frameworks apart from the packages that the tests use."""
    if not Path(FRAMEWORKS_PYTHON).exists():
        # Quix Streams needs rocksdict, which has no build for a newer Python.
        version = (HANDLERS / ".python-version").read_text().strip()
        subprocess.run([f"python{version}", "-m", "venv", "--clear", ENVIRONMENT], cwd=HANDLERS, check=True)
    pip = [FRAMEWORKS_PYTHON, "-m", "pip", "install", "--quiet", "--disable-pip-version-check"]
    subprocess.run([*pip, "-r", "requirements.txt"], cwd=HANDLERS, check=True)


def measure(compared: Comparison, rounds: int) -> None:
    """Fill both clusters with the same records, and let the services read them in turn."""
    with keyed(compared.records, wire_version=2) as source, mock_cluster(source) as mock:
        embedded = source[0]
        for number in range(rounds):
            # Alternate the order, because each run affects the next.
            for service in reversed(compared.services) if number % 2 else compared.services:
                brokers = mock if service.is_peer else embedded
                service.program.measure([brokers, *source[1:]])


def row(service: Service) -> str:
    """Format a service's means, and for a peer, our rate divided by its rate."""
    program = service.program
    server = "librdkafka's mock" if service.is_peer else "embedded Wire v2"
    microseconds = geometric_mean(program.costs) * 1e6
    line = f"{program.name:<38}{server:<18}{program.rate:>11,.0f}{microseconds:>9.1f} µs"
    if service.ours is not None:
        line += f"    {factor(service.ours, program)}"
    if service.our_loop is not None:
        line += f"; our loop: {factor(service.our_loop, program)}"
    return line


def print_table(compared: Comparison) -> None:
    """Print a comparison's results."""
    print(f"\n{WORKLOADS[compared.workload]}: {compared.records:,} records")
    print(f"{'':<38}{'cluster':<18}{'records/s':>11}{'CPU/record':>12}    ours / peer")
    for service in compared.services:
        print(row(service), flush=True)


def panel(compared: Comparison) -> chart.Panel:
    """Describe a comparison's results for the chart."""
    return chart.Panel(
        title=WORKLOADS[compared.workload],
        caption=chart.caption_beside_kafka_clients(partitions=4),
        bars=[chart.bar(each.program.name, each.program, is_peer=each.is_peer) for each in compared.services],
    )


def main() -> None:
    """Measure in rounds, and print a table for each comparison."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("--rounds", type=int, default=10, help="runs of each service")
    parser.add_argument("--quick", action="store_true", help="a tenth of the records, one round")
    parser.add_argument("--chart", type=Path, help="update chart.json, and draw its chart in this file")
    arguments = parser.parse_args()

    charted = comparison("wait", FEW_RECORDS)
    comparisons = [*(comparison(workload, RECORDS) for workload in WORKLOADS), charted]
    if arguments.quick:
        arguments.rounds = 1
        for compared in comparisons:
            compared.records //= 10

    install_frameworks()
    layout = "100-byte values, 4 partitions, 3 brokers"
    print(f"{layout}; geometric means of {arguments.rounds} rounds; {os.cpu_count()} processors", flush=True)
    for compared in comparisons:
        measure(compared, arguments.rounds)
        print_table(compared)
    if arguments.chart:
        chart.update("wait", panel(charted), arguments.chart)


if __name__ == "__main__":
    main()
