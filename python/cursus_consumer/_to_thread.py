"""`to_thread`: how an asyncio handler calls blocking code."""

import asyncio
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress
from contextvars import copy_context
from typing import Any, ParamSpec, TypeVar

_P = ParamSpec("_P")
_T = TypeVar("_T")


async def to_thread(function: Callable[_P, _T], /, *args: _P.args, **kwargs: _P.kwargs) -> _T:
    """Call a blocking function on a thread, like `asyncio.to_thread`, but wait for it even if the task is cancelled.

    `asyncio.to_thread` leaves the function running after a rebalance or timeout has cancelled the handler, so its
    writes can land after those of later records. A function that has not started is skipped. One that has can check
    `handler_context().cancelled` to return early.
    """
    # Either the thread starts this future or the task cancels it, whichever is first.
    start: Future[None] = Future()

    def call() -> Any:
        return function(*args, **kwargs) if start.set_running_or_notify_cancel() else None

    running: asyncio.Future[_T] = asyncio.get_running_loop().run_in_executor(None, copy_context().run, call)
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
