"""CPU-bound processing in a process pool: parallel across partitions, and in order within each.

    python examples/process_pool.py BROKERS TOPIC GROUP

- `run_batches` calls the handler for one batch per partition at a time. The handler waits for a worker process, which
  preserves order and provides backpressure.
- A batch is committed after its worker finishes. If the partition was lost meanwhile, the new owner processes the
  records again.
- If a worker dies, the pool fails every later batch. That is no fault of those records, so the program exits instead of
  giving up on them. Have a supervisor restart it.
- Workers are spawned, because a forked child could inherit locks held by other threads.
"""

import signal
import sys
from concurrent.futures import BrokenExecutor, ProcessPoolExecutor
from multiprocessing import get_context
from zlib import crc32

from cursus_consumer import Batch, Consumer


def work(batch: Batch) -> str:
    """Process records in order. This runs in a worker process, on a pickled copy of the batch."""
    checksum = 0
    for record in batch:
        checksum = crc32(record.value, checksum)
    return f"{checksum:08x}"


def main(brokers: str, topic: str, group: str) -> None:
    """Submit work until SIGTERM or Ctrl-C, then finish and commit the batches in progress."""
    # Ctrl-C also reaches the workers, which must finish their batches.
    pool = ProcessPoolExecutor(
        mp_context=get_context("spawn"), initializer=signal.signal, initargs=(signal.SIGINT, signal.SIG_IGN)
    )

    def handle(batch: Batch) -> None:
        try:
            result = pool.submit(work, batch).result()
        except BrokenExecutor as error:
            raise SystemExit(f"a worker process died, so restart this program: {error}") from error
        last = batch[-1]
        # A single write, so that the lines of concurrent handlers do not mix.
        print(f"{last.topic_partition}: {len(batch)} records up to {last.offset}, {result}\n", end="", flush=True)

    with pool, Consumer(brokers=brokers, topic=topic, group_id=group) as consumer:
        consumer.stop_on_signals()
        consumer.run_batches(handle, handler_timeout=120)


if __name__ == "__main__":
    if len(sys.argv) != 4:
        sys.exit("usage: process_pool.py BROKERS TOPIC GROUP")
    main(*sys.argv[1:])
