"""The command line's `--dead-letters`."""

import json

import pytest
from command_line import cli, group_changes
from cursus_consumer._cli.arguments import parse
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
        ("billing", "orders", 2, "1970-01-01T00:00:00Z", "1970-01-01T00:01:00Z", "0:1", None, "no order #"),
        ("billing", "orders", 1, None, None, "0:0", None, "HTTP 503"),
        ("shipping", "orders", 1, None, None, "1:0", "ship.py:3 in ship", "HTTP 503"),
    ]
    assert (result.status, result.errors) == (0, "records that are not dead letters: 1\n")
    assert cli(cluster, "dead", "--dead-letters", "-g", "billing", "--from", "0:1,1:0").column("letters") == [2]
    assert "found no dead letters in orders" in cli(cluster, "orders", "--dead-letters").errors
    assert not group_changes(cluster)


@pytest.mark.parametrize("words", [[], ["dead", "--follow"], ["dead", "-c1"], ["dead", "-fhex"], ["dead", "--dry-run"]])
def test_a_missing_topic_or_an_ignored_option_is_a_usage_error(words: list[str]) -> None:
    with pytest.raises(SystemExit, match="2"):
        parse(["--dead-letters", *words])


def test_the_shortest_abbreviation_of_dry_run_is_not_ambiguous() -> None:
    assert parse(["orders", "--replay", "new", "--from", "0", "--d"]).dry_run
