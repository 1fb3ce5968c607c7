#!/usr/bin/env python3
"""Measure publish-to-poll latency, and the CPU use of a lightly loaded or idle consumer.

The engine reads 1,000 records per second in each mode, then idles on 64 partitions. To compare your own program, set
CURSUS_BENCH_PEERS="name=command". It receives `--seconds` and must print the same JSON as `cursus-bench latency`.

Services in Python, asyncio and Node then handle 1,000 records per second, beside confluent-kafka with 64 threads.

Last, loops receive 20 records per second on random partitions of real brokers. That part needs CURSUS_BROKER_BIN, or
--on and --pids. It times each record from the producer's acknowledgement, and measures the brokers' CPU use.
"""

import argparse
import importlib.util
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from statistics import median
from uuid import uuid4

import trickle
from measuring import HERE, add_wire_version, built, cluster, peers, process, publish, result_of, spread
from real_brokers import add_pids, are_given

RATE = 1_000
MODES = ("auto", "streaming")

SERVICE, CONFLUENT = "Python, by key", "confluent-kafka, 64 threads"
# The mock cluster's topics have four partitions.
SERVICE_LAYOUT = ["--partitions=4", "--keys=10000"]

Result = dict[str, float]


@contextmanager
def live_topic(brokers: str, layout: list[str], seconds: int) -> Iterator[str]:
    """Create a topic, publish to it at the rate, and yield its option."""
    topic = f"--topic=busy-{uuid4()}"
    publish(built(), [brokers, topic, *layout, "--records=6"])
    # Keep publishing until the reader has started and finished measuring.
    records = f"--records={RATE * (seconds + 15)}"
    command = [str(built() / "cursus-bench"), "publish", brokers, topic, *layout, records, f"--rate={RATE}"]
    with subprocess.Popen(command) as writer:
        try:
            yield topic
        finally:
            writer.kill()


def read(command: list[str], brokers: str, topic: str, seconds: int) -> Result:
    """Run a reader in a group of its own."""
    return result_of([*command, brokers, topic, f"--seconds={seconds}", f"--group=bench-{uuid4()}"])


def compare_modes(brokers: str, seconds: int, rounds: int) -> None:
    """Measure the engine in rounds, and print the medians."""
    bench = str(built() / "cursus-bench")
    programs = {f"engine, {mode}": [bench, "latency", f"--set=mode={mode}"] for mode in MODES} | peers()
    measured: dict[str, list[tuple[float, ...]]] = {name: [] for name in programs}
    for _ in range(rounds):
        for name, command in programs.items():
            idle = f"--topic=idle-{uuid4()}"
            publish(built(), [brokers, idle, "--partitions=64", "--records=64"])
            with live_topic(brokers, ["--partitions=6"], seconds) as topic:
                busy = read(command, brokers, topic, seconds)
            rest = read(command, brokers, idle, seconds)
            measured[name].append((busy["p50_ms"], busy["p99_ms"], busy["cores"] * 100, rest["cores"] * 100))
    print(f"{'':<24}{'p50':>10}{'p99':>12}{'of a core':>12}{'idle, 64 partitions':>22}")
    for name, results in measured.items():
        half, most, busy_share, idle_share = (median(each) for each in zip(*results, strict=True))
        print(f"{name:<24}{half:>7.1f} ms{most:>9.1f} ms{busy_share:>10.1f} %{idle_share:>20.2f} %")


def services(python: str, node_package: Path) -> dict[str, list[str]]:
    """Return the commands of our services, for one build of the packages."""
    return {
        SERVICE: [python, str(HERE / "live.py")],
        "asyncio, by key": [python, str(HERE / "live_asyncio.py")],
        "Node, by key": ["node", str(HERE / "live.mjs"), f"--package={node_package}"],
    }


def measure_service(command: list[str], brokers: str, seconds: int) -> Result:
    """Measure our service once. Its values have 8 bytes of send time and 100 of JSON."""
    with live_topic(brokers, [*SERVICE_LAYOUT, "--size=108"], seconds) as topic:
        return read(command, brokers, topic, seconds)


def measure_confluent(brokers: str, seconds: int) -> Result:
    """Measure confluent-kafka once, on a mock cluster that publishes the same kind of records."""
    topic = f"--topic=copied-{uuid4()}"
    source = [brokers, topic, "--records=10000"]
    publish(built(), [*source, *SERVICE_LAYOUT, "--size=100"])
    with process([sys.executable, str(HERE / "rdkafka/live_cluster.py"), *source, f"--rate={RATE}"]) as ready:
        mock = f"--brokers={','.join(ready['brokers'])}"
        return read([sys.executable, str(HERE / "rdkafka/live_threads.py")], mock, topic, seconds)


def cpu_per_record(result: Result) -> float:
    """Return the process's user and system time per record, in microseconds."""
    return (result["user_seconds"] + result["system_seconds"]) / result["records"] * 1e6


def compare_services(brokers: str, seconds: int, rounds: int, beside: Path | None) -> None:
    """Measure the services in rounds, and print the medians."""
    programs: dict[str, Callable[[str, int], Result]] = {}
    compared: list[tuple[str, str]] = []
    others = services(str(beside / ".venv/bin/python"), beside / "node") if beside else {}
    for name, command in services(sys.executable, HERE.parent / "node").items():
        programs[name] = partial(measure_service, command)
        if name in others:
            other = f"{name}, other build"
            programs[other] = partial(measure_service, others[name])
            compared.append((name, other))
    if importlib.util.find_spec("confluent_kafka") is None:
        print("skipping confluent-kafka: not installed (pip install -r bench/requirements.txt)")
    else:
        programs[CONFLUENT] = measure_confluent
        compared.append((SERVICE, CONFLUENT))
    measured: dict[str, list[Result]] = {name: [] for name in programs}
    for _ in range(rounds):
        for name, measure in programs.items():
            measured[name].append(measure(brokers, seconds))

    print(f"{'per record, parsing JSON':<30}{'voluntary switches':>18}{'CPU':>10}{'p50':>10}")
    for name, results in measured.items():
        switches = median(result["waits"] / result["records"] for result in results)
        cpu = median(cpu_per_record(result) for result in results)
        latency = median(result["p50_ms"] for result in results)
        print(f"{name:<30}{switches:>18.1f}{cpu:>7.0f} µs{latency:>7.1f} ms")
    for name, other in compared:
        pairs = zip(measured[name], measured[other], strict=True)
        ratios = [cpu_per_record(ours) / cpu_per_record(theirs) for ours, theirs in pairs]
        print(f"CPU of {name} / {other}, by round: {spread(ratios).strip()}")


def parsed() -> argparse.Namespace:
    """Read the command line."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("--on", metavar="HOST:PORT", help="use these brokers instead of an embedded cluster")
    add_pids(parser)
    parser.add_argument("--only", choices=("modes", "services", "trickle"), help="run one of the comparisons")
    parser.add_argument("--beside", type=Path, metavar="CLONE", help="also run a clone's services and loops")
    parser.add_argument("--seconds", type=int, default=5)
    parser.add_argument("--rounds", type=int, default=5)
    add_wire_version(parser)
    group = parser.add_argument_group("trickle")
    languages = list(trickle.LANGUAGES)
    group.add_argument("--languages", nargs="+", default=languages, choices=languages, help="our loops")
    group.add_argument("--partitions", nargs="+", type=int, default=[6, 120], help="the size of each topic")
    group.add_argument("--quiet", type=float, default=1, help="seconds without records before the idle measurement")
    return parser.parse_args()


def compare_on_one_cluster(arguments: argparse.Namespace) -> None:
    """Run the selected comparisons of modes and services."""
    with ExitStack() as stack:
        brokers = f"--brokers={arguments.on or stack.enter_context(cluster(built(), 1, 1, [], arguments.wire_version))}"
        if arguments.only != "services":
            compare_modes(brokers, arguments.seconds, arguments.rounds)
        if arguments.only == "modes":
            return
        if importlib.util.find_spec("cursus_consumer") is None:
            print("skipping the services: the Python package is not installed (make python)")
        else:
            compare_services(brokers, arguments.seconds, arguments.rounds, arguments.beside)


def main() -> None:
    """Run the selected comparisons."""
    arguments = parsed()
    if arguments.only != "trickle":
        compare_on_one_cluster(arguments)
    if arguments.only is None and not are_given(arguments):
        print("skipping the real brokers: set CURSUS_BROKER_BIN, or give --on and --pids")
    elif arguments.only in (None, "trickle"):
        for partitions in arguments.partitions:
            trickle.compare(partitions, arguments)


if __name__ == "__main__":
    main()
