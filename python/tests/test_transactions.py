"""The transactional writer: a transaction is atomic, however it ends."""

import os
import signal
import subprocess
import sys
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

import pytest
from conftest import MakeConsumer
from cursus_consumer import (
    BrokerResponseError,
    CommitOutcomeUnknownError,
    Consumer,
    CursusError,
    GroupMetadata,
    InvalidArgumentError,
    InvalidStateError,
    OffsetRegressionError,
    TimedOutError,
    TopicPartition,
)
from cursus_consumer.testing import EmbeddedCluster, FencedError, TransactionalWriter
from support import SHORT_TIMEOUT, TIMEOUT, Background, line_of, poll_records, run_python, start_python


@pytest.fixture(params=[1, 2], ids=["v1", "v2"])
def wire_version(request: pytest.FixtureRequest) -> int:
    return int(request.param)


@pytest.fixture
def writer(cluster: EmbeddedCluster) -> TransactionalWriter:
    """A writer of the test's cluster."""
    return TransactionalWriter(cluster.brokers, "billing")


@pytest.fixture
def member(cluster: EmbeddedCluster, make_consumer: MakeConsumer, group: str) -> GroupMetadata:
    """The one member of the test's group."""
    make_consumer(enable_auto_commit=False).start(timeout=TIMEOUT)
    known = cluster.group(group)
    assert known is not None
    [name] = known.members
    return GroupMetadata(group, "orders", name, known.generation)


def visible(cluster: EmbeddedCluster) -> list[bytes]:
    """Return the values that a committed reader sees. Unlike Wire v1, Wire v2 also stores open and aborted records."""
    values: list[bytes] = []
    with Consumer(brokers=cluster.brokers, topic="orders") as reader:
        reader.assign(range(4))
        reader.start(TIMEOUT)
        while any(reader.lag(TIMEOUT).values()):
            values += reader.poll(0.05).values()
    return values


def test_records_are_visible_only_after_commit(
    cluster: EmbeddedCluster, writer: TransactionalWriter, member: GroupMetadata, make_consumer: MakeConsumer
) -> None:
    with writer.transaction() as transaction:
        assert transaction.publish("orders", "one", key="k", partition=2) == 2
        assert transaction.publish("orders", b"two", partition=2) == 2
        transaction.send_offsets(member, {0: 5, TopicPartition("orders", 1): 7})
        assert visible(cluster) == []
    assert cluster.committed(member.group, "orders") == {0: 5, 1: 7}
    reader = make_consumer(group_id="reader", commit_mode="manual")
    records = poll_records(reader, 2)
    assert [(record.partition, record.key, record.value) for record in records] == [(2, b"k", b"one"), (2, b"", b"two")]


def test_exception_aborts_and_propagates(cluster: EmbeddedCluster, writer: TransactionalWriter) -> None:
    with pytest.raises(ZeroDivisionError), writer.transaction() as transaction:
        transaction.publish("orders", "never")
        raise ZeroDivisionError
    assert visible(cluster) == []
    # The exception also propagates if the abort fails.
    with pytest.raises(ZeroDivisionError), writer.transaction():
        writer.abort()
        raise ZeroDivisionError
    with writer.transaction() as transaction:
        transaction.publish("orders", "kept")
    assert visible(cluster) == [b"kept"]


def test_explicit_begin_commit_and_abort(cluster: EmbeddedCluster, writer: TransactionalWriter) -> None:
    for end in (writer.abort, writer.commit):
        writer.begin()
        writer.publish("orders", "x", partition=0)
        end()
    assert visible(cluster) == [b"x"]
    for step in (writer.commit, writer.abort, lambda: writer.publish("orders", "x")):
        with pytest.raises(InvalidStateError, match="begin one first"):
            step()


def test_a_newer_writer_fences_the_older_one(cluster: EmbeddedCluster, writer: TransactionalWriter) -> None:
    newer = TransactionalWriter(cluster.brokers, "billing")
    with pytest.raises(FencedError, match="billing"), writer.transaction() as transaction:
        transaction.publish("orders", "old", partition=0)
        newer.begin()
        transaction.publish("orders", "old", partition=0)
    with pytest.raises(FencedError) as caught, writer.transaction():
        pass
    assert isinstance(caught.value, CursusError)
    newer.publish("orders", "new", partition=0)
    newer.commit()
    assert visible(cluster) == [b"new"]


def test_rejections_carry_the_broker_error(
    cluster: EmbeddedCluster, writer: TransactionalWriter, member: GroupMetadata
) -> None:
    with pytest.raises(BrokerResponseError, match="partition_not_found") as caught, writer.transaction() as transaction:
        transaction.publish("orders", "x", partition=9)
    assert caught.value.broker is not None and caught.value.broker.fields == {"partition": "9"}

    with writer.transaction() as transaction:
        transaction.send_offsets(member, {0: 5})
    with pytest.raises(OffsetRegressionError), writer.transaction() as transaction:
        transaction.send_offsets(member, {0: 4})

    later = replace(member, generation=member.generation + 1)
    with pytest.raises(BrokerResponseError) as caught, writer.transaction() as transaction:
        transaction.send_offsets(later, {0: 6})
    assert caught.value.broker is not None and caught.value.broker.code == "GEN_MISMATCH"
    assert cluster.committed(member.group, "orders") == {0: 5}


@pytest.mark.parametrize("wire_version", [2])
@pytest.mark.parametrize("form", ["quoted", "wrapped twice"])
def test_a_rebalance_that_another_broker_reports_at_the_commit_is_recognised(
    cluster: EmbeddedCluster, writer: TransactionalWriter, make_consumer: MakeConsumer, group: str, form: str
) -> None:
    cluster.move_coordinator(group, 0)
    cluster.move_coordinator("txn:billing", 1)
    cluster.produce("orders", ["one"], 0)
    batch = make_consumer(commit_mode="manual").poll(TIMEOUT)
    metadata = batch.group_metadata()
    assert metadata is not None
    with pytest.raises(BrokerResponseError) as caught, writer.transaction() as transaction:
        transaction.send_offsets(metadata, batch.next_offsets())
        make_consumer(commit_mode="manual").start(TIMEOUT)
        if form == "wrapped twice":
            code = "transaction_offset_prepare_failed"
            reply = rf"ERROR: {code} retryable=true reason=\"ERROR: GEN_MISMATCH current=3\""
            cluster.fail_next("END_TXN", 1, f'{code} state=open reason="{reply}"')
    broker = caught.value.broker
    assert broker is not None and broker.code == "GEN_MISMATCH"
    assert int((broker.fields or {})["current"]) > metadata.generation
    ends = [request.text for request in cluster.requests() if request.command == "END_TXN"]
    assert sum("result=commit" in end for end in ends) == 1, "the refused commit must not be retried"
    assert not any(cluster.committed(group, "orders").values())


def test_wrong_arguments_are_rejected_by_name(cluster: EmbeddedCluster, writer: TransactionalWriter) -> None:
    with pytest.raises(InvalidArgumentError, match="at least one broker"):
        TransactionalWriter([], "x")
    with pytest.raises(InvalidArgumentError, match="host:port"):
        TransactionalWriter(["nowhere"], "x")
    with pytest.raises(InvalidArgumentError, match="a b"):
        TransactionalWriter(cluster.brokers, "a b")
    assert repr(TransactionalWriter(", ".join(cluster.brokers), "x")) == "<TransactionalWriter x>"
    member = GroupMetadata("g", "orders", "m", 1)
    writer.begin()
    wrong: list[tuple[type[Exception], str, Callable[[], object]]] = [
        (TypeError, "str or bytes, not int", lambda: writer.publish("orders", 1)),  # type: ignore[arg-type]
        (InvalidArgumentError, "UTF-8", lambda: writer.publish("orders", b"\xff")),
        (InvalidArgumentError, "empty", lambda: writer.publish("orders", "")),
        (InvalidArgumentError, "white space", lambda: writer.publish("orders", "x\n")),
        (InvalidArgumentError, "key|value", lambda: writer.publish("orders", "x", key="two words")),
        (TypeError, "not bool", lambda: writer.publish("orders", "x", partition=True)),
        (AttributeError, "group", lambda: writer.send_offsets(object(), {0: 1})),  # type: ignore[call-overload]
        (TypeError, "mapping", lambda: writer.send_offsets(member, [(0, 1)])),  # type: ignore[call-overload]
        (InvalidArgumentError, "other", lambda: writer.send_offsets(member, {TopicPartition("other", 0): 1})),
    ]
    for error, words, call in wrong:
        with pytest.raises(error, match=words):
            call()
    writer.publish("orders", "x", partition=0)
    writer.commit()
    assert cluster.end_offsets("orders")[0] == 2


def test_calls_time_out(cluster: EmbeddedCluster) -> None:
    writer = TransactionalWriter(cluster.brokers, "billing", timeout=SHORT_TIMEOUT)
    writer.begin()
    writer.publish("orders", "x", partition=0)
    cluster.fail_next("TXN_PUBLISH", 1000, "coordinator_not_available")
    with pytest.raises(TimedOutError, match="coordinator_not_available"):
        writer.publish("orders", "y", partition=0)
    cluster.lose_reply("END_TXN", 1)
    cluster.fail_next("FIND_COORDINATOR", 1000, "coordinator_not_available")
    with pytest.raises(CommitOutcomeUnknownError):
        writer.commit()
    with pytest.raises(InvalidStateError, match="call commit again"):
        writer.begin()
    assert cluster.end_offsets("orders")[0] == 2


def test_waiting_releases_the_gil(cluster: EmbeddedCluster, writer: TransactionalWriter) -> None:
    with cluster.hold("BEGIN_TXN") as hold:
        begun = Background(writer.begin)
        cluster.wait_for(hold.is_reached)
        # One call at a time.
        with pytest.raises(InvalidStateError, match="another thread"):
            writer.publish("orders", "x")
        assert threading.active_count() > 1
        assert repr(writer) == "<TransactionalWriter in a call>"
    begun.result()
    assert repr(writer) == "<TransactionalWriter billing>"
    writer.abort()


@pytest.mark.skipif(sys.platform == "win32", reason="requires Unix signals")
def test_ctrl_c_ends_a_call_and_the_transaction_with_it(cluster: EmbeddedCluster) -> None:
    hold = cluster.hold("TXN_PUBLISH")
    process: subprocess.Popen[str] = start_python(
        """
        from cursus_consumer.testing import TransactionalWriter
        writer = TransactionalWriter(sys.argv[1].split(","), "billing")
        try:
            with writer.transaction() as transaction:
                transaction.publish("orders", "never", partition=0)
        except KeyboardInterrupt:
            print("interrupted", flush=True)
        with writer.transaction() as transaction:
            transaction.publish("orders", "kept", partition=0)
        """,
        ",".join(cluster.brokers),
    )
    with hold:
        cluster.wait_for(hold.is_reached, timeout=TIMEOUT)
        process.send_signal(signal.SIGINT)
        assert line_of(process) == "interrupted"
    _, errors = process.communicate(timeout=TIMEOUT)
    assert (process.returncode, errors) == (0, "")
    assert visible(cluster) == [b"kept"]


@pytest.mark.skipif(sys.platform == "win32", reason="requires Unix signals")
def test_interrupted_publish_prevents_the_commit(cluster: EmbeddedCluster) -> None:
    hold = cluster.hold("METADATA")
    process: subprocess.Popen[str] = start_python(
        """
        from cursus_consumer import InvalidStateError
        from cursus_consumer.testing import TransactionalWriter
        writer = TransactionalWriter(sys.argv[1].split(","), "billing")
        writer.begin()
        writer.publish("orders", "first", partition=0)
        try:
            writer.publish("orders", "second")
        except KeyboardInterrupt:
            print("interrupted", flush=True)
        try:
            writer.commit()
        except InvalidStateError as error:
            assert "abort it" in str(error), error
            writer.abort()
            print("aborted", flush=True)
        """,
        ",".join(cluster.brokers),
    )
    with hold:
        cluster.wait_for(hold.is_reached, timeout=TIMEOUT)
        process.send_signal(signal.SIGINT)
        assert line_of(process) == "interrupted"
    assert line_of(process) == "aborted"
    _, errors = process.communicate(timeout=TIMEOUT)
    assert (process.returncode, errors) == (0, "")


@pytest.mark.skipif(not hasattr(os, "fork"), reason="requires fork")
def test_a_child_cannot_use_a_writer_that_it_inherited(cluster: EmbeddedCluster) -> None:
    run_python(
        """
        from cursus_consumer.testing import TransactionalWriter
        writer = TransactionalWriter(sys.argv[1].split(","), "billing")
        writer.begin()
        child = os.fork()
        if child == 0:
            calls = (
                writer.begin, writer.commit, writer.abort, writer.transaction().__enter__,
                lambda: writer.publish("orders", "x"),
            )
            for call in calls:
                try:
                    call()
                except ForkedError as error:
                    assert "create a new one in the child" in str(error)
                else:
                    os._exit(1)
            assert "another process" in repr(writer)
            del writer, calls, call
            os._exit(0)
        assert os.waitpid(child, 0)[1] == 0
        writer.publish("orders", "x", partition=0)
        writer.commit()
        """,
        ",".join(cluster.brokers),
    )
    assert cluster.end_offsets("orders")[0] == 2


def test_threads_share_a_writer_to_send_binary_records(writer: TransactionalWriter, consumer: Consumer) -> None:
    values = [b"", *(bytes([byte]) for byte in range(0, 256, 8))]
    with ThreadPoolExecutor(8) as pool:
        assert set(pool.map(lambda value: writer.send("orders", value, key=value, partition=1), values)) == {1}
    records = poll_records(consumer, len(values))
    assert sorted((record.key, record.value) for record in records) == [(value, value) for value in values]
