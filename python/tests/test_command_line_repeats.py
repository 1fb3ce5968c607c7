"""Options that are given more than once."""

import pytest
from command_line import cli
from cursus_consumer._cli.arguments import parse
from cursus_consumer._cli.clients import settings


@pytest.mark.parametrize(
    ("name", "values", "expected"),
    [
        ("address_map", ["a:1=b:1", '["a:2=b:2"]', "a:3=b:3"], ["a:1=b:1", "a:2=b:2", "a:3=b:3"]),
        ("address_map", ["a:1=b:1", "", "a:3=b:3"], ["a:3=b:3"]),
        ("address_map", ["a:1=b:1", ""], None),
        ("required_features", ["a,b", "c"], ["a", "b", "c"]),
        ("fetch_wait_ms", ["100", "200"], 200),
    ],
)
def test_only_the_entries_of_lists_add_up(name, values, expected):
    args = parse(["orders", *(f"--set={name}={value}" for value in values)])
    assert settings(args, "")[name] == expected


def test_conflicting_entries_are_rejected(cluster):
    result = cli(cluster, "orders", "--set", "address_map=a:1=b:1", "--set", "address_map=a:1=b:2")
    assert result.status != 0
    assert "a:1 is already mapped to b:1" in result.errors


@pytest.mark.parametrize("option", ["--brokers", "--from", "--settings", "--set=brokers"])
def test_a_replaced_value_causes_a_warning(option, capfd):
    parse(["orders", f"{option}=0:1", f"{option}=0:1"])
    assert capfd.readouterr().err == ""
    parse(["orders", f"{option}=0:1", f"{option}=1:1"])
    assert "is given more than once, and only the last applies" in capfd.readouterr().err
