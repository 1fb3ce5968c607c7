"""Options that are given more than once."""

import subprocess

import pytest
from command_line import EXECUTABLE, cli


def test_conflicting_entries_are_rejected(cluster):
    result = cli(cluster, "orders", "--set", "address_map=a:1=b:1", "--set", "address_map=a:1=b:2")
    assert result.status != 0
    assert "a:1 is already mapped to b:1" in result.errors


@pytest.mark.parametrize("option", ["--brokers", "--from", "--settings", "--set=brokers"])
def test_a_replaced_value_causes_a_warning(option):
    for last, warns in [("0:1", False), ("1:1", True)]:
        # Without a topic, the command ends before it connects.
        command = [EXECUTABLE, f"{option}=0:1", f"{option}={last}"]
        errors = subprocess.run(command, capture_output=True, text=True, check=False).stderr
        assert ("is given more than once, and only the last applies" in errors) == warns
