"""Ten thousand calls in worker processes that are killed at random."""

import random
import sys
import time
from collections import defaultdict
from contextlib import suppress
from functools import partial
from pathlib import Path

import psutil
import pytest
from cursus_consumer import Consumer
from cursus_consumer.testing import EmbeddedCluster
from support import Background, until
from worker_handlers import Journal, note_order

pytestmark = [
    pytest.mark.second_tier,
    pytest.mark.usefixtures("spawning"),
    pytest.mark.skipif(sys.platform == "win32", reason="counts descriptors"),
]

RECORDS = 10_000
KILLS = 25


def pipes_and_socket_pairs() -> int:
    """Count the descriptors other than network connections, which the cluster closes in its own time."""
    process = psutil.Process()
    return int(process.num_fds() - len(process.net_connections("inet")))


@pytest.mark.deep
def test_random_kills_lose_no_record_keep_the_order_and_leak_nothing(cluster: EmbeddedCluster, tmp_path: Path) -> None:
    journal = Journal(tmp_path)
    cluster.produce("orders", [(f"key-{number % 20}", "v") for number in range(RECORDS)], 0)
    # The first consumer starts the engine's runtime, whose descriptors stay open.
    with Consumer(brokers=cluster.brokers, topic="orders", group_id="first") as first:
        first.start()
    children = set(psutil.Process().children())
    descriptors = pipes_and_socket_pairs()

    handler = partial(note_order, journal, time.sleep)
    killed = set()
    with Consumer(brokers=cluster.brokers, topic="orders", group_id="g", stop_at_end=True) as consumer:
        running = Background(lambda: consumer.run(handler, processes=3, ordering="key", max_retries=KILLS))
        for due in sorted(random.sample(range(1, RECORDS - 1000), KILLS)):
            until(lambda: consumer.stats().handler_seconds.count >= due or running.error, "more is handled")  # noqa: B023
            # The victim is busy, idle or still starting.
            workers = list(set(psutil.Process().children()) - children - killed)
            for victim in random.sample(workers, min(len(workers), 1)):
                with suppress(psutil.NoSuchProcess):
                    victim.kill()
                    killed.add(victim)
        running.result()

    assert len(killed) >= KILLS // 3
    assert cluster.committed("g", "orders")[0] == RECORDS
    assert {int(offset) for _, offset, _ in journal.read("done")} == set(range(RECORDS))
    assert len(journal.read("call")) <= RECORDS + KILLS
    offsets = defaultdict(list)
    for line in journal.path.read_text().splitlines():
        _, key, offset, _ = line.split()
        offsets[key].append(int(offset))
    assert all(seen == sorted(seen) for seen in offsets.values())
    assert set(psutil.Process().children()) == children
    until(lambda: pipes_and_socket_pairs() <= descriptors, "the descriptors are closed")
