"""Records that may be skipped cause a warning, even if logging is not configured."""

import pytest
from support import TIMEOUT, poll_records, start_python


def warnings_of(cluster, body, **settings):
    source = f"with Consumer(brokers=sys.argv[1], **SETTINGS, **{settings}) as consumer:\n    {body}"
    program = start_python(source, cluster.brokers[0])
    try:
        _, errors = program.communicate(timeout=TIMEOUT)
    finally:
        program.kill()
    assert program.returncode == 0, errors
    return errors.splitlines()


@pytest.mark.parametrize("mode", ["polling", "streaming"])
@pytest.mark.parametrize(("wire_version", "committed"), [(1, 5), (2, 5), (2, 0)])
def test_retention_of_unread_records_warns(cluster, make_consumer, mode, committed):
    cluster.produce("orders", ["v"] * 100, 0)
    with make_consumer(group_id="children", commit_mode="manual") as earlier:
        poll_records(earlier, 5)
        earlier.commit({0: committed})
    cluster.delete_records("orders", 0, committed + 55)
    [warning] = warnings_of(cluster, "consumer.ack(consumer.poll())", mode=mode)
    assert f"offset {committed} of orders-0" in warning and "55 unread offsets" in warning


@pytest.mark.parametrize("wire_version", [1, 2])
def test_retention_before_a_group_exists_does_not_warn(cluster):
    cluster.produce("orders", ["v"] * 100, 0)
    cluster.delete_records("orders", 0, 55)
    assert warnings_of(cluster, "consumer.ack(consumer.poll())") == []


def test_a_missing_topic_in_a_list_warns(cluster):
    body = "consumer.subscribe(['orders', 'typo']); consumer.start()"
    [warning] = warnings_of(cluster, body, group_template="{group}.{topic}", topic_missing_timeout_ms=100)
    assert 'cannot read topic "typo"' in warning
