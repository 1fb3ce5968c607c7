"""Copies a topic into Parquet files without duplicates, as data/TOPIC-PARTITION/FIRST_OFFSET.parquet.

All members must share the folder, on a POSIX file system.
"""

# pyarrow has no types.
# pyright: basic

import os
from pathlib import Path
from tempfile import TemporaryDirectory

import pyarrow
import pyarrow.compute
import pyarrow.parquet
from cursus_consumer import Batch, Consumer


def sync(path: Path) -> None:
    """Make a file or a folder's entries outlast a power failure."""
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def write(batch: Batch) -> None:
    """Write the records that follow the partition's newest file."""
    folder = Path("data", str(batch[0].topic_partition))
    folder.mkdir(parents=True, exist_ok=True)
    newest = max(folder.glob("*.parquet"), default=None)
    start = pyarrow.parquet.read_table(newest, columns=["offset"])["offset"][-1].as_py() + 1 if newest else 0
    rows = pyarrow.table(batch).filter(pyarrow.compute.field("offset") >= start)
    if rows.num_rows > 0:
        with TemporaryDirectory(dir=folder, prefix=".") as hidden:
            draft = Path(hidden, "draft")
            pyarrow.parquet.write_table(rows, draft)
            sync(draft)
            os.link(draft, folder / f"{start:020}.parquet")  # unlike a rename, this fails if another member was first
    sync(folder)


with Consumer(brokers=["127.0.0.1:9000"], topic="orders", group_id="parquet-sink") as consumer:
    consumer.stop_on_signals()
    # After an OSError, such as a full disk or a name that is taken, the run calls `write` again.
    consumer.run_batches(write, max_records=10_000, max_wait=10.0, unavailable_on=OSError)
