"""Run options as settings: from the environment, from a file, and as arguments of the consumer."""

import asyncio
import math
from pathlib import Path
from typing import Any, get_type_hints

import pytest
from conftest import MakeConsumer
from cursus_consumer import (
    AsyncConsumer,
    HandlerFailedError,
    InvalidSettingError,
    Record,
    RunOptions,
    TimedOutError,
    handler_context,
    load_settings,
)
from cursus_consumer.testing import EmbeddedCluster
from support import TIMEOUT, poll_records, until


def load(file: Path | None = None, **variables: str) -> dict[str, Any]:
    return dict(load_settings(file, environment={f"CURSUS_CONSUMER_{name}": text for name, text in variables.items()}))


def fail(_: Record) -> None:
    raise ValueError("no amount")


def warnings_with(caplog: pytest.LogCaptureFixture, text: str) -> list[str]:
    """Wait for a warning that contains the text, and return all of them."""
    until(lambda: any(text in message for message in caplog.messages), f"a warning says {text}")
    return [message for message in caplog.messages if text in message]


def test_arguments_override_variables_which_override_the_file(tmp_path: Path) -> None:
    file = tmp_path / "service.toml"
    file.write_text('[cursus_consumer]\nconcurrency = 2\nmax_retries = 3\nordering = "key"\nmax_pending = 50\n')
    environment = {
        "CURSUS_CONSUMER_CONCURRENCY": "4",
        "CURSUS_CONSUMER_MAX_RETRIES": "",
        "CURSUS_CONSUMER_MAX_PENDING": "60",
        "CURSUS_CONSUMER_SPLIT_ON_FAILURE": "yes",
    }
    assert dict(load_settings(file, environment=environment, max_pending=70)) == {
        "concurrency": 4,
        "max_retries": 3,
        "ordering": "key",
        "max_pending": 70,
        "split_on_failure": True,
    }


def test_a_run_uses_the_loaded_options(cluster: EmbeddedCluster, make_consumer: MakeConsumer, group: str) -> None:
    cluster.create_topic("dead", 1)
    cluster.produce("orders", ["bad", "good"], partition=0)
    consumer = make_consumer(**load(DEAD_LETTER_TOPIC="dead", MAX_RETRIES="2", HANDLER_RETRY_BACKOFF_MS="1"))
    calls: list[int] = []

    def process(record: Record) -> None:
        calls.append(record.offset)
        if record.value == b"bad":
            fail(record)
        consumer.stop()

    consumer.run(process, dead_letter_topic=None)
    assert (calls, cluster.end_offsets("dead"), cluster.committed(group, "orders")) == ([0, 0, 0, 1], {0: 1}, {0: 2})


def test_an_async_run_uses_a_timeout_in_milliseconds(cluster: EmbeddedCluster, group: str) -> None:
    cluster.produce("orders", ["a"], partition=0)
    settings = load(BROKERS=",".join(cluster.brokers), TOPIC="orders", GROUP_ID=group, HANDLER_TIMEOUT_MS="50")

    async def hang(_: Record) -> None:
        await asyncio.sleep(TIMEOUT)

    async def main() -> None:
        async with AsyncConsumer(**settings) as consumer:
            await consumer.run(hang)

    with pytest.raises(HandlerFailedError) as raised:
        asyncio.run(main())
    assert isinstance(raised.value.__cause__, TimedOutError)


def test_an_argument_of_run_wins_with_a_warning(
    cluster: EmbeddedCluster, make_consumer: MakeConsumer, caplog: pytest.LogCaptureFixture
) -> None:
    cluster.produce("orders", ["a"], partition=0)
    consumer = make_consumer(**load(CONCURRENCY="4", MAX_RETRIES="5"))
    with pytest.raises(HandlerFailedError) as raised:
        consumer.run(fail, concurrency=4, max_retries=0)
    [warning] = warnings_with(caplog, "has no effect")
    assert raised.value.attempts == 1
    assert "max_retries (5)" in warning and "max_retries (0)" in warning


def test_an_infinite_timeout_turns_off_the_setting(cluster: EmbeddedCluster, make_consumer: MakeConsumer) -> None:
    cluster.produce("orders", ["a"], partition=0)
    consumer = make_consumer(handler_timeout_ms=1)
    cancelled: list[bool] = []

    def process(_: Record) -> None:
        cancelled.append(handler_context().wait_cancelled(0.2))
        consumer.stop()

    consumer.run(process, handler_timeout=math.inf)
    assert cancelled == [False]


def test_polls_and_loops_warn_once_that_they_ignore_run_options(
    cluster: EmbeddedCluster, make_consumer: MakeConsumer, caplog: pytest.LogCaptureFixture
) -> None:
    cluster.produce("orders", ["a", "b"], partition=0)
    consumer = make_consumer(max_poll_records=1, **load(DEAD_LETTER_TOPIC="dead"))
    next(iter(consumer))
    poll_records(consumer, 1)
    [warning] = warnings_with(caplog, "poll or a loop")
    assert "(dead_letter_topic)" in warning


def test_the_backoff_for_brokers_is_not_a_run_option() -> None:
    assert load(RETRY_BACKOFF_MS="7", HANDLER_RETRY_BACKOFF_MS="9") == {
        "retry_backoff_ms": 7,
        "handler_retry_backoff_ms": 9,
    }


@pytest.mark.parametrize(
    ("name", "text", "remedy"),
    [
        ("CONCURRENCY", "0", "whole number from 1"),
        ("CONCURENCY", "4", "did you mean CURSUS_CONSUMER_CONCURRENCY?"),
        ("HANDLER_TIMEOUT", "30", "did you mean CURSUS_CONSUMER_HANDLER_TIMEOUT_MS?"),
        ("HANDLER_TIMEOUT_MS", "30s", "milliseconds, without a unit"),
        ("DEAD_LETTER_TOPIC", "dead letters", "' ' at byte 4"),
    ],
)
def test_an_error_names_the_variable(name: str, text: str, remedy: str) -> None:
    with pytest.raises(InvalidSettingError, match=f"^environment variable CURSUS_CONSUMER_{name}: ") as raised:
        load(None, **{name: text})
    assert remedy in str(raised.value)


def test_run_accepts_every_typed_option(make_consumer: MakeConsumer) -> None:
    with pytest.raises(TypeError) as raised:
        make_consumer().run(print, retries=1)  # type: ignore[call-arg]
    assert f"use {', '.join(get_type_hints(RunOptions))}, unavailable_on, permanent_on or on_failure" in str(
        raised.value
    )
