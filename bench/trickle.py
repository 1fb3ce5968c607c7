"""The part of latency.py that runs on real brokers: a few records a second go to random partitions of a topic."""

import argparse
import json
import os
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from statistics import median, quantiles
from uuid import uuid4

from measuring import HERE, built, publish, result_of
from real_brokers import Brokers, real_brokers

RATE = 20
LANGUAGES = {"python": "Python", "node": "Node", "rust": "Rust"}
# Times in seconds: for a reader to find the end of each partition, to measure idle brokers, and for a reader to end.
SETTLE, IDLE, TIMEOUT = 1.5, 3, 30


@dataclass
class Reader:
    """A loop and its results so far. Delays are in milliseconds, and the brokers' CPU use is in percent of a core."""

    name: str
    command: list[str]
    delays: list[float] = field(default_factory=list)
    busy_cpu: list[float] = field(default_factory=list)
    idle_cpu: list[float] = field(default_factory=list)
    delays_after_idling: list[float] = field(default_factory=list)


def commands(beside: Path | None = None) -> dict[str, list[str]]:
    """Return each language's loop, for this checkout's build or another's."""
    python = str(beside / ".venv/bin/python") if beside else sys.executable
    binaries = beside / "target/release" if beside else built()
    return {
        "python": [python, str(HERE / "deliveries.py")],
        "node": ["node", str(HERE / "deliveries.mjs"), f"--package={(beside or HERE.parent) / 'node'}"],
        "rust": [str(binaries / "cursus-bench"), "deliveries"],
    }


@contextmanager
def cpu_use(brokers: Brokers, results: list[float]) -> Iterator[None]:
    """Append the brokers' CPU use during the context."""
    before, begun = brokers.cpu_seconds(), time.monotonic()
    yield
    results.append(100 * (brokers.cpu_seconds() - before) / (time.monotonic() - begun))


def write(source: list[str], records: int) -> dict[str, float]:
    """Publish records at the rate, and return when each value was acknowledged."""
    return result_of([str(built() / "cursus-bench"), "trickle", *source, f"--records={records}", f"--rate={RATE}"])


def measure(reader: Reader, brokers: Brokers, source: list[str], seconds: int, quiet: float) -> None:
    """Let a reader receive the records, then idle, and then receive one more."""
    records = RATE * seconds
    command = [*reader.command, *source, f"--records={records + 1}", f"--group=bench-{uuid4()}"]
    environment = os.environ | {"CURSUS_CONSUMER_AUTO_OFFSET_RESET": "latest"}
    with subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, text=True) as running:
        try:
            assert running.stdout is not None
            if not running.stdout.readline():
                raise SystemExit(f"{' '.join(command)}: didn't start")
            time.sleep(SETTLE)
            with cpu_use(brokers, reader.busy_cpu):
                acknowledged = write(source, records)
            time.sleep(quiet)
            with cpu_use(brokers, reader.idle_cpu):
                time.sleep(IDLE)
            last = write(source, 1)
            output, _ = running.communicate(timeout=TIMEOUT)
        finally:
            running.kill()
    if running.returncode != 0:
        raise SystemExit(f"{' '.join(command)}: ended with {running.returncode}")
    delivered = json.loads(output)
    reader.delays += [(delivered[value] - at) / 1000 for value, at in acknowledged.items()]
    reader.delays_after_idling += [(delivered[value] - at) / 1000 for value, at in last.items()]


def print_table(title: str, readers: list[Reader], without_reader: float) -> None:
    """Print the percentiles of all rounds' records, and the medians of the other figures."""
    print(f"\n{title}. Without a reader or a writer, the brokers use {without_reader:.1f} % of a core.")
    print(f"{'':<24}{'p50':>10}{'p95':>12}{"brokers' CPU":>15}{'when idle':>12}{'next record':>15}")
    for reader in readers:
        line = f"{reader.name:<24}{median(reader.delays):>7.1f} ms{quantiles(reader.delays, n=20)[-1]:>9.1f} ms"
        line += f"{median(reader.busy_cpu):>13.1f} %{median(reader.idle_cpu):>10.1f} %"
        print(f"{line}{median(reader.delays_after_idling):>12.1f} ms", flush=True)


def compare(partitions: int, arguments: argparse.Namespace) -> None:
    """Measure the readers in alternating rounds on one topic, and print the results."""
    readers = []
    for language in arguments.languages:
        readers.append(Reader(LANGUAGES[language], commands()[language]))
        if arguments.beside:
            other = commands(arguments.beside.resolve())[language]
            readers.append(Reader(f"{LANGUAGES[language]}, other build", other))

    without_reader: list[float] = []
    with real_brokers(arguments) as brokers:
        # Later runs reuse the topic, because each partition adds to the brokers' CPU use.
        source = [brokers.option, f"--topic=bench-trickle-{partitions}"]
        publish(built(), [*source, f"--partitions={partitions}"])
        time.sleep(SETTLE)
        with cpu_use(brokers, without_reader):
            time.sleep(IDLE)
        for number in range(arguments.rounds):
            for reader in reversed(readers) if number % 2 else readers:
                measure(reader, brokers, source, arguments.seconds, arguments.quiet)
    print_table(f"{RATE} records/s to {partitions} partitions", readers, without_reader[0])
