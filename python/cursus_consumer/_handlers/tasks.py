"""Runs handlers on asyncio tasks."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from functools import partial
from inspect import isawaitable
from types import CoroutineType, coroutine
from typing import Any

from cursus_consumer._diagnosis.tasks import LoopWatch, TaskReader
from cursus_consumer._diagnosis.watch import select_jobs
from cursus_consumer._handlers.base import CANCELLATION_TIMEOUT, BaseRun, CallScope, RunArguments
from cursus_consumer._handlers.checkpoints import load_on_task
from cursus_consumer._handlers.coroutines import NEW_CONTEXT, WithContexts, Work
from cursus_consumer._handlers.executors import RunThreads, run_threads
from cursus_consumer._handlers.results import (
    NEVER_AWAITABLE,
    Outputs,
    ResultCheck,
    WrongResult,
    outputs_of,
    reject_deferred,
)
from cursus_consumer._handlers.turns import Turns
from cursus_consumer._native import CancelJob, End, Job, PlaceRequest
from cursus_consumer.errors import UnavailableError

# Keeps handler tasks from being garbage collected. The event loop holds only weak references, and a task that ignores
# its cancellation outlives the `run` call that started it.
_all_tasks: set[asyncio.Task[None]] = set()


class TaskRun(BaseRun):
    """One `run` or `run_batches` call of `AsyncConsumer`. Each job (a sequence of handler calls) gets its own task."""

    load: Callable[..., object] = staticmethod(load_on_task)

    def __init__(self, arguments: RunArguments) -> None:
        self._loop = asyncio.get_running_loop()
        super().__init__(arguments)
        self._loop_watch = LoopWatch(self.application)
        self._uncancelled: dict[int, asyncio.Task[None]] = {}

    def check_options(self, options: Mapping[str, object]) -> None:
        """Refuse the arguments for worker processes."""
        for name in ("processes", "initializer", "max_calls_per_process"):
            if name in options:
                raise TypeError(
                    f"AsyncConsumer does not take {name}, because its handlers run on the event loop: "
                    "for worker processes, use Consumer with a plain function"
                )

    async def run(self, next_event: Callable[[], Awaitable[Job | CancelJob | End]]) -> None:
        """Start and cancel handler tasks until the run ends."""
        uncancelled = self._uncancelled
        working: dict[int, Job] = {}
        turns = Turns()
        threads = RunThreads()
        self._variables.run(run_threads.set, threads)
        self.runner.watch_event_loop()

        def on_done(job: Job, task: asyncio.Task[None]) -> None:
            _all_tasks.discard(task)
            uncancelled.pop(job.id, None)
            del working[job.id]
            threads.refusals.pop(job, None)
            job.release()

        try:
            with self:
                while True:
                    event = await next_event()
                    if isinstance(event, Job):
                        work: Any = self._work(event, turns, threads.refusals)
                        working[event.id] = event
                        end = partial(on_done, event)
                        task = asyncio.create_task(self._work_or_interrupt(event, work, end), name="cursus-handler")
                        uncancelled[event.id] = task
                        _all_tasks.add(task)
                        task.add_done_callback(end)
                    elif isinstance(event, End):
                        break
                    elif event.job_id in uncancelled:
                        self._cancel(working[event.job_id], uncancelled.pop(event.job_id))
        finally:
            self.runner.abort()
            threads.close()
            # Skip tasks whose event loop is closed, which happens if this coroutine is being garbage collected.
            if tasks := [task for task in uncancelled.values() if not task.get_loop().is_closed() and task.cancel()]:
                await asyncio.wait(tasks, timeout=CANCELLATION_TIMEOUT)

    @staticmethod
    async def call_in_scope(
        scope: CallScope, check: ResultCheck, width: int, function: Callable[..., Any], item: Any, *cause: Exception
    ) -> Outputs | None:
        """Call the function inside `scope`, such as a tracing span, and await its result before leaving the scope."""
        with scope(item):
            return await _complete(function(item, *cause), check, width)

    def answer(self, request: PlaceRequest) -> None:
        """Tell the diagnosis where the loop's thread is, and let that thread tell it where the tasks wait."""
        request.answer(None, self._loop_watch.place_of_thread())
        self._loop_watch.call_on_loop(self._loop, partial(self._answer_for_tasks, request))

    def _answer_for_tasks(self, request: PlaceRequest) -> None:
        reader = TaskReader()
        for job_id in select_jobs(request, self._uncancelled):
            frames = reader.frames_of(self._uncancelled[job_id])
            request.answer(job_id, self.application.place_of(frames))

    def _cancel(self, job: Job, task: asyncio.Task[None]) -> None:
        """Cancel a job's task, after noting where its call has timed out."""
        if job.has_timed_out:
            # The task may await objects of any library, whose errors must not end the run.
            with suppress(Exception):
                place = self.application.place_of(TaskReader().frames_of(task))
                if place is not None:
                    job.set_timeout_place(place)
        task.cancel()

    async def _work_or_interrupt(self, job: Job, work: Work, on_done: Callable[[asyncio.Task[None]], None]) -> None:
        try:
            await WithContexts(work, self.context_for(job))
        except asyncio.CancelledError, GeneratorExit, KeyboardInterrupt:
            raise
        except BaseException as error:
            self.interrupt(job, error)
        else:
            # The event loop would need another iteration to run the callback. An eager task does not have it yet.
            task = asyncio.current_task()
            if task is not None and task.remove_done_callback(on_done):
                on_done(task)

    @coroutine
    def _work(self, job: Job, turns: Turns, refusals: dict[Job, UnavailableError]) -> Work:
        handler, check = self.handler, self.check_result
        while True:
            try:
                for item in job:
                    yield NEW_CONTEXT
                    result = handler(item)
                    # Await a coroutine directly, which is the usual case, to avoid the cost of calling `_complete`.
                    if type(result) is CoroutineType:
                        result = yield from result  # type: ignore[misc]
                    if result is not None:
                        if type(result) in NEVER_AWAITABLE:
                            outputs = check(result, self.search_width)
                        else:
                            outputs = yield from _complete(result, check, self.search_width)
                        if outputs:
                            job.add_outputs(outputs)
                    if refusals and job in refusals:
                        raise refusals[job]
            except WrongResult as wrong:
                # A handler that got no thread may have returned a substitute, which is no mistake in the program.
                if job in refusals:
                    self.call_failed(job, refusals.pop(job))
                else:
                    job.reject_result(*wrong.args)
                continue
            except (Exception, asyncio.CancelledError) as error:
                self.call_failed(job, (yield from _as_failure(job, error, refusals)))
                continue
            match job.action:
                case "yield":
                    if (yield from turns.wait(job.id)):
                        job.take_whole_slice()
                case "report":
                    yield NEW_CONTEXT
                    yield from self._report(job, self.take_errors(job).cause, refusals)
                case "fail":
                    self.fail(job)
                case _:
                    return

    async def _report(self, job: Job, cause: Exception, refusals: dict[Job, UnavailableError]) -> None:
        assert self.on_failure is not None
        try:
            await _complete(self.on_failure(job.item, cause), reject_deferred, self.search_width)
            if job in refusals:
                raise refusals[job]
        except (Exception, asyncio.CancelledError) as error:
            self.call_failed(job, await _as_failure(job, error, refusals), cause)
        else:
            job.finish()


async def _complete(result: object, check: ResultCheck, width: int) -> Outputs | None:
    """Await a function's result, and any awaitable that this returns in turn. Returns the call's outputs."""
    while isawaitable(result):
        awaited, result = result, await result
        # Some database connections and cursors return themselves when awaited. Stop there, or this loop never ends.
        if result is awaited:
            # It is finished, so the other checks must not take it for deferred work. But it is no output.
            return outputs_of(result, width) if check is outputs_of else None
    return check(result, width)


async def _as_failure(
    job: Job, error: Exception | asyncio.CancelledError, refusals: dict[Job, UnavailableError]
) -> Exception:
    """Return the error to report for a failed call.

    A cancellation that the run did not cause, such as that of an awaited future, becomes an ordinary error.
    """
    if isinstance(error, Exception):
        return refusals.pop(job, error)
    # At event loop shutdown, all tasks are cancelled together. Yield once, so that the task in `run` can cancel the
    # jobs first. Otherwise this cancellation would count as a failure and `on_failure` would be called.
    await asyncio.sleep(0)
    if job.cancelled:
        raise error
    failure = RuntimeError(
        "the handler or on_failure raised CancelledError, although the consumer had not cancelled it"
    )
    failure.__cause__ = error
    return refusals.pop(job, failure)
