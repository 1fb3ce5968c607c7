"""Runs handlers on asyncio tasks."""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from inspect import isawaitable
from types import CoroutineType
from typing import Any

from cursus_consumer._handlers import current_job
from cursus_consumer._handlers.base import CANCELLATION_TIMEOUT, BaseRun, CallScope, cause_of, reject_deferred
from cursus_consumer._native import Job

# Keeps handler tasks from being garbage collected. The event loop holds only weak references, and a task that ignores
# its cancellation outlives the `run` call that started it.
_all_tasks: set["asyncio.Task[None]"] = set()


class TaskRun(BaseRun):
    """One `run` or `run_batches` call of `AsyncConsumer`. Each job (a sequence of handler calls) gets its own task."""

    async def run(self, next_event: Callable[[], Awaitable[Job | int | None]]) -> None:
        """Start and cancel handler tasks until the run ends.

        `next_event` returns a job to start, the id of a job to cancel, or None at the end.
        """
        uncancelled: dict[int, asyncio.Task[None]] = {}

        def on_done(job: Job, task: "asyncio.Task[None]") -> None:
            _all_tasks.discard(task)
            uncancelled.pop(job.id, None)
            job.release()

        try:
            with self.worker_errors():
                while (event := await next_event()) is not None:
                    if isinstance(event, Job):
                        task = asyncio.create_task(self._work_or_interrupt(event), name="cursus-handler")
                        uncancelled[event.id] = task
                        _all_tasks.add(task)
                        task.add_done_callback(partial(on_done, event))
                    elif event in uncancelled:
                        uncancelled.pop(event).cancel()
        finally:
            self.runner.abort()
            # Skip tasks whose event loop is closed, which happens if this coroutine is being garbage collected.
            if tasks := [task for task in uncancelled.values() if not task.get_loop().is_closed() and task.cancel()]:
                await asyncio.wait(tasks, timeout=CANCELLATION_TIMEOUT)

    @staticmethod
    async def call_in_scope(scope: CallScope, handler: Callable[[Any], Any], item: Any) -> None:
        """Call the handler inside `scope`, such as a tracing span, and await its result before leaving the scope."""
        with scope(item):
            await _complete(handler(item))

    async def _work_or_interrupt(self, job: Job) -> None:
        try:
            await self._work(job)
        except (asyncio.CancelledError, GeneratorExit, KeyboardInterrupt):
            raise
        except BaseException as error:
            self.interrupt(job, error)

    async def _work(self, job: Job) -> None:
        current_job.set(job)
        handler, last_error = self.handler, None
        while True:
            try:
                for item in job:
                    result = handler(item)
                    # Await a coroutine directly, which is the usual case, to avoid the cost of calling `_complete`.
                    if type(result) is CoroutineType:
                        result = await result
                    if result is not None:
                        await _complete(result)
            except (Exception, asyncio.CancelledError) as error:
                last_error = await _as_failure(job, error)
                job.finish(False)
                continue
            match job.action:
                case "yield":
                    await asyncio.sleep(0)
                case "report":
                    await self._report(job, cause_of(job, last_error))
                case "fail":
                    self.fail(job, cause_of(job, last_error))
                case _:
                    return

    async def _report(self, job: Job, cause: Exception) -> None:
        assert self.on_failure is not None
        try:
            await _complete(self.on_failure(job.item, cause))
        except (Exception, asyncio.CancelledError) as error:
            self.report_failed(job, await _as_failure(job, error), cause)
        else:
            job.finish(True)


async def _complete(result: object) -> None:
    """Await a function's result, and any awaitable that this returns in turn."""
    while isawaitable(result):
        awaited, result = result, await result
        # Some database connections and cursors return themselves when awaited. Stop there, or this loop never ends.
        if result is awaited:
            return
    reject_deferred(result)


async def _as_failure(job: Job, error: Exception | asyncio.CancelledError) -> Exception:
    """Convert a cancellation that the run did not cause, such as that of an awaited future, to an ordinary error."""
    if isinstance(error, Exception):
        return error
    # At event loop shutdown, all tasks are cancelled together. Yield once, so that the task in `run` can cancel the
    # jobs first. Otherwise this cancellation would count as a failure and `on_failure` would be called.
    await asyncio.sleep(0)
    if job.cancelled:
        raise error
    failure = RuntimeError(
        "the handler or on_failure raised CancelledError, although the consumer had not cancelled it"
    )
    failure.__cause__ = error
    return failure
