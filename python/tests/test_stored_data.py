"""Data that a release has written or accepted still opens whole. Add files, and never change one."""

import base64
import json
import pickle
from datetime import UTC, datetime
from pathlib import Path

import pytest
from cursus_consumer import (
    DeadLetter,
    GroupMetadata,
    InvalidStateError,
    Record,
    RecordDetails,
    TopicPartition,
    load_settings,
)

DATA = Path(__file__).parent / "data"
EVENT = {
    "event_type": "OrderPlaced",
    "schema_version": 2,
    "aggregate_version": 7,
    "event_id": "e-1",
    "payload_digest": "sha256:ab",
}


def open_letter(name: str) -> DeadLetter:
    """Open a file with the key, the value and the optional fields of a record in a dead-letter topic."""
    stored = json.loads((DATA / name).read_bytes())
    details = RecordDetails(**stored["details"] | {"metadata": stored["details"]["metadata"].encode()})
    key, value = stored["key"].encode(), stored["value"].encode()
    letter = Record(topic="orders.failed", partition=0, offset=0, key=key, value=value, details=details).dead_letter()
    assert letter is not None
    return letter


def test_a_batch_of_0_16_keeps_its_wire_v2_fields_and_ownership_tokens() -> None:
    batch = pickle.loads((DATA / "format-2-wire-v2.pickle").read_bytes())
    assert [(record.partition, record.offset, record.key, record.value, record.details()) for record in batch] == [
        (0, 0, b"k", b'{"id": 1}', RecordDetails(metadata=b"trace=1", **EVENT)),
        (1, 0, b"", b"\xff\x00", RecordDetails(producer_id="embedded", sequence=0, producer_epoch=0)),
    ]
    assert batch.next_offsets() == {TopicPartition("orders", 0): 1, TopicPartition("orders", 1): 1}

    member = "consumer-32be47337b6e12a3"
    group = batch.group_metadata()
    assert (group.group, group.topic, group.member, group.generation) == ("billing", "orders", member, 2)
    partitions = [{"topic": "orders", "partition": number, "lifecycle_epoch": 1} for number in (0, 1)]
    assert json.loads(base64.urlsafe_b64decode(group.ownership + "==")) == [
        {"registration_epoch": 1, "grant": {"partition": partition, "member": member, "session": 2, "epoch": 2}}
        for partition in partitions
    ]


def test_the_group_metadata_of_0_16_keeps_its_ownership_tokens() -> None:
    classic, cooperative = pickle.loads((DATA / "group-metadata-of-0.16.pickle").read_bytes())
    assert classic == GroupMetadata("billing", "orders", "consumer-32be47337b6e12a3", 2)
    assert cooperative == pickle.loads((DATA / "format-2-wire-v2.pickle").read_bytes()).group_metadata()
    assert cooperative.to_dict() == classic.to_dict()


def test_a_letter_of_0_16_restores_the_details_of_its_original() -> None:
    letter = open_letter("letter-with-details.json")
    assert (letter.group, letter.topic, letter.partition, letter.offset) == ("billing", "orders", 0, 0)
    assert (letter.attempts, letter.cause) == (1, "PermanentError: the order is empty")
    assert letter.location == "service.py:6 in handle"
    assert letter.time == datetime(2027, 1, 5, 11, 41, 12, 840_000, UTC)
    assert (letter.metadata, letter.details_omitted, letter.incomplete) == (b"\x01\x02", False, False)
    assert (letter.original.key, letter.original.value) == (b"k", b'{"id": 1}')
    assert letter.original.details() == RecordDetails(
        timestamp=1_700_000_000_000, producer_id="shop", sequence=5, producer_epoch=3, metadata=b"\x01\x02", **EVENT
    )


def test_a_letter_with_every_field_in_base64_restores_its_original() -> None:
    original = open_letter("letter-with-base64.json").original
    assert (original.key, original.value) == (b"x message=key", b"a message=1")
    assert original.details() == RecordDetails(
        event_type="x message=event_type", event_id="x message=event_id", payload_digest="x message=payload_digest"
    )


def test_an_incomplete_letter_has_its_position_and_cause_and_no_original() -> None:
    letter = open_letter("letter-incomplete.json")
    assert (letter.incomplete, letter.topic, letter.partition, letter.offset) == (True, "orders", 2, 17)
    assert (letter.group, letter.cause, letter.metadata) == ("billing", "bad", b"trace=1")
    assert "incomplete=True" in repr(letter)
    assert pickle.loads(pickle.dumps(letter)) == letter
    with pytest.raises(InvalidStateError, match="`cursus-consumer orders --from 2:17 --count 1 -J`"):
        _ = letter.original


def test_a_settings_file_with_every_key_of_0_16_loads() -> None:
    file = Path(__file__).parents[2] / "tests/settings/every-key-of-0.16.toml"
    pairs = [line.split(" = ") for line in file.read_text("utf-8").splitlines() if " = " in line]
    assert len(pairs) == 61
    assert load_settings(file, environment={}) == {key: json.loads(value) for key, value in pairs}
