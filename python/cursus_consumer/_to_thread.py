"""`to_thread`: how an asyncio handler calls blocking code."""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from contextvars import copy_context
from functools import partial
from typing import Any

from cursus_consumer._handlers import current_job
from cursus_consumer._handlers.executors import Start, run_threads
from cursus_consumer._native import Job


async def to_thread[**P, T](function: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> T:
    """Call a blocking function on a thread, like `asyncio.to_thread`, but wait for it even if the task is cancelled.

    `asyncio.to_thread` leaves the function running after a rebalance or timeout has cancelled the handler, so its
    writes can land after those of later records. A function that has not started is skipped. One that has can check
    `handler_context().cancelled` to return early.

    Each handler call gets a thread. The loop's default executor is used instead if the program has set one, under other
    event loops such as uvloop, and for a call's concurrent functions beyond four. Give that executor enough threads for
    all concurrent functions.

    Time in which a call only waits for a thread does not count towards `handler_timeout`. If that wait is longer, and
    meanwhile no function starts and no call finishes, the consumer is not ready. If the executor is shut down or no
    thread can start, this raises `UnavailableError`, and the call fails with that error even if it catches it.

    Python cannot interrupt a thread, and both the handler's task and the interpreter's exit wait for it. If the
    function hangs, the program therefore ends only at the fourth Ctrl-C.
    """
    call = partial(copy_context().run, function, *args, **kwargs)
    threads = run_threads.get(None)
    job = current_job.get(None)
    start = Start()
    running: asyncio.Future[T] | None = None
    try:
        if threads is None or not isinstance(job, Job):
            running = _submit_outside_run(start, call)
            await _wait(start, running)
        else:
            running = threads.submit(job, start, call)
            await _wait(start, running)
            if running.cancelled():
                raise threads.refuse(job, "the event loop's default executor was shut down. Keep it open")
        return running.result()
    finally:
        # The executor may have refused or dropped the function.
        start.cancel()
        # The function's error refers to this frame. With the future, that cycle would keep the arguments alive.
        del running


def _submit_outside_run(start: Start, call: Callable[[], Any]) -> asyncio.Future[Any]:
    loop = asyncio.get_running_loop()
    return loop.run_in_executor(None, lambda: call() if start.set_running_or_notify_cancel() else None)


async def _wait(start: Start, running: asyncio.Future[Any]) -> None:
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
