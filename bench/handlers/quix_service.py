"""A Quix Streams application, which makes one call at a time. Its JSON deserializer uses orjson."""

import sys
from pathlib import Path
from unittest.mock import patch

from quixstreams import Application
from quixstreams.models import TopicAdmin, TopicConfig
from workload import Workload, parsed


def inspect_topics(admin: TopicAdmin, topic_names: list[str], timeout: float = 30) -> dict[str, TopicConfig]:
    """Describe the topics at startup from their metadata, because the mock cluster lacks DescribeConfigs."""
    topics = admin.list_topics(timeout=timeout)
    retention = {"retention.ms": "-1", "retention.bytes": "-1"}
    return {
        name: TopicConfig(num_partitions=len(topics[name].partitions), replication_factor=1, extra_config=retention)
        for name in topic_names
    }


def main() -> None:
    """Run until the workload ends the process."""
    arguments = parsed()
    workload = Workload(arguments)
    application = Application(
        broker_address=arguments.brokers,
        consumer_group=arguments.group,
        auto_offset_reset="earliest",
        auto_create_topics=False,
        loglevel="WARNING",
        # Even a stateless application creates this folder, by default in the working directory.
        state_dir=Path(sys.prefix) / "state",
    )
    topic = application.topic(arguments.topic, value_deserializer="json")
    orders = application.dataframe(topic)
    orders.update(workload.handle)
    application.run()


if __name__ == "__main__":
    with patch.object(TopicAdmin, "inspect_topics", inspect_topics):
        main()
