"""Shared fixtures: clusters with short timeouts, and consumers that are closed after each test."""

import asyncio
import gc
import os
import re
import signal
import sys
import uuid
from collections.abc import Callable, Coroutine, Iterator
from importlib import import_module
from pathlib import Path
from typing import Any

import pytest
from cursus_consumer import Consumer
from cursus_consumer.testing import EmbeddedCluster
from support import IS_FULL, SHORT_TIMEOUT_MS, TIMEOUT

pytest_plugins = ["pytester"]

MakeConsumer = Callable[..., Consumer]
Run = Callable[[Coroutine[Any, Any, None]], None]
MakeCluster = Callable[..., EmbeddedCluster]

OTHER_LOOP = "selector" if sys.platform == "win32" else "uvloop"
SECOND_TIER_MODULE = re.compile(r"^pytestmark = \[?\s*pytest\.mark\.second_tier\b", re.MULTILINE)


def pytest_configure() -> None:
    # A run that a shell starts in the background inherits an ignored SIGINT.
    signal.signal(signal.SIGINT, signal.default_int_handler)

    # Bypass proxies for every host, because these tests download nothing.
    for name in list(os.environ):
        if name.lower().endswith("_proxy"):
            del os.environ[name]
    # Without any variable, Python would use the system's proxy on macOS and Windows.
    os.environ.update(no_proxy="*")


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Keep the first tier from importing the second tier's modules, whose libraries may not be installed."""
    if config.getoption("markexpr") != "not second_tier" or not collection_path.match("test_*.py"):
        return None
    # False would overrule --ignore.
    return True if SECOND_TIER_MODULE.search(collection_path.read_text("utf-8")) else None


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    if not IS_FULL:
        items[:] = [item for item in items if not item.get_closest_marker("deep")]


def pytest_collection_finish() -> None:
    """Exclude the collected tests and their imports from the garbage collections that many tests force."""
    gc.freeze()


@pytest.fixture
def wire_version() -> int:
    """The protocol of the test's clusters. A module overrides it with a fixture or a parameter of the same name."""
    return 2


@pytest.fixture
def make_cluster(wire_version: int) -> Iterator[MakeCluster]:
    """Return a factory for clusters with short session timeouts."""
    clusters: list[EmbeddedCluster] = []

    def make(**options: Any) -> EmbeddedCluster:
        # The session must outlast the default heartbeat interval of 3 s on a busy machine, and end within TIMEOUT.
        quick = {"session_timeout_ms": 15_000, "expiry_check_ms": 50, "leader_election_ms": 50}
        cluster = EmbeddedCluster(**{"wire_version": wire_version, **quick, **options})
        clusters.append(cluster)
        return cluster

    yield make
    for cluster in clusters:
        cluster.stop()


@pytest.fixture
def cluster(make_cluster: MakeCluster) -> EmbeddedCluster:
    """Three brokers with the topic `orders` of four partitions."""
    cluster = make_cluster()
    cluster.create_topic("orders", 4)
    return cluster


@pytest.fixture
def group() -> str:
    """The group of this test's consumers."""
    return f"group-{uuid.uuid4().hex[:8]}"


@pytest.fixture
def consumer_class() -> MakeConsumer:
    """The class of the test's consumers. Parametrize it with `BlockingAdapter` to test `AsyncConsumer`."""
    return Consumer


@pytest.fixture
def make_consumer(request: pytest.FixtureRequest, group: str, consumer_class: MakeConsumer) -> Iterator[MakeConsumer]:
    """Return a factory for consumers with short intervals. They default to the test's cluster, topic and group.

    With `standalone=True`, the consumer has no group.
    """
    consumers: list[Consumer] = []

    def make(**settings: Any) -> Consumer:
        if "brokers" not in settings:
            settings["brokers"] = request.getfixturevalue("cluster").brokers
        if not settings.pop("standalone", False):
            settings.setdefault("group_id", group)
        quick: dict[str, Any] = {
            "topic": "orders",
            "heartbeat_interval_ms": 50,
            "fetch_wait_ms": 100,
            "retry_backoff_max_ms": 100,
            "connect_timeout_ms": SHORT_TIMEOUT_MS,
            "request_timeout_ms": SHORT_TIMEOUT_MS,
        }
        consumer = consumer_class(**{**quick, **settings})
        consumers.append(consumer)
        return consumer

    yield make
    for consumer in consumers:
        consumer.close(timeout=1.0)


@pytest.fixture
def consumer(make_consumer: MakeConsumer) -> Consumer:
    """A consumer of `orders` in manual mode, which may hold records and commits nothing by itself."""
    return make_consumer(commit_mode="manual")


@pytest.fixture
def standalone(make_consumer: MakeConsumer) -> Consumer:
    """A consumer of `orders` without a group."""
    return make_consumer(standalone=True)


def new_event_loop(kind: str) -> asyncio.AbstractEventLoop:
    return asyncio.SelectorEventLoop() if kind == "selector" else import_module(kind).new_event_loop()


@pytest.fixture(params=["asyncio", pytest.param(OTHER_LOOP, marks=pytest.mark.second_tier)])
def run(request: pytest.FixtureRequest) -> Iterator[Run]:
    """Run a coroutine on each kind of event loop, and check that the loop reports no errors."""
    loop = new_event_loop(request.param)
    messages: list[dict[str, Any]] = []
    loop.set_exception_handler(lambda _, context: messages.append(context))
    # Under Wine, debug mode makes each turn of the loop take milliseconds.
    loop.set_debug(sys.platform != "win32")
    yield lambda main: loop.run_until_complete(asyncio.wait_for(main, TIMEOUT))
    left = asyncio.all_tasks(loop)
    loop.run_until_complete(loop.shutdown_asyncgens())
    loop.close()
    gc.collect()
    assert (left, messages) == (set(), [])


@pytest.fixture(scope="module")
def spawning() -> Iterator[None]:
    """Start the helper process of `multiprocessing` for a whole module. It warns if the end of a test kills it."""
    if sys.platform == "win32":
        yield
        return
    from multiprocessing import resource_tracker

    resource_tracker.ensure_running()
    yield
    resource_tracker._resource_tracker._stop()
