"""Awaits native operations on an asyncio event loop.

On Unix, each loop watches one pipe, so a wait works even if the process has run out of descriptors. The default loop on
Windows cannot watch a pipe, so there one thread receives the completions of all operations and passes them to their
loops. The engine's threads never take the GIL.
"""

import asyncio
import sys
from weakref import WeakValueDictionary

from cursus_consumer._native import AsyncResult


def _settle(ready: asyncio.Future[None]) -> None:
    if not ready.done():
        ready.set_result(None)


if sys.platform == "win32":
    from contextlib import suppress
    from math import inf
    from threading import Lock, Thread

    from cursus_consumer._native import _next_completed

    _waiting: WeakValueDictionary[int, asyncio.Future[None]] = WeakValueDictionary()
    _starting = Lock()
    _forwarder: Thread | None = None

    def _wake(number: int) -> None:
        if (ready := _waiting.pop(number, None)) is not None:
            # The call fails if the event loop has been closed.
            with suppress(RuntimeError):
                ready.get_loop().call_soon_threadsafe(_settle, ready)

    def _forward_completions() -> None:
        while True:
            for number in _next_completed():
                _wake(number)

    def _start_forwarder() -> None:
        global _forwarder
        with _starting:
            if _forwarder is None:
                thread = Thread(target=_forward_completions, name="cursus-asyncio", daemon=True)
                thread.start()
                _forwarder = thread

    async def await_result[T](operation: AsyncResult[T]) -> T:
        """Wait for a native operation, and return its result or raise its error."""
        loop = asyncio.get_running_loop()
        ready = loop.create_future()
        with operation as number:
            _start_forwarder()
            _waiting[number] = ready
            # This timer never fires. Through it the loop keeps the waiting task alive, until the loop is closed.
            reference = loop.call_later(inf, _settle, ready)
            try:
                # The thread may have discarded the completion already. Await anyway, to let other tasks run.
                if operation.done():
                    loop.call_soon(_settle, ready)
                await ready
            finally:
                reference.cancel()
                _waiting.pop(number, None)
            return operation.result()

else:
    import os
    from contextvars import Context

    from cursus_consumer._native import CompletionPipe

    class _Watcher:
        """Wakes the waiting tasks of one event loop. The loop keeps it, and so those tasks, until it is closed."""

        def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
            # This reference keeps the loop's id from being reused.
            self._loop = loop
            self.pipe = CompletionPipe()
            self.waiting: dict[int, asyncio.Future[None]] = {}
            # In the caller's context, the reader would keep that context's values alive.
            Context().run(loop.add_reader, self.pipe.fileno(), self._wake)

        def _wake(self) -> None:
            for number in self.pipe.take():
                if (ready := self.waiting.get(number)) is not None:
                    _settle(ready)

    _watchers: WeakValueDictionary[int, _Watcher] = WeakValueDictionary()
    os.register_at_fork(after_in_child=_watchers.clear)

    async def await_result[T](operation: AsyncResult[T]) -> T:
        """Wait for a native operation, and return its result or raise its error."""
        loop = asyncio.get_running_loop()
        ready = loop.create_future()
        with operation as number:
            watcher = _watchers.get(id(loop))
            if watcher is None:
                watcher = _watchers[id(loop)] = _Watcher(loop)
            watcher.pipe.watch(operation)
            watcher.waiting[number] = ready
            try:
                # An earlier completion is not reported. Await anyway, to let other tasks run.
                if operation.done():
                    loop.call_soon(_settle, ready)
                await ready
            finally:
                del watcher.waiting[number]
            return operation.result()
