"""The programs that throughput.py runs, and the topics that they read."""

import argparse
import sys
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from uuid import uuid4

from measuring import HANDLERS, HERE, Program, built, cluster, mock_cluster, peers, publish
from operations import BARE, CONFLUENT, CRAB, KAFKAJS, PYTHON, Operation

# librdkafka's mock cluster retains 5 MB per partition, including about this many bytes besides each value.
MOCK_PARTITION_BYTES, MOCK_RECORD_OVERHEAD = 4_500_000, 50


@dataclass(frozen=True)
class Peer:
    """Another client, which is compared with our readers in some languages."""

    command: list[str]
    languages: tuple[str, ...]
    is_kafka: bool = True
    """Whether it takes a program, and reads from librdkafka's mock cluster. The others only poll our cluster."""


PEERS = {
    CONFLUENT: Peer([sys.executable, str(HERE / "poll_confluent.py")], PYTHON),
    KAFKAJS: Peer(["node", str(HANDLERS / "poll-kafkajs.mjs")], ("node",)),
    CRAB: Peer(["node", str(HANDLERS / "poll-crab.mjs")], ("node",)),
    BARE: Peer([str(built() / "cursus-bench"), "bare"], ("c", "rust"), is_kafka=False),
    **{name: Peer(command, ("c", "rust"), is_kafka=False) for name, command in peers().items()},
}


def commands(beside: Path | None = None) -> dict[str, list[str]]:
    """Return each language's reader, for this checkout or another.

    Python and Node run this checkout's scripts on the other's packages. C and Rust run the other's executables.
    """
    tree = beside or HERE.parent
    python = str(tree / ".venv/bin/python") if beside else sys.executable
    binaries = tree / "target/release" if beside else built()
    return {
        "python": [python, str(HERE / "poll.py")],
        "asyncio": [python, str(HERE / "poll_asyncio.py")],
        "node": ["node", str(HERE / "poll.mjs"), f"--package={tree / 'node'}"],
        "c": [str(tree / "target/c/bench-poll")],
        "rust": [str(binaries / "cursus-bench"), "read"],
    }


class Topics:
    """Fills the topics for records of one size, each when a program first needs it. They last as long as the stack."""

    def __init__(self, stack: ExitStack, arguments: argparse.Namespace, size: int) -> None:
        self._stack = stack
        self._arguments = arguments
        self._size = size
        self._filled: dict[tuple[int, tuple[str, ...]], list[str]] = {}
        self._copies: dict[tuple[str, ...], list[str]] = {}
        embedded = cluster(built(), arguments.brokers, 1, [], arguments.wire_version)
        self._brokers = f"--brokers={arguments.on or stack.enter_context(embedded)}"

    def our_program(self, command: list[str], operation: Operation, count: int) -> Program:
        """Return the program with which one of our readers performs an operation."""
        options = self._topic(count, operation.fields)
        topic = options[1].removeprefix("--topic=")
        settings = [f"{name}={value}".format(topic=topic) for name, value in operation.settings.items()]
        pairs = (setting.split("=", 1) for setting in (*settings, *self._arguments.set))
        variables = [f"CURSUS_CONSUMER_{name.upper()}={value}" for name, value in pairs]
        return Program(operation.name, ["env", *variables, *command, *operation.program.split(), *options])

    def peer_program(self, name: str, operation: Operation, count: int) -> Program:
        """Return a peer's equivalent of an operation."""
        peer, options = PEERS[name], self._topic(count, operation.fields)
        if not peer.is_kafka:
            return Program(name, [*peer.command, *options], in_group=name != BARE)
        program = operation.peer_program or operation.program
        return Program(name, [*peer.command, *program.split(), *self._copy(options)])

    def count(self, operation: Operation, peer_names: list[str]) -> int:
        """Return how many records each program of a row reads. They are equal, because a longer run is faster."""
        records: int = self._arguments.records
        # Large records are limited to the bytes of `--records` small ones.
        count = max(100, min(records // operation.divisor, records * 100 // self._size))
        if any(PEERS[name].is_kafka for name in peer_names):
            retained: int = self._arguments.partitions * MOCK_PARTITION_BYTES // (self._size + MOCK_RECORD_OVERHEAD)
            return min(count, retained)
        return count

    def _topic(self, count: int, fields: tuple[str, ...]) -> list[str]:
        """Return the options to read a topic with this many records."""
        if (count, fields) not in self._filled:
            topic = f"--topic=bench-{uuid4()}"
            options = [self._brokers, topic, f"--records={count}"]
            layout = [f"--partitions={self._arguments.partitions}", f"--size={self._size}", "--keys=10000"]
            publish(built(), [*options, *layout, *fields])
            publish(built(), [self._brokers, f"{topic}.failed", "--partitions=1"])
            # The first read of freshly written memory is slower.
            Program("warm-up", PEERS[BARE].command, in_group=False).measure(options)
            self._filled[count, fields] = options
        return self._filled[count, fields]

    def _copy(self, source: list[str]) -> list[str]:
        """Return the options to read a topic's copy on a mock cluster."""
        key = tuple(source)
        if key not in self._copies:
            self._copies[key] = [self._stack.enter_context(mock_cluster(source)), *source[1:]]
        return self._copies[key]
