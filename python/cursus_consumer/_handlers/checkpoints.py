"""Makes one function of a run's handler and its `load_checkpoint`. A job passes it a batch, or a partition to load."""

from collections.abc import Callable
from inspect import isawaitable
from typing import Any, cast

from cursus_consumer._handlers import current_checkpoints, current_job
from cursus_consumer._native import Job, TopicPartition

Load = Callable[[Job, TopicPartition], object]


def with_checkpoints(handler: Callable[[Any], object], load: Load) -> Callable[[Any], object]:
    """Return a function that calls `load` for a partition, and the handler for a batch."""

    def call(item: object) -> object:
        job = cast(Job, current_job.get())
        if type(item) is TopicPartition:
            return load(job, item)
        # A thread that outlives this call must not see the checkpoints of the job's next batch.
        current_checkpoints.set((job, job.checkpoints))
        return handler(item)

    return call


def load_on_thread(load_checkpoint: Callable[[TopicPartition], object], job: Job, partition: TopicPartition) -> None:
    """Call `load_checkpoint`, and give the job its result."""
    job.set_loaded(_as_text(load_checkpoint(partition)))


async def load_on_task(
    load_checkpoint: Callable[[TopicPartition], object], job: Job, partition: TopicPartition
) -> None:
    """Like `load_on_thread`, and await the result."""
    result = load_checkpoint(partition)
    if isawaitable(result):
        result = await result
    job.set_loaded(_as_text(result))


def _as_text(result: object) -> str | None:
    if result is None or isinstance(result, str):
        return result
    if isinstance(result, int) and not isinstance(result, bool):
        return str(result)
    raise TypeError(
        f"load_checkpoint returned {type(result).__name__}: return the stored checkpoint as a str, an offset as an "
        "int, or None if there is neither"
    )
