"""Kills the pipeline example between its writes and its commit, and checks that each output is stored once."""

import json
import subprocess
import sys
from pathlib import Path

import pytest
from conftest import MakeConsumer
from cursus_consumer.testing import EmbeddedCluster
from support import TIMEOUT, poll_records

pytestmark = pytest.mark.second_tier

EXAMPLE = Path(__file__).parent.parent.parent / "examples" / "pipeline.py"


def test_a_killed_stage_stores_each_output_once(
    cluster: EmbeddedCluster, make_consumer: MakeConsumer, group: str
) -> None:
    cluster.create_topic("enriched", 1)
    cluster.create_topic("dead", 1)
    orders = [("ACME Corp", json.dumps({"id": number, "customer": "ann", "amount": 1})) for number in range(3)]
    cluster.produce("orders", orders[:2], partition=0)
    command = [sys.executable, str(EXAMPLE), ",".join(cluster.brokers), "orders", group, "enriched", "dead"]
    with cluster.hold("BATCH_COMMIT"), subprocess.Popen(command) as first:
        try:
            cluster.wait_for(lambda: cluster.end_offsets("enriched") == {0: 2}, timeout=TIMEOUT)
        finally:
            first.kill()
        known = cluster.group(group)
        assert known is not None
        cluster.expire_member(group, *known.members)
    assert not any(cluster.committed(group, "orders").values())

    cluster.produce("orders", orders[2:], partition=0)
    with subprocess.Popen(command) as second:
        try:
            outputs = poll_records(make_consumer(topic="enriched", group_id="audit", commit_mode="manual"), 3)
        finally:
            second.terminate()
    assert [(output.key, json.loads(output.value)["id"]) for output in outputs] == [(b"ACME Corp", n) for n in range(3)]
    assert (cluster.committed(group, "orders"), cluster.end_offsets("enriched")) == ({0: 3}, {0: 3})
