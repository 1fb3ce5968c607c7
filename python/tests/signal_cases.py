"""Runs `tests/signals/cases.txt`. The arguments are a broker and the name of the consumer's class."""

import asyncio
import logging
import signal
import sys
from inspect import isawaitable
from logging.handlers import BufferingHandler
from pathlib import Path
from typing import Any
from uuid import uuid4

import cursus_consumer
from support import TIMEOUT, until

CASES = Path(__file__).parents[2] / "tests/signals/cases.txt"

consumers: dict[str, Any] = {}
expected_log: list[str] = []


async def result_of(call: Any) -> Any:
    return await call if isawaitable(call) else call


async def perform(action: str, name: str, signal_name: str = "") -> None:
    consumer: Any = consumers.get(name)
    match action:
        case "register":
            kind = getattr(cursus_consumer, sys.argv[2])
            consumers[name] = kind(brokers=sys.argv[1], topic="orders", group_id=uuid4().hex)
            consumers[name].stop_on_signals(600)
        case "hold":
            assert await result_of(consumer.poll(TIMEOUT))
        case "stop":
            consumer.stop(600)
        case "close":
            await result_of(consumer.close())
        case "raise":
            signal.raise_signal(signal.Signals[name])
        case "stopped":
            assert consumer.stop_signal is signal.Signals[signal_name]
            expected_log.append(f"INFO stopping, because the process received {signal_name}")
        case "running":
            assert consumer.stop_signal is None
        case "ends":
            await result_of(consumer.run(lambda _: sys.exit("the handler was called")))
        case _:
            raise ValueError(f"unknown step {action}")


async def main() -> None:
    log = BufferingHandler(capacity=10_000)
    logger = logging.getLogger("cursus_consumer")
    logger.setLevel(logging.INFO)
    logger.addHandler(log)

    def logged() -> list[str]:
        lines = [f"{record.levelname} {record.getMessage()}" for record in log.buffer]
        return [line.partition(" topic=")[0] for line in lines if "process received" in line]

    for line in CASES.read_text().splitlines():
        if line and not line.startswith("#"):
            print(line)
            for step in line.split(","):
                await perform(*step.split())
    until(lambda: len(logged()) >= len(expected_log), "each signal is logged")
    assert logged() == expected_log, logged()


if __name__ == "__main__":
    asyncio.run(main())
