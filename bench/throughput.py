#!/usr/bin/env python3
"""Measure the throughput of the engine, C, Python and Node against a bare socket loop, and print a table.

The cluster and each program run in separate processes. Each round runs every program once, so that background load
affects them alike. Figures are medians over the rounds. A ratio is the median of the per-round ratios to the bare loop.
"""

import argparse
import importlib.util
import os
import re
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from statistics import median
from uuid import uuid4

from measuring import (
    COMPRESSIONS,
    HERE,
    TOPIC,
    Program,
    add_wire_version,
    built,
    cluster,
    keyed,
    peers,
    process,
    publish,
    ratios,
)

# The programs, by their name in the table.
ENGINE = {"engine, batches": ["engine"], "engine, every key and value": ["engine", "--touch"]}
C = {"C, batches": "batches", "C, every key and value": "values"}
PYTHON = {
    "Python, batches": ["batches"],
    "Python, Arrow columns": ["arrow"],
    "Python, Arrow columns of 2,000": ["arrow", "--most=2000"],
    "Python, batch.values()": ["values"],
    "Python, record by record": ["records"],
    "Python, for record in consumer": ["iterate"],
    "asyncio, record by record": ["async-records"],
    "asyncio, async for record": ["async-iterate"],
    "Python, empty handler": ["handler"],
    "Python, empty handler, metrics": ["handler", "--metrics"],
    "asyncio, empty handler": ["async-handler"],
}
NODE = {
    "Node, batches": "batches",
    "Node, batch.values('latin1')": "texts",
    "Node, batch.values()": "values",
    "Node, record by record": "records",
    "Node, for await record": "iterate",
    "Node, empty handler": "handler",
    "Node, empty handler, metrics": "metrics",
}
SLOW_RECORDS = 76_800
# Kafka clients read 100-byte records from librdkafka's mock cluster, up to its retention limit.
RDKAFKA = HERE / "rdkafka"
RDKAFKA_RECORDS = 100_000
CONFLUENT, NODE_RDKAFKA = "confluent-kafka-python", "node-rdkafka"
BESIDE = [
    ("Python, Arrow columns", "engine, batches"),
    ("Python, Arrow columns of 2,000", "engine, batches"),
    ("Python, batch.values()", "engine, batches"),
    ("Python, record by record", CONFLUENT),
    ("Python, for record in consumer", CONFLUENT),
    ("asyncio, record by record", "Python, record by record"),
    ("asyncio, async for record", "Python, for record in consumer"),
    ("Node, record by record", NODE_RDKAFKA),
    ("Node, for await record", NODE_RDKAFKA),
    ("Node, record by record", "plain JavaScript"),
    ("Node, for await record", "plain JavaScript"),
    ("asyncio, async for record", CONFLUENT),
    ("Rust, empty handler", "Rust, record loop"),
    ("Python, empty handler", "Python, for record in consumer"),
    ("asyncio, empty handler", "asyncio, async for record"),
    ("Node, empty handler", "Node, for await record"),
    *((f"{name}, empty handler, metrics", f"{name}, empty handler") for name in ("Rust", "Python", "Node")),
    *((f"{name}, 10 ms handler", f"{name}, 10 ms tasks") for name in ("Rust", "asyncio", "Node")),
]


def programs(binaries: Path, wire_version: int) -> list[Program]:
    """List the programs, starting with the bare loop."""
    rust = str(binaries / "cursus-bench")
    found = [
        Program("bare loop", [rust, "bare"], in_group=False),
        *(Program(name, [rust, *arguments]) for name, arguments in ENGINE.items()),
        Program("Rust, record loop", [rust, "handlers", "iterate"]),
        Program("Rust, empty handler", [rust, "handlers", "handler"]),
        Program("Rust, empty handler, metrics", [rust, "handlers", "metrics"]),
    ]
    # Wire v1 never compresses responses.
    if wire_version == 2:
        found += [Program(f"engine, {name}", [rust, "engine", f"--set=compression={name}"]) for name in COMPRESSIONS]
    in_c = HERE.parent / "target/c/bench-poll"
    if in_c.exists():
        found += [Program(name, [str(in_c), what]) for name, what in C.items()]
    else:
        print("skipping C: not built (make target/c/bench-poll)\n")
    if importlib.util.find_spec("cursus_consumer") is None:
        print(f"skipping Python: cursus_consumer is not installed for {sys.executable} (make python)\n")
    else:
        python = [sys.executable, str(HERE / "poll.py")]
        found += [Program(name, [*python, *what]) for name, what in PYTHON.items()]
    if (HERE.parent / "node/dist").exists():
        found += [Program(name, ["node", str(HERE / "poll.mjs"), what]) for name, what in NODE.items()]
        found.append(Program("plain JavaScript", ["node", str(HERE / "reader.mjs")], in_group=False))
    else:
        print("skipping Node: not built (make node)\n")
    return found + [Program(name, command) for name, command in peers().items()]


def slow(found: list[Program], options: list[str]) -> list[Program]:
    """List the 10 ms handlers and their baselines, for the asynchronous languages that are built."""
    return [
        Program(program.name.replace("empty handler", name), [*program.command[:-1], workload], elsewhere=options)
        for program in found
        if re.fullmatch("(Rust|asyncio|Node), empty handler", program.name)
        for name, workload in (("10 ms handler", "slow"), ("10 ms tasks", "tasks"))
    ]


@contextmanager
def rdkafka(size: int) -> Iterator[list[Program]]:
    """Run librdkafka's mock cluster, and yield the Kafka clients that are installed."""
    clients = {
        CONFLUENT: [sys.executable, str(RDKAFKA / "consume.py")],
        NODE_RDKAFKA: ["node", str(RDKAFKA / "poll.cjs")],
    }
    if importlib.util.find_spec("confluent_kafka") is None:
        print("skipping the Kafka clients: confluent-kafka is not installed (pip install -r bench/requirements.txt)\n")
        yield []
        return
    if not (RDKAFKA / "node_modules").exists():
        print("skipping node-rdkafka: not installed (npm ci in bench/rdkafka, some minutes)\n")
        del clients[NODE_RDKAFKA]
    with process([sys.executable, str(RDKAFKA / "cluster.py"), TOPIC, str(RDKAFKA_RECORDS), str(size)]) as ready:
        brokers = ",".join(ready["brokers"])
        options = [f"--brokers={brokers}", f"--topic={TOPIC}", f"--records={RDKAFKA_RECORDS}"]
        yield [Program(name, command, elsewhere=options) for name, command in clients.items()]


@contextmanager
def filled(arguments: argparse.Namespace, binaries: Path) -> Iterator[list[str]]:
    """Provide a filled topic, on an embedded cluster or on the given brokers."""
    rest = [f"--records={arguments.records}", f"--batch={arguments.batch}"]
    if arguments.on is None:
        produced = [(arguments.records, arguments.size)]
        with cluster(binaries, arguments.brokers, arguments.partitions, produced, arguments.wire_version) as brokers:
            yield [f"--brokers={brokers}", f"--topic={TOPIC}", *rest]
        return
    where = [f"--brokers={arguments.on}", f"--topic=bench-{uuid4()}"]
    size = [f"--partitions={arguments.partitions}", f"--size={arguments.size}"]
    publish(binaries, [*where, *rest, *size])
    yield [*where, *rest]


def beside(tree: Path) -> list[Program]:
    """Find the same programs in another checkout, where `make bench` has built them."""
    rust, python = (
        str(tree / "target/release/cursus-bench"),
        [str(tree / ".venv/bin/python"), str(tree / "bench/poll.py")],
    )
    found = [Program(name, [rust, *arguments]) for name, arguments in ENGINE.items()]
    found += [Program(name, [*python, *what]) for name, what in PYTHON.items() if "handler" not in name]
    missing = [program.command[0] for program in found if not Path(program.command[0]).exists()]
    if missing:
        raise SystemExit(f"{missing[0]} is missing: run `make bench` in {tree} first")
    return found


def table(measured: list[Program], others: list[Program]) -> str:
    """Lay out the medians."""
    width, bare = 34, measured[0]
    lines = [f"{'':<{width}}{'records/s':>12}{'of bare':>9}{'':21}{'of bare':>8}{'':10}CPU/record"]
    for program in measured:
        rate, cost = median(program.rates), median(program.costs)
        lines.append(f"{program.name:<{width}}{rate:>12,.0f} {ratios(program, bare):<55}{cost * 1e9:>8.1f} ns")
    by_name = {program.name: program for program in measured}
    pairs = [(by_name[name], by_name[other]) for name, other in BESIDE if name in by_name and other in by_name]
    pairs += [(by_name[other.name], other) for other in others if other.name in by_name]
    if pairs:
        lines.append(f"\n{'paired comparisons':<65}{'records/s':>9}{'':20}CPU/record")
        for program, other in pairs:
            name = "the other checkout" if other in others else other.name
            lines.append(f"{f'{program.name} / {name}':<65} {ratios(program, other)}")
    delays = ", ".join(f"{program.name} {median(program.delays):.1f}" for program in measured if program.delays)
    if delays:
        lines.append(f"\nevent-loop delay, p99 in ms: {delays}")
    return "\n".join(lines)


def draw(measured: list[Program], title: str, path: Path) -> None:
    """Chart each program's results relative to the bare loop."""
    if importlib.util.find_spec("matplotlib") is None:
        print("\nskipping the chart: matplotlib is not installed (pip install -r bench/requirements.txt)")
        return
    import matplotlib.pyplot as plt

    # Make the SVG reproducible.
    plt.rcParams.update({"svg.hashsalt": "cursus", "font.size": 8})
    bare, names = measured[0], [program.name for program in measured]
    figure, both = plt.subplots(1, 2, figsize=(9, 0.28 * len(names) + 0.9), sharey=True, layout="constrained")
    shown = (("records per second", "rates"), ("processor time per record", "costs"))
    for axes, (label, what) in zip(both, shown, strict=True):
        of_bare = [median(getattr(program, what)) / median(getattr(bare, what)) for program in measured]
        bars = axes.barh(names, of_bare, color="#4878a8")
        axes.bar_label(bars, [f"{ratio:.2g}" for ratio in of_bare], padding=2)
        axes.set(xscale="log", title=f"{label}, relative to the bare loop")
        axes.margins(x=0.15)
        axes.spines[["top", "right"]].set_visible(False)
    both[0].invert_yaxis()
    figure.suptitle(title)
    figure.savefig(path, metadata={"Date": None})


def parsed() -> argparse.Namespace:
    """Read the command line."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("--records", type=int, default=4_000_000, help="number of records in all partitions")
    parser.add_argument("--size", type=int, default=100, help="bytes of a record's value")
    parser.add_argument("--partitions", type=int, default=6)
    parser.add_argument("--brokers", type=int, default=3, help="brokers in the embedded cluster")
    parser.add_argument("--on", metavar="HOST:PORT", help="write a topic to these brokers and read from them")
    parser.add_argument("--batch", type=int, default=8192, help="maximum records per frame")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--quick", action="store_true", help="a quarter of the records, two rounds")
    parser.add_argument("--only", default="", help="run only programs whose name matches this regular expression")
    parser.add_argument("--chart", type=Path, help="write a chart to this file")
    parser.add_argument(
        "--beside",
        type=Path,
        help="another checkout to compare with, built by `make bench`; it must support --wire-version's protocol",
    )
    add_wire_version(parser)
    arguments = parser.parse_args()
    if arguments.quick:
        arguments.records, arguments.rounds = arguments.records // 4, 2
    return arguments


def main() -> None:
    """Measure in rounds, and print the table."""
    arguments, binaries = parsed(), built()
    title = (
        f"{arguments.records:,} records of {arguments.size} bytes, {arguments.partitions} partitions, "
        f"{arguments.batch} records a frame, Wire v{arguments.wire_version}"
    )
    print(f"{title}; medians of {arguments.rounds} rounds; {os.cpu_count()} processors\n")
    with ExitStack() as stack:
        measured = programs(binaries, arguments.wire_version)
        others = beside(arguments.beside.resolve()) if arguments.beside else []
        options = stack.enter_context(filled(arguments, binaries))
        if arguments.on is None:
            measured += stack.enter_context(rdkafka(arguments.size))
            measured += slow(measured, stack.enter_context(keyed(SLOW_RECORDS, arguments.wire_version)))
        measured = [measured[0], *(program for program in measured[1:] if re.search(arguments.only, program.name))]
        # The first read of freshly written memory is slower.
        Program("warm-up", measured[0].command, in_group=False).measure(options)
        for number in range(arguments.rounds):
            if sys.stderr.isatty():
                print(f"\rround {number + 1} of {arguments.rounds}", end="\r", file=sys.stderr, flush=True)
            for program in measured:
                pair = [program, *(other for other in others if other.name == program.name)]
                # Alternate the order, because the first run affects the second.
                for each in pair if number % 2 == 0 else reversed(pair):
                    each.measure(options)
    print(table(measured, others))
    if arguments.chart:
        draw([program for program in measured if "10 ms" not in program.name], title, arguments.chart)


if __name__ == "__main__":
    main()
