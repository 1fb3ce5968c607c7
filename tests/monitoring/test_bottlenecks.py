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


@contextmanager
def slow_service(way, work, log, prefix=(), **settings):
    """Run a service with a backlog, and yield a function that returns its entry in `/stats`."""
    with EmbeddedCluster() as cluster:
        cluster.create_topic("orders", 4)
        cluster.produce("orders", ["v"] * 50_000)
        brokers = ",".join(cluster.brokers)
        if way == "c":
            program = [HERE.parents[1] / "target/c/slow-service", brokers, work]
        elif "node" in way:
            program = ["node", HERE / "slow-service.mjs", way, work]
        else:
            program = [sys.executable, HERE / "slow_service.py", way, work]
        settings |= {"brokers": brokers, "topic": "orders", "group_id": "slow", "ordering": "none"}
        env = os.environ | {f"CURSUS_CONSUMER_{name.upper()}": str(value) for name, value in settings.items()}
        with http_server([*prefix, *program], log, env=env) as address:
            yield lambda: json.loads(get(address, "/stats")[1])["consumers"][0]


def named_cause(report):
    statistics = report()["statistics"]
    assert statistics["bottleneck"]
    return statistics["bottleneck"], statistics["bottleneck_detail"]


def lasting_cause(report):
    """Return the first cause that a service names, and its detail once it has lasted for 5 s."""
    cause, detail = eventually(lambda: named_cause(report))
    for _ in range(5):
        time.sleep(1)
        later, detail = named_cause(report)
        assert later == cause, detail
    print(detail)
    return cause, detail


def diagnose(way, work, log, prefix):
    with slow_service(way, work, log, prefix) as report:
        return lasting_cause(report)


def detail_with(report, text):
    def check():
        _, detail = named_cause(report)
        assert text in detail
        return detail

    return eventually(check)


def line_of(function, text):
    """Return the place of the first line of a function of the service that contains the text."""
    lines = (HERE / "slow_service.py").read_text().splitlines()
    start = next(index for index, line in enumerate(lines) if f"def {function}(" in line)
    index = next(index for index, line in enumerate(lines) if index > start and text in line)
    return f"slow_service.py:{index + 1} in {function}"


def one_core():
    return ["taskset", "-c", str(min(os.sched_getaffinity(0)))]


@pytest.mark.parametrize(
    ("way", "work", "cause", "advice"),
    [
        ("threads", "compute", "cpu", "More slots will not help. Pass processes"),
        ("threads", "wait", "concurrency", "raise concurrency to about 32,"),
        ("processes", "compute", "concurrency", "raise processes to about 2,"),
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
    assert named == "cpu", detail
    assert "its CPU quota is 0.50. More processes will not help" in detail


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux reports the time of child processes")
@pytest.mark.parametrize(("way", "work"), [("threads", "compute_in_subprocess"), ("processes", "compute")])
def test_child_processes_that_use_all_cores_are_cpu(way, work, tmp_path):
    named, detail = diagnose(way, work, tmp_path / "service.log", one_core())
    assert named == "cpu", detail
    assert "with its child processes" in detail
    assert "of the 1 that it can have" in detail


def test_a_c_program_on_one_thread_needs_more_threads(tmp_path):
    calls = []
    for threads, advice in [(1, "on 2 of them"), (2, "on 4 of them")]:
        with slow_service("c", str(threads), tmp_path / "service.log") as report:
            cause, detail = lasting_cause(report)
            assert cause == "concurrency", detail
            assert f"it needs more threads: call cursus_run_work {advice}" in detail
            calls.append(report()["statistics"]["handlers_in_flight"])
    assert calls == [1, 2]


@pytest.mark.parametrize(
    ("way", "work", "place"),
    [
        ("threads", "use_small_pool", line_of("use_small_pool", "with connections") + ", in threading.acquire"),
        ("loop", "wait", line_of("wait", "sleep") + ", called from " + line_of("main", "work(record)")),
        ("asyncio", "await_io", line_of("await_io", "sleep") + ", in asyncio.tasks.sleep"),
        ("asyncio", "use_to_thread", line_of("wait", "sleep") + ", called from " + line_of("use_to_thread", "await")),
        ("asyncio", "wait", line_of("wait", "sleep")),
        ("asyncio", "compute", line_of("compute", "sum")),
    ],
)
def test_a_slow_python_service_names_its_line(way, work, place, tmp_path):
    with slow_service(way, work, tmp_path / "service.log") as report:
        _, detail = lasting_cause(report)
        places = report()["throughput"]["places"]
    assert f" at {place}." in detail
    assert places[0]["place"] == place
    assert places[0]["share"] > 0.5
    assert len(places) <= 3
    assert ("That is a queue for a connection" in detail) == (work == "use_small_pool")


def test_threads_that_compute_have_no_place(tmp_path):
    with slow_service("threads", "read_then_compute", tmp_path / "service.log") as report:
        cause, detail = lasting_cause(report)
        assert (cause, report()["throughput"]["places"]) == ("cpu", [])
    assert "slow_service.py" not in detail


@pytest.mark.parametrize(
    ("way", "condition"),
    [
        ("threads", "the call for offset "),
        ("processes", "the call for offset "),
        ("asyncio", "the call for offset "),
        ("loop", "the poll loop has not asked for records"),
    ],
)
def test_a_hang_has_its_place_in_the_detail_and_its_stack_once_in_the_log(way, condition, tmp_path):
    log = tmp_path / "service.log"
    place = line_of("hang_once", "wait") + ", in threading.wait"
    interval = 10_000 if way == "loop" else 300_000
    with slow_service(way, "hang_once", log, max_poll_interval_ms=interval) as report:
        detail_with(report, place)
        time.sleep(5)
    (line,) = [line for line in log.read_text().splitlines() if f"is at {place}" in line]
    assert condition in line
    assert log.read_text().count(", in hang_once\n") == 1


def test_a_thread_that_keeps_the_gil_has_no_stale_place(tmp_path):
    def has_no_place():
        cause, detail = named_cause(report)
        assert cause == "stuck"
        assert "slow_service.py" not in detail

    with slow_service("threads", "hang_then_keep_the_gil", tmp_path / "service.log") as report:
        detail_with(report, line_of("hang_then_keep_the_gil", "wait"))
        eventually(has_no_place)
