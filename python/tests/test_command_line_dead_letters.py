"""The command line's `--dead-letters`."""

import json
from itertools import islice, permutations

import pytest
from command_line import cli, group_changes, on_terminal, started
from cursus_consumer import Consumer
from cursus_consumer.testing import EmbeddedCluster
from support import TIMEOUT

pytestmark = pytest.mark.second_tier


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
    assert [tuple(row.values())[:-1] for row in result.rows] == [
        (None, "orders", 1, None, None, "1:1", None, "bad"),
        ("billing", "orders", 2, "1970-01-01T00:00:00Z", "1970-01-01T00:01:00Z", "0:1", None, "no order 17"),
        ("billing", "orders", 1, None, None, "0:0", None, "HTTP 503"),
        ("shipping", "orders", 1, None, None, "1:0", "ship.py:3 in ship", "HTTP 503"),
    ]
    assert (result.status, result.errors) == (0, "records that are not dead letters: 1\n")
    assert cli(cluster, "dead", "--dead-letters", "-g", "billing", "--from", "0:1,1:0").column("letters") == [2]
    assert "found no dead letters in orders" in cli(cluster, "orders", "--dead-letters").errors
    assert not group_changes(cluster)


def test_a_letter_that_a_redrive_cannot_process_is_counted_with_its_remedy(cluster: EmbeddedCluster) -> None:
    for topic in ("dead", "again"):
        cluster.create_topic(topic, 1)
    cluster.produce("orders", [(b"k", b"small"), (b"\xff" * 50_000, b"large")], partition=0)
    settings = {"brokers": cluster.brokers, "stop_at_end": True, "max_retries": 0}
    with Consumer(topic="orders", group_id="billing", dead_letter_topic="dead", **settings) as service:
        service.run(lambda _: 1 / 0)
    redriven = []
    with Consumer(topic="dead", group_id="redrive", dead_letter_topic="again", **settings) as redrive:
        redrive.run(lambda record: redriven.append(record.dead_letter().original.value))
    assert redriven == [b"small"]

    for topic, letters in (("dead", 2), ("again", 1)):
        result = cli(cluster, topic, "--dead-letters")
        assert (result.status, result.column("letters")) == (0, [letters])
        assert result.errors.startswith("letters that a redrive cannot process: 1. ")
    _, *remedy = result.errors.split("`")[1].split()
    assert cli(cluster, *remedy).column("value") == ["large"]


def test_a_binary_letter_is_printed_with_its_original_bytes(cluster: EmbeddedCluster) -> None:
    cluster.create_topic("dead", 1)
    letter = {"attempts": 1, "base64": ["value"], "cause": "bad", "group": None, "offset": 0, "partition": 0}
    cluster.produce_record("dead", 0, "BJ4f", json.dumps({"metadata": json.dumps(letter | {"topic": "orders"})}))
    [row] = cli(cluster, "dead", "--from", "0:0", "--count", "1").rows
    assert (row.get("value"), row["value_base64"]) == (None, "BJ4f")


def write_letters(cluster, causes, location="send.py:3 in send"):
    for cause in causes:
        letter = {"topic": "orders", "partition": 0, "offset": 0, "attempts": 1, "group": "billing"}
        letter |= {"cause": cause, "location": location}
        cluster.produce_record("orders", 0, "order", json.dumps({"metadata": json.dumps(letter)}))


@pytest.mark.parametrize("location", ["send.py:3 in send", None])
def test_a_row_counts_its_most_frequent_causes(cluster, location):
    rare = ["HTTP 401", "HTTP 402", "HTTP 403", "HTTP 404"]
    write_letters(cluster, rare + ["HTTP 400"] * 9 + ["HTTP 503"] * 28, location)
    [row] = cli(cluster, "orders", "--dead-letters").rows
    assert (row["letters"], row["cause"]) == (41, "HTTP 503")
    counts = [(cause["letters"], cause["cause"]) for cause in row["causes"]]
    assert counts == [(28, "HTTP 503"), (9, "HTTP 400"), (1, "HTTP 401")]
    for shown in [row, *row["causes"]]:
        [letter] = cli(cluster, "orders", "--from", shown["example"], "--count", "1").rows
        assert json.loads(letter["metadata"])["cause"] == shown["cause"]

    with started(cluster, "orders", "--dead-letters") as command:
        _header, line = command.communicate(timeout=TIMEOUT)[0].splitlines()
    assert line.endswith("  28x HTTP 503; 9x HTTP 400; 1x HTTP 401; and 3 more")


def test_a_narrow_terminal_has_a_line_for_each_cause(cluster):
    write_letters(cluster, ["HTTP 400", "HTTP 503", "HTTP 503"])
    with on_terminal(cluster, "orders", "--dead-letters", columns=60) as terminal:
        lines = terminal.read_until("  at send.py:3 in send").splitlines()
    assert lines[-3:-1] == ["  2x HTTP 503", "  1x HTTP 400"]


def test_one_bug_is_one_row_whatever_its_messages_quote(cluster, make_consumer):
    cluster.create_topic("dead", 1)
    names = ["".join(letters) for letters in islice(permutations("uvwxyz"), 300)]
    cluster.produce("orders", [*(json.dumps({"customer": name}) for name in names), "{"], partition=0)
    job = make_consumer(stop_at_end=True, dead_letter_topic="dead", max_retries=0, max_consecutive_failures=0)
    job.run(lambda record: int(json.loads(record.value)["customer"]))
    for name in names[:2]:
        untyped = {"topic": "orders", "partition": 0, "offset": 0, "attempts": 1, "group": "worker"}
        metadata = json.dumps(untyped | {"cause": f"{name}: unknown", "location": "worker.c:3"})
        cluster.produce_record("dead", 0, "order", json.dumps({"metadata": metadata}))

    result = cli(cluster, "dead", "--dead-letters")
    assert (result.column("letters"), result.column("example")) == ([300, 1, 2], ["0:0", "0:300", "0:301"])
    assert result.rows[0]["cause"].startswith("ValueError: ") and names[0] in result.rows[0]["cause"]


@pytest.mark.parametrize("wire_version", [1, 2])
def test_json_has_the_event_fields_that_are_set(cluster, wire_version):
    event = {"event_type": "OrderPlaced", "schema_version": 2, "aggregate_version": 7}
    if wire_version == 2:
        event["event_id"] = "e-1"
    cluster.produce_record("orders", 0, "order", json.dumps(event))
    cluster.produce("orders", ["order"], partition=0)
    plain = {"topic": "orders", "partition": 0, "key": "", "value": "order"}
    assert cli(cluster, "orders").rows == [plain | event | {"offset": 0}, plain | {"offset": 1}]


@pytest.mark.parametrize("wire_version", [1, 2])
def test_json_marks_control_records(cluster, wire_version):
    cluster.append_aborted("orders", ["order"], partition=0)
    order, marker = cli(cluster, "orders", "-Xread_isolation=read_uncommitted").rows
    assert "is_control" not in order and marker["is_control"] is True
