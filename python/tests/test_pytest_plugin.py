"""The pytest plugin, as used from another project."""

import pytest

pytestmark = pytest.mark.second_tier

SERVICE = """
from contextlib import contextmanager
from threading import Thread
from types import SimpleNamespace

import pytest
from cursus_consumer import Consumer


@contextmanager
def my_service(brokers):
    with Consumer(
        brokers=brokers, topic="orders", group_id="billing", retry_backoff_max_ms=100,
        heartbeat_interval_ms=50, request_timeout_ms=1000, connect_timeout_ms=1000,
    ) as consumer:
        service = SimpleNamespace(processed=0, seen=set())

        def run():
            for record in consumer:
                service.seen.add((record.partition, record.offset))
                service.processed = len(service.seen)
                consumer.ack(record)

        running = Thread(target=run)
        running.start()
        yield service
        consumer.close(timeout=2.0)
        running.join()
"""


@pytest.fixture(autouse=True)
def elsewhere(pytester: pytest.Pytester) -> None:
    """A separate project with strict pytest settings."""
    pytester.makeini(
        "[pytest]\naddopts = --strict-markers\nfilterwarnings = error\nasyncio_default_fixture_loop_scope = function"
    )


def test_the_marker_selects_the_wire_version(pytester: pytest.Pytester) -> None:
    pytester.makepyfile(
        """
        import pytest
        from cursus_consumer import Consumer

        @pytest.mark.parametrize("expected", [2, pytest.param(1, marks=pytest.mark.cursus(wire_version=1))])
        def test_version(cursus_cluster, expected):
            cursus_cluster.create_topic("orders", 1)
            with Consumer(brokers=cursus_cluster.brokers, topic="orders", group_id="billing") as consumer:
                consumer.start()
                assert consumer.stats().wire_version == expected
        """
    )
    pytester.runpytest_subprocess().assert_outcomes(passed=2)


def test_a_service_survives_each_fault(pytester: pytest.Pytester) -> None:
    pytester.makepyfile(
        SERVICE
        + """

@pytest.mark.cursus(brokers=3, leader_election_ms=50, expiry_check_ms=50)
def test_my_service_survives(cursus_cluster, cursus_fault):
    cursus_cluster.create_topic("orders", 6)
    cursus_cluster.fill("orders", 1000, 100)
    with my_service(cursus_cluster.brokers) as service:
        cursus_cluster.wait_for(lambda: service.processed > 100)
        cursus_fault()
        cursus_cluster.wait_for(lambda: sum(cursus_cluster.committed("billing", "orders").values()) == 1000, timeout=60)
        assert service.processed == 1000
"""
    )
    pytester.runpytest_subprocess("-v").assert_outcomes(passed=7)


def test_failure_report_shows_requests_without_secrets(pytester: pytest.Pytester) -> None:
    pytester.makepyfile(
        """
        from cursus_consumer import Consumer

        def test_that_fails(make_cursus_cluster):
            one, other = make_cursus_cluster(brokers=1), make_cursus_cluster(brokers=1)
            other.set_user("ann", "hunter2")
            for cluster in (one, other):
                cluster.create_topic("orders", 1)
            Consumer(brokers=one.brokers, topic="orders").end_offsets([0], timeout=10)
            Consumer(brokers=other.brokers, topic="orders", principal="ann", auth_token="hunter2").end_offsets([0])
            assert False

        def test_without_a_cluster():
            assert False
        """
    )
    result = pytester.runpytest_subprocess("--timeout=30", "-p", "no:unraisableexception")
    result.assert_outcomes(failed=2)
    result.stdout.fnmatch_lines(["*last requests to <EmbeddedCluster of 127.0.0.1:*>*", "*LIST_OFFSETS topic=orders*"])
    result.stdout.no_fnmatch_line("broker 0*token=*")


def test_cluster_module_is_imported_only_if_used(pytester: pytest.Pytester) -> None:
    pytester.makepyfile(
        """
        import sys

        def test_nothing():
            assert "cursus_consumer.testing" not in sys.modules
        """
    )
    pytester.runpytest_subprocess().assert_outcomes(passed=1)


def test_fixtures_work_in_async_tests(pytester: pytest.Pytester) -> None:
    pytester.makepyfile(
        """
        import pytest
        import pytest_asyncio
        from cursus_consumer import AsyncConsumer

        @pytest_asyncio.fixture
        async def consumer(cursus_cluster):
            cursus_cluster.create_topic("orders", 1)
            async with AsyncConsumer(brokers=cursus_cluster.brokers, topic="orders", group_id="test") as consumer:
                yield consumer

        @pytest.mark.asyncio
        @pytest.mark.parametrize("i", range(3))
        async def test_a_record_comes(cursus_cluster, consumer, i):
            cursus_cluster.produce("orders", [str(i)])
            assert (await consumer.poll(timeout=10.0)).values() == [str(i).encode()]
        """
    )
    pytester.runpytest_subprocess().assert_outcomes(passed=3)
