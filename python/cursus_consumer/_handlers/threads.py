"""Runs handlers on threads. `ThreadPoolExecutor` is unsuitable, because a stuck handler would block process exit."""

import sys
import time
from collections.abc import Callable
from contextlib import suppress
from contextvars import Context
from inspect import iscoroutinefunction
from threading import Thread

from cursus_consumer._diagnosis.places import Place
from cursus_consumer._diagnosis.threads import thread_frames
from cursus_consumer._diagnosis.watch import select_jobs
from cursus_consumer._handlers.base import CANCELLATION_TIMEOUT, BaseRun, RunArguments, has_code_flags
from cursus_consumer._handlers.enclosing import enclosing_runs
from cursus_consumer._handlers.results import WrongResult, reject_deferred
from cursus_consumer._native import Job, PlaceRequest
from cursus_consumer.errors import InvalidStateError


class ThreadRun(BaseRun):
    """One `run` or `run_batches` call of `Consumer`. It starts handler threads on demand and reuses them."""

    def __init__(self, arguments: RunArguments) -> None:
        super().__init__(arguments)
        self._workers: list[_Worker] = []

    def check_host(self) -> None:
        """Refuse green threads, which never run while `run` waits in native code."""
        gevent, eventlet = sys.modules.get("gevent.monkey"), sys.modules.get("eventlet.patcher")
        # A patched socket belongs to one thread, so the handlers could not share a connection.
        if gevent is not None and gevent.is_module_patched("threading"):
            library, remedy = "gevent", "monkey.patch_all(thread=False, queue=False, socket=False, ssl=False)"
        elif eventlet is not None and eventlet.is_monkey_patched("thread"):
            library, remedy = "eventlet", "eventlet.monkey_patch(thread=False, socket=False)"
        else:
            return
        raise InvalidStateError(
            f"handlers need native threads, but {library} has patched the threading module: "
            f"use a poll loop, or call {remedy} instead"
        )

    def check_function(self, name: str, function: object) -> None:
        """Raise `TypeError` like the base class, and also for a coroutine function, which a thread cannot await."""
        super().check_function(name, function)
        if has_code_flags(function) and iscoroutinefunction(function):
            raise TypeError(f"{name} is a coroutine function, which Consumer cannot await: use AsyncConsumer")

    def run(self) -> None:
        """Start a thread for each job (a sequence of handler calls) that finds none idle, until the run ends."""
        workers = self._workers
        token = enclosing_runs.set(self.runs)
        try:
            with self:
                while (event := self.runner.next_job(self.consumer, self.waits_out)) is not None:
                    if isinstance(event, Job):
                        workers.append(_Worker(self, event, len(workers)))
                        workers[-1].start()
                    elif (job := self._running_jobs().get(event)) is not None:
                        self.on_cancelled(job)
        finally:
            # Note which workers are not cancelled yet, and wait only for those after `abort` has cancelled them. The
            # engine has already waited for handler calls that were cancelled earlier.
            awaited = [worker for worker in workers if worker.is_alive() and not worker.is_cancelled()]
            self.runner.abort()
            enclosing_runs.reset(token)
            deadline = time.monotonic() + CANCELLATION_TIMEOUT
            for worker in awaited:
                worker.join(deadline - time.monotonic())
            # The workers refer to this run, and the cycle would keep its consumer alive.
            self._workers = []

    def on_cancelled(self, job: Job) -> None:
        """Note where a call has timed out. A thread cannot be interrupted, so its handler must check for that."""
        if job.has_timed_out:
            # An audit hook may refuse the reading, which must not end the run.
            with suppress(Exception):
                (place,) = self.places_of([job])
                if place is not None:
                    job.set_timeout_place(place)

    def answer(self, request: PlaceRequest) -> None:
        """Tell the diagnosis where the calls are."""
        running = self._running_jobs()
        jobs = [running[job_id] for job_id in select_jobs(request, running)]
        for job, place in zip(jobs, self.places_of(jobs), strict=True):
            request.answer(job.id, place)

    def places_of(self, jobs: list[Job]) -> list[Place | None]:
        """Return the places of these jobs' running calls."""
        threads = {worker.job: worker.ident for worker in self._workers}
        stacks = thread_frames([threads.get(job) for job in jobs])
        return [self.application.place_of(frames) for frames in stacks]

    def _running_jobs(self) -> dict[int, Job]:
        jobs = [worker.job for worker in self._workers]
        return {job.id: job for job in jobs if job is not None}

    def work(self, job: Job) -> None:
        """Call the handler for each of the job's records or batches on the current thread, and handle failures."""
        new_context = self.context_for(job).copy
        while True:
            self.make_calls(job, new_context)
            match job.action:
                case "report":
                    self._report(job, self.take_errors(job).cause, new_context())
                case "fail":
                    self.fail(job)
                case _:
                    return

    def make_calls(self, job: Job, new_context: Callable[[], Context]) -> None:
        """Call the handler and report its failures, until the job has another action."""
        handler, check = self.handler, self.check_result
        while True:
            try:
                for item in job:
                    result = new_context().run(handler, item)
                    if result is not None and (outputs := check(result, self.search_width)):
                        job.add_outputs(outputs)
            except WrongResult as wrong:
                job.reject_result(*wrong.args)
            except Exception as error:
                self.call_failed(job, error)
            else:
                return

    def _report(self, job: Job, cause: Exception, context: Context) -> None:
        assert self.on_failure is not None
        try:
            reject_deferred(context.run(self.on_failure, job.item, cause), self.search_width)
        except Exception as error:
            self.call_failed(job, error, cause)
        else:
            job.finish()


class _Worker(Thread):
    """Runs its first job, and then those that it gets while it is idle."""

    def __init__(self, owner: ThreadRun, job: Job, number: int) -> None:
        super().__init__(name=f"cursus-handler-{number}", daemon=True)
        self.owner = owner
        self.job: Job | None = job

    def is_cancelled(self) -> bool:
        job = self.job
        return job is not None and job.cancelled

    def run(self) -> None:
        while job := self.job:
            try:
                self.owner.work(job)
            except BaseException as error:
                self.owner.interrupt(job, error)
            finally:
                self.job = None
            self.job = self.owner.runner.wait_as_worker(job)
