"""Shared benchmark helpers: run a cluster in its own process, and collect the results of consumer programs."""

import argparse
import json
import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path
from statistics import geometric_mean, median
from uuid import uuid4

HERE = Path(__file__).resolve().parent
HANDLERS = HERE / "handlers"
TOPIC = "orders"


@dataclass
class Program:
    """A consumer program and its results so far."""

    name: str
    command: list[str]
    in_group: bool = True
    rates: list[float] = field(default_factory=list)
    costs: list[float] = field(default_factory=list)
    delays: list[float] = field(default_factory=list)
    """The 99th percentile of event-loop delay, in milliseconds."""

    @property
    def rate(self) -> float:
        """The geometric mean of the rates. Unlike medians, two of these divide to the mean of the rounds' ratios."""
        return geometric_mean(self.rates)

    def measure(self, options: list[str]) -> None:
        """Read the topic once, in a group of its own."""
        command = [*self.command, *options]
        measured = result_of([*command, *([f"--group=bench-{uuid4()}"] if self.in_group else [])])
        self.rates.append(measured["records"] / measured["seconds"])
        self.costs.append((measured["user_seconds"] + measured["system_seconds"]) / measured["records"])
        if "loop_delay_p99_ms" in measured:
            self.delays.append(measured["loop_delay_p99_ms"])


def result_of(command: list[str]) -> dict[str, float]:
    """Run a program, and return the result on its last line. Its warnings are shown only if it fails."""
    done = subprocess.run(command, capture_output=True, check=False, text=True)
    if done.returncode != 0:
        raise SystemExit(f"{done.stderr}{' '.join(command)}: ended with {done.returncode}")
    measured: dict[str, float] = json.loads(done.stdout.splitlines()[-1])
    return measured


def publish(binaries: Path, options: list[str]) -> None:
    """Create a topic if necessary, and write records to it."""
    subprocess.run([str(binaries / "cursus-bench"), "publish", *options], check=True)


def peers(variable: str = "CURSUS_BENCH_PEERS") -> dict[str, list[str]]:
    """List other programs to compare: CURSUS_BENCH_PEERS="Go client=./read --fast;other=./other"."""
    given = filter(None, os.environ.get(variable, "").split(";"))
    return {name: command.split() for name, _, command in (peer.partition("=") for peer in given)}


def add_wire_version(parser: argparse.ArgumentParser) -> None:
    """Add the option that selects the cluster's protocol. The programs detect it."""
    parser.add_argument("--wire-version", type=int, choices=(1, 2), default=2, help="the brokers' wire protocol")


@contextmanager
def cluster(
    binaries: Path, brokers: int, partitions: int, produced: list[tuple[int, int]], wire_version: int
) -> Iterator[str]:
    """Run a cluster filled with each (count, size) of records in turn, and yield its brokers."""
    command = [str(binaries / "cursus-embedded"), f"--brokers={brokers}", f"--topic={TOPIC}:{partitions}"]
    command.append(f"--topic={TOPIC}.failed:1")
    command += [f"--produce={TOPIC}:{records}:{size}" for records, size in produced]
    with process([*command, f"--wire-version={wire_version}"]) as ready:
        yield ",".join(ready["brokers"])


@contextmanager
def filled_cluster(brokers: int, partitions: int, records: int, size: int, wire_version: int) -> Iterator[list[str]]:
    """Run a cluster whose records have 10,000 keys and JSON values, and yield the options to read them."""
    with cluster(built(), brokers, partitions, [], wire_version) as addresses:
        options = [f"--brokers={addresses}", f"--topic={TOPIC}", f"--records={records}"]
        publish(built(), [*options, f"--partitions={partitions}", f"--size={size}", "--keys=10000"])
        yield options


def keyed(records: int, wire_version: int) -> AbstractContextManager[list[str]]:
    """Run the cluster for slow handlers, which has 4 partitions."""
    return filled_cluster(3, 4, records, 100, wire_version)


@contextmanager
def mock_cluster(source: list[str]) -> Iterator[str]:
    """Run librdkafka's mock cluster with a copy of the topic that these options read, and yield its `--brokers`."""
    with process([sys.executable, str(HERE / "rdkafka/cluster.py"), *source]) as ready:
        yield f"--brokers={','.join(ready['brokers'])}"


@contextmanager
def process(command: list[str]) -> Iterator[dict[str, list[str]]]:
    """Run a command that prints its brokers when ready, until the context exits."""
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as running:
        try:
            assert running.stdout is not None
            ready = running.stdout.readline()
            if not ready:
                raise SystemExit(f"{command[0]} didn't start")
            yield json.loads(ready)
        finally:
            running.terminate()


@cache
def built() -> Path:
    """Return the folder of the Rust binaries. CURSUS_BENCH_BINARIES names another, such as a debug build's."""
    if folder := os.environ.get("CURSUS_BENCH_BINARIES"):
        return Path(folder).resolve()
    command = ["cargo", "metadata", "--no-deps", "--format-version=1"]
    metadata = json.loads(subprocess.run(command, cwd=HERE, check=True, capture_output=True).stdout)
    return Path(metadata["target_directory"]) / "release"


def ratios(program: Program, other: Program) -> str:
    """Give the ratios of two programs' rates and costs, round by round."""
    both = ((program.rates, other.rates), (program.costs, other.costs))
    return "   ".join(spread([here / there for here, there in zip(*each, strict=True)]) for each in both).rstrip()


def factor(program: Program, other: Program) -> str:
    """Format how many times as fast a program is as another, followed by the lowest and the highest round."""
    each_round = [here / there for here, there in zip(program.rates, other.rates, strict=True)]
    return f"{program.rate / other.rate:.3g} ({min(each_round):.2g} to {max(each_round):.2g})"


def spread(ratios: list[float]) -> str:
    """Format a median, followed by the minimum and the maximum."""
    return f"{median(ratios):>8.3g} {f'({min(ratios):.2g} to {max(ratios):.2g})' if len(ratios) > 1 else '':<17}"
