"""`stop_at_end` in loops, which the shared cases do not have."""

from typing import Any

import pytest
from conftest import MakeCluster, MakeConsumer
from cursus_consumer import BrokerResponseError, Consumer, Record, State, TopicPartition
from cursus_consumer.testing import EmbeddedCluster
from support import TIMEOUT, positions, until

EXPECTED = [(partition, offset) for partition in (0, 1) for offset in range(5)]


@pytest.fixture(autouse=True)
def records(cluster: EmbeddedCluster) -> None:
    for partition in (0, 1):
        cluster.produce("orders", ["old"] * 5, partition=partition)
    cluster.append_marker("orders", 1)


def read_to_end(job: Consumer) -> list[Record]:
    seen = []
    for record in job:
        seen.append(record)
        job.ack(record)
    return seen


@pytest.mark.parametrize("mode", [None, "auto", "manual", "ack"])
@pytest.mark.parametrize("has_group", [True, False])
@pytest.mark.parametrize("batches", [True, False])
def test_a_loop_ends_without_the_later_records(
    cluster: EmbeddedCluster, make_consumer: MakeConsumer, group: str, mode: str | None, has_group: bool, batches: bool
) -> None:
    consumer = make_consumer(stop_at_end=True, commit_mode=mode, standalone=not has_group)
    if not has_group:
        consumer.assign(range(4))
    seen: list[Record] = []
    loop: Any = consumer.batches(max_records=7, max_wait=86_400) if batches else consumer
    for item in loop:
        cluster.produce("orders", ["new"], partition=0)
        seen += item if batches else [item]
        if has_group and mode == "manual":
            consumer.commit(item)
        if has_group and mode in (None, "ack"):
            consumer.ack(item)
    assert (sorted(positions(seen)), consumer.state) == (EXPECTED, State.CLOSED)
    if has_group:
        # The program's last manual commit may precede the proof that only a marker is left.
        ends = (5, 6) if mode == "manual" else (6,)
        assert cluster.committed(group, "orders") in [{0: 5, 1: end} for end in ends]


@pytest.mark.parametrize("mode", [None, "auto", "ack"])
@pytest.mark.parametrize("way", ["break", "nack"])
def test_an_unfinished_last_record_is_delivered_again(make_consumer: MakeConsumer, mode: str | None, way: str) -> None:
    consumer = make_consumer(stop_at_end=True, commit_mode=mode)
    seen: list[Record] = []
    for _ in range(2):
        for record in consumer:
            seen.append(record)
            if len(seen) == len(EXPECTED) and way == "break":
                break
            if len(seen) == len(EXPECTED):
                consumer.nack(record)
            elif mode != "auto":
                consumer.ack(record)
    assert positions(seen[len(EXPECTED) :]) == positions([seen[len(EXPECTED) - 1]])


@pytest.mark.parametrize("wire_version", [1, 2])
def test_another_member_may_commit_beyond_the_end(cluster: EmbeddedCluster, make_consumer: MakeConsumer) -> None:
    consumer = make_consumer(stop_at_end=True)
    consumer.start(TIMEOUT)
    cluster.fill("orders", 4, 10)
    with make_consumer(commit_mode="manual") as other:
        other.start(TIMEOUT)
        other.seek_to_end()
        taken = other.end_offsets(other.assignment())
        other.commit(taken, TIMEOUT)
        until(lambda: len(consumer.assignment()) == 2, "it has noticed the other member")
    until(lambda: len(consumer.assignment()) == 4, "it has every partition again")
    assert positions(read_to_end(consumer)) == [
        each for each in EXPECTED if TopicPartition("orders", each[0]) not in taken
    ]


def test_a_member_that_expires_at_its_last_record_still_commits(
    cluster: EmbeddedCluster, make_consumer: MakeConsumer, group: str
) -> None:
    consumer = make_consumer(stop_at_end=True, heartbeat_interval_ms=3000)
    for count, record in enumerate(consumer, 1):
        if count == len(EXPECTED):
            cluster.expire_member(group, str(consumer.stats().member))
        consumer.ack(record)
    assert cluster.committed(group, "orders") == {0: 5, 1: 6}


@pytest.mark.parametrize("wire_version", [1])
def test_a_restart_that_loses_the_group_does_not_end_the_loop(
    make_cluster: MakeCluster, make_consumer: MakeConsumer
) -> None:
    cluster = make_cluster(brokers=1)
    cluster.create_topic("orders", 1)
    cluster.fill("orders", 5, 10)
    consumer = make_consumer(brokers=cluster.brokers, group_id="g", stop_at_end=True)
    for count, record in enumerate(consumer):
        if count == 2:
            cluster.kill_broker(0)
            cluster.restart_broker(0)
            cluster.fill("orders", 5, 10)
        consumer.ack(record)
    assert cluster.committed("g", "orders") == {0: 5}


def test_a_job_that_skips_a_named_topic_says_which(make_consumer, caplog):
    job = make_consumer(stop_at_end=True, group_template="{group}.{topic}", topic_missing_timeout_ms=100)
    job.subscribe(["orders", "absent"])
    assert (len(read_to_end(job)), job.reached_end) == (len(EXPECTED), False)
    until(lambda: "the job ends without topic absent" in caplog.text, "it names the topic")


def test_a_broker_error_is_fatal_only_if_it_closes_the_consumer(cluster, make_consumer):
    job = make_consumer(stop_at_end=True, commit_mode="auto")
    batch = job.poll()
    cluster.fail_next("BATCH_COMMIT", 1000, "coordinator_error")
    with pytest.raises(BrokerResponseError) as rejected:
        job.commit(batch)
    with pytest.raises(BrokerResponseError) as closing:
        list(job)
    assert (rejected.value.fatal, closing.value.fatal, job.fatal_error.fatal) == (False, True, True)
