"""Bulk access to a batch: lists, offset arrays and Arrow data."""

import json

import pandas as pd  # type: ignore[import-untyped]
import pyarrow as pa  # type: ignore[import-untyped]
import pytest
from conftest import MakeConsumer
from cursus_consumer import Batch, Consumer, Record, TopicPartition
from cursus_consumer.testing import EmbeddedCluster
from support import fetched, positions

pytestmark = pytest.mark.second_tier


@pytest.fixture
def batch(cluster: EmbeddedCluster, consumer: Consumer) -> Batch:
    """A batch of three partitions, with keys and values that are empty, short and long."""
    for partition in range(3):
        records = [(b"k" * i, json.dumps({"n": i, "text": "é" * i * 9}).encode() if i else b"") for i in range(40)]
        cluster.produce("orders", records, partition=partition)
    fetched(cluster, consumer, "orders")
    batch = consumer.poll(timeout=10.0)
    assert len(batch.by_partition()) == 3, "one poll returns every partition"
    return batch


def test_bulk_access_matches_the_records(batch: Batch) -> None:
    for part in (batch, batch[5:-7], batch[::-3], batch[:0]):
        assert part.values() == [record.value for record in part]
        assert part.keys() == [record.key for record in part]
        assert part.offsets.tolist() == [record.offset for record in part]
    assert batch.offsets.format == "q", "offsets are signed"
    beyond = Batch([Record(topic="t", partition=0, offset=2**63, value=b"")])
    for refused in (lambda: beyond.offsets, lambda: pa.table(beyond)):
        with pytest.raises(OverflowError, match=r"2\*\*63"):
            refused()


def test_columns_have_the_original_bytes_of_a_dead_letter(cluster: EmbeddedCluster, consumer: Consumer) -> None:
    letter = {"attempts": 1, "base64": ["value"], "cause": "bad", "group": None, "offset": 0, "partition": 0}
    cluster.produce_record("orders", 0, "BJ4f", json.dumps({"metadata": json.dumps(letter | {"topic": "t"})}))
    batch = consumer.poll(timeout=10.0)
    assert batch.values() == pa.table(batch)["value"].to_pylist() == [b"\x04\x9e\x1f"]


def test_by_partition_batches_commit_separately(
    cluster: EmbeddedCluster, consumer: Consumer, batch: Batch, group: str
) -> None:
    by_partition = batch.by_partition()
    assert sorted(place for part in by_partition.values() for place in positions(part)) == sorted(positions(batch))
    assert all({record.topic_partition for record in part} == {of} for of, part in by_partition.items())
    consumer.commit(by_partition[TopicPartition("orders", 1)], timeout=10.0)
    assert cluster.committed(group, "orders") == {1: 40}


def rows(batch: Batch) -> list[tuple[str, int, int, bytes, bytes]]:
    """Return the expected table rows of a batch."""
    return [(record.topic, record.partition, record.offset, record.key, record.value) for record in batch]


@pytest.mark.parametrize("part", [slice(None), slice(5, -7), slice(None, None, -3), slice(0)])
def test_pyarrow_takes_a_batch_copied_or_viewed(batch: Batch, part: slice) -> None:
    batch = batch[part]
    for given, binary in ((batch, pa.binary()), (batch.columns(copy=False), pa.binary_view())):
        for table in (pa.record_batch(given), pa.table(given)):
            table.validate(full=True)
            assert [tuple(row.values()) for row in table.to_pylist()] == rows(batch)
            assert [table.schema.field(name).type for name in ("key", "value")] == [binary] * 2


def test_batches_of_any_topics_go_into_one_file(batch: Batch) -> None:
    other = Batch([Record(topic="refunds", partition=0, offset=0, value=b"")])
    with pa.BufferOutputStream() as sink:
        with pa.ipc.new_file(sink, pa.record_batch(batch).schema) as file:
            for part in (batch, batch[:0], other):
                file.write_batch(pa.record_batch(part))
        written = pa.ipc.open_file(sink.getvalue()).read_all()
    assert [tuple(row.values()) for row in written.to_pylist()] == rows(batch) + rows(other)


def test_views_hold_short_and_long_values(cluster: EmbeddedCluster, consumer: Consumer) -> None:
    values = [bytes(range(1, length + 1)) for length in range(20)]
    cluster.produce("orders", values, partition=0)
    fetched(cluster, consumer, "orders")
    viewed = pa.record_batch(consumer.poll(timeout=10.0).columns(copy=False))
    viewed.validate(full=True)
    assert viewed["value"].to_pylist() == values


def test_arrow_data_outlives_its_batch(make_consumer: MakeConsumer, cluster: EmbeddedCluster) -> None:
    cluster.produce("orders", [bytes([i]) * 1000 for i in range(50)], partition=0)
    consumer = make_consumer(topic="orders", group_id="short-lived")
    batch = consumer.poll(timeout=10.0)
    expected = batch.values()
    copied, viewed = pa.record_batch(batch), pa.record_batch(batch.columns(copy=False))
    held = consumer.stats().held_bytes
    del batch
    assert consumer.stats().held_bytes == held > 0, "views keep their frames in held_bytes"
    assert viewed["value"].to_pylist() == expected
    del viewed
    assert consumer.stats().held_bytes == 0
    consumer.close()
    assert copied["value"].to_pylist() == expected


def test_polars_duckdb_and_pandas_take_a_batch(batch: Batch) -> None:
    pl, duckdb = pytest.importorskip("polars"), pytest.importorskip("duckdb")
    for given in (batch.columns(), batch.columns(copy=False)):
        assert pl.DataFrame(given).rows() == rows(batch)
        sums = duckdb.sql('SELECT partition, max("offset"), sum(octet_length(value)) FROM given GROUP BY 1 ORDER BY 1')
        lengths = [sum(map(len, part.values())) for _, part in sorted(batch.by_partition().items())]
        assert sums is not None and sums.fetchall() == [
            (partition, 39, length) for partition, length in enumerate(lengths)
        ]
    frames = pd.DataFrame.from_arrow(batch)
    assert [tuple(row) for row in frames.itertuples(index=False)] == rows(batch)
