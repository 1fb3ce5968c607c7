"""Awaits native operations on an asyncio event loop.

On Unix, the loop watches each operation's file descriptor. The default loop on Windows cannot, so there one thread
receives the completions of all operations and passes them to their loops. The engine's threads never take the GIL.
"""

import asyncio
import sys
from typing import TypeVar

from cursus_consumer._native import AsyncResult

_T = TypeVar("_T")


def _settle(ready: "asyncio.Future[None]") -> None:
    if not ready.done():
        ready.set_result(None)


if sys.platform == "win32":
    from contextlib import suppress
    from math import inf
    from threading import Lock, Thread
    from weakref import WeakValueDictionary

    from cursus_consumer._native import _next_completed

    _waiting: "WeakValueDictionary[int, asyncio.Future[None]]" = WeakValueDictionary()
    _starting = Lock()
    _forwarder: Thread | None = None

    def _wake(descriptor: int) -> None:
        if (ready := _waiting.pop(descriptor, None)) is not None:
            # The call fails if the event loop has been closed.
            with suppress(RuntimeError):
                ready.get_loop().call_soon_threadsafe(_settle, ready)

    def _forward_completions() -> None:
        while True:
            for descriptor in _next_completed():
                _wake(descriptor)

    def _start_forwarder() -> None:
        global _forwarder
        with _starting:
            if _forwarder is None:
                thread = Thread(target=_forward_completions, name="cursus-asyncio", daemon=True)
                thread.start()
                _forwarder = thread

    async def await_result(operation: AsyncResult[_T]) -> _T:
        """Wait for a native operation, and return its result or raise its error."""
        loop = asyncio.get_running_loop()
        ready = loop.create_future()
        with operation as descriptor:
            _start_forwarder()
            _waiting[descriptor] = ready
            # This timer never fires. Through it the loop keeps the waiting task alive, until the loop is closed.
            reference = loop.call_later(inf, _settle, ready)
            try:
                # The thread may have discarded the completion already. Await anyway, to let other tasks run.
                if operation.done():
                    loop.call_soon(_settle, ready)
                await ready
            finally:
                reference.cancel()
                _waiting.pop(descriptor, None)
            return operation.result()

else:

    async def await_result(operation: AsyncResult[_T]) -> _T:
        """Wait for a native operation, and return its result or raise its error."""
        loop = asyncio.get_running_loop()
        ready = loop.create_future()
        with operation as fd:
            loop.add_reader(fd, _settle, ready)
            try:
                await ready
            finally:
                loop.remove_reader(fd)
            return operation.result()
