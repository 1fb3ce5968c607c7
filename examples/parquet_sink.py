"""Copies a topic into Parquet files exactly once, as data/TOPIC-PARTITION/until-CHECKPOINT.parquet.

All members must share the folder, on a POSIX file system.
"""

# pyarrow has no types.
# pyright: basic

import fcntl
import os
from pathlib import Path
from tempfile import TemporaryDirectory

import pyarrow
import pyarrow.parquet
from cursus_consumer import Batch, Consumer, TopicPartition, handler_context

PREFIX = "until-"
SUFFIX = ".parquet"


def sync(path: Path) -> None:
    """Make a file or a folder's entries outlast a power failure."""
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def newest_checkpoint(folder: Path) -> str | None:
    """Return the last checkpoint among the names of this program's files."""
    names = [path.name for path in folder.iterdir() if path.match(f"{PREFIX}*{SUFFIX}")]
    return max((name.removeprefix(PREFIX).removesuffix(SUFFIX) for name in names), default=None)


def load(partition: TopicPartition) -> str | None:
    """Create the partition's folder, and return its checkpoint."""
    folder = Path("data", str(partition))
    folder.mkdir(parents=True, exist_ok=True)
    for parent in folder.parents:
        sync(parent)
    return newest_checkpoint(folder)


def write(batch: Batch) -> None:
    """Write a hidden draft, and then name it after its checkpoint."""
    call = handler_context()
    folder = Path("data", str(batch[0].topic_partition))
    with TemporaryDirectory(dir=folder, prefix=".") as hidden, Path(folder, ".lock").open("a") as lock:
        draft = Path(hidden, "draft")
        pyarrow.parquet.write_table(pyarrow.table(batch), draft)
        sync(draft)
        fcntl.flock(lock, fcntl.LOCK_EX)  # no other member comes between the comparison and the rename
        if newest_checkpoint(folder) != call.previous_checkpoint:
            raise RuntimeError("the folder has another checkpoint")
        draft.rename(folder / f"{PREFIX}{call.checkpoint}{SUFFIX}")
        sync(folder)


with Consumer(brokers=["127.0.0.1:9000"], topic="orders", group_id="parquet-sink") as consumer:
    consumer.stop_on_signals()
    # The run waits out an OSError, such as a full disk.
    consumer.run_batches(write, load_checkpoint=load, max_records=10_000, max_wait=10.0, unavailable_on=OSError)
