"""The handlers of test_outputs.py, in a module that a worker process imports quickly. A record names its result."""

import asyncio
from concurrent.futures import Future
from enum import StrEnum
from typing import NamedTuple

from cursus_consumer import Output, PermanentError, handler_context


class Order(NamedTuple):
    customer: str
    item: str


def local_text():
    """Return a str whose class cannot be pickled."""

    class Colour(StrEnum):
        RED = "red"

    return Colour.RED


RESULTS = {
    "none": lambda _: None,
    "same": lambda record: record.value,
    "text": lambda _: "é",
    "empty": lambda _: b"",
    "bytearray": lambda _: bytearray(b"array"),
    "memoryview": lambda _: memoryview(b"v-i-e-w")[::2],
    "subclass": lambda _: local_text(),
    "output": lambda _: Output("out"),
    "list": lambda _: [None, "one", b"two", Output("three")],
    "no items": lambda _: [],
    "new key": lambda _: Output("a", key="new"),
    "no key": lambda _: Output("b", key=b""),
    "routed": lambda _: [Output("c", topic="audit", event_type="seen", metadata="{}"), Output("d", topic="out")],
    "unknown topic": lambda _: Output("x", topic="typo"),
    "outputs": lambda _: [Output("x"), Output("y")],
    "dict": lambda _: {"card": "hunter2"},
    "int": lambda _: 0,
    "nested": lambda _: ["x", ["hunter2"]],
    "pair": lambda _: (b"key", b"hunter2"),
    "bool": lambda _: True,
    "named tuple": lambda _: Order("hunter2", "hat"),
    "generator": lambda _: (letter for letter in "xy"),
    "coroutines": lambda _: [asyncio.sleep(0), asyncio.sleep(0)],
    "futures": lambda _: [Future()],
    "function": lambda _: lambda: None,
    "record": lambda record: record,
    "bad text": lambda _: ["x", "\ud800"],
    "binary": lambda _: ["x", b"\xff"],
    "error": lambda _: ["x", PermanentError("returned")],
}


def result_of(record):
    return RESULTS[record.value.decode()](record)


def results_of(batch):
    return [result_of(record) for record in batch]


def late_at_first(_):
    call = handler_context()
    if call.attempt == 1:
        call.wait_cancelled()
    return ["x", ValueError()] if call.attempt == 2 else f"attempt {call.attempt}"
