"""Partitions, records and batches as values."""

import copy
import gc
import json
import pickle
import weakref
from collections.abc import Sequence
from typing import Any

import pytest
from conftest import MakeConsumer
from cursus_consumer import Batch, Consumer, InvalidArgumentError, InvalidStateError, Record, TopicPartition
from cursus_consumer.testing import EmbeddedCluster
from support import fetched, poll_records, positions


def test_topic_partition_has_value_semantics() -> None:
    first, second, other = TopicPartition("a", 0), TopicPartition("a", 1), TopicPartition("b", 0)
    assert first == TopicPartition("a", 0) and hash(first) == hash(TopicPartition("a", 0))
    assert first != second and first != "a-0" and first != ("a", 0)
    assert sorted([other, second, first]) == [first, second, other]
    assert (str(first), repr(first)) == ("a-0", "TopicPartition('a', 0)")
    assert eval(repr(second)) == second
    assert pickle.loads(pickle.dumps(second)) == second
    topic, partition = second
    assert (topic, partition) == ("a", 1)
    match second:
        case TopicPartition("a", number):
            assert number == 1
        case _:
            pytest.fail("no match")
    with pytest.raises(AttributeError):
        first.partition = 2  # type: ignore[misc]


def test_invalid_partition_is_rejected() -> None:
    for topic in ("", "a b", "message=b", "a\n"):
        with pytest.raises(InvalidArgumentError, match="topic "):
            TopicPartition(topic, 0)
    for number in (-1, 2**32):
        with pytest.raises(InvalidArgumentError, match="whole number"):
            TopicPartition("a", number)
    for wrong in (True, 1.0, "1", None):
        with pytest.raises(TypeError):
            TopicPartition("a", wrong)  # type: ignore[arg-type]
    with pytest.raises(TypeError):
        TopicPartition(None, 0)  # type: ignore[arg-type]


def read(cluster: EmbeddedCluster, consumer: Consumer) -> Batch:
    """Poll a batch of five records of one partition."""
    cluster.produce("orders", [(f"key-{i}", bytes([i, 0, 255])) for i in range(5)], partition=2)
    fetched(cluster, consumer, "orders")
    batch = consumer.poll(timeout=10.0)
    assert len(batch) == 5
    return batch


def test_record_fields(cluster: EmbeddedCluster, consumer: Consumer) -> None:
    record = read(cluster, consumer)[3]
    assert (record.topic, record.partition, record.offset) == ("orders", 2, 3)
    assert record.topic_partition == TopicPartition("orders", 2)
    assert (record.key, record.value) == (b"key-3", b"\x03\x00\xff")
    assert record.value is record.value, "the value is copied once and cached"
    assert record.is_control is False
    assert repr(record) == "<Record orders-2@3, key=b'key-3', value=b'\\x03\\x00\\xff'>"
    match record:
        case Record("orders", 2, offset=offset, key=b"key-3"):
            assert offset == 3
        case _:
            pytest.fail("no match")
    with pytest.raises(AttributeError):
        record.value = b""  # type: ignore[misc]


def test_a_record_without_a_key_has_an_empty_one(cluster: EmbeddedCluster, consumer: Consumer) -> None:
    cluster.produce("orders", [b"", (None, b"x"), "é"], partition=0)
    records = poll_records(consumer, 3)
    assert [(record.key, record.value) for record in records] == [(b"", b""), (b"", b"x"), (b"", "é".encode())]


def test_records_compare_by_position_and_content(cluster: EmbeddedCluster, consumer: Consumer) -> None:
    batch = read(cluster, consumer)
    assert batch[1] is not batch[1] and batch[1] == batch[1] and hash(batch[1]) == hash(batch[1])
    assert batch[1] != batch[2] and batch[1] != b"key-1"
    assert len({*batch, *batch}) == 5


def test_a_batch_is_a_sequence(cluster: EmbeddedCluster, consumer: Consumer) -> None:
    batch = read(cluster, consumer)
    assert isinstance(batch, Sequence) and not isinstance(batch, (list, tuple))
    assert bool(batch)
    offsets = [record.offset for record in batch]
    assert offsets == [0, 1, 2, 3, 4]
    assert [batch[i].offset for i in range(-5, 5)] == offsets * 2
    assert [record.offset for record in reversed(batch)] == offsets[::-1]
    for out in (5, -6, 2**70, -(2**70)):
        with pytest.raises(IndexError):
            batch[out]
    for wrong in ("0", 1.0, None):
        with pytest.raises(TypeError, match="indices must be ints or slices"):
            batch[wrong]  # type: ignore[call-overload]
    assert batch[2] in batch and b"x" not in batch
    assert batch.index(batch[3]) == 3 and batch.index(batch[3], -2) == 3 and batch.count(batch[3]) == 1
    assert batch.count("no record") == 0
    assert batch.index(batch[3], -(2**70), 2**70) == 3
    with pytest.raises(ValueError, match="not in the batch"):
        batch.index(batch[3], 0, 3)
    with pytest.raises(TypeError):
        batch[0] = batch[1]  # type: ignore[index]
    match batch:
        case [first, *_, last]:
            assert (first.offset, last.offset) == (0, 4)
        case _:
            pytest.fail("no match")
    assert repr(batch) == "<Batch of 5 records from orders-2>"


def test_batch_iterators_are_independent(cluster: EmbeddedCluster, consumer: Consumer) -> None:
    batch = read(cluster, consumer)
    first, second = iter(batch), iter(batch)
    assert next(first).offset == 0 and next(first).offset == 1 and next(second).offset == 0
    assert len(list(first)) == 3
    with pytest.raises(StopIteration):
        next(first)


def test_a_slice_is_a_batch_that_can_be_committed(cluster: EmbeddedCluster, consumer: Consumer, group: str) -> None:
    batch = read(cluster, consumer)
    offsets = list(range(5))
    for cut in (slice(1, 3), slice(None, None, 2), slice(None, None, -1), slice(-2, None), slice(3, 3), slice(-99, 99)):
        part = batch[cut]
        assert isinstance(part, Batch)
        assert [record.offset for record in part] == offsets[cut]
    assert batch[1:3].next_offsets() == {TopicPartition("orders", 2): 3}
    consumer.commit(batch[:2])
    assert cluster.committed(group, "orders") == {2: 2}
    consumer.commit(batch[::-1])
    assert cluster.committed(group, "orders") == {2: 5}


def test_an_empty_batch(consumer: Consumer) -> None:
    consumer.start(timeout=10)
    batch = consumer.poll(timeout=0)
    assert not batch and list(batch) == [] and batch.next_offsets() == {} and not batch.owned()
    assert repr(batch) == "<Batch, empty>"
    consumer.commit(batch)


def test_next_offsets_follow_the_last_record_of_each_partition(cluster: EmbeddedCluster, consumer: Consumer) -> None:
    cluster.produce("orders", ["a", "b", "c"], partition=0)
    cluster.produce("orders", ["d"], partition=1)
    cluster.produce("orders", ["e", "f"], partition=3)
    records: list[Record] = []
    furthest: dict[TopicPartition, int] = {}
    while len(records) < 6:
        batch = consumer.poll(timeout=10.0)
        records += batch
        furthest.update(batch.next_offsets())
    assert furthest == {TopicPartition("orders", p): offset for p, offset in ((0, 3), (1, 1), (3, 2))}
    assert positions(records) == [(0, 0), (0, 1), (0, 2), (1, 0), (3, 0), (3, 1)]


def test_constructed_record_cannot_be_committed(cluster: EmbeddedCluster, consumer: Consumer) -> None:
    record = Record(topic="orders", partition=2, offset=3, value=b"\x03\x00\xff", key=bytearray(b"key-3"))
    assert (record.topic_partition, record.offset) == (TopicPartition("orders", 2), 3)
    assert (record.key, record.value, record.is_control) == (b"key-3", b"\x03\x00\xff", False)
    batch = read(cluster, consumer)
    assert record == batch[3] and record in batch
    assert Record(topic="orders", partition=0, offset=0, value=b"").key == b""
    for commit in (consumer.commit, consumer.commit_async, consumer.ack):
        with pytest.raises(InvalidArgumentError, match="constructed by the application"):
            commit(record)
    with pytest.raises(InvalidArgumentError, match="constructed by the application"):
        consumer.commit(Batch([record]))
    consumer.commit(batch)


def test_invalid_record_fields_are_rejected() -> None:
    needed: dict[str, Any] = {"topic": "orders", "partition": 0, "offset": 0, "value": b""}
    for wrong, message in (
        ({"topic": "a b"}, "topic"),
        ({"partition": 2**31}, r"below 2\*\*31"),
        ({"partition": -1}, "whole number"),
        ({"offset": 2**64 - 1}, r"below 2\*\*64 - 1"),
        ({"key": bytes(70_000)}, "a key of 70000 bytes"),
    ):
        with pytest.raises(InvalidArgumentError, match=message):
            Record(**{**needed, **wrong})
    for name, value in (("value", "text"), ("value", None), ("key", None), ("offset", 1.0), ("partition", True)):
        with pytest.raises(TypeError, match=name):
            Record(**{**needed, name: value})


def test_batch_is_built_from_the_records_of_one_consumer(
    cluster: EmbeddedCluster, consumer: Consumer, make_consumer: MakeConsumer, group: str
) -> None:
    batch = read(cluster, consumer)
    some = Batch(record for record in batch if record.offset in (1, 3))
    assert [record.offset for record in some] == [1, 3] and some[1:][0] == batch[3]
    assert some.next_offsets() == {TopicPartition("orders", 2): 4} and some.group_metadata() is None
    assert [record.offset for record in consumer.owned(some)] == [1, 3]
    with pytest.raises(InvalidStateError, match=r"consumer\.owned"):
        some.owned()
    with pytest.raises(InvalidStateError, match="offset 0 of orders-2 is unfinished"):
        consumer.commit(some)
    consumer.commit(Batch([batch[2], *some, batch[0]]))
    assert cluster.committed(group, "orders") == {2: 4}
    other = poll_records(make_consumer(group_id="other"), 1)
    with pytest.raises(InvalidArgumentError, match="several consumers"):
        Batch([batch[0], *other])
    for wrong in (None, 1, [b"x"], "ab"):
        with pytest.raises(TypeError):
            Batch(wrong)  # type: ignore[arg-type]
    assert not Batch([])


def test_records_pickle_and_corrupt_pickles_are_rejected(cluster: EmbeddedCluster, consumer: Consumer) -> None:
    batch = read(cluster, consumer)
    for protocol in range(pickle.HIGHEST_PROTOCOL + 1):
        assert pickle.loads(pickle.dumps(batch[3], protocol)) == batch[3]
    assert copy.deepcopy(batch[1]) == copy.copy(batch[1]) == batch[1]
    by_hand = Record(topic="orders", partition=0, offset=0, value=b"x")
    assert pickle.loads(pickle.dumps(by_hand)) == by_hand
    unpack, (packed,) = batch[3].__reduce__()
    for wrong in (b"", b"\x07" + packed[1:], packed[:-1]):
        with pytest.raises(InvalidArgumentError, match="cannot unpack records"):
            unpack(wrong)
    for wrong in (b"", pickle.dumps(batch)):
        with pytest.raises(InvalidArgumentError, match="cannot unpack records"):
            batch.__reduce__()[0](wrong)


def test_record_repr_shows_a_prefix_of_its_bytes() -> None:
    record = Record(topic="orders", partition=0, offset=7, key=b"", value=b"secret" * 100)
    assert repr(record) == f"<Record orders-0@7, key=b'', value={b'secretsecretsecretsecretsecretse'!r}… of 600 bytes>"


def test_unpickled_batch_can_be_committed(cluster: EmbeddedCluster, consumer: Consumer, group: str) -> None:
    batch = read(cluster, consumer)
    for protocol in range(pickle.HIGHEST_PROTOCOL + 1):
        again = pickle.loads(pickle.dumps(batch[1:4], protocol))
        assert isinstance(again, Batch) and list(again) == list(batch[1:4])
    assert again.group_metadata() == batch.group_metadata()
    with pytest.raises(InvalidStateError, match=r"use consumer\.owned"):
        again.owned()
    assert list(consumer.owned(again)) == list(again)
    consumer.commit(batch[0])
    consumer.commit(again)
    assert cluster.committed(group, "orders") == {2: 4}
    assert list(copy.deepcopy(batch)) == list(copy.copy(batch)) == list(batch)


def test_deserializers_apply_to_keys_and_values(cluster: EmbeddedCluster, make_consumer: MakeConsumer) -> None:
    cluster.produce("orders", [("a", '{"id": 1}'), ("b", "no JSON"), ("c", '{"id": 3}')], partition=0)
    consumer: Any = make_consumer(key_deserializer=bytes.decode, value_deserializer=json.loads)
    fetched(cluster, consumer, "orders")
    batch = consumer.poll(timeout=10.0)
    first, broken, last = batch
    assert (first.key, first.value, first.key_bytes, first.value_bytes) == ("a", {"id": 1}, b"a", b'{"id": 1}')
    assert first.value is first.value, "the value is deserialized once and cached"
    with pytest.raises(json.JSONDecodeError):
        print(broken.value)
    assert broken.value_bytes == b"no JSON", "the raw value is still available"
    assert batch.keys() == ["a", "b", "c"] and batch[::2].values() == [{"id": 1}, {"id": 3}]
    for copied in (
        pickle.loads(pickle.dumps(last)),
        pickle.loads(pickle.dumps(batch))[2],
        last.detach(),
        Batch([last])[0],
    ):
        assert copied == last and copied.value == {"id": 3}
    by_hand = Record(topic="orders", partition=0, offset=0, value=b"7", value_deserializer=int)
    assert by_hand.value == 7
    with pytest.raises(InvalidArgumentError, match="different deserializers"):
        Batch([last, by_hand])
    with pytest.raises(TypeError, match="value_deserializer must be a callable that takes bytes, not str"):
        make_consumer(value_deserializer="json")


def test_exception_from_an_index_object_propagates() -> None:
    class Index:
        def __index__(self) -> int:
            raise KeyError("out of cheese")

    with pytest.raises(KeyError, match="out of cheese"):
        Batch([])[Index()]


def test_a_value_that_refers_to_its_record_is_collected_with_it() -> None:
    class Order:
        def __init__(self, value: bytes) -> None:
            self.record: Record[bytes, Order] | None = None

    record = Record(topic="orders", partition=0, offset=0, value=b"", value_deserializer=Order)
    assert isinstance(record, Record) and type(record).__name__ == "Record"
    record.value.record = record
    gone = weakref.ref(record.value)
    del record
    gc.collect()
    assert gone() is None


@pytest.mark.filterwarnings("ignore:unclosed")
def test_a_consumer_that_its_deserializer_refers_to_is_collected(cluster: EmbeddedCluster) -> None:
    class Reader:
        def __init__(self) -> None:
            self.consumer = Consumer(brokers=cluster.brokers, topic="orders", value_deserializer=self.read)
            self.last: Any = None

        def read(self, value: bytes) -> int:
            return int(value)

    reader = Reader()
    cluster.produce("orders", ["7"], partition=0)
    reader.consumer.assign([0])
    reader.last = reader.consumer.poll(timeout=10.0)
    record = reader.last[0]
    gone = weakref.ref(reader)
    del reader
    gc.collect()
    value: Any = record.value
    assert value == 7, "a record keeps its deserializer alive"
    del record
    gc.collect()
    assert gone() is None


@pytest.mark.filterwarnings("ignore:unclosed")
def test_batches_outlive_their_consumer_and_do_not_hold_it(
    cluster: EmbeddedCluster, make_consumer: MakeConsumer
) -> None:
    consumer = Consumer(brokers=cluster.brokers, topic="orders", group_id="short-lived", heartbeat_interval_ms=50)
    batch = read(cluster, consumer)
    gone = weakref.ref(consumer)
    del consumer
    gc.collect()
    assert gone() is None
    assert [record.value for record in batch] == [bytes([i, 0, 255]) for i in range(5)]
    assert len(batch.owned()) == 0


def test_detached_record_is_equal_and_releases_its_frame(
    cluster: EmbeddedCluster, make_consumer: MakeConsumer, group: str
) -> None:
    cluster.fill("orders", 1000, 1000)
    # Poll everything at once, because the consumer keeps a partly delivered frame alive.
    consumer = make_consumer(max_poll_records=1000)
    fetched(cluster, consumer, "orders")
    batch = consumer.poll(timeout=10.0)
    # The first frames are small, so use the last record, which is in a large one.
    record = batch[-1]
    detached = record.detach()
    assert detached == record and detached.is_control == record.is_control
    held = consumer.stats().held_bytes
    consumer.ack(batch[:-1])
    del batch, record
    after = consumer.stats().held_bytes
    assert after < held / 10 and after >= 1000
    consumer.commit(detached)
    assert cluster.committed(group, "orders")[detached.partition] == detached.offset + 1
    del detached
    assert consumer.stats().held_bytes == 0
