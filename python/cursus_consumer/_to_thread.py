"""`to_thread`: how an asyncio handler calls blocking code."""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from contextvars import copy_context
from functools import partial
from typing import Any, ParamSpec, TypeVar

from cursus_consumer._handlers import current_job
from cursus_consumer._handlers.executors import Start, run_threads
from cursus_consumer._native import Job

_P = ParamSpec("_P")
_T = TypeVar("_T")


async def to_thread(function: Callable[_P, _T], /, *args: _P.args, **kwargs: _P.kwargs) -> _T:
    """Call a blocking function on a thread, like `asyncio.to_thread`, but wait for it even if the task is cancelled.

    `asyncio.to_thread` leaves the function running after a rebalance or timeout has cancelled the handler, so its
    writes can land after those of later records. A function that has not started is skipped. One that has can check
    `handler_context().cancelled` to return early.

    Each handler call gets a thread. The loop's default executor is used instead if the program has set one, under other
    event loops such as uvloop, and for a call's concurrent functions beyond four. Time in which a call only waits for
    a thread does not count towards `handler_timeout`.
    """
    start = Start()
    try:
        running: asyncio.Future[_T] = _submit(start, partial(copy_context().run, function, *args, **kwargs))
        try:
            await asyncio.wait([running])
        except asyncio.CancelledError:
            if not start.cancel():
                while not running.done():
                    with suppress(asyncio.CancelledError):
                        await asyncio.wait([running])
            # This also keeps the event loop from logging the function's error as never retrieved.
            running.cancel()
            raise
        return running.result()
    finally:
        # The executor may have refused or dropped the function.
        start.cancel()


def _submit(start: Start, call: Callable[[], Any]) -> "asyncio.Future[Any]":
    threads, job = run_threads.get(None), current_job.get(None)
    if threads is not None and isinstance(job, Job):
        return threads.submit(job, start, call)
    loop = asyncio.get_running_loop()
    return loop.run_in_executor(None, lambda: call() if start.set_running_or_notify_cancel() else None)
