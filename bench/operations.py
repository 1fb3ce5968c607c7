"""The operations that throughput.py measures. To add one, add a row here, and its work to each reader that has it.

A reader's program is a way to consume, followed by the work for each record or batch, as in "loop details".
Settings and run options reach the readers as environment variables, so a row that only changes them needs no code.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Any

LANGUAGES = ("python", "asyncio", "node", "c", "rust")
PYTHON = ("python", "asyncio")
SCRIPTED = (*PYTHON, "node")

CONFLUENT, KAFKAJS, CRAB, BARE = "confluent-kafka", "kafkajs", "kafka-crab-js", "bare loop"
CLIENTS = (CONFLUENT, KAFKAJS, CRAB)

# An operation reads `--records` divided by one of these. The names give the order of its time per record.
NANOSECONDS, MICROSECOND, MICROSECONDS, SNAPSHOT, ROUND_TRIP = 1, 5, 40, 400, 2_000


@dataclass(frozen=True)
class Operation:
    """A row of the results."""

    name: str
    program: str
    divisor: int
    baseline: str | None = None
    """The operation whose CPU time this one's is divided by."""
    languages: tuple[str, ...] = LANGUAGES
    peers: tuple[str, ...] = ()
    peer_program: str | None = None
    """The peers' closest program, if they lack this one."""
    settings: Mapping[str, object] = field(default_factory=dict)
    fields: tuple[str, ...] = ()
    """Options of `cursus-bench publish` that give the records optional fields."""


def each_record(work: str, divisor: int = MICROSECOND, **columns: Any) -> Operation:
    """Describe a loop that does this work for each record."""
    return Operation(work, f"loop {work}", divisor, "loop", **columns)


def each_batch(work: str, divisor: int = NANOSECONDS, **columns: Any) -> Operation:
    """Describe a poll program that does this work for each batch."""
    return Operation(work, f"poll {work}", divisor, "poll", **columns)


def variant(operation: Operation, name: str, **settings: object) -> Operation:
    """Describe the same program with further settings."""
    return replace(operation, name=name, settings={**operation.settings, **settings})


# Most peers have no handlers, so runs are compared with their loops.
READING: dict[str, Any] = {"peers": CLIENTS, "peer_program": "loop value"}
PARSING: dict[str, Any] = {"peers": CLIENTS, "peer_program": "loop parse"}
READING_BATCHES: dict[str, Any] = {"peers": CLIENTS, "peer_program": "poll records"}
CONFLUENT_ONLY: dict[str, Any] = {"peers": (CONFLUENT,)}

RUN = Operation("run", "run value", MICROSECOND, "loop", **READING)
RUN_PARSE = Operation("run-parse", "run parse", MICROSECOND, "loop-parse", **PARSING)
# The options of the service in the repository's README.
SERVICE: dict[str, Any] = {"ordering": "key", "dead_letter_topic": "{topic}.failed"}
ACK_MODE = {"commit_mode": "ack"}
SHORT_BACKOFF = {"handler_retry_backoff_ms": 1}
BY_KEY = {"ordering": "key"}

EVENT_TYPE = "--event-type=OrderPlaced"
LETTER = '--metadata={"attempts":4,"cause":"KeyError","group":"billing","offset":17,"partition":2,"topic":"orders"}'

OPERATIONS = [
    # Loops and polls
    Operation("loop", "loop value", NANOSECONDS, peers=CLIENTS),
    Operation("loop-ack-mode", "loop value", NANOSECONDS, "loop", settings=ACK_MODE, **READING),
    Operation("loop-parse", "loop parse", MICROSECOND, "loop", peers=CLIENTS),
    Operation("loop-deserializer", "loop deserializer", MICROSECOND, "loop-parse", SCRIPTED, **PARSING),
    Operation("loop-compute", "loop compute", MICROSECONDS),
    Operation("stream", "stream value", MICROSECOND, "loop", ("node", "rust"), settings=ACK_MODE, **READING),
    Operation("poll", "poll nothing", NANOSECONDS, peers=(*CLIENTS, BARE)),
    Operation("poll-records", "poll records", NANOSECONDS, "loop", peers=CLIENTS),
    Operation("poll-one", "poll-one records", MICROSECOND, "loop", peers=(CONFLUENT, CRAB)),
    Operation("batches", "batches records", NANOSECONDS, "loop", **READING_BATCHES),
    # Handlers that read the value
    RUN,
    variant(RUN, "run-timeout", handler_timeout_ms=30_000),
    variant(RUN, "run-key", ordering="key"),
    variant(RUN, "run-key-timeout", ordering="key", handler_timeout_ms=30_000),
    variant(RUN, "run-unordered", ordering="none"),
    Operation("run-batches", "run-batches records", NANOSECONDS, "loop", **READING_BATCHES),
    Operation("run-checkpoints", "checkpoints records", NANOSECONDS, "run-batches", ("python",)),
    Operation("run-processes", "processes value", MICROSECONDS, "loop", ("python",), settings={"stop_at_end": "true"}),
    Operation("service", "service value", MICROSECOND, "loop", settings=SERVICE, **READING),
    # Handlers that parse it
    RUN_PARSE,
    variant(RUN_PARSE, "run-parse-timeout", handler_timeout_ms=30_000),
    variant(RUN_PARSE, "run-parse-key", ordering="key"),
    Operation("run-parse-batches", "run-batches parse-records", MICROSECOND, "loop-parse", **PARSING),
    Operation("service-parse", "service parse", MICROSECOND, "loop-parse", settings=SERVICE, **PARSING),
    # Keyed handlers that compute for about 15 µs, wait 10 ms, or wait 50 ms in one call of a hundred
    Operation("run-key-compute", "run compute", MICROSECONDS, "loop-compute", settings=BY_KEY),
    Operation("run-key-wait", "run wait", MICROSECONDS, settings={**BY_KEY, "concurrency": 256}),
    Operation(
        "run-key-mix", "run mix", MICROSECONDS, peers=(CONFLUENT, KAFKAJS), peer_program="pool mix", settings=BY_KEY
    ),
    # Services whose handler fails on one record in 50, with three retries or permanently
    Operation("service-fail", "service fail", MICROSECONDS, "service", settings={**SERVICE, **SHORT_BACKOFF}),
    Operation("service-reject", "service reject", MICROSECONDS, "service", settings=SERVICE),
    # Commits and redelivery
    each_record("commit-async", MICROSECONDS, peers=(CONFLUENT, CRAB)),
    each_record("commit-record", ROUND_TRIP, peers=(CONFLUENT, CRAB)),
    each_batch("commit-batch", MICROSECOND, **CONFLUENT_ONLY, peer_program="poll commit-finished"),
    each_batch("commit-finished", MICROSECOND, **CONFLUENT_ONLY),
    each_batch("commit-offsets", MICROSECOND, **CONFLUENT_ONLY),
    each_batch("nack", MICROSECONDS),
    each_batch("seek", MICROSECONDS),
    # Calls of the consumer that send no request
    each_record("pause-resume", MICROSECONDS),
    each_record("paused"),
    each_record("subscription"),
    each_record("assignment", MICROSECONDS, peers=(CONFLUENT, CRAB)),
    each_record("position", **CONFLUENT_ONLY),
    each_record("group-metadata", MICROSECONDS, **CONFLUENT_ONLY),
    each_record("state"),
    each_record("health", MICROSECONDS),
    each_record("stats", SNAPSHOT),
    each_record("metrics", SNAPSHOT),
    # Requests
    each_record("committed", ROUND_TRIP, **CONFLUENT_ONLY),
    each_record("lag", ROUND_TRIP),
    each_record("begin-offsets", ROUND_TRIP),
    each_record("end-offsets", ROUND_TRIP),
    each_record("partitions-for", ROUND_TRIP),
    each_record("describe-group", ROUND_TRIP),
    # Methods of a batch
    each_batch("index", MICROSECOND),
    each_batch("slice"),
    each_batch("by-partition"),
    each_batch("keys", languages=SCRIPTED, **CONFLUENT_ONLY),
    each_batch("values", languages=SCRIPTED, **READING_BATCHES),
    each_batch("texts", languages=("node",)),
    each_batch("offsets", languages=SCRIPTED, **CONFLUENT_ONLY),
    each_batch("arrow", languages=PYTHON, **READING_BATCHES),
    each_batch("owned"),
    each_batch("next-offsets"),
    each_batch("batch-metadata"),
    # Methods of a record
    each_record("fields", peers=CLIENTS),
    each_record("details", peers=CLIENTS, fields=(EVENT_TYPE,)),
    each_record("dead-letter", MICROSECONDS, fields=(LETTER,)),
    each_record("detach"),
    each_record("keep-all", languages=PYTHON),
    each_record("keep-recent", languages=PYTHON),
    each_record("keep-latest", languages=PYTHON),
    each_record("serialize", languages=SCRIPTED, **CONFLUENT_ONLY),
    each_record("serialize-and-load", MICROSECONDS, languages=SCRIPTED, **CONFLUENT_ONLY),
    # Classifying an error that wraps a refused connection
    each_record("is-network-error", MICROSECONDS),
    each_record("caused-by", MICROSECONDS, languages=SCRIPTED),
]
