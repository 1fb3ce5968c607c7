...
import asyncio
from collections.abc import Callable
from contextlib import suppress
from contextvars import copy_context
from functools import partial
from typing import Any, ParamSpec, TypeVar
from cursus_consumer._handlers import current_job
from cursus_consumer._handlers.executors import Start, run_threads
from cursus_consumer._native import Job
_P = ParamSpec('_P')
_T = TypeVar('_T')
async def to_thread(function: Callable[_P, _T], /, *args: _P.args, **kwargs: _P.kwargs) -> _T:
    ...
def _submit_outside_run(start: Start, call: Callable[[], Any]) -> 'asyncio.Future[Any]':
    ...
async def _wait(start: Start, running: 'asyncio.Future[Any]') -> None:
    ...
