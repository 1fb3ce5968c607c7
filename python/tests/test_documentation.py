"""Runs the Python examples of the manual and the package's docstrings."""

import json
import logging
import os
import re
import signal
import sqlite3
import subprocess
import sys
import textwrap
from collections.abc import Generator
from contextlib import closing, contextmanager, suppress
from http.client import HTTPConnection
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import cursus_consumer
import pandas  # type: ignore[import-untyped]
import pyarrow  # type: ignore[import-untyped]
import pytest
from blocking_adapter import BlockingAdapter
from conftest import MakeConsumer
from cursus_consumer import Consumer, Record, testing
from cursus_consumer.testing import EmbeddedCluster
from prometheus_client import generate_latest
from support import TIMEOUT, Background, line_of, poll_records, start_python, until

pytestmark = pytest.mark.second_tier

REPOSITORY = Path(__file__).parent.parent.parent


def python_blocks(page: Path) -> list[str]:
    """Find the Python code blocks of a page, except those with a title, which have tests of their own."""
    return re.findall(r"```python\n(.*?)```", page.read_text(), re.DOTALL)


ADDRESS = "127.0.0.1:9000"
BLOCKS = {
    f"{page.stem}-{number}": block
    for page in sorted((REPOSITORY / "docs").rglob("*.md"))
    if "site" not in page.relative_to(REPOSITORY).parts
    if page.name != "poll-programs.md"  # test_readme_programs.py runs those.
    for number, block in enumerate(python_blocks(page))
}
PROGRAMS = {name: block for name, block in BLOCKS.items() if ADDRESS in block}
"""The complete programs for the local cluster. Each prints the partition and offset of every record."""
EXAMPLES = {name: block for name, block in BLOCKS.items() if name not in PROGRAMS}
REDRIVE = re.sub(r"def process.*\n(?:    .*\n)+", "", (REPOSITORY / "examples/redrive.py").read_text())
"""The redrive example without its handler, which each test supplies."""


def examples(text: str | None) -> list[str]:
    """Find the indented blocks of a text that are programs."""
    blocks = re.findall(r"(?:^    .*\n(?:\s*\n)*)+", (text or "") + "\n", re.MULTILINE)
    return [textwrap.dedent(block) for block in blocks if "import" in block]


@pytest.fixture
def begun(cluster: EmbeddedCluster, monkeypatch: pytest.MonkeyPatch) -> list[Consumer]:
    """Redirect examples to this test's cluster, which has one record, and return the consumers they create."""
    made: list[Consumer] = []

    def here(**settings: Any) -> Consumer:
        made.append(Consumer(**{**settings, "brokers": cluster.brokers}))
        return made[-1]

    cluster.produce("orders", ["hello"], partition=1)
    monkeypatch.setattr(cursus_consumer, "Consumer", here)
    return made


def test_the_program_with_worker_processes(cluster: EmbeddedCluster, tmp_path: Path) -> None:
    cluster.produce("orders", ["aples"], 0)
    program = tmp_path / "score.py"
    program.write_text(EXAMPLES["processes-0"])
    settings = {"BROKERS": ",".join(cluster.brokers), "TOPIC": "orders", "GROUP_ID": "g", "STOP_AT_END": "true"}
    env = os.environ | {f"CURSUS_CONSUMER_{name}": value for name, value in settings.items()}
    done = subprocess.run([sys.executable, program], env=env, capture_output=True, text=True, timeout=TIMEOUT)
    assert (done.returncode, done.stdout, done.stderr) == (0, "0 ['apples']\n", "")


def test_the_first_example_reads(begun: list[Consumer], capfd: pytest.CaptureFixture[str]) -> None:
    [example] = examples(cursus_consumer.__doc__)
    running = Background(lambda: exec(example, {}))
    until(lambda: begun and begun[0].position(1) == 1, "the example reads")
    begun[0].close()
    running.result()
    assert capfd.readouterr().out == "1 0 b'hello'\n"


@pytest.mark.parametrize("name", PROGRAMS)
def test_program_prints_and_commits_every_record(cluster: EmbeddedCluster, name: str) -> None:
    for partition in range(4):
        cluster.produce("orders", [b"\xff"] * 10, partition)
    program = start_python(PROGRAMS[name].replace(ADDRESS, cluster.brokers[0]))
    try:
        unseen = {(str(partition), str(offset)) for partition in range(4) for offset in range(10)}
        while unseen:
            unseen -= {tuple(line_of(program).split()[:2])}
        program.terminate()
        _, errors = program.communicate(timeout=TIMEOUT)
    finally:
        program.kill()
    assert (program.returncode, errors) == (0, "")
    assert cluster.committed("billing", "orders") == cluster.end_offsets("orders")


FIRST_FAILURE_EXAMPLE = 'ordering="key", dead_letter_topic'
"""Text that only the first example of docs/failures.md has."""


class Enough(Exception):
    """Raised by `process` to end an example that loops indefinitely."""


def example_with(text: str) -> str:
    """Return the only example that contains this text."""
    [example] = [block for block in EXAMPLES.values() if text in block]
    return example


def run_example(example: str, **given: object) -> dict[str, Any]:
    """Run an example with the package's names in scope, and return its variables."""
    names = {name: getattr(cursus_consumer, name) for name in cursus_consumer.__all__} | given
    with suppress(Enough):
        exec(example, names)
    return names


TESTED_SEPARATELY = re.compile(
    "SIGTERM|consumer.run|tls|set_gauge|ConnectionError|cursus_fault|basicConfig|member.ack"
    "|register_metrics|serve_monitoring|health|def test_|multi_topic|fail_next|show_letter"
    "|logged_exception|def find|source_offset|del record.value|stop_signal"
    "|Retry-After|database_url|django|waited"  # in test_error_recipes.py
)


@pytest.mark.parametrize("name", [name for name, block in EXAMPLES.items() if not TESTED_SEPARATELY.search(block)])
def test_example_runs(cluster: EmbeddedCluster, make_consumer: MakeConsumer, group: str, name: str) -> None:
    example = EXAMPLES[name]
    cluster.fill("orders", 40, 10)
    acks = "consumer.ack(" in example
    consumer = make_consumer(commit_mode=None if acks else "manual")
    if "on_assigned" not in example:
        consumer.start(timeout=TIMEOUT)
    processed: list[Any] = []
    commits = "commit(" in example

    def process(record: Record) -> None:
        processed.append(record)
        if acks:
            consumer.stop()
        elif not commits:
            raise Enough

    names = run_example(
        example,
        batch=consumer.poll(timeout=TIMEOUT) if "batch.columns" in example else None,
        json=SimpleNamespace(loads=lambda value: {"id": value}),
        duckdb=pytest.importorskip("duckdb") if "duckdb" in example else None,
        pandas=pandas,
        polars=pytest.importorskip("polars") if "polars" in example else None,
        pyarrow=pyarrow,
        consumer=consumer,
        brokers=cluster.brokers,
        process=process,
        forget=list.copy,
        offset_in_my_database=lambda partition: 7,
        suppress=suppress,
    )
    assert bool(processed) == ("process(" in example)
    if commits:
        assert consumer.committed(processed[-1].partition) == processed[-1].offset + 1
    if acks:
        [first] = processed
        assert sum(cluster.committed(group, "orders").values()) == (len(first) if isinstance(first, list) else 1)
    if "offset_in_my_database" in example:
        assert poll_records(consumer, 1)[0].offset == 7
    names["consumer"].close()


def test_the_sql_example_reads_a_json_field() -> None:
    [statement] = [line for line in example_with("duckdb").splitlines() if "duckdb" in line]
    batch = cursus_consumer.Batch([Record(topic="orders", partition=0, offset=0, value=b'{"id": "A7"}')])
    names = run_example(statement + "\nrows = ids.fetchall()", duckdb=pytest.importorskip("duckdb"), batch=batch)
    assert names["rows"] == [("A7",)]


def test_jobs_example_starts_no_job_after_a_signal(cluster: EmbeddedCluster) -> None:
    cluster.produce("orders", ["a", "b"], partition=0)
    setup = "brokers = sys.argv[1]\nprocess = lambda _: os.kill(os.getpid(), signal.SIGTERM)\n"
    with start_python(setup + example_with("stop_signal"), cluster.brokers[0]) as program:
        try:
            _, errors = program.communicate(timeout=TIMEOUT)
        finally:
            program.kill()
    assert (program.returncode, errors) == (1, "stopped by SIGTERM\n")


def test_retry_example_redelivers_the_failed_record_in_order(
    cluster: EmbeddedCluster, make_consumer: MakeConsumer
) -> None:
    consumer = make_consumer(commit_mode="ack")
    cluster.produce("orders", ["a", "b", "c"], partition=0)
    attempts: list[int] = []
    delays: list[float] = []
    time = SimpleNamespace(sleep=delays.append)

    def process(record: Record) -> None:
        attempts.append(record.offset)
        if attempts == [0, 1]:
            raise ConnectionError

    def finished() -> bool:
        run_example(example_with("except ConnectionError"), consumer=consumer, process=process, time=time)
        return 2 in attempts

    until(finished, "the last record is processed")
    consumer.commit()
    assert (attempts, delays, consumer.committed(0)) == ([0, 1, 1, 2], [0.5], 3)


@pytest.mark.parametrize(("ending", "committed"), [("stop", {0: 1}), ("close", {})])
def test_poll_loop_with_retries_ends_cleanly(
    cluster: EmbeddedCluster, make_consumer: MakeConsumer, ending: str, committed: dict[int, int]
) -> None:
    consumer = make_consumer(group_id="billing", commit_mode="ack")
    cluster.produce("orders", ["a"], partition=0)
    retry = textwrap.indent(example_with("except ConnectionError"), " " * 8)
    [program] = python_blocks(REPOSITORY / "docs/poll-programs.md")
    loop = textwrap.dedent(program[program.index("    while True:") :])
    loop, replaced = re.subn(r"(?<=try:\n)(?: {8}.*\n)+", retry, loop)
    assert replaced == 1
    # After stop, poll raises ClosedError. After close, as after stop's deadline, ack does.
    run_example(loop, consumer=consumer, process=lambda _: getattr(consumer, ending)(timeout=TIMEOUT))
    consumer.close()
    assert cluster.committed("billing", "orders") == committed


def test_run_example_commits_only_processed_records(cluster: EmbeddedCluster, make_consumer: MakeConsumer) -> None:
    example = example_with("concurrency=64")
    cluster.produce("orders", ["first", "second"], partition=1)
    attempts: list[int] = []

    def process(record: Record) -> None:
        attempts.append(record.offset)
        if record.offset == 1:
            raise ConnectionError

    with pytest.raises(cursus_consumer.HandlerFailedError), make_consumer(group_id="billing") as consumer:
        run_example(example, consumer=consumer, process=process)
    assert (attempts, cluster.committed("billing", "orders")) == ([0, 1], {1: 1})


@pytest.mark.parametrize("text", ["concurrency=64", "run_batches(lambda", "wait_cancelled", "max_calls_per_second"])
def test_handler_example_commits(cluster, make_consumer, text):
    cluster.produce("orders", [b"\xff"], partition=0)
    consumer = make_consumer(group_id="billing")
    is_paid = iter([False, True])
    run_example(
        example_with(text), consumer=consumer, process=lambda _: consumer.stop(), is_paid=lambda _: next(is_paid)
    )
    assert cluster.committed("billing", "orders") == {0: 1}


def test_dead_letter_example_does_not_retry_an_empty_order(
    cluster: EmbeddedCluster, make_consumer: MakeConsumer
) -> None:
    cluster.create_topic("orders.failed", 1)
    cluster.produce("orders", ["", "two apples"], partition=0)
    consumer = make_consumer(group_id="billing", stop_at_end=True)
    processed: list[Record] = []
    run_example(example_with(FIRST_FAILURE_EXAMPLE), consumer=consumer, process=processed.append)
    assert ([record.offset for record in processed], consumer.stats().handler_retries) == ([1], 0)
    assert (cluster.committed("billing", "orders"), cluster.end_offsets("orders.failed")) == ({0: 2}, {0: 1})


def test_the_pipeline_examples_write_their_results(cluster: EmbeddedCluster, make_consumer: MakeConsumer) -> None:
    topics = ["orders.enriched", "orders.failed", "orders.small", "orders.large"]
    for topic in topics:
        cluster.create_topic(topic, 1)
    orders = [{"customer": "ann", "total": 5}, {"customer": "ann", "total": 7}, {"customer": "eve", "total": 5000}]
    cluster.produce("orders", [json.dumps(order) for order in orders], partition=0)
    given = {"json": json, "customers": {"ann": {"country": "NO"}}, "enrich": lambda record: record.value}
    for number, text in enumerate(["def enrich", "def route", "exactly_once=True"]):
        consumer = make_consumer(group_id=f"stage-{number}", stop_at_end=True, max_retries=0)
        run_example(example_with(text), consumer=consumer, **given)
    assert [cluster.end_offsets(topic)[0] for topic in topics] == [5, 1, 2, 1]


def test_the_test_of_a_stage_passes() -> None:
    run_example(example_with("orders.loud"))["test_a_stage_writes_each_order_with_its_key"]()


def test_catch_all_example_waits_for_any_error_but_those_of_bad_records(
    cluster: EmbeddedCluster, make_consumer: MakeConsumer
) -> None:
    cluster.produce("orders", ["apples"], partition=0)
    errors = iter([RuntimeError("503"), RuntimeError("503"), KeyError("price")])
    with pytest.raises(cursus_consumer.HandlerFailedError) as caught:
        run_example(
            example_with("is_bad"), consumer=make_consumer(group_id="billing"), process=Mock(side_effect=errors)
        )
    assert isinstance(caught.value.__cause__, KeyError)


def test_skip_example_passes_only_the_failed_record(cluster: EmbeddedCluster, make_consumer: MakeConsumer) -> None:
    cluster.produce("orders", ["bad", "good"], partition=0)
    consumer = make_consumer(group_id="billing")
    attempts: list[int] = []

    def process(record: Record) -> None:
        attempts.append(record.offset)
        if record.value == b"bad":
            raise ValueError
        consumer.stop()

    run_example(example_with("except HandlerFailedError"), consumer=consumer, process=process, suppress=suppress)
    assert (attempts, cluster.committed("billing", "orders")) == ([0, 0, 1], {0: 2})


def test_multi_topic_example_reads_the_second_topic(cluster: EmbeddedCluster) -> None:
    cluster.create_topic("refunds", 1)
    cluster.produce("refunds", ["hello"], partition=0)
    topics: list[str] = []

    def process(record: Record) -> None:
        topics.append(record.topic)
        raise Enough

    run_example(example_with("multi_topic"), brokers=cluster.brokers, process=process)
    assert topics == ["refunds"]


def test_the_service_example_calls_the_handler_of_each_topic(
    cluster: EmbeddedCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    page = (REPOSITORY / "docs/groups.md").read_text()
    [settings] = re.findall(r"```toml\n(.*?)```", page, re.DOTALL)
    program = (REPOSITORY / "examples/several_topics.py").read_text()
    cluster.create_topic("refunds", 1)
    cluster.produce("orders", ['{"id": 7, "cents": 250}'])
    cluster.produce("refunds", ['{"order_id": 7}'])
    (tmp_path / "service.toml").write_text(f'{settings}brokers = "{cluster.brokers[0]}"\nstop_at_end = true')
    monkeypatch.chdir(tmp_path)
    exec(program, {"__name__": __name__})
    assert sorted(capsys.readouterr().out.splitlines()) == ["charge 7 250", "repay 7"]


def test_fault_example_commits_on_the_retry(cluster: EmbeddedCluster, consumer: Consumer, group: str) -> None:
    cluster.produce("orders", ["hello"], partition=0)
    run_example(example_with("fail_next"), cluster=cluster, consumer=consumer)
    assert cluster.committed(group, "orders") == {0: 1}


def test_failure_callback_example_saves_and_commits_the_failed_record(cluster, make_consumer):
    cluster.produce("orders", ["bad", "1"], partition=0)
    consumer = make_consumer(group_id="billing", stop_at_end=True, value_deserializer=int)
    saved = []
    run_example(
        example_with("save_failure"),
        consumer=consumer,
        process=lambda record: record.value,
        save_failure=lambda value, cause: saved.append((value, type(cause))),
    )
    assert (saved, cluster.committed("billing", "orders")) == ([(b"bad", ValueError)], {0: 2})


def test_the_readmes_handler_commits(cluster, tmp_path):
    cluster.create_topic("orders.failed", 1)
    cluster.produce("orders", ["hello"], partition=0)
    [example] = [block for block in python_blocks(REPOSITORY / "README.md") if "consumer.run" in block]
    job = example.replace(f'["{ADDRESS}"]', f"{cluster.brokers}, stop_at_end=True").replace(":8000", ":0")
    subprocess.run([sys.executable, "-c", job], cwd=tmp_path, timeout=TIMEOUT, check=True)
    assert (tmp_path / "orders.jsonl").read_bytes() == b"hello\n"
    assert cluster.committed("shipping", "orders") == {0: 1}


def test_the_batch_example_keeps_its_changes_only_in_the_list():
    record = Record(topic="orders", partition=0, offset=0, value=b'{"id": 1, "card": 2}', value_deserializer=json.loads)
    batch, processed = cursus_consumer.Batch([record]), []
    run_example(example_with("del record.value"), batch=batch, process=processed.extend)
    assert (processed, batch.values()) == ([{"id": 1}], [{"id": 1, "card": 2}])


def test_caused_by_example_waits_for_a_wrapped_outage(cluster: EmbeddedCluster, make_consumer: MakeConsumer) -> None:
    cluster.create_topic("orders.failed", 1)
    cluster.produce("orders", ["hello"], partition=0)
    process = Mock(side_effect=[*[RuntimeError(BufferError())] * 4, None])
    job = make_consumer(stop_at_end=True)
    run_example(example_with("PoolExhaustedError"), consumer=job, process=process, PoolExhaustedError=BufferError)
    assert (process.call_count, job.reached_end, job.stats().dead_letters) == (5, True, 0)


def test_handler_test_example_passes() -> None:
    run_example(example_with("def test_an_empty"))["test_an_empty_order_is_dead_lettered"]()


def test_optional_fields_example_sets_the_event_type(cluster: EmbeddedCluster, consumer: Consumer) -> None:
    [call] = re.findall(r"`(produce_record\(.*?\))`", (REPOSITORY / "docs/testing.md").read_text())
    run_example(f"cluster.{call}", cluster=cluster)
    assert poll_records(consumer, 1)[0].details().event_type == "OrderPlaced"


def test_loading_example_applies_the_run_options(
    cluster: EmbeddedCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    settings = re.findall(r"```toml\n(.*?)```", (REPOSITORY / "docs/operations.md").read_text(), re.DOTALL)[0]
    (tmp_path / "service.toml").write_text(settings)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("CURSUS_CONSUMER_BROKERS", ",".join(cluster.brokers))
    monkeypatch.setenv("CURSUS_CONSUMER_MAX_RETRIES", "1")
    cluster.create_topic("orders.failed", 1)
    cluster.produce("orders", ["bad", "good"], partition=0)
    made: list[Consumer] = []
    calls: list[int] = []

    def create(**settings: Any) -> Consumer:
        made.append(Consumer(**settings))
        return made[0]

    def process(record: Record) -> None:
        calls.append(record.offset)
        if record.value == b"bad":
            raise ValueError
        made[0].stop()

    run_example(
        example_with('load_settings("service.toml")) as consumer:\n    consumer.run'), Consumer=create, process=process
    )
    assert (calls, cluster.end_offsets("orders.failed")) == ([0, 0, 1], {0: 1})


def test_redrive_example_applies_one_groups_letters_without_overwriting_newer_data(
    cluster: EmbeddedCluster, make_consumer: MakeConsumer, monkeypatch: pytest.MonkeyPatch
) -> None:
    for topic in ("orders.failed", "orders.failed-again"):
        cluster.create_topic(topic, 1)
    cluster.produce("orders.failed", ["not a letter"], partition=0)
    cluster.produce("orders", [("a", "paid"), ("a", "shipped"), ("b", "paid"), ("c", "malformed")], partition=0)
    service = {"BROKERS": cluster.brokers[0], "TOPIC": "orders", "GROUP_ID": "billing"}
    for name, value in (service | {"DEAD_LETTER_TOPIC": "orders.failed", "AUTO_OFFSET_RESET": "latest"}).items():
        monkeypatch.setenv(f"CURSUS_CONSUMER_{name}", value)
    failing = {b"paid", b"malformed"}
    calls: list[int] = []

    with closing(sqlite3.connect(":memory:", check_same_thread=False)) as database:
        database.execute("CREATE TABLE orders (id PRIMARY KEY, status, source_offset)")
        store = run_example(example_with("source_offset"), database=database)["process"]

        def process(record: Record) -> None:
            calls.append(record.offset)
            if record.value in failing:
                raise ValueError
            store(record)

        for group in ("billing", "shipping"):
            make_consumer(group_id=group, stop_at_end=True).run(process, dead_letter_topic="orders.failed")
        failing.remove(b"paid")
        calls.clear()
        for _ in range(2):
            run_example(REDRIVE, process=process)
        assert dict(database.execute("SELECT id, status FROM orders")) == {b"a": b"shipped", b"b": b"paid"}
    assert (calls, cluster.end_offsets("orders")[0]) == ([0, 2, 3], 4)
    reader = make_consumer(topic="orders.failed-again", stop_at_end=True, commit_mode="manual")
    [again] = [record.dead_letter() for record in reader]
    assert again and (again.group, again.topic, again.offset) == ("billing", "orders", 3)


@pytest.mark.parametrize("consumer_class", [Consumer, BlockingAdapter])
def test_tracker_example_gets_each_kind_of_exception_and_the_log_stays_masked(
    cluster, make_consumer, caplog, monkeypatch
):
    cluster.produce("orders", ["card 4111"] * 3, partition=0)
    errors, tracked = [ValueError("card 4111"), ValueError("again"), KeyError("card 4111")], []
    monkeypatch.setattr(logging.getLogger("cursus_consumer.handlers"), "filters", [])
    tracker = SimpleNamespace(capture_exception=tracked.append)
    run_example(example_with("logged_exception"), logging=logging, sentry_sdk=tracker)

    def process(record):
        raise errors[record.offset]

    make_consumer(stop_at_end=True).run(process, on_failure=lambda *_: None)
    until(lambda: "failure callback in the last 10s: 3" in caplog.text, "the summary is logged")
    assert tracked[-2:] == [errors[0], errors[2]]
    assert "card 4111" not in caplog.text + repr([vars(record) for record in caplog.records])


def test_redrive_example_finishes_if_a_fifth_of_the_letters_are_still_bad(
    cluster: EmbeddedCluster, make_consumer: MakeConsumer, monkeypatch: pytest.MonkeyPatch
) -> None:
    for topic in ("orders.failed", "orders.failed-again"):
        cluster.create_topic(topic, 1)
    cluster.produce("orders", ["v"] * 200, partition=0)
    service = make_consumer(group_id="billing", stop_at_end=True)
    service.run(lambda _: 1 / 0, dead_letter_topic="orders.failed", max_retries=0, max_consecutive_failures=0)
    monkeypatch.setenv("CURSUS_CONSUMER_BROKERS", cluster.brokers[0])
    monkeypatch.setenv("CURSUS_CONSUMER_MAX_FAILURE_RATIO", "0.02")
    run_example(REDRIVE, process=lambda record: 1 / (record.offset % 5))
    assert cluster.end_offsets("orders.failed-again")[0] == 40
    assert cluster.committed("billing-redrive", "orders.failed")[0] == 200


def test_redrive_example_fails_if_it_skips_every_letter(cluster, make_consumer, monkeypatch, capsys):
    for topic in ("orders.failed", "orders.failed-again"):
        cluster.create_topic(topic, 1)
    cluster.produce("orders", ["v"] * 3, partition=0)
    make_consumer(group_id="shipping", stop_at_end=True).run(lambda _: 1 / 0, dead_letter_topic="orders.failed")
    monkeypatch.setenv("CURSUS_CONSUMER_BROKERS", cluster.brokers[0])
    example, process = REDRIVE, Mock()
    with pytest.raises(SystemExit, match="every letter was skipped: check that billing "):
        run_example(example, process=process)
    assert capsys.readouterr().out == "skipped: 3, failed again: 0\n"
    run_example(example.replace('"billing"', '"shipping"'), process=process)
    assert (process.call_count, cluster.committed("shipping-redrive", "orders.failed")) == (3, {0: 3})


def test_redrive_example_commits_and_reports_an_early_end_on_sigterm(cluster, make_consumer, monkeypatch):
    for topic in ("orders.failed", "orders.failed-again"):
        cluster.create_topic(topic, 1)
    cluster.produce("orders", ["v"] * 3, partition=0)
    make_consumer(group_id="billing", stop_at_end=True).run(lambda _: 1 / 0, dead_letter_topic="orders.failed")
    monkeypatch.setenv("CURSUS_CONSUMER_BROKERS", cluster.brokers[0])
    handler = """
def process(record):
    if record.offset == 1:
        os.kill(os.getpid(), signal.SIGTERM)
        raise UnavailableError("the second letter never finishes")
"""
    with start_python(handler + REDRIVE) as program:
        try:
            _, errors = program.communicate(timeout=TIMEOUT)
        finally:
            program.kill()
    assert program.returncode == 1 and "stopped before the end" in errors, errors
    assert cluster.committed("billing-redrive", "orders.failed") == {0: 1}
    assert not cluster.group("billing-redrive").members


def test_lag_example_exports_every_partition(cluster: EmbeddedCluster, consumer: Consumer) -> None:
    cluster.fill("orders", 40, 10)
    consumer.start(timeout=TIMEOUT)
    gauges: list[tuple[object, ...]] = []
    run_example(example_with("set_gauge"), consumer=consumer, set_gauge=lambda *gauge: gauges.append(gauge))
    assert sorted(gauges) == [("orders", partition, 10) for partition in range(4)]


def test_monitoring_examples_report_readiness(consumer: Consumer, group: str) -> None:
    consumer.start(timeout=TIMEOUT)
    until(lambda: run_example(example_with("health()"), consumer=consumer)["health"].ready, "the consumer is ready")
    run_example(example_with("register_metrics"), consumer=consumer)
    assert re.search(rf"cursus_consumer_ready.*{group}.* 1.0", generate_latest().decode())


def test_tls_examples_connect(cluster: EmbeddedCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    cluster.produce("orders", ["hello"], partition=0)
    run_example(example_with("use_tls"), cluster=cluster, Path=Path)
    with run_example(example_with("tls=True"), brokers=cluster.brokers)["secure"] as secure:
        assert poll_records(secure, 1)[0].value == b"hello"


def test_logging_example_logs_the_assignment(cluster: EmbeddedCluster) -> None:
    program = f"""
import logging
from cursus_consumer import Consumer
{example_with("basicConfig")}
with Consumer(brokers=sys.argv[1], topic="orders", group_id="billing") as consumer:
    consumer.poll()
"""
    cluster.produce("orders", ["hello"], partition=0)
    _, log = start_python(program, cluster.brokers[0]).communicate(timeout=TIMEOUT)
    assert "INFO:cursus_consumer.group:" in log


def test_fixture_example_commits_everything(cursus_cluster: EmbeddedCluster, make_consumer: MakeConsumer) -> None:
    @contextmanager
    def my_service(brokers: list[str]) -> Generator[SimpleNamespace]:
        service = SimpleNamespace(processed=0)
        consumer = make_consumer(brokers=brokers, group_id="billing", auto_commit_interval_ms=50)

        def consume() -> None:
            for record in consumer:
                service.processed += 1
                consumer.ack(record)

        running = Background(consume)
        yield service
        consumer.close()
        running.result()

    test = run_example(example_with("cursus_fault"), my_service=my_service)["test_my_service_survives"]
    test(cursus_cluster, cursus_cluster.cut_connections)
    assert cursus_cluster.committed("billing", "orders") == cursus_cluster.end_offsets("orders")


def test_first_program_commits_exactly_the_processed_records_on_sigterm(cluster: EmbeddedCluster) -> None:
    cluster.fill("orders", 20_000, 10)
    process = start_python(PROGRAMS["consuming-0"].replace(ADDRESS, cluster.brokers[0]))
    seen = [line_of(process) for _ in range(100)]
    process.terminate()
    assert process.stdout is not None
    seen += [line.strip() for line in process.stdout]
    _, errors = process.communicate(timeout=TIMEOUT)
    assert (process.returncode, errors) == (0, "")
    assert len(seen) < 20_000, "the signal arrived before the end"
    committed = cluster.committed("billing", "orders")
    done = {f"{partition} {offset}" for partition, end in committed.items() for offset in range(end)}
    positions = {" ".join(line.split()[:2]) for line in seen}
    assert len(seen) == len(done) and positions == done, "each record is processed once, and committed"


def test_embedded_cluster_example_runs() -> None:
    [example] = examples(testing.__doc__)
    exec(example, {})


def test_the_documented_letter_is_shown(capsys: pytest.CaptureFixture[str]) -> None:
    [stored] = re.findall(r"```json\n(.*?)```", (REPOSITORY / "docs/dead-letters.md").read_text(), re.DOTALL)
    details = cursus_consumer.RecordDetails(metadata=stored.encode())
    show_letter = run_example(example_with("show_letter"))["show_letter"]
    show_letter(Record(topic="orders.failed", partition=0, offset=0, value=b"", details=details))
    assert capsys.readouterr().out == "billing orders 2 17 KeyError: 'amount'\n"


def test_the_monitoring_example_serves_probes(make_consumer: MakeConsumer) -> None:
    example = example_with("print(server.address)").replace(":8000", ":0")
    names = run_example(example, consumer=make_consumer())
    with names["server"] as server, closing(HTTPConnection(server.address, timeout=TIMEOUT)) as connection:
        connection.request("GET", "/livez")
        assert connection.getresponse().read() == b"ok"


def test_the_own_signal_handler_stops_after_the_current_record(cluster, make_consumer, group) -> None:
    cluster.produce("orders", ["a", "b"], partition=0)
    previous = signal.getsignal(signal.SIGTERM)
    example = example_with("def shut_down")
    try:
        run_example(example, consumer=make_consumer(), process=lambda _: signal.raise_signal(signal.SIGTERM))
    finally:
        signal.signal(signal.SIGTERM, previous)
    assert cluster.committed(group, "orders") == {0: 1}
