"""The causes that need a real CPU or event loop. These tests need an idle machine. Run with `make check-monitoring`."""

import json
import os
import sys
import time
from contextlib import contextmanager
from pathlib import Path

import pytest
from cursus_consumer.testing import EmbeddedCluster
from processes import eventually, get, http_server

HERE = Path(__file__).parent
CGROUPS = Path("/sys/fs/cgroup")


@contextmanager
def half_a_core():
    """Yield the start of a command line that runs a program with that quota."""
    is_version_1 = (CGROUPS / "cpu").is_dir()
    group = (CGROUPS / "cpu" if is_version_1 else CGROUPS) / f"cursus-test-{os.getpid()}"
    name, quota = ("cpu.cfs_quota_us", "50000") if is_version_1 else ("cpu.max", "50000 100000")
    try:
        group.mkdir()
    except OSError as error:
        pytest.skip(f"cannot create a cgroup: {error}")
    try:
        if not (group / name).exists():
            pytest.skip("a new cgroup has no CPU controller")
        (group / name).write_text(quota)
        yield ["sh", "-c", 'echo $$ >"$0" && exec "$@"', group / "cgroup.procs"]
    finally:
        eventually(group.rmdir)


def diagnose(way, work, log, prefix):
    """Return the first cause that a service with a backlog names, and its detail, once it has lasted for 5 s."""

    def named_cause():
        statistics = json.loads(get(address, "/stats")[1])["consumers"][0]["statistics"]
        assert statistics["bottleneck"]
        return statistics["bottleneck"], statistics["bottleneck_detail"]

    program = ["node", HERE / "slow-service.mjs"] if "node" in way else [sys.executable, HERE / "slow_service.py"]
    with EmbeddedCluster(wire_version=2) as cluster:
        cluster.create_topic("orders", 2)
        cluster.produce("orders", ["v"] * 50_000)
        settings = {"BROKERS": ",".join(cluster.brokers), "TOPIC": "orders", "GROUP_ID": "slow", "ORDERING": "none"}
        env = os.environ | {f"CURSUS_CONSUMER_{name}": value for name, value in settings.items()}
        with http_server([*prefix, *program, way, work], log, env=env) as address:
            cause, detail = eventually(named_cause)
            for _ in range(5):
                time.sleep(1)
                assert named_cause()[0] == cause
    print(detail)
    return cause, detail


@pytest.mark.parametrize(
    ("way", "work", "cause", "advice"),
    [
        ("threads", "compute", "cpu", "More slots will not help. Pass processes"),
        ("threads", "wait", "concurrency", "raise concurrency"),
        ("processes", "compute", "concurrency", "raise processes. If the handler computes, more processes than"),
        ("processes", "wait", "concurrency", "The only worker process is busy"),
        ("loop", "compute", "cpu", "Concurrent calls will not help"),
        ("loop", "wait", "application", "Use run"),
        ("asyncio", "compute", "cpu", "More slots will not help. Await the work in a ProcessPoolExecutor"),
        ("asyncio", "wait", "event_loop", "cursus_consumer.to_thread"),
        ("asyncio", "block_briefly", "event_loop", "cursus_consumer.to_thread"),
        ("asyncio", "await_io", "concurrency", "raise concurrency"),
        ("asyncio", "use_to_thread", "concurrency", "raise concurrency"),
        ("node", "compute", "cpu", "More slots will not help"),
        ("node", "wait", "event_loop", "a worker thread"),
        ("node", "block_briefly", "event_loop", "a worker thread"),
        ("node", "await_io", "concurrency", "raise concurrency"),
        ("node-loop", "compute", "cpu", "Concurrent calls will not help"),
        ("node-loop", "await_io", "application", "Use run"),
    ],
)
def test_a_slow_service_names_its_cause(way, work, cause, advice, tmp_path):
    named, detail = diagnose(way, work, tmp_path / "service.log", [])
    assert named == cause, detail
    assert advice in detail
    assert way != "asyncio" or "processes" not in detail


@pytest.mark.parametrize(
    ("way", "work", "cause"),
    [
        ("threads", "compute", "cpu"),
        ("asyncio", "compute", "cpu"),
        ("node", "compute", "cpu"),
        ("threads", "wait", "concurrency"),
        ("asyncio", "wait", "event_loop"),
        ("node", "wait", "event_loop"),
    ],
)
def test_a_quota_is_the_cause_only_for_a_service_that_computes(way, work, cause, tmp_path):
    with half_a_core() as prefix:
        named, detail = diagnose(way, work, tmp_path / "service.log", prefix)
    assert named == cause, detail
    assert ("its CPU quota is 0.50" in detail) == (cause == "cpu")


def test_more_processes_than_the_quota_allows_are_not_advised_for_computing(tmp_path):
    with half_a_core() as prefix:
        named, detail = diagnose("processes", "compute", tmp_path / "service.log", prefix)
    assert named == "concurrency", detail
    assert "more processes will not help, because the service's cores are limited to 0.5" in detail
    assert "concurrency" not in detail
