"""Runs the manual's example of a cooperative group."""

import pytest
from conftest import MakeCluster
from cursus_consumer import Record
from test_documentation import Enough, example_with, run_example

pytestmark = pytest.mark.second_tier


def test_close_commits_the_acknowledged_records(make_cluster: MakeCluster) -> None:
    cluster = make_cluster(cooperative_groups=True)
    cluster.create_topic("orders", 1)
    cluster.fill("orders", 10, 10)

    def process(record: Record) -> None:
        if record.offset == 7:
            raise Enough

    run_example(example_with("member.ack"), brokers=cluster.brokers, process=process)
    assert cluster.committed("billing", "orders") == {0: 7}
