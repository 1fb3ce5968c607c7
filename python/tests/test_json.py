"""The JSON form of statistics and group descriptions."""

import json

from cursus_consumer import Consumer
from cursus_consumer.testing import EmbeddedCluster
from support import TIMEOUT


def test_statistics_and_groups_convert_to_json(cluster: EmbeddedCluster, consumer: Consumer) -> None:
    cluster.produce("orders", ["a", "b", "c"], 1)
    consumer.commit(consumer.poll(TIMEOUT, max_records=1))
    stats, group = consumer.stats().to_dict(), consumer.describe_group().to_dict()
    assert json.loads(json.dumps([stats, group])) == [stats, group]
    assert (stats["state"], stats["partitions"]["orders-1"]["position"]) == ("running", 1)
    assert group["partitions"]["orders-1"] == {"member": stats["member"], "committed": 1, "lag": 2}
    assert group["members"][0]["partitions"] == ["orders-0", "orders-1", "orders-2", "orders-3"]
