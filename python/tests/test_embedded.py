"""The embedded test cluster: its commands and their errors."""

import subprocess
import sys
import threading
import time
from collections import UserDict
from collections.abc import Callable

import pytest
from conftest import MakeCluster, MakeConsumer
from cursus_consumer import Consumer, CursusError, InvalidArgumentError, InvalidStateError, TimedOutError
from cursus_consumer.testing import (
    EmbeddedCluster,
    Group,
    Request,
    SubscriptionGroup,
    SubscriptionMember,
    TransactionalWriter,
)
from support import TIMEOUT, Background, duration, poll_records


def test_a_cluster_has_its_brokers(make_cluster: MakeCluster) -> None:
    with make_cluster(brokers=2) as cluster:
        assert len(set(cluster.brokers)) == 2
        assert all(broker.startswith("127.0.0.1:") for broker in cluster.brokers)
        assert [cluster.is_running(broker) for broker in range(3)] == [True, True, False]
        assert repr(cluster) == f"<EmbeddedCluster of {', '.join(cluster.brokers)}>"
    assert not cluster.is_running(0)
    cluster.stop()


def test_produce_partitions_round_robin_by_key_or_explicitly(cluster: EmbeddedCluster) -> None:
    assert cluster.produce("orders", [b"a", "b", bytearray(b"c"), ("k", b"d"), (None, "e")], partition=2) == {2: 5}
    assert cluster.produce("orders", (str(i) for i in range(8))) == {0: 2, 1: 2, 2: 7, 3: 2}
    assert cluster.produce("orders", []) == {}
    ends = cluster.produce("orders", [("one key", str(i)) for i in range(8)])
    assert len(ends) == 1, "one key, one partition"
    assert sum(cluster.end_offsets("orders").values()) == 21
    cluster.fill("orders", 10, 30)
    assert sum(cluster.end_offsets("orders").values()) == 31
    assert cluster.end_offsets("no-such-topic") == {}


@pytest.mark.parametrize(
    ("records", "message"),
    [
        ("abc", "put a single record into a list"),
        (b"abc", "put a single record into a list"),
        (UserDict(key="k", value="v"), "must be a list of records"),
        (["a", 1], "record 1 must be bytes, str or a .key, value. pair of these, not int"),
        ([("k", None)], "record 0 must be bytes"),
        ([("a", "b", "c")], "record 0 must be bytes"),
        (7, "not iterable"),
    ],
)
def test_invalid_records_are_rejected(cluster: EmbeddedCluster, records: object, message: str) -> None:
    with pytest.raises(TypeError, match=message):
        cluster.produce("orders", records)  # type: ignore[arg-type]


def test_unknown_names_are_reported_with_the_known_ones(
    cluster: EmbeddedCluster, consumer: Consumer, group: str
) -> None:
    consumer.start(timeout=10.0)
    cases: list[tuple[object, str]] = [
        (lambda: cluster.produce("ordres", ["x"]), 'no topic "ordres"; there are: orders'),
        (lambda: cluster.produce("orders", ["x"], partition=4), "no partition 4 in topic"),
        (lambda: cluster.leader("orders", 9), "no partition 9 in topic"),
        (lambda: cluster.kill_broker(3), "no broker 3; there are 3, counted from 0"),
        (lambda: cluster.is_paused(3), "no broker 3; there are 3, counted from 0"),
        (lambda: cluster.connections(3), "no broker 3"),
        (lambda: cluster.move_leader("orders", 0, 3), "no broker 3"),
        (lambda: cluster.move_coordinator("g", 3), "no broker 3"),
        (lambda: cluster.cut_connections(3), "no broker 3"),
        (lambda: cluster.freeze_connections(3), "no broker 3"),
        (lambda: cluster.pause_broker(3), "no broker 3"),
        (lambda: cluster.resume_broker(3), "no broker 3"),
        (lambda: cluster.delay(1, 3), "no broker 3"),
        (lambda: cluster.advertise(3), "no broker 3"),
        (lambda: cluster.swap_addresses(0, 3), "no broker 3"),
        (lambda: cluster.advertise(0, "localhost"), 'cannot advertise "localhost": expected HOST:PORT'),
        (lambda: EmbeddedCluster(advertised={3: "localhost:1"}), "there is no broker 3 to advertise"),
        (lambda: cluster.advance(-1), "whole number"),
        (lambda: cluster.fail_next("COMSUME", 1, "x"), 'no command "COMSUME"; there are: '),
        (lambda: cluster.hold("COMSUME"), 'no command "COMSUME"'),
        (lambda: cluster.expire_member("nobody", "x"), f'no group "nobody"; there are: {group}'),
        (lambda: cluster.expire_member(group, "x"), f'no member "x" in group "{group}"; its members are: consumer-'),
        (lambda: cluster.create_topic("a b", 1), "a topic can't be named"),
        (lambda: cluster.create_topic("orders", 1), "it has 4, and partitions cannot be removed"),
        (lambda: cluster.delete_topic("ordres"), 'no topic "ordres"'),
        (lambda: cluster.produce("orders", ["x", ("k" * 70_000, "x")], partition=0), "record 1 has a key of 70000"),
        (lambda: EmbeddedCluster(brokers=0), "at least one broker"),
        (lambda: EmbeddedCluster(subscription_groups=True), "use wire_version 1"),
        (lambda: EmbeddedCluster(coordinator_commit_lag_ms=100), "use wire_version 1"),
        (lambda: cluster.kill_broker(-1), "argument 'broker': -1 is not accepted: it must be a whole number"),
        (lambda: EmbeddedCluster(session_timeout_ms=-5), "argument 'session_timeout_ms': -5 is not accepted"),
    ]
    for call, message in cases:
        with pytest.raises(InvalidArgumentError) as caught:
            call()  # type: ignore[operator]
        assert message in str(caught.value)
        assert isinstance(caught.value, ValueError) and isinstance(caught.value, CursusError)
    with pytest.raises(TypeError):
        cluster.kill_broker(True)
    with pytest.raises(TypeError):
        EmbeddedCluster(3)  # type: ignore[call-arg]
    with pytest.raises(TypeError, match="no option 'host'; choose from brokers"):
        EmbeddedCluster(host="0.0.0.0")  # type: ignore[call-arg]


@pytest.mark.parametrize(
    ("call", "message"),
    [
        (lambda cluster: cluster.kill_broker(True), "argument 'broker': must be an int, not bool"),
        (lambda cluster: cluster.kill_broker("0"), "argument 'broker': must be an int, not str"),
        (lambda cluster: cluster.kill_broker(None), "argument 'broker': must be an int, not NoneType"),
        (lambda cluster: cluster.lose_reply("LIST", None), "argument 'times': must be an int, not NoneType"),
        (lambda cluster: cluster.produce("orders", {"key": "value"}), "a list of records, not a dict: pass its items"),
        (lambda cluster: cluster.delete_topic(7), "argument 'name': 'int' object .* 'str'"),
        (lambda cluster: cluster.delete_topic(), "missing 1 required positional argument: 'name'"),
        (lambda cluster: cluster.delete_topic("orders", force=True), "unexpected keyword argument 'force'"),
    ],
)
def test_arguments_of_a_wrong_type_are_named(
    cluster: EmbeddedCluster, call: Callable[[EmbeddedCluster], object], message: str
) -> None:
    with pytest.raises(TypeError, match=message):
        call(cluster)


def test_invalid_broker_state_changes_are_rejected(cluster: EmbeddedCluster) -> None:
    with pytest.raises(InvalidStateError, match="broker 1 is running already"):
        cluster.restart_broker(1)
    cluster.stop_broker(1)
    with pytest.raises(InvalidStateError, match="broker 1 is down already"):
        cluster.kill_broker(1)
    cluster.restart_broker(1)
    assert cluster.is_running(1)
    cluster.pause_broker(1)
    with pytest.raises(InvalidStateError, match="broker 1 is paused: resume it"):
        cluster.restart_broker(1)
    cluster.stop()
    changes: list[Callable[[], object]] = [
        lambda: cluster.restart_broker(1),
        lambda: cluster.create_topic("new", 1),
        lambda: cluster.produce("orders", ["x"]),
    ]
    for change in changes:
        with pytest.raises(InvalidStateError, match="stopped"):
            change()


def test_wait_for_accepts_conditions_outside_the_cluster(cluster: EmbeddedCluster) -> None:
    done = threading.Event()
    timer = threading.Timer(0.05, done.set)
    timer.start()
    # Nothing happens in the cluster meanwhile.
    cluster.wait_for(done.is_set)
    timer.join()


def test_faults_can_be_cleared(cluster: EmbeddedCluster, consumer: Consumer, group: str) -> None:
    cluster.produce("orders", ["x"], partition=0)
    cluster.fail_next("BATCH_COMMIT", 1_000, "disk_full")
    cluster.clear_faults()
    consumer.commit(poll_records(consumer, 1)[-1])
    assert cluster.committed(group, "orders") == {0: 1}
    assert [request.command for request in cluster.requests()].count("BATCH_COMMIT") == 1


def test_paused_broker_stalls_and_loses_leadership(cluster: EmbeddedCluster, consumer: Consumer) -> None:
    cluster.produce("orders", [("k", "v")], partition=1)
    poll_records(consumer, 1)
    assert cluster.leader("orders", 1) == 1 and not cluster.is_paused(1)
    cluster.pause_broker(1)
    assert cluster.is_paused(1) and cluster.is_running(1)
    with pytest.raises(InvalidStateError, match="broker 1 is paused already"):
        cluster.pause_broker(1)
    cluster.advance(500)
    assert cluster.leader("orders", 1) == 0
    cluster.resume_broker(1)
    assert not cluster.is_paused(1)
    with pytest.raises(InvalidStateError, match="broker 1 is running already"):
        cluster.resume_broker(1)
    cluster.kill_broker(1)
    with pytest.raises(InvalidStateError, match="broker 1 is down; restart it first"):
        cluster.pause_broker(1)


def test_advancing_the_clock_expires_sessions(
    cluster: EmbeddedCluster, make_consumer: MakeConsumer, group: str
) -> None:
    consumer = make_consumer()
    consumer.start(timeout=10.0)
    with cluster.hold("HEARTBEAT"), cluster.hold("JOIN_GROUP"):
        cluster.advance(3_600_000)
        found = cluster.group(group)
        assert found is not None and found.members == {}
        assert found.generation == 2
    cluster.produce("orders", ["x"])
    assert [record.value for record in poll_records(consumer, 1)] == [b"x"], "it joined again"


def test_replies_are_delayed(cluster: EmbeddedCluster, make_consumer: MakeConsumer) -> None:
    cluster.delay(3_600_000)
    consumer = make_consumer()
    with pytest.raises(CursusError):
        consumer.start(timeout=0.1)
    cluster.delay(0)
    cluster.advance(3_600_000)
    consumer.start(timeout=10.0)


def test_frozen_connections_stall_and_new_ones_work(cluster: EmbeddedCluster, consumer: Consumer) -> None:
    def used_connections(first_request: int = 0) -> set[int]:
        return {request.connection for request in cluster.requests()[first_request:] if request.broker == 0}

    cluster.produce("orders", ["before"], partition=0)
    poll_records(consumer, 1)
    frozen = used_connections()
    cluster.freeze_connections(0)
    earlier_requests = len(cluster.requests())
    assert cluster.connections(0) > 0, "frozen connections stay open"
    cluster.produce("orders", ["after"], partition=0)
    assert [record.value for record in poll_records(consumer, 1)] == [b"after"]
    assert used_connections() - frozen, "the consumer opened a new connection"
    assert used_connections(earlier_requests).isdisjoint(frozen), "frozen connections read no requests"


def test_brokers_advertise_other_addresses(make_cluster: MakeCluster, make_consumer: MakeConsumer) -> None:
    with make_cluster(brokers=2, advertised={1: "127.0.0.1:1"}) as cluster:
        cluster.create_topic("orders", 2)
        cluster.produce("orders", ["x"], partition=1)
        cluster.move_coordinator("elsewhere", 1)
        consumer = make_consumer(brokers=cluster.brokers, group_id="elsewhere")
        with pytest.raises(CursusError):
            consumer.start(timeout=0.2)
        cluster.advertise(1)
        assert [record.value for record in poll_records(consumer, 1)] == [b"x"]


def test_brokers_swap_their_addresses(cluster: EmbeddedCluster, consumer: Consumer) -> None:
    cluster.produce("orders", ["x"], partition=0)
    poll_records(consumer, 1)
    before = cluster.brokers
    cluster.swap_addresses(0, 1)
    assert cluster.brokers == [before[1], before[0], before[2]]
    cluster.produce("orders", ["y"], partition=0)
    assert [record.value for record in poll_records(consumer, 1)] == [b"y"]
    cluster.stop_broker(0)
    with pytest.raises(InvalidStateError, match="broker 0 is down; restart it first"):
        cluster.swap_addresses(0, 1)


def test_a_port_that_is_taken_is_an_os_error(cluster: EmbeddedCluster) -> None:
    port = int(cluster.brokers[0].rsplit(":", 1)[1])
    with pytest.raises(OSError, match=f"127.0.0.1:{port}"):
        EmbeddedCluster(brokers=1, port=port)


def test_leaders_and_coordinators_can_be_moved(cluster: EmbeddedCluster) -> None:
    assert [cluster.leader("orders", partition) for partition in range(4)] == [0, 1, 2, 0]
    cluster.move_leader("orders", 3, 2)
    assert cluster.leader("orders", 3) == 2
    for broker in range(3):
        cluster.move_coordinator("g", broker)
        assert cluster.coordinator("g") == broker


def test_groups_and_requests_can_be_inspected(cluster: EmbeddedCluster, consumer: Consumer, group: str) -> None:
    assert cluster.group(group) is None
    consumer.start(timeout=10.0)
    member = consumer.stats().member
    assert member is not None
    assert cluster.group(group) == Group("orders", 1, "Stable", {member: [0, 1, 2, 3]})
    joins = [request for request in cluster.requests() if request.command == "JOIN_GROUP"]
    assert len(joins) == 1 and isinstance(joins[0], Request)
    assert joins[0].text.startswith("JOIN_GROUP topic=orders") and joins[0].broker == cluster.coordinator(group)
    cluster.clear_requests()
    assert not [request for request in cluster.requests() if request.command == "JOIN_GROUP"]


@pytest.mark.parametrize("wire_version", [1])
def test_subscription_groups_are_opt_in(make_cluster: MakeCluster) -> None:
    today = make_cluster(brokers=1)
    assert "subscription_groups_v1" not in today.send(0, "PROTOCOL_INFO")
    assert today.subscription_group("g") is None
    cluster = make_cluster(brokers=1, subscription_groups=True)
    cluster.create_topic("orders", 2)
    assert "subscription_groups_v1" in cluster.send(0, "PROTOCOL_INFO")
    assert cluster.subscription_group("g") is None
    # The first request joins, and the second gets the assignment.
    for epoch in (0, 1):
        subscribe = f"SUBSCRIBE group=g member=m epoch={epoch} heartbeat={epoch + 1} topics=orders owned=-"
        assert '"status":"OK"' in cluster.send(0, subscribe)
    member = SubscriptionMember(2, "Stable", {"orders": [0, 1]}, {})
    assert cluster.subscription_group("g") == SubscriptionGroup(2, 2, {"m": member})


def test_only_a_realistic_cluster_has_propagation_delays(make_cluster: MakeCluster) -> None:
    quick, realistic = make_cluster(), make_cluster(realistic=True)
    quick.create_topic("new", 1)
    assert quick.send(1, "METADATA topic=new").startswith("OK")
    began = time.monotonic()
    realistic.create_topic("new", 1)
    while not realistic.send(1, "METADATA topic=new").startswith("OK"):
        pass
    assert time.monotonic() - began >= 0.1


def test_a_hold_blocks_its_request_until_it_is_released(cluster: EmbeddedCluster, make_consumer: MakeConsumer) -> None:
    consumer = make_consumer()
    with cluster.hold("JOIN_GROUP") as hold:
        assert not hold.is_reached()
        with pytest.raises(CursusError):
            consumer.start(timeout=0.1)
        cluster.wait_for(hold.is_reached)
    consumer.start(timeout=10.0)
    hold.release()


def test_retention_deletes_records(cluster: EmbeddedCluster, consumer: Consumer) -> None:
    cluster.produce("orders", [str(i) for i in range(10)], partition=0)
    cluster.delete_records("orders", 0, 6)
    assert [record.offset for record in poll_records(consumer, 4)] == [6, 7, 8, 9]


def test_transaction_records_can_be_appended(cluster: EmbeddedCluster, consumer: Consumer) -> None:
    assert cluster.append_marker("orders", 0) == 1
    assert cluster.append_aborted("orders", ["never", ("k", b"seen")], 0) == 4
    cluster.produce("orders", ["x"], partition=0)
    assert [record.offset for record in poll_records(consumer, 1)] == [4]
    with pytest.raises(InvalidArgumentError, match="no partition 7"):
        cluster.append_marker("orders", 7)
    with pytest.raises(TypeError, match="put a single record into a list"):
        cluster.append_aborted("orders", "x", 0)


def test_waiting_for_a_condition(cluster: EmbeddedCluster) -> None:
    cluster.wait_for(lambda: True, timeout=0)
    with (
        duration(0.1, 0.3),
        pytest.raises(TimedOutError, match=r"timed out waiting for the condition; cluster state: Cluster \{"),
    ):
        cluster.wait_for(lambda: False, timeout=0.1)
    with pytest.raises(ZeroDivisionError):
        cluster.wait_for(lambda: 1 / 0)
    waiting = Background(lambda: cluster.wait_for(lambda: cluster.end_offsets("orders")[0] == 1, timeout=None))
    cluster.produce("orders", ["x"], partition=0)
    waiting.result()


def test_a_cluster_survives_garbage_collection_and_does_not_keep_the_process_alive() -> None:
    program = f"""
import gc
from cursus_consumer import Consumer
from cursus_consumer.testing import EmbeddedCluster

def start():
    cluster = EmbeddedCluster(brokers=1)
    cluster.create_topic("orders", 1)
    cluster.produce("orders", ["kept"])
    return cluster.brokers

brokers = start()
gc.collect()
with Consumer(brokers=brokers, topic="orders", group_id="billing") as consumer:
    batch = consumer.poll(timeout={TIMEOUT})
    print([record.value for record in batch])
    consumer.ack(batch)
"""
    result = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True, timeout=3 * TIMEOUT, check=True
    )
    assert (result.stdout, result.stderr) == ("[b'kept']\n", "")


def test_the_writer_sends_where_acks_all_is_refused(make_cluster: MakeCluster) -> None:
    cluster = make_cluster(brokers=1, min_in_sync_replicas=2)
    cluster.create_topic("out", 1)
    assert "insufficient_in_sync_replicas" in cluster.send(0, "PUBLISH topic=out acks=all producerId=p message=x")
    TransactionalWriter(cluster.brokers, "x").send("out", b"value")
    assert cluster.end_offsets("out") == {0: 1}
    with pytest.raises(InvalidArgumentError, match="min_in_sync_replicas is 0"):
        EmbeddedCluster(min_in_sync_replicas=0)
