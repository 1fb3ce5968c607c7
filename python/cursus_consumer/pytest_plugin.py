"""The pytest plugin: fixtures with a cluster, and with what can happen to it.

`cursus_consumer.testing` says how to use them.
"""

from collections.abc import Callable, Generator, Iterator
from typing import TYPE_CHECKING, Any

import pytest

if TYPE_CHECKING:
    from cursus_consumer.testing import EmbeddedCluster

SHOWN = 30
"""How many of the last requests a failed test shows."""

_clusters = pytest.StashKey[list["EmbeddedCluster"]]()


def pytest_configure(config: pytest.Config) -> None:
    """Name the marker."""
    marker = (
        "cursus(**options): what the fixture cursus_cluster is made with, as cursus_consumer.testing.EmbeddedCluster"
    )
    config.addinivalue_line("markers", marker)


@pytest.fixture
def make_cursus_cluster(request: pytest.FixtureRequest) -> "Iterator[Callable[..., EmbeddedCluster]]":
    """Make clusters with options of your own. They end with the test."""
    # Whoever has other tests doesn't wait for it.
    from cursus_consumer.testing import EmbeddedCluster

    clusters: list[EmbeddedCluster] = request.node.stash.setdefault(_clusters, [])

    def make(**options: Any) -> EmbeddedCluster:
        clusters.append(EmbeddedCluster(**options))
        return clusters[-1]

    yield make
    for cluster in clusters:
        cluster.stop()
    # The test is kept until all have run, and their records with it.
    clusters.clear()


@pytest.fixture
def cursus_cluster(
    request: pytest.FixtureRequest, make_cursus_cluster: "Callable[..., EmbeddedCluster]"
) -> "EmbeddedCluster":
    """Start a cluster of three brokers, or as the marker `cursus` says. It ends with the test."""
    marker = request.node.get_closest_marker("cursus")
    return make_cursus_cluster(**(marker.kwargs if marker else {}))


def _kill_a_broker(cluster: "EmbeddedCluster") -> None:
    if len(cluster.brokers) < 2:
        pytest.skip("with one broker nobody takes over from it")
    # On Wire v1 a coordinator that is gone is never replaced: what its groups commit would wait for it.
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
    """Something that happens to clusters, at the moment in which it is called; the test runs once with each.

    All connections are `cut`, or `frozen`; a broker is `killed`, or `restarted`; all replies are `slow`; a commit is
    `unanswered`; all members have `expired`, so that a rebalance comes.
    """
    return lambda: FAULTS[request.param](cursus_cluster)


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, Any, None]:
    """Show beside a failure what the brokers were asked last."""
    report = (yield).get_result()
    if report.when == "call" and report.failed:
        for cluster in item.stash.get(_clusters, []):
            asked = [request for request in cluster.requests() if request.command != "AUTH"]
            lines = [f"broker {request.broker}, connection {request.connection}: {request.text}" for request in asked]
            report.sections.append((f"{cluster!r} was asked last", "\n".join(lines[-SHOWN:])))
