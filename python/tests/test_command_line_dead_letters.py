"""The command line's `--dead-letters`."""

import json
from itertools import islice, permutations

import pytest
from command_line import cli, group_changes
from cursus_consumer.testing import EmbeddedCluster


def test_letters_are_summarised_by_group_and_cause(cluster: EmbeddedCluster) -> None:
    cluster.create_topic("dead", 3)
    letters = [
        (0, {"group": "billing", "cause": "HTTP 503"}),
        (0, {"group": "billing", "cause": "no order 17", "time_ms": 60_000}),
        (0, {"group": "billing", "cause": "no order 123e4567-e89b-12d3-a456-426614174000", "time_ms": 0}),
        (1, {"group": "shipping", "cause": "HTTP 503", "location": "ship.py:3 in ship"}),
        (1, {"group": None, "cause": "bad"}),
    ]
    for partition, fields in letters:
        metadata = json.dumps({"topic": "orders", "partition": 0, "offset": 0, "attempts": 1} | fields)
        cluster.produce_record("dead", partition, "order", json.dumps({"metadata": metadata}))
    cluster.produce("dead", ["no letter"], partition=1)

    result = cli(cluster, "dead", "--dead-letters", "-Xauto_offset_reset=latest")
    assert [tuple(row.values()) for row in result.rows] == [
        (None, "orders", 1, None, None, "1:1", None, "bad"),
        ("billing", "orders", 2, "1970-01-01T00:00:00Z", "1970-01-01T00:01:00Z", "0:1", None, "no order 17"),
        ("billing", "orders", 1, None, None, "0:0", None, "HTTP 503"),
        ("shipping", "orders", 1, None, None, "1:0", "ship.py:3 in ship", "HTTP 503"),
    ]
    assert (result.status, result.errors) == (0, "records that are not dead letters: 1\n")
    assert cli(cluster, "dead", "--dead-letters", "-g", "billing", "--from", "0:1,1:0").column("letters") == [2]
    assert "found no dead letters in orders" in cli(cluster, "orders", "--dead-letters").errors
    assert not group_changes(cluster)


@pytest.mark.second_tier
def test_one_bug_is_one_row_whatever_its_messages_quote(cluster, make_consumer):
    from pydantic import BaseModel

    class Order(BaseModel):
        customer: int

    cluster.create_topic("dead", 1)
    names = ["".join(letters) for letters in islice(permutations("uvwxyz"), 300)]
    cluster.produce("orders", [*(json.dumps({"customer": name}) for name in names), "{"], partition=0)
    job = make_consumer(stop_at_end=True, dead_letter_topic="dead", max_retries=0, max_consecutive_failures=0)
    job.run(lambda record: Order(**json.loads(record.value)))
    for name in names[:2]:
        untyped = {"topic": "orders", "partition": 0, "offset": 0, "attempts": 1, "group": "worker"}
        metadata = json.dumps(untyped | {"cause": f"{name}: unknown", "location": "worker.c:3"})
        cluster.produce_record("dead", 0, "order", json.dumps({"metadata": metadata}))

    result = cli(cluster, "dead", "--dead-letters")
    assert (result.column("letters"), result.column("example")) == ([300, 1, 2], ["0:0", "0:300", "0:301"])
    assert result.rows[0]["cause"].startswith("ValidationError: ") and names[0] in result.rows[0]["cause"]


@pytest.mark.parametrize("wire_version", [1, 2])
def test_json_has_the_event_fields_that_are_set(cluster, wire_version):
    event = {"event_type": "OrderPlaced", "schema_version": 2, "aggregate_version": 7}
    if wire_version == 2:
        event["event_id"] = "e-1"
    cluster.produce_record("orders", 0, "order", json.dumps(event))
    cluster.produce("orders", ["order"], partition=0)
    plain = {"topic": "orders", "partition": 0, "key": "", "value": "order"}
    assert cli(cluster, "orders").rows == [plain | event | {"offset": 0}, plain | {"offset": 1}]
