...
import asyncio
import sys
from typing import TypeVar
from weakref import WeakValueDictionary
from cursus_consumer._native import AsyncResult
_T = TypeVar('_T')
def _settle(ready: 'asyncio.Future[None]') -> None:
    ...
if sys.platform == 'win32':
    from contextlib import suppress
    from math import inf
    from threading import Lock, Thread
    from cursus_consumer._native import _next_completed
    _waiting: 'WeakValueDictionary[int, asyncio.Future[None]]' = WeakValueDictionary()
    _starting = Lock()
    _forwarder: Thread | None = None
    def _wake(number: int) -> None:
        ...
    def _forward_completions() -> None:
        ...
    def _start_forwarder() -> None:
        ...
    async def await_result(operation: AsyncResult[_T]) -> _T:
        ...
else:
    import os
    from contextvars import Context
    from cursus_consumer._native import CompletionPipe
    class _Watcher:
        ...
        def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
            self.pipe = ...
            self.waiting = ...
        def _wake(self) -> None:
            ...
    _watchers: 'WeakValueDictionary[int, _Watcher]' = WeakValueDictionary()
    ...
    async def await_result(operation: AsyncResult[_T]) -> _T:
        ...
