...
import asyncio
from collections.abc import Awaitable, Callable
from functools import cached_property, partial
from inspect import isawaitable
from types import CoroutineType, coroutine
from typing import Any
from cursus_consumer._handlers.base import CANCELLATION_TIMEOUT, BaseRun, CallScope
from cursus_consumer._handlers.coroutines import NEW_CONTEXT, WithContexts, Work, waiting_place
from cursus_consumer._handlers.executors import RunThreads, run_threads
from cursus_consumer._handlers.failures import CallNotes
from cursus_consumer._handlers.results import reject_deferred
from cursus_consumer._handlers.turns import Turns
from cursus_consumer._native import CancelJob, End, Job
from cursus_consumer.errors import UnavailableError
_all_tasks: set['asyncio.Task[None]'] = set()
class TaskRun(BaseRun):
    ...
    @cached_property
    def _waiting_places(self) -> CallNotes[str]:
        ...
    async def run(self, next_event: Callable[[], Awaitable[Job | CancelJob | End]]) -> None:
        ...
    @staticmethod
    async def call_in_scope(scope: CallScope, width: int, function: Callable[..., Any], item: Any, *cause: Exception) -> None:
        ...
    def timeout_error(self, job: Job) -> Exception | None:
        ...
    def _note_waiting_place(self, job: Job, work: Work) -> None:
        ...
    async def _work_or_interrupt(self, job: Job, work: Work, on_done: Callable[[asyncio.Task[None]], None]) -> None:
        ...
    @coroutine
    def _work(self, job: Job, turns: Turns, refusals: dict[Job, UnavailableError]) -> Work:
        ...
    async def _report(self, job: Job, cause: Exception, refusals: dict[Job, UnavailableError]) -> None:
        ...
async def _complete(result: object, width: int) -> None:
    ...
async def _as_failure(job: Job, error: Exception | asyncio.CancelledError, refusals: dict[Job, UnavailableError]) -> Exception:
    ...
