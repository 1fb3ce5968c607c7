"""Pickles written by the first release, whose packed format is 2, still load."""

import pickle
from pathlib import Path

from cursus_consumer import GroupMetadata, TopicPartition


def test_records_and_batches_of_format_2_load() -> None:
    loaded = pickle.loads((Path(__file__).parent / "data/format-2.pickle").read_bytes())
    batch = loaded["batch"]
    assert [(record.offset, record.key, record.value, record.is_control) for record in batch] == [
        (0, b"k", b'{"id": 1}', False),
        (1, b"", b"\xff\x00", False),
        (2, b"", b"__cursus_txn_control_marker__", True),
    ]
    assert batch.next_offsets() == {loaded["partition"]: 3} == {TopicPartition("orders", 1): 3}
    assert batch.group_metadata() == GroupMetadata("billing", "orders", "reader-1d800d5053115391-4820", 1)
    assert loaded["record"] == batch[1]
    assert loaded["record"].details().producer_id == "embedded"
    assert (loaded["deserialized"].offset, loaded["deserialized"].value) == (7, {"id": 2})
    assert len(loaded["empty"]) == 0
