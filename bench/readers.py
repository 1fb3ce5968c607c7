"""The programs that throughput.py measures, and the pairs of them that it compares."""

import importlib.util
import re
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from measuring import HERE, TOPIC, Program, built, filled_cluster, peers, process

# The workloads that every language has. C's plain loop is a poll loop, and C has no JSON parser.
WORKLOADS = {
    "record loop": "iterate",
    "ack loop": "ack",
    "loop that parses JSON": "parse",
    "empty handler": "handler",
    "handler with a timeout": "timeout",
    "handler by key": "key",
    "unordered handler": "unordered",
    "batches of 100,000": "large",
}
ENGINE = {"engine, batches": ["engine"], "engine, every key and value": ["engine", "--touch"]}
C = {"batches": "batches", **WORKLOADS, "record loop": "values"}
PYTHON = {
    "batches": "batches",
    "Arrow columns": "arrow",
    "batch.values()": "values",
    "record by record": "records",
    **WORKLOADS,
}
NODE = {
    "batches": "batches",
    "batch.values('latin1')": "texts",
    "batch.values()": "values",
    "record by record": "records",
    **WORKLOADS,
}
LANGUAGES = ("Rust", "C", "Python", "asyncio", "Node")

# Kafka clients read 100-byte records from librdkafka's mock cluster, up to its retention limit.
RDKAFKA = HERE / "rdkafka"
RDKAFKA_RECORDS = 100_000
CONFLUENT, NODE_RDKAFKA = "confluent-kafka-python", "node-rdkafka"

# The formats of `cursus-bench precompressed`, and the consumer's setting for each.
FORMATS = {"none": "none", "gzip": "gzip", "snappy": "snappy", "lz4": "lz4", "broker-lz4": "lz4"}

IN_EACH_LANGUAGE = [
    ("ack loop", "record loop"),
    ("empty handler", "record loop"),
    ("handler with a timeout", "empty handler"),
    ("handler by key", "record loop"),
    ("unordered handler", "record loop"),
    ("empty handler, metrics", "empty handler"),
    ("10 ms handler", "10 ms tasks"),
]
PAIRS = [
    *(
        (f"{language}, {name}", f"{language}, {baseline}")
        for name, baseline in IN_EACH_LANGUAGE
        for language in LANGUAGES
    ),
    *((f"Python, {name}", CONFLUENT) for name in ("record loop", "ack loop", "empty handler", "handler by key")),
    ("asyncio, record loop", CONFLUENT),
    ("Node, record by record", NODE_RDKAFKA),
    ("Node, record loop", NODE_RDKAFKA),
    ("Node, record loop", "plain JavaScript"),
    *((f"engine, precompressed, {name}", "engine, precompressed, snappy") for name in ("gzip", "lz4", "broker-lz4")),
]

# The programs that every release has, so that `--beside` can compare them.
RELEASED = re.compile(r"engine, (batches|every key and value)|\w+, (batches|record loop)|(?!C,)\w+, empty handler")


def programs(tree: Path, binaries: Path, python: str) -> list[Program]:
    """List the programs that are built in a checkout, starting with the bare loop."""
    rust, scripts = str(binaries / "cursus-bench"), tree / "bench"
    found = [
        Program("bare loop", [rust, "bare"], in_group=False),
        *(Program(name, [rust, *arguments]) for name, arguments in ENGINE.items()),
        *(Program(f"Rust, {name}", [rust, "handlers", workload]) for name, workload in WORKLOADS.items()),
        Program("Rust, empty handler, metrics", [rust, "handlers", "metrics"]),
    ]
    if (in_c := tree / "target/c/bench-poll").exists():
        found += [Program(f"C, {name}", [str(in_c), workload]) for name, workload in C.items() if workload != "parse"]
    else:
        print(f"skipping C: not built in {tree} (make target/c/bench-poll)\n")
    if importlib.util.find_spec("cursus_consumer") is None:
        print(f"skipping Python: cursus_consumer is not installed for {sys.executable} (make python)\n")
    else:
        poll = [python, str(scripts / "poll.py")]
        found += [Program(f"Python, {name}", [*poll, workload]) for name, workload in PYTHON.items()]
        found.append(Program("Python, empty handler, metrics", [*poll, "handler", "--metrics"]))
        found += [Program(f"asyncio, {name}", [*poll, f"async-{workload}"]) for name, workload in WORKLOADS.items()]
    if (tree / "node/dist").exists():
        poll = ["node", str(scripts / "poll.mjs")]
        found += [Program(f"Node, {name}", [*poll, workload]) for name, workload in NODE.items()]
        found.append(Program("Node, empty handler, metrics", [*poll, "metrics"]))
        found.append(Program("plain JavaScript", ["node", str(scripts / "reader.mjs")], in_group=False))
    else:
        print(f"skipping Node: not built in {tree} (make node)\n")
    return found + [Program(name, command) for name, command in peers().items()]


def beside(tree: Path) -> list[Program]:
    """Find the plain loops and default handlers in another checkout, where `make bench` has built them."""
    found = programs(tree, tree / "target/release", str(tree / ".venv/bin/python"))
    found = [program for program in found if RELEASED.fullmatch(program.name)]
    for program in found:
        if "/" in program.command[0] and not Path(program.command[0]).exists():
            raise SystemExit(f"{program.command[0]} is missing: run `make bench` in {tree} first")
    return found


def slow(found: list[Program], options: list[str]) -> list[Program]:
    """List the 10 ms handlers and their baselines, for the asynchronous languages that are built."""
    return [
        Program(program.name.replace("empty handler", name), [*program.command[:-1], workload], elsewhere=options)
        for program in found
        if re.fullmatch("(Rust|asyncio|Node), empty handler", program.name)
        for name, workload in (("10 ms handler", "slow"), ("10 ms tasks", "tasks"))
    ]


@contextmanager
def precompressed(records: int, size: int, partitions: int, only: str) -> Iterator[list[Program]]:
    """Run a proxy with compressed frames for each format that `only` selects, and yield the programs that read them."""
    formats = [name for name in FORMATS if re.search(only, f"engine, precompressed, {name}")]
    rust, found = str(built() / "cursus-bench"), []
    with ExitStack() as stack:
        options = stack.enter_context(filled_cluster(1, partitions, records, size, 2)) if formats else []
        for name in formats:
            ready = stack.enter_context(process([rust, "precompressed", name, *options]))
            print(f"{name} compresses the frames {ready['ratio'][0]} to 1")
            route = f"{options[0].removeprefix('--brokers=')}={ready['brokers'][0]}"
            settings = [f"--set=compression={FORMATS[name]}", f"--set=address_map={route}", "--set=mode=polling"]
            found.append(Program(f"engine, precompressed, {name}", [rust, "engine", *settings], elsewhere=options))
        yield found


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
