"""Runs the programs in `examples`. test_exactly_once.py kills the pipeline example."""

import asyncio
import importlib.util
import json
import os
import re
import signal
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from types import ModuleType
from typing import Any
from urllib.request import urlopen

import pytest
from cursus_consumer import Consumer, CursusError, Record
from cursus_consumer.testing import EmbeddedCluster
from fastapi import HTTPException
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from support import TIMEOUT, line_of, poll_records, until

pytestmark = pytest.mark.second_tier

EXAMPLES = Path(__file__).parent.parent.parent / "examples"
Start = Callable[..., "subprocess.Popen[str]"]


def load(name: str) -> ModuleType:
    """Import an example."""
    spec = importlib.util.spec_from_file_location(name, EXAMPLES / f"{name}.py")
    assert spec is not None and spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


@pytest.fixture
def start(cluster: EmbeddedCluster) -> Iterator[Start]:
    """Start examples, and end them with the test."""
    programs: list[subprocess.Popen[str]] = []

    def start(name: str, *arguments: str) -> subprocess.Popen[str]:
        command: list[Any] = [
            sys.executable,
            "-W",
            "error",
            EXAMPLES / f"{name}.py",
            ",".join(cluster.brokers),
            *arguments,
        ]
        programs.append(subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True))
        return programs[-1]

    yield start
    for program in programs:
        program.kill()
        program.communicate()


def test_web_service_consumes_while_serving_requests(cluster: EmbeddedCluster, group: str) -> None:
    settings = {"BROKERS": ",".join(cluster.brokers), "TOPIC": "orders", "GROUP_ID": group}
    cluster.produce("orders", [("ann", "1"), ("ben", "2"), ("ann", "3")])
    server = subprocess.Popen(
        [sys.executable, "-m", "uvicorn", "fastapi_worker:app", "--app-dir", EXAMPLES, "--port", "0"],
        env=os.environ | {f"CURSUS_CONSUMER_{name}": value for name, value in settings.items()},
        stderr=subprocess.PIPE,
        text=True,
    )
    with server:
        assert server.stderr is not None
        [address] = next(filter(None, (re.findall(r"running on (http://\S+)", line) for line in server.stderr)))

        def get(path: str) -> Any:
            with urlopen(address + path, timeout=TIMEOUT) as answer:
                return json.load(answer)

        until(lambda: get("/totals") == {"ann": 2, "ben": 1}, "all are counted")
        assert get("/health") == {"state": "running", "partitions": 4}
        assert get("/livez") == get("/readyz") == "ok"
        with urlopen(address + "/metrics", timeout=TIMEOUT) as response:
            assert re.search(rb"cursus_consumer_messages_received_total\{.*\} 3.0\n", response.read())
        server.terminate()
        messages = server.stderr.read()
    assert "Application shutdown complete" in messages and "Traceback" not in messages, messages
    assert sum(cluster.committed(group, "orders").values()) == 3, "processed records are committed on shutdown"


def test_web_service_logs_why_its_run_failed(
    cluster: EmbeddedCluster, group: str, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    settings = {"BROKERS": ",".join(cluster.brokers), "TOPIC": "orders", "GROUP_ID": group, "DEAD_LETTER_TOPIC": "typo"}
    for name, value in settings.items():
        monkeypatch.setenv(f"CURSUS_CONSUMER_{name}", value)
    example = load("fastapi_worker")
    monkeypatch.setattr(example, "register_metrics", lambda _: None)

    async def serve() -> None:
        with pytest.raises(CursusError, match="typo"):
            async with example.lifespan(example.app):
                await asyncio.wait([example.app.state.running], timeout=TIMEOUT)
                assert re.search("the worker has ended: .*typo", caplog.text)
                with pytest.raises(HTTPException) as refusal:
                    await example.livez()
                assert refusal.value.detail == "the worker has ended"

    asyncio.run(serve())


def test_web_service_tells_only_the_log_what_a_handlers_error_says(
    cluster: EmbeddedCluster, group: str, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    settings = {"BROKERS": ",".join(cluster.brokers), "TOPIC": "orders", "GROUP_ID": group, "DEAD_LETTER_TOPIC": "dead"}
    for name, value in settings.items():
        monkeypatch.setenv(f"CURSUS_CONSUMER_{name}", value)
    cluster.create_topic("dead", 1)
    cluster.produce("orders", ["an order"])
    example = load("fastapi_worker")
    monkeypatch.setattr(example, "register_metrics", lambda _: None)
    replies: list[str] = []

    async def fail(*_: object) -> None:
        raise ConnectionError("cannot reach hunter2")

    async def probe() -> None:
        while not any("hunter2" in record.getMessage() for record in caplog.records if record.name == "worker"):
            await asyncio.sleep(0.05)
            for route in (example.livez, example.readyz, example.health):
                try:
                    replies.append(str(await route()))
                except HTTPException as refusal:
                    replies.append(refusal.detail)

    async def serve() -> None:
        async with example.lifespan(example.app):
            await asyncio.wait_for(probe(), TIMEOUT)

    monkeypatch.setattr(example.Worker, "process", fail)
    asyncio.run(serve())
    assert "the consumer is not ready" in replies
    assert "hunter2" not in str(replies)


def test_the_pool_keeps_the_order_and_outlasts_a_bad_record_and_a_killed_worker(
    cluster: EmbeddedCluster, start: Start, group: str
) -> None:
    import psutil

    cluster.create_topic("orders.failed", 1)
    cluster.produce("orders", ["blu jaket"] * 200 + [""] + ["red ketle"] * 200, 0)
    pool = start("process_pool", "orders", group)
    lines = [line_of(pool)]
    workers = [child for child in psutil.Process(pool.pid).children() if "spawn_main" in str(child.cmdline())]
    workers[0].kill()
    while not lines[-1].startswith("orders-0@400:"):
        lines.append(line_of(pool))
    for process in [*workers[1:], pool]:
        process.terminate()
    _, errors = pool.communicate(timeout=TIMEOUT)

    assert pool.returncode == 0, errors
    expected = [f"orders-0@{offset}: blue jacket" for offset in range(200)]
    expected += [f"orders-0@{offset}: red kettle" for offset in range(201, 401)]
    # The kill may repeat one call.
    assert list(dict.fromkeys(lines)) == expected
    assert cluster.committed(group, "orders")[0] == 401
    assert cluster.end_offsets("orders.failed") == {0: 1}


def test_tracing_emits_a_span_per_partition_and_records_failures(
    cluster: EmbeddedCluster, monkeypatch: pytest.MonkeyPatch, group: str
) -> None:
    spans = InMemorySpanExporter()
    provider = TracerProvider()
    provider.add_span_processor(SimpleSpanProcessor(spans))
    trace.set_tracer_provider(provider)
    example = load("tracing")

    def process(record: Record) -> None:
        if record.offset == 2:
            signal.raise_signal(signal.SIGTERM)
        int(record.value)

    monkeypatch.setattr(example, "process", process)
    # Without this, the handlers would outlast the test.
    monkeypatch.setattr("cursus_consumer._signals.REPEAT_WINDOW", 0)
    cluster.produce("orders", ["1", "two", "3"], partition=2)
    example.main(",".join(cluster.brokers), "orders", group)
    assert cluster.committed(group, "orders") == {2: 3}
    found = [json.loads(span.to_json()) for span in spans.get_finished_spans()]
    assert {span["name"] for span in found} == {"process orders"}
    assert sum(span["attributes"]["messaging.batch.message_count"] for span in found) == 3
    [failed] = [event for span in found for event in span["events"]]
    assert failed["attributes"]["cursus.offset"] == 1


def test_dead_letters_keep_their_binary_values(cluster: EmbeddedCluster, start: Start, group: str) -> None:
    cluster.create_topic("dead", 1)
    poison = b" \xff\x00\n"
    cluster.produce("orders", [("a b", '{"id": 1}'), ("a b", poison), ("a b", '{"id": 2}')], partition=0)
    program = start("dead_letter", "orders", group, "dead")
    until(lambda: line_of(program).endswith("processed order 2"), "the last order is processed")
    program.terminate()
    assert (program.communicate(timeout=TIMEOUT)[1], program.returncode) == ("", 0)
    assert cluster.committed(group, "orders") == {0: 3}
    with Consumer(brokers=cluster.brokers, topic="dead", group_id="audit") as audit:
        [letter] = poll_records(audit, 1)
    failure = letter.dead_letter()
    assert failure is not None
    assert (failure.original.key, failure.original.value, failure.attempts) == (b"a b", poison, 1)


def test_record_is_not_committed_without_its_dead_letter(cluster: EmbeddedCluster, start: Start, group: str) -> None:
    cluster.produce("orders", [("a", '{"id": 1}'), ("a", "bad"), ("b", '{"id": 2}')], partition=0)
    program = start("dead_letter", "orders", group, "missing")
    errors = program.communicate(timeout=TIMEOUT)[1]
    assert "UnknownTopicError" in errors and "missing" in errors
    assert not any(cluster.committed(group, "orders").values())


def test_the_pipeline_enriches_filters_and_dead_letters(cluster: EmbeddedCluster, start: Start, group: str) -> None:
    cluster.create_topic("enriched", 1)
    cluster.create_topic("dead", 1)
    orders = [
        '{"id": 1, "customer": "ann", "amount": 5}',
        '{"id": 2, "customer": "ann", "amount": 0}',
        "no JSON",
        '{"id": 3, "customer": "nobody", "amount": 1}',
        '{"id": 4, "customer": "ben", "amount": 7}',
    ]
    cluster.produce("orders", [("shop", order) for order in orders], partition=0)
    program = start("pipeline", "orders", group, "enriched", "dead")
    with Consumer(brokers=cluster.brokers, topic="enriched", group_id="audit", commit_mode="manual") as audit:
        outputs = poll_records(audit, 2)
    program.terminate()
    assert (program.communicate(timeout=TIMEOUT)[1], program.returncode) == ("", 0)
    assert [(output.key, json.loads(output.value)) for output in outputs] == [
        (b"shop", {"id": 1, "customer": "ann", "amount": 5, "country": "NO"}),
        (b"shop", {"id": 4, "customer": "ben", "amount": 7, "country": "PT"}),
    ]
    assert cluster.committed(group, "orders") == {0: 5}
    assert cluster.end_offsets("enriched") == cluster.end_offsets("dead") == {0: 2}


@pytest.fixture
def service(cluster, group):
    """The complete service, some of whose defaults the environment overrides."""
    cluster.create_topic("dead", 1)
    settings = {"BROKERS": cluster.brokers[0], "GROUP_ID": group, "DEAD_LETTER_TOPIC": "dead"}
    variables = {f"CURSUS_CONSUMER_{name}": value for name, value in settings.items()}
    environment = os.environ | variables | {"MONITORING_ADDRESS": "127.0.0.1:0"}
    streams = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    command = [sys.executable, "-W", "error", EXAMPLES / "service.py"]
    with subprocess.Popen(command, env=environment, text=True, **streams) as program:
        yield program
        program.kill()


def test_service_reports_dead_letters_and_stops_on_sigterm(cluster, service, group):
    [address] = next(filter(None, iter(lambda: re.findall(r"listening on (\S+)", line_of(service)), None)))
    assert not address.endswith(":8000")
    cluster.produce("orders", [("a", "1"), ("a", ""), ("a", "3")], partition=0)
    until(lambda: line_of(service).endswith("processed orders-0@2"), "the last order is processed")

    def get(path: str) -> str:
        with urlopen(address + path, timeout=TIMEOUT) as response:
            return response.read().decode()

    assert get("/livez") == get("/readyz") == "ok"
    counted = re.compile(r"cursus_consumer_dead_letters_total\{.*\} 1\n")
    until(lambda: counted.search(get("/metrics")), "the dead letter is counted")
    service.terminate()
    assert (service.communicate(timeout=TIMEOUT)[1], service.returncode) == ("", 0)
    assert (cluster.committed(group, "orders"), cluster.end_offsets("dead")) == ({0: 3}, {0: 1})


SERVICES = {
    "python": [sys.executable, EXAMPLES / "service.py"],
    "node": ["node", EXAMPLES.parent / "node/examples/service.mjs"],
}


def run_service(cluster, language, **settings):
    settings = {"brokers": cluster.brokers[0], "stop_at_end": "true", "auto_offset_reset": "earliest", **settings}
    variables = {f"CURSUS_CONSUMER_{name.upper()}": value for name, value in settings.items()}
    environment = os.environ | variables | {"MONITORING_ADDRESS": "127.0.0.1:0"}
    command = SERVICES[language]
    return subprocess.run(command, env=environment, capture_output=True, text=True, timeout=TIMEOUT, check=False)


@pytest.mark.parametrize("language", SERVICES)
def test_a_service_reads_the_topics_of_the_variable(cluster, language):
    for topic in ("returns", "refunds", "orders.failed"):
        cluster.create_topic(topic, 1)
        cluster.produce(topic, ["x"])
    result = run_service(cluster, language, topics="returns,refunds", group_template="{group}.{topic}")
    assert result.returncode == 0, result.stderr
    assert cluster.committed("billing.returns", "returns") == cluster.committed("billing.refunds", "refunds") == {0: 1}


def test_a_service_without_its_dead_letter_topic_does_not_join_its_group(cluster):
    result = run_service(cluster, "python", topic_missing_timeout_ms="200")
    assert result.returncode == 1 and "create it first" in result.stderr
    assert cluster.group("billing") is None


def test_a_service_whose_dead_letter_topic_accepts_no_writes_does_not_join_its_group(cluster):
    cluster.send(0, "CREATE topic=closed partitions=1 auth_policy=deny_write")
    assert "NOT_AUTHORIZED_FOR_TOPIC" in cluster.send(0, "PUBLISH topic=closed producerId=p message=x")
    result = run_service(cluster, "python", dead_letter_topic="closed")
    assert result.returncode == 1 and "auth_policy=deny_write" in result.stderr
    assert cluster.group("billing") is None


def test_a_service_whose_port_is_taken_does_not_join_its_group(cluster, group):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        variables = {"CURSUS_CONSUMER_BROKERS": cluster.brokers[0], "CURSUS_CONSUMER_GROUP_ID": group}
        environment = os.environ | variables | {"MONITORING_ADDRESS": f"127.0.0.1:{taken.getsockname()[1]}"}
        # The delay gives a consumer that has started the time to join.
        program = (
            "import runpy, sys, time, cursus_consumer as cursus; serve = cursus.serve_monitoring\n"
            "cursus.serve_monitoring = lambda *given: time.sleep(0.5) or serve(*given)\n"
            "runpy.run_path(sys.argv[1], run_name='__main__')"
        )
        command = [sys.executable, "-c", program, EXAMPLES / "service.py"]
        result = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=TIMEOUT, check=False)
    assert result.returncode == 1 and "already in use" in result.stderr
    assert cluster.group(group) is None
