"""A handler thread that ignores its cancellation, while a rebalance returns its partition."""

import threading

from conftest import MakeConsumer
from cursus_consumer import Record
from cursus_consumer.testing import EmbeddedCluster
from support import TIMEOUT, Background, until


def test_a_hung_call_holds_its_record_and_ends_liveness(
    cluster: EmbeddedCluster, make_consumer: MakeConsumer, group: str
) -> None:
    cluster.produce("orders", ["hangs"], partition=0)
    consumer = make_consumer(max_poll_interval_ms=1500, heartbeat_interval_ms=100)
    calls: list[int] = []
    release = threading.Event()

    def handle(record: Record) -> None:
        if record.partition == 0:
            calls.append(record.offset)
            release.wait(TIMEOUT)

    def is_held_up() -> bool:
        cluster.produce("orders", ["works"], partition=1)
        health = consumer.health()
        return not health.live and "has held up that partition" in str(health.reason)

    run = Background(lambda: consumer.run(handle, ordering="none"))
    try:
        until(lambda: calls == [0], "the call has begun")
        described = cluster.group(group)
        assert described is not None
        cluster.expire_member(group, *described.members)
        until(is_held_up, "liveness fails")
        assert calls == [0]
    finally:
        release.set()
    until(lambda: calls == [0, 0] and consumer.health().live, "the record is handled again")
    consumer.stop()
    run.result()
