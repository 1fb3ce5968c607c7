"""Work that keeps a processor busy, in several processes: side by side, and in order within each partition.

    python examples/process_pool.py BROKERS TOPIC GROUP

- A partition's records go to one process at a time: until that is done with them, the partition is paused. So nothing
  overtakes, and nothing piles up.
- They travel as a batch, and the one that was sent is committed. A batch of an assignment that has ended is refused by
  itself: whoever has the partition now does that work again.
- This process polls all the while, which keeps it a member of the group.
- The workers are spawned, and not forked: a fork of a process that has threads inherits their locks.
"""

import signal
import sys
from concurrent.futures import Future, ProcessPoolExecutor
from contextlib import suppress
from multiprocessing import get_context
from zlib import crc32

from cursus_consumer import Batch, Consumer, MaxPollIntervalError, RebalancingError, TopicPartition


def work(batch: Batch) -> str:
    """Process records in order. This runs in another process, which may find all of them in `batch`."""
    checksum = 0
    for record in batch:
        checksum = crc32(record.value, checksum)
    return f"{checksum:08x}"


def main(brokers: str, topic: str, group: str) -> None:
    """Hand out work until SIGTERM or Ctrl-C; what is begun then is finished and committed."""
    stopping: list[int] = []
    for ending in (signal.SIGTERM, signal.SIGINT):
        signal.signal(ending, lambda number, _: stopping.append(number))
    running: dict[TopicPartition, tuple[Batch, Future[str]]] = {}
    with (
        ProcessPoolExecutor(mp_context=get_context("spawn")) as pool,
        Consumer(brokers=brokers, topic=topic, group_id=group, commit_mode="manual") as consumer,
    ):
        while running or not stopping:
            if stopping:
                with suppress(RebalancingError):
                    consumer.pause(consumer.assignment())
            try:
                # Soon again: what is done meanwhile is to be committed.
                batch = consumer.poll(timeout=0.05)
            except (RebalancingError, MaxPollIntervalError) as error:
                for partition in error.stale:
                    running.pop(partition, None)
                # A pause that came just after the rebalance has paused the new assignment.
                with suppress(RebalancingError):
                    consumer.resume(set(consumer.paused()) - set(running))
                continue
            for partition, part in batch.by_partition().items():
                # A rebalance may have revoked the partition since the poll. Its next owner reads these records again.
                with suppress(RebalancingError):
                    consumer.pause(partition)
                    running[partition] = part, pool.submit(work, part)
            for partition, (part, done) in list(running.items()):
                if done.done():
                    del running[partition]
                    finish(consumer, partition, part, done.result())


def finish(consumer: Consumer, partition: TopicPartition, part: Batch, result: str) -> None:
    """Commit what was processed, and let the partition go on."""
    try:
        consumer.commit_async(part)
        consumer.resume(partition)
    except RebalancingError:
        return  # The next poll says so too, and of which partitions.
    print(f"{partition}: {len(part)} records up to {part[-1].offset}, {result}", flush=True)


if __name__ == "__main__":
    if len(sys.argv) != 4:
        sys.exit("usage: process_pool.py BROKERS TOPIC GROUP")
    main(*sys.argv[1:])
