"""The pytest plugin, with fixtures for an embedded cluster and for fault injection.

See `cursus_consumer.testing` for their usage.
"""

from collections.abc import Callable, Generator, Iterator
from typing import TYPE_CHECKING, Any

import pytest

if TYPE_CHECKING:
    from cursus_consumer.testing import EmbeddedCluster

SHOWN = 30
"""The number of recent requests in a failed test's report."""

_clusters = pytest.StashKey[list["EmbeddedCluster"]]()


def pytest_configure(config: pytest.Config) -> None:
    """Register the `cursus` marker."""
    marker = "cursus(**options): the EmbeddedCluster options of the cursus_cluster fixture"
    config.addinivalue_line("markers", marker)


@pytest.fixture
def make_cursus_cluster(request: pytest.FixtureRequest) -> "Iterator[Callable[..., EmbeddedCluster]]":
    """Return a factory for clusters with custom options. They are stopped after the test."""
    # Test runs without a cluster do not pay for this import. They would for a `lazy from`, because pytest reads every
    # attribute of a plugin.
    from cursus_consumer.testing import EmbeddedCluster

    clusters: list[EmbeddedCluster] = request.node.stash.setdefault(_clusters, [])

    def make(**options: Any) -> EmbeddedCluster:
        clusters.append(EmbeddedCluster(**options))
        return clusters[-1]

    yield make
    for cluster in clusters:
        cluster.stop()
    # pytest keeps the test item until the session ends, so release the clusters' memory now.
    clusters.clear()


@pytest.fixture
def cursus_cluster(
    request: pytest.FixtureRequest, make_cursus_cluster: "Callable[..., EmbeddedCluster]"
) -> "EmbeddedCluster":
    """Start a cluster with the options of the `cursus` marker, or three brokers. It is stopped after the test."""
    marker = request.node.get_closest_marker("cursus")
    return make_cursus_cluster(**(marker.kwargs if marker else {}))


def _kill_a_broker(cluster: "EmbeddedCluster") -> None:
    if len(cluster.brokers) < 2:
        pytest.skip("failover needs at least two brokers")
    # Avoid killing a group coordinator: on Wire v1 a dead one is never replaced, so its groups could not commit.
    coordinating = {request.broker for request in cluster.requests() if request.command in ("JOIN_GROUP", "SUBSCRIBE")}
    others = [broker for broker in range(len(cluster.brokers)) if broker not in coordinating]
    cluster.kill_broker(others[0] if others else 0)


def _restart_a_broker(cluster: "EmbeddedCluster") -> None:
    cluster.kill_broker(0)
    cluster.restart_broker(0)


FAULTS: dict[str, "Callable[[EmbeddedCluster], None]"] = {
    "cut": lambda cluster: cluster.cut_connections(),
    "frozen": lambda cluster: cluster.freeze_connections(),
    "killed": _kill_a_broker,
    "restarted": _restart_a_broker,
    "slow": lambda cluster: cluster.delay(100),
    "unanswered": lambda cluster: cluster.lose_reply("BATCH_COMMIT"),
    "expired": lambda cluster: cluster.advance(60_000),
}


@pytest.fixture(params=list(FAULTS))
def cursus_fault(request: pytest.FixtureRequest, cursus_cluster: "EmbeddedCluster") -> Callable[[], None]:
    """Return a function that injects a fault. The test runs once per fault.

    All connections are `cut` or `frozen`; a broker is `killed` or `restarted`; all replies are `slow`; a commit is
    `unanswered`; or all members have `expired`, which causes a rebalance.
    """
    return lambda: FAULTS[request.param](cursus_cluster)


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, Any]:
    """Add the brokers' most recent requests to a failed test's report."""
    report = (yield).get_result()
    if report.when == "call" and report.failed:
        for cluster in item.stash.get(_clusters, []):
            requests = [request for request in cluster.requests() if request.command != "AUTH"]
            lines = [
                f"broker {request.broker}, connection {request.connection}: {request.text}" for request in requests
            ]
            report.sections.append((f"last requests to {cluster!r}", "\n".join(lines[-SHOWN:])))
