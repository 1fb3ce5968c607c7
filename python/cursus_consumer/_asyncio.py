"""`AsyncConsumer`: the consumer for asyncio.

It shares its native code with `Consumer` and differs only in how it waits.
"""

import asyncio
import sys
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from contextvars import ContextVar
from datetime import timedelta
from inspect import isawaitable
from types import EllipsisType, TracebackType
from typing import Any, Literal, Unpack, final, overload

from cursus_consumer._callbacks import finish
from cursus_consumer._completion import await_result
from cursus_consumer._diagnosis.places import Application
from cursus_consumer._diagnosis.tasks import PollingTask
from cursus_consumer._group import GroupDescription
from cursus_consumer._handlers.base import RunArguments
from cursus_consumer._handlers.enclosing import without_inherited_runs
from cursus_consumer._handlers.tasks import TaskRun
from cursus_consumer._native import (
    AsyncResult,
    BaseConsumer,
    Batch,
    CancelJob,
    End,
    Job,
    Poller,
    RebalanceEvent,
    Record,
    TopicPartition,
    YieldToLoop,
)
from cursus_consumer._run_options import RunOptions
from cursus_consumer._typing import ErrorTypes, Partitions, Timeout
from cursus_consumer.errors import ForkedError

_NO_LEASE: Iterator[Any] = iter(())


async def _yield_to_loop() -> None:
    """Let other tasks run. A timer or socket that is ready needs two iterations of the loop to resume its task."""
    for _ in range(3):
        await asyncio.sleep(0)


def _remaining(deadline: float | None) -> float | None:
    return None if deadline is None else max(deadline - time.monotonic(), 0)


def _deadline(timeout: Timeout) -> float | None:
    if timeout is None:
        return None
    return time.monotonic() + (timeout.total_seconds() if isinstance(timeout, timedelta) else float(min(timeout, 1e9)))


class _CallbackContext:
    """Identifies the poll that started a running rebalance callback, so that a poll inside the callback is rejected."""

    __slots__ = ("abandoned", "poller", "run")

    def __init__(self, poller: Poller[Any], run: TaskRun | None = None) -> None:
        self.poller: Poller[Any] | None = poller
        # The run that has started the callback, if one has.
        self.run = run
        # True if no call awaits the callback any more, so that it continues in the background.
        self.abandoned = False


_current_callback: ContextVar[_CallbackContext | None] = ContextVar("cursus_consumer_callback", default=None)
# Strong references to background tasks, because the event loop keeps only weak ones.
_callbacks: dict[asyncio.Task[None], RebalanceEvent] = {}
_closing: set[asyncio.Task[None]] = set()


@final
class AsyncConsumer[K = bytes, V = bytes](BaseConsumer[K, V]):
    """The asyncio form of `Consumer`, used with `await`, `async for` and `async with`.

        async with AsyncConsumer(brokers=["127.0.0.1:9000"], topic="orders", group_id="billing") as consumer:
            async for record in consumer:
                await process(record)
                consumer.ack(record)

    It works with uvloop and with several event loops in one process.

    Cancelling a poll or `anext` loses no records. A cancelled `commit` or `close` continues in the background, and a
    failed commit is logged. Polling yields to the event loop every few milliseconds, even while records are buffered.

    Callbacks may be coroutine functions. Each runs in its own task, which continues if the call that awaits it is
    cancelled or times out. No record of the new assignment is returned before the callback is done. If it then fails,
    the next call raises its error; after `close` has returned, the event loop logs it.
    """

    __slots__ = ("_close_returned", "_late_errors")

    _late_errors: list[Exception]

    @property
    def _failures(self) -> list[Exception]:
        """Errors of rebalance callbacks that no call has raised yet, for example because their poll had timed out."""
        try:
            return self._late_errors
        except AttributeError:
            self._late_errors = []
            return self._late_errors

    async def start(self, timeout: Timeout = None) -> None:
        """Join the group and wait for the first assignment: see `Consumer.start`."""
        await await_result(self._async_calls.start(timeout))

    async def poll(self, timeout: Timeout = None, *, max_records: int | None = None) -> Batch[K, V]:
        """Wait for records and return them as a batch: see `Consumer.poll`.

        A rebalance callback continues in the background if its poll times out or is cancelled. Records and later events
        wait for it, and the next poll, loop or run fails with its error. After `close`, the error is logged instead.
        """
        self._watch_caller()
        poller = self._async_calls.poll(timeout, max_records)
        try:
            if self._failures:
                raise self._failures.pop(0)
            batch = await self._drive(poller, poller.next(), _deadline(timeout))
        finally:
            poller.cancel()
        # None means that a rebalance callback outlasted the timeout. Poll again without waiting, only to get a `Batch`
        # to return, which is empty while the callback runs.
        return await self.poll(0, max_records=max_records) if batch is None else batch

    # The key type of `Mapping` is invariant, so type checkers reject the result of `Batch.next_offsets` for
    # `Mapping[TopicPartition | int, int]`. The second overload accepts it. It also has `Collection`, which in the
    # first would keep mypy from inferring the type of a dict literal with both kinds of key.
    @overload
    async def commit(
        self,
        what: Sequence[Record[K, V]] | Record[K, V] | Mapping[TopicPartition | int, int] | EllipsisType = ...,
        timeout: Timeout = None,
    ) -> None: ...
    @overload
    async def commit(
        self, what: Collection[Record[K, V]] | Mapping[TopicPartition, int] | Mapping[int, int], timeout: Timeout = None
    ) -> None: ...
    async def commit(self, what: Any = ..., timeout: Timeout = None) -> None:
        """Finish and commit a batch, records or offsets: see `Consumer.commit`.

        The commit continues if this call is cancelled, and the next poll starts with the unfinished records.
        """
        await await_result(self._async_calls.commit(what, timeout))

    async def committed(self, partition: TopicPartition | int, timeout: Timeout = None) -> int | None:
        """Fetch the group's committed offset for a partition, or None if there is none."""
        return await await_result(self._async_calls.committed(partition, timeout))

    async def begin_offsets(
        self, partitions: Partitions | None = None, timeout: Timeout = None
    ) -> dict[TopicPartition, int]:
        """Fetch the partitions' earliest retained offsets: see `Consumer.begin_offsets`."""
        return await await_result(self._async_calls.begin_offsets(partitions, timeout))

    async def end_offsets(
        self, partitions: Partitions | None = None, timeout: Timeout = None
    ) -> dict[TopicPartition, int]:
        """Fetch the partitions' end offsets: see `Consumer.end_offsets`."""
        return await await_result(self._async_calls.end_offsets(partitions, timeout))

    async def seek_to_beginning(self, partitions: Partitions | None = None, timeout: Timeout = None) -> None:
        """Seek the given partitions, or all assigned ones, to their beginning: see `Consumer.seek_to_beginning`."""
        await await_result(self._async_calls.seek_to_beginning(partitions, timeout))

    async def seek_to_end(self, partitions: Partitions | None = None, timeout: Timeout = None) -> None:
        """Seek the given partitions, or all assigned ones, to their end: see `Consumer.seek_to_end`."""
        await await_result(self._async_calls.seek_to_end(partitions, timeout))

    async def partitions_for(self, topic: str, timeout: Timeout = None) -> list[TopicPartition]:
        """List the partitions of any topic: see `Consumer.partitions_for`."""
        return await await_result(self._async_calls.partitions_for(topic, timeout))

    async def lag(self, timeout: Timeout = None) -> dict[TopicPartition, int]:
        """Fetch the lag of each assigned partition: see `Consumer.lag`."""
        return await await_result(self._async_calls.lag(timeout))

    async def describe_group(self, timeout: Timeout = None) -> GroupDescription:
        """Fetch the group's members, assignments and committed offsets: see `Consumer.describe_group`."""
        return await await_result(self._async_calls.describe_group(timeout))

    @without_inherited_runs
    async def close(self, timeout: Timeout = 10.0) -> None:
        """Commit finished records, leave the group and stop all background work: see `Consumer.close`.

        A thread that a handler starts is not part of that handler, unless the handler passes it its context, as
        `to_thread` does. On free-threaded Python, such a thread must submit this call itself, as in
        `run_coroutine_threadsafe(consumer.close(), loop)`. Any other coroutine that it submits inherits the handler's
        context.
        """
        revocation = self._async_calls.revoke_before_close(timeout)
        deadline = _deadline(timeout)
        if revocation is not None:
            # If `close` is cancelled here, `on_revoked` keeps running, and the engine closes the consumer once that
            # callback returns or the timeout passes.
            try:
                await self._drive(revocation, revocation.next(), deadline, closing=True)
            except Exception as error:
                self._failures.append(error)
        closed, poller = self._async_calls.close(_remaining(deadline))
        await await_result(closed)
        await self._drive(poller, poller.next(), deadline, closing=True)
        self._close_returned = True
        self._restore_signals()
        if self._failures:
            raise self._failures.pop(0)

    async def run(
        self,
        handler: Callable[[Record[K, V]], object],
        *,
        on_failure: Callable[[Record[K, V], Exception], object] | None = None,
        unavailable_on: ErrorTypes | None = None,
        permanent_on: ErrorTypes | None = None,
        **options: Unpack[RunOptions],
    ) -> None:
        """Await `handler(record)` for each record in concurrent tasks, until stopped or closed: see `Consumer.run`.

        A call gets `asyncio.CancelledError` if it times out, its partition is lost, the consumer is closed or `run` is
        cancelled. Its record is then not committed. A plain function runs on the event loop, so it must not block.
        Call blocking code through this package's `to_thread`. With `output_topic`, the awaited result is written.
        """
        arguments = RunArguments(self, handler, on_failure, unavailable_on, permanent_on, None, options)
        await self._run(TaskRun(arguments))

    async def run_batches(
        self,
        handler: Callable[[Batch[K, V]], object],
        *,
        max_records: int | None = None,
        max_wait: Timeout = 0.0,
        load_checkpoint: Callable[[TopicPartition], Awaitable[str | int | None] | str | int | None] | None = None,
        on_failure: Callable[[Batch[K, V], Exception], object] | None = None,
        unavailable_on: ErrorTypes | None = None,
        permanent_on: ErrorTypes | None = None,
        **options: Unpack[RunOptions],
    ) -> None:
        """Like `run`, but await `handler(batch)` and `load_checkpoint(partition)`: see `Consumer.run_batches`."""
        batching = (max_records, max_wait)
        arguments = RunArguments(
            self, handler, on_failure, unavailable_on, permanent_on, batching, options, load_checkpoint
        )
        await self._run(TaskRun(arguments))

    def batches(self, max_records: int | None = None, max_wait: Timeout = 0.0) -> AsyncIterator[Batch[K, V]]:
        """Iterate over batches until the consumer is closed: see `Consumer.batches`."""
        self._watch_caller()
        return _Iterator(self, self._async_calls.batches(max_records, max_wait))

    def __aiter__(self) -> AsyncIterator[Record[K, V]]:
        """Iterate over records until the consumer is closed, like `for` over a `Consumer`."""
        self._watch_caller()
        return _Iterator(self, self._async_calls.records())

    async def __aenter__(self) -> AsyncConsumer[K, V]:
        self._enter()
        return self

    async def __aexit__(self, *exception: type[BaseException] | BaseException | TracebackType | None) -> None:
        # A forked child must not close the parent's consumer.
        with suppress(ForkedError):
            await self.close()

    def _watch_caller(self) -> None:
        """Tell the diagnosis of a slow service that the current task polls or iterates."""
        try:
            task = asyncio.current_task()
        except RuntimeError:
            return
        watch = self._place_watch
        known = watch.poll_loop
        if task is None or (isinstance(known, PollingTask) and known.task() is task):
            return
        caller = sys._getframe(1).f_back
        watch.poll_loop = PollingTask(task, Application("" if caller is None else caller.f_code.co_filename))

    async def _run(self, run: TaskRun) -> None:
        events = _RunEvents(self, run)
        try:
            await run.run(events.next)
        finally:
            events.abandon_callback()

    async def _drive[T](
        self,
        poller: Poller[T],
        step: T | RebalanceEvent | AsyncResult[None] | YieldToLoop | End,
        deadline: float | None = None,
        *,
        closing: bool = False,
    ) -> T | None:
        """Advance `poller` from its first result `step` until it has a record or batch, and return that.

        Returns None if the operation ends or a rebalance callback outlasts the deadline. Nothing is awaited between
        dequeuing records and returning them, so a cancellation loses none.
        """
        if isinstance(step, RebalanceEvent) and (context := _current_callback.get()) and context.poller:
            # Take the event again as a nested call, so that its callback also counts as inside the outer one.
            step.requeue()
            poller.nest_in(context.poller)
            step = poller.next()
        elif isinstance(step, (AsyncResult, YieldToLoop)):
            outer = context.poller if (context := _current_callback.get()) else None
            if outer is not None:
                poller.nest_in(outer)
            if (outer is not None or _requeue_orphaned_events()) and isinstance(step, AsyncResult):
                # Call `next` again instead of awaiting `step`, which may wait for a rebalance callback that cannot
                # finish: the one that made this call, or one whose event loop was closed.
                step = poller.next()
        while True:
            if isinstance(step, AsyncResult):
                await await_result(step)
            elif isinstance(step, YieldToLoop):
                await _yield_to_loop()
            elif isinstance(step, RebalanceEvent):
                if not await self._dispatch(step, _CallbackContext(poller), deadline):
                    return None
            elif isinstance(step, End):
                return None
            else:
                return step
            # Raise the stored error of an earlier rebalance callback. `close` raises it only after running the
            # remaining callbacks.
            if self._failures and not closing:
                raise self._failures.pop(0)
            step = poller.next()

    def _start_callback(self, event: RebalanceEvent, context: _CallbackContext) -> asyncio.Task[None]:
        task = asyncio.create_task(self._callback_task(event, context))
        _callbacks[task] = event
        task.add_done_callback(lambda done: _callbacks.pop(done, None))
        return task

    async def _dispatch(self, event: RebalanceEvent, context: _CallbackContext, deadline: float | None) -> bool:
        """Start a callback and return whether it finished by the deadline. If not, it continues in the background."""
        task = self._start_callback(event, context)
        try:
            await asyncio.wait([task], timeout=_remaining(deadline))
        except asyncio.CancelledError:
            context.abandoned = True
            done = task.done() and not task.cancelled()
            if done and isinstance(error := task.exception(), Exception):
                self._failures.append(error)
            raise
        if not task.done():
            context.abandoned = True
            return False
        task.result()
        return True

    async def _callback_task(self, event: RebalanceEvent, context: _CallbackContext) -> None:
        """Run a rebalance callback in its own task, so that only the callback's calls see `_current_callback`."""
        _current_callback.set(context)
        # This stays if the task is cancelled, for example at loop shutdown. The next poll delivers the event again.
        outcome: Literal["returned", "failed", "interrupted"] = "interrupted"
        try:
            await self._run_callback(event, context)
            outcome = "returned"
        except Exception as error:
            outcome = "failed"
            if not context.abandoned:
                raise
            self._failures.append(error)
        finally:
            # The callback has ended, so let tasks that it started poll without being rejected as inside a callback.
            context.poller = None
            event.end(outcome)
        if context.abandoned and getattr(self, "_close_returned", False):
            # `close` timed out and returned while this callback ran, so no call of the application will run the
            # remaining rebalance callbacks. Close again in the background to run them.
            closing = asyncio.create_task(self.close(None))
            _closing.add(closing)
            closing.add_done_callback(_closing.discard)

    async def _run_callback(self, event: RebalanceEvent, context: _CallbackContext) -> None:
        try:
            result = event.callback(self, event.partitions)
            if isawaitable(result):
                await result
            else:
                finish(result)
        except (StopIteration, StopAsyncIteration) as error:
            # Raise `RuntimeError` instead, as PEP 479 does for generators. `StopIteration` or `StopAsyncIteration`
            # could silently end the application's loop over the records.
            raise RuntimeError(f"a rebalance callback raised {type(error).__name__}") from error
        except Exception as error:
            run = context.run if event.is_assignment and not context.abandoned else None
            if run is None or not run.waits_out(error):
                raise


def _requeue_orphaned_events() -> bool:
    """Requeue each rebalance event whose callback cannot finish, because its event loop was closed.

    Returns True if there were any.
    """
    dead = [task for task in list(_callbacks) if task.get_loop().is_closed()]
    for task in dead:
        # Another thread may have requeued the rebalance event already.
        if event := _callbacks.pop(task, None):
            event.end("interrupted")
    return bool(dead)


@final
class _RunEvents:
    """Tells `run` which handler tasks to start or cancel, also while a rebalance callback is running."""

    def __init__(self, consumer: AsyncConsumer[Any, Any], run: TaskRun) -> None:
        self._consumer, self._run = consumer, run
        self._poller = consumer._async_calls.run(run.runner)
        self._callback: asyncio.Task[None] | None = None
        self._context: _CallbackContext | None = None
        if (outer := _current_callback.get()) and outer.poller:
            self._poller.nest_in(outer.poller)
        _requeue_orphaned_events()

    async def next(self) -> Job | CancelJob | End:
        while True:
            if self._consumer._failures:
                raise self._consumer._failures.pop(0)
            if self._callback and self._callback.done():
                self._callback.result()
            step = self._poller.next()
            if isinstance(step, AsyncResult):
                await await_result(step)
            elif isinstance(step, YieldToLoop):
                await _yield_to_loop()
            elif isinstance(step, RebalanceEvent):
                self._context = _CallbackContext(self._poller, self._run)
                self._callback = self._consumer._start_callback(step, self._context)
                # Continue the run with a new poller. The old poller is registered as running the callback, so its next
                # step would be rejected as a call from inside that callback.
                self._poller = self._consumer._async_calls.run(self._run.runner)
            elif self._callback and not self._callback.done() and isinstance(step, End):
                await asyncio.wait([self._callback])
            else:
                return step

    def abandon_callback(self) -> None:
        if self._context:
            self._context.abandoned = True


@final
class _Iterator[T]:
    """An async iterator over a consumer's records or batches."""

    __slots__ = ("_consumer", "_failures", "_leased", "_poller")

    def __init__(self, consumer: AsyncConsumer[Any, Any], poller: Poller[T]) -> None:
        self._consumer, self._failures, self._poller = consumer, consumer._failures, poller
        self._leased: Iterator[T] = _NO_LEASE

    def __aiter__(self) -> _Iterator[T]:
        return self

    async def __anext__(self) -> T:
        # This method is not written in Rust, because a native awaitable would have to raise StopIteration to return
        # each result.
        if (record := next(self._leased, None)) is not None:
            return record
        self._leased = _NO_LEASE
        if self._failures:
            raise self._failures.pop(0)
        step = self._poller.next()
        if not isinstance(step, (Record, Batch)):
            item = await self._consumer._drive(self._poller, step)
            if item is None:
                raise StopAsyncIteration
            step = item
        self._leased = self._poller.lease() or _NO_LEASE
        return step
