"""Reading dead letters, and the records and contexts that unit tests construct."""

import asyncio
import dataclasses
import json
import pickle
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
from cursus_consumer import Batch, InvalidArgumentError, InvalidStateError, Record, RecordDetails, handler_context
from cursus_consumer.testing import HandlerCall
from support import TIMEOUT

ENVELOPE = {"topic": "orders", "partition": 2, "offset": 17, "group": "billing", "attempts": 4, "cause": "bad"}


def record_with(details: Any) -> Record[bytes, Any]:
    return Record(topic="dead", partition=0, offset=0, value=b"[1]", details=details, value_deserializer=json.loads)


def letter_with(**fields: object) -> Record[bytes, Any]:
    return record_with(RecordDetails(event_type="placed", metadata=json.dumps(ENVELOPE | fields).encode()))


def test_a_letter_has_a_utc_time_and_an_original_with_the_deserializers() -> None:
    letter = letter_with(time_ms=86_400_001, details={"metadata_base64": "/w=="}).dead_letter()
    assert letter is not None
    assert letter.time == datetime(1970, 1, 2, microsecond=1000, tzinfo=UTC)
    assert (letter.original.topic, letter.original.offset, letter.original.value) == ("orders", 17, [1])
    assert letter.original.details() == RecordDetails(event_type="placed", metadata=b"\xff")
    assert pickle.loads(pickle.dumps(letter)) == letter


@pytest.mark.parametrize("fields", [{"topic": ""}, {"partition": 2**31}, {"offset": -1}, {"group": 1}, {"cause": None}])
def test_a_malformed_envelope_is_no_letter(fields: dict[str, object]) -> None:
    assert letter_with(**fields).dead_letter() is None


def test_an_encoded_value_is_decoded_before_it_is_deserialized() -> None:
    details = RecordDetails(metadata=json.dumps(ENVELOPE | {"base64": ["value"]}).encode())
    record = Record(topic="dead", partition=0, offset=0, value=b"CJYB", details=details, value_deserializer=list)
    letter = record.dead_letter()
    assert letter is not None
    assert letter.original.value == [0x08, 0x96, 0x01]


def test_a_record_whose_encoded_value_is_not_base64_is_no_letter() -> None:
    assert letter_with(base64=["value"]).dead_letter() is None


def test_malformed_optional_parts_of_a_letter_are_absent() -> None:
    letter = letter_with(time_ms=2**63, location=1, details=[]).dead_letter()
    assert letter is not None
    assert (letter.time, letter.location, letter.metadata) == (None, None, None)


def test_a_constructed_record_keeps_its_details() -> None:
    details = RecordDetails(event_id="é", aggregate_version=2**64 - 1, timestamp=-1, metadata=b"\xff")
    batch = pickle.loads(pickle.dumps(Batch([record_with(details).detach(), record_with(None)])))
    assert [record.details() for record in batch] == [details, RecordDetails()]


def test_invalid_details_are_named() -> None:
    with pytest.raises(TypeError, match="must be a RecordDetails, not dict"):
        record_with({"event_type": "placed"})
    with pytest.raises(TypeError, match="metadata must be bytes, not str"):
        record_with(RecordDetails(metadata="text"))  # type: ignore[arg-type]
    with pytest.raises(InvalidArgumentError, match=r"schema_version=-1 .* from 0 to 4294967295"):
        record_with(RecordDetails(schema_version=-1))


def test_a_handler_call_sets_the_context_within_its_block() -> None:
    async def attempt() -> int:
        return handler_context().attempt

    with HandlerCall(attempt=3) as call:
        with HandlerCall(cancelled=True):
            assert (handler_context().attempt, handler_context().cancelled) == (1, True)
        assert asyncio.run(attempt()) == 3
        assert not handler_context().wait_cancelled(timedelta(0))
        call.cancel()
        assert handler_context().wait_cancelled(TIMEOUT)
    with pytest.raises(InvalidStateError, match="HandlerCall"):
        handler_context()
    with pytest.raises(InvalidArgumentError, match="attempt=0"):
        HandlerCall(attempt=0)
    with pytest.raises(InvalidArgumentError, match="waited=-1"):
        HandlerCall(waited=-1)
    with pytest.raises(TypeError, match="waited must be a number"):
        HandlerCall(waited="1")


def test_decoded_details_behave_like_constructed_ones() -> None:
    given = RecordDetails(event_type="placed", schema_version=2, metadata=b"\xff")
    decoded = record_with(given).details()
    assert type(decoded) is RecordDetails
    assert (decoded, hash(decoded), repr(decoded)) == (given, hash(given), repr(given))
    assert list(vars(decoded).items()) == list(vars(given).items())
    assert pickle.loads(pickle.dumps(decoded)) == given
    assert dataclasses.replace(decoded, metadata=None) == RecordDetails(event_type="placed", schema_version=2)
    with pytest.raises(dataclasses.FrozenInstanceError):
        decoded.event_type = "changed"  # type: ignore[misc]
    assert record_with(RecordDetails()).details() == RecordDetails(), "no field is left from the earlier record"
