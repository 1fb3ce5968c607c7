"""Both wire versions: detection, statistics, and the optional record fields."""

import copy
import json
import pickle
from dataclasses import asdict, replace
from typing import Any

import pytest
from conftest import MakeCluster, MakeConsumer
from cursus_consumer import Batch, Consumer, InvalidArgumentError, InvalidSettingError, Record, RecordDetails
from cursus_consumer.testing import EmbeddedCluster
from support import poll_records

both_versions = pytest.mark.parametrize("wire_version", [1, 2])

V1 = RecordDetails(
    producer_id="p",
    sequence=2**64 - 1,
    producer_epoch=-3,
    event_type="créé",
    schema_version=2**32 - 1,
    aggregate_version=5,
    metadata=b"m\0",
)
V2 = replace(
    V1,
    timestamp=-(2**63),
    transactional_id="tx",
    transaction_state="committed",
    transaction_marker="commit",
    control_type="transaction",
    control_version=-7,
    control_coordinator_epoch=8,
    control_key=b"",
    control_value=b"cv",
    event_id="e",
    payload_digest="d",
)


def produce_all_fields(cluster: EmbeddedCluster) -> None:
    cluster.produce_record("orders", 0, "value", json.dumps({"key": "k", **asdict(V2)}, default=bytes.decode))


@pytest.fixture
def batch(cluster: EmbeddedCluster, make_consumer: MakeConsumer) -> Batch:
    """A record with every field, followed by minimal records."""
    produce_all_fields(cluster)
    for _ in range(3):
        cluster.produce_record("orders", 0, "", "{}")
    return Batch(poll_records(make_consumer(read_isolation="read_uncommitted", commit_mode="manual"), 4))


@both_versions
def test_the_version_is_detected_or_pinned(
    cluster: EmbeddedCluster, make_consumer: MakeConsumer, wire_version: int
) -> None:
    cluster.produce("orders", ["a"], 0)
    for setting in ("auto", wire_version, str(wire_version)):
        consumer = make_consumer(standalone=True, wire_version=setting, mode="polling")
        consumer.assign([0])
        assert poll_records(consumer, 1)[0].value == b"a"
        assert (consumer.stats().wire_version, consumer.stats().corrupt_frames) == (wire_version, 0)
    assert Consumer(brokers=cluster.brokers, topic="orders", wire_version="auto").stats().wire_version is None


@both_versions
def test_a_corrupt_frame_is_counted(cluster: EmbeddedCluster, consumer: Consumer) -> None:
    cluster.produce("orders", ["a"], 0)
    cluster.corrupt_next("CONSUME")
    assert poll_records(consumer, 1)[0].value == b"a"
    cluster.wait_for(lambda: consumer.stats().corrupt_frames == 1)


def test_an_unknown_version_is_rejected(make_cluster: MakeCluster, make_consumer: MakeConsumer) -> None:
    with pytest.raises(InvalidSettingError, match="wire_version"):
        make_consumer(wire_version=3)
    for options in ({"wire_version": 3}, {"record_version": 2**16 + 2}):
        with pytest.raises(InvalidArgumentError, match="does not exist"):
            make_cluster(**options)


@both_versions
def test_details_survive_every_kind_of_copy(batch: Batch, wire_version: int) -> None:
    assert None not in asdict(V2).values()
    record = batch[0]
    for each in (record, record.detach(), copy.deepcopy(record), pickle.loads(pickle.dumps(batch))[0]):
        assert (each.key, each.value, each.details()) == (b"k", b"value", V2 if wire_version == 2 else V1)
    assert batch[1].details() == Record(topic="t", partition=0, offset=0, value=b"").details() == RecordDetails()


def test_record_version_2_lacks_the_newest_fields(make_cluster: MakeCluster, make_consumer: MakeConsumer) -> None:
    cluster = make_cluster(record_version=2)
    cluster.create_topic("orders", 1)
    produce_all_fields(cluster)
    (record,) = poll_records(make_consumer(brokers=cluster.brokers, read_isolation="read_uncommitted"), 1)
    assert record.details() == replace(V2, event_id=None, payload_digest=None)
    cluster.truncate_topic("orders")
    assert cluster.end_offsets("orders") == {0: 0}


@pytest.mark.second_tier
@both_versions
@pytest.mark.parametrize("copied", [True, False])
def test_detail_columns_are_opt_in(batch: Batch, copied: bool) -> None:
    import pyarrow as pa  # type: ignore[import-untyped]

    default = ["topic", "partition", "offset", "key", "value"]

    def row(record: Record) -> dict[str, Any]:
        return {name: getattr(record, name) for name in default} | asdict(record.details())

    for part in (batch, batch[:1], batch[1:], batch[::-1], batch[:0]):
        assert pa.record_batch(part).column_names == pa.table(part.columns(copy=copied)).column_names == default
        assert pa.record_batch(part.columns(copy=copied, details=True)).to_pylist() == [row(record) for record in part]
    with pytest.raises(InvalidArgumentError, match='unknown field "headers" in details: choose from timestamp'):
        batch.columns(details=["headers"])
    pl = pytest.importorskip("polars")
    frame = pl.DataFrame(batch.columns(copy=copied, details=["event_type", "sequence", "event_type"]))
    assert frame.columns == [*default, "event_type", "sequence"]
    assert frame["event_type"].to_list() == ["créé", None, None, None]


@pytest.mark.second_tier
def test_a_record_too_large_for_a_v1_frame_is_read_and_copied(
    cluster: EmbeddedCluster, make_consumer: MakeConsumer
) -> None:
    import pyarrow as pa  # type: ignore[import-untyped]

    value = b"v" * (16 << 20)
    cluster.produce("orders", [(b"k", value)])
    (record,) = poll_records(make_consumer(request_timeout_ms=20_000), 1)
    assert pickle.loads(pickle.dumps(record.detach())) == record
    assert pa.record_batch(Batch([record]))["value"].to_pylist() == [value]
