"""`AsyncConsumer`: the consumer for event loops.

What it does is done by the same native code as `Consumer`; here is only how it waits. The engine tells the end of each
wait by a file that the loop watches, so that no thread is needed, and any loop of asyncio's kind will do.
"""

import asyncio
import time
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import suppress
from contextvars import ContextVar
from datetime import timedelta
from inspect import isawaitable
from types import EllipsisType, TracebackType
from typing import Any, Generic, TypeVar, final, overload

from cursus_consumer._callbacks import finish
from cursus_consumer._group import GroupDescription
from cursus_consumer._native import Awaited, BaseConsumer, Batch, Record, Steps, Telling, TopicPartition
from cursus_consumer._typing import K, Partitions, Timeout, V
from cursus_consumer.errors import ForkedError

_T = TypeVar("_T")


def _settle(over: "asyncio.Future[None]") -> None:
    if not over.done():
        over.set_result(None)


async def outcome(awaited: Awaited[_T]) -> _T:
    """Wait for something of the engine's, and return or raise what came of it."""
    loop = asyncio.get_running_loop()
    over = loop.create_future()
    with awaited as file:
        loop.add_reader(file, _settle, over)
        try:
            await over
        finally:
            loop.remove_reader(file)
        return awaited.result()


def _deadline(timeout: Timeout) -> float | None:
    if timeout is None:
        return None
    return time.monotonic() + (timeout.total_seconds() if isinstance(timeout, timedelta) else float(min(timeout, 1e9)))


class _Call:
    """A call that waits for a callback: whatever the callback calls is inside of it until it has returned."""

    __slots__ = ("given_up", "steps")

    def __init__(self, steps: Steps[Any]) -> None:
        self.steps: Steps[Any] | None = steps
        self.given_up = False


_inside: ContextVar[_Call | None] = ContextVar("cursus_consumer_inside", default=None)
# An event loop alone doesn't keep a task from being collected.
_callbacks: dict["asyncio.Task[None]", Telling] = {}
_closing: set["asyncio.Task[None]"] = set()


@final
class AsyncConsumer(BaseConsumer[K, V]):
    """A consumer for asyncio: `Consumer` with `await`, `async for` and `async with`, and otherwise the same.

        async with AsyncConsumer(brokers=["127.0.0.1:9000"], topic="orders", group_id="billing") as consumer:
            async for record in consumer:
                await process(record)

    It takes no thread for that, and works on asyncio's own event loops, also on several in one process, and on uvloop.

    A call that is cancelled has taken nothing: what it would have returned is the next one's. Of a commit that is
    cancelled the outcome stays unknown, and `close` goes on by itself. However many records are there already, others
    have a turn every few milliseconds.

    Callbacks may be coroutine functions. Each runs in a task of its own, which goes on where the call that waits for it
    is cancelled or reaches its timeout. No record of the new assignment is returned before the callback is done. If it
    then fails, the next call raises its error; after `close` has returned, the event loop logs it.
    """

    __slots__ = ("_close_returned", "_late_errors")

    _late_errors: list[Exception]

    @property
    def _failures(self) -> list[Exception]:
        """Errors of callbacks whose call was cancelled or timed out. The next call raises them."""
        try:
            return self._late_errors
        except AttributeError:
            self._late_errors = []
            return self._late_errors

    async def start(self, timeout: Timeout = None) -> None:
        """Join the group and wait for the first assignment: see `Consumer.start`."""
        await outcome(self._asking.start(timeout))

    async def poll(self, timeout: Timeout = None, *, max_records: int | None = None) -> Batch[K, V]:
        """Wait for records and take them: see `Consumer.poll`."""
        steps = self._asking.poll(timeout, max_records)
        try:
            if self._failures:
                raise self._failures.pop(0)
            batch = await self._found(steps, steps.next(), _deadline(timeout))
        finally:
            steps.leave()
        # None means that a callback is still running. A new poll does not own it, and returns an empty batch.
        return await self.poll(0, max_records=max_records) if batch is None else batch

    # A mapping's keys are invariant: what `next_offsets` returns has to fit as well.
    @overload
    async def commit(
        self,
        what: Sequence[Record[K, V]] | Record[K, V] | Mapping[TopicPartition | int, int] | EllipsisType = ...,
        timeout: Timeout = None,
    ) -> None: ...
    @overload
    async def commit(self, what: Mapping[TopicPartition, int] | Mapping[int, int], timeout: Timeout = None) -> None: ...
    async def commit(self, what: Any = ..., timeout: Timeout = None) -> None:
        """Commit a batch, up to a record, offsets by partition, or all that was returned: see `Consumer.commit`.

        It is carried out also where this is cancelled.
        """
        await outcome(self._asking.commit(what, timeout))

    async def committed(self, partition: TopicPartition | int, timeout: Timeout = None) -> int | None:
        """Ask the group's coordinator what is committed for a partition; None where nothing is."""
        return await outcome(self._asking.committed(partition, timeout))

    async def begin_offsets(
        self, partitions: Partitions | None = None, timeout: Timeout = None
    ) -> dict[TopicPartition, int]:
        """Ask where the logs of these partitions begin: see `Consumer.begin_offsets`."""
        return await outcome(self._asking.begin_offsets(partitions, timeout))

    async def end_offsets(
        self, partitions: Partitions | None = None, timeout: Timeout = None
    ) -> dict[TopicPartition, int]:
        """Ask where the logs of these partitions end: see `Consumer.end_offsets`."""
        return await outcome(self._asking.end_offsets(partitions, timeout))

    async def seek_to_beginning(self, partitions: Partitions | None = None, timeout: Timeout = None) -> None:
        """Move these partitions, or all assigned ones, to their beginning: see `Consumer.seek_to_beginning`."""
        await outcome(self._asking.seek_to_beginning(partitions, timeout))

    async def seek_to_end(self, partitions: Partitions | None = None, timeout: Timeout = None) -> None:
        """Move these partitions, or all assigned ones, to their end: see `Consumer.seek_to_end`."""
        await outcome(self._asking.seek_to_end(partitions, timeout))

    async def partitions_for(self, topic: str, timeout: Timeout = None) -> list[TopicPartition]:
        """List the partitions of any topic: see `Consumer.partitions_for`."""
        return await outcome(self._asking.partitions_for(topic, timeout))

    async def lag(self, timeout: Timeout = None) -> dict[TopicPartition, int]:
        """Ask how many offsets each assigned partition has ahead of its position: see `Consumer.lag`."""
        return await outcome(self._asking.lag(timeout))

    async def describe_group(self, timeout: Timeout = None) -> GroupDescription:
        """Ask for the group's members, their partitions and how far it is: see `Consumer.describe_group`."""
        return await outcome(self._asking.describe_group(timeout))

    async def close(self, timeout: Timeout = 10.0) -> None:
        """Commit what is proven processed, leave the group, and end everything that runs: see `Consumer.close`."""
        closed, untold = self._asking.close(timeout)
        deadline = _deadline(timeout)
        await outcome(closed)
        await self._found(untold, untold.next(), deadline, closing=True)
        self._close_returned = True
        if self._failures:
            raise self._failures.pop(0)

    def batches(self) -> "AsyncIterator[Batch[K, V]]":
        """Iterate batch by batch, until the consumer is closed: see `Consumer.batches`."""
        return _Loop(self, self._asking.batches())

    def __aiter__(self) -> "AsyncIterator[Record[K, V]]":
        """Iterate record by record, until the consumer is closed: as `for` does over a `Consumer`."""
        return _Loop(self, self._asking.records())

    async def __aenter__(self) -> "AsyncConsumer[K, V]":
        self._enter()
        return self

    async def __aexit__(self, *exception: type[BaseException] | BaseException | TracebackType | None) -> None:
        # A fork that leaves the block is done with it: the consumer is the parent's.
        with suppress(ForkedError):
            await self.close()

    async def _found(
        self,
        steps: Steps[_T],
        found: _T | Telling | Awaited[None] | None,
        deadline: float | None = None,
        *,
        closing: bool = False,
    ) -> _T | None:
        """Take steps until there is something, taken in the moment in which this returns, or nothing more comes."""
        if isinstance(found, Awaited):
            outer = call.steps if (call := _inside.get()) else None
            if outer is not None:
                steps.within(outer)
            if outer is not None or _has_told_again():
                # It may be to wait for this very callback, or for one that is gone.
                found = steps.next()
        while True:
            if isinstance(found, Awaited):
                await outcome(found)
            elif isinstance(found, Telling):
                if not await self._tell(found, _Call(steps), deadline):
                    return None
            else:
                return found
            # Close delivers its events first.
            if self._failures and not closing:
                raise self._failures.pop(0)
            found = steps.next()

    async def _tell(self, telling: Telling, call: _Call, deadline: float | None) -> bool:
        """Start a callback and return whether it finished by the deadline. If not, it continues in the background."""
        calling = asyncio.create_task(self._call(telling, call))
        _callbacks[calling] = telling
        calling.add_done_callback(lambda done: _callbacks.pop(done, None))
        try:
            await asyncio.wait([calling], timeout=None if deadline is None else max(deadline - time.monotonic(), 0))
        except asyncio.CancelledError:
            call.given_up = True
            done = calling.done() and not calling.cancelled()
            if done and isinstance(error := calling.exception(), Exception):
                self._failures.append(error)
            raise
        if not calling.done():
            call.given_up = True
            return False
        calling.result()
        return True

    async def _call(self, telling: Telling, call: _Call) -> None:
        """Call a callback, in a task of its own, whose context is nobody else's."""
        _inside.set(call)
        try:
            await self._run_callback(telling)
        except Exception as error:
            if not call.given_up:
                raise
            self._failures.append(error)
        except BaseException:
            # It was cancelled, if only as its event loop ends: whoever comes next is told again.
            telling.drop()
            raise
        finally:
            # What it has begun, and goes on, is like any other call from now on.
            call.steps = None
            telling.done()
        if call.given_up and getattr(self, "_close_returned", False):
            # No call is left to deliver the remaining events.
            closing = asyncio.create_task(self.close(None))
            _closing.add(closing)
            closing.add_done_callback(_closing.discard)

    async def _run_callback(self, telling: Telling) -> None:
        try:
            result = telling.callback(self, telling.partitions)
            if isawaitable(result):
                await result
            else:
                finish(result)
        except (StopIteration, StopAsyncIteration) as error:
            # As in PEP 479: it would end the application's loop silently.
            raise RuntimeError(f"a rebalance callback raised {type(error).__name__}") from error


def _has_told_again() -> bool:
    """Have told again what no event loop will ever tell to its end, and say whether there was any."""
    dead = [calling for calling in list(_callbacks) if calling.get_loop().is_closed()]
    for calling in dead:
        # Another event loop's thread may have come to it first.
        if telling := _callbacks.pop(calling, None):
            telling.drop()
    return bool(dead)


@final
class _Loop(Generic[_T]):
    """Goes through what a consumer reads."""

    __slots__ = ("_consumer", "_failures", "_steps")

    def __init__(self, consumer: AsyncConsumer[Any, Any], steps: Steps[_T]) -> None:
        self._consumer, self._failures, self._steps = consumer, consumer._failures, steps

    def __aiter__(self) -> "_Loop[_T]":
        return self

    async def __anext__(self) -> _T:
        if self._failures:
            raise self._failures.pop(0)
        found = self._steps.next()
        if not isinstance(found, (Record, Batch)):
            found = await self._consumer._found(self._steps, found)
            if found is None:
                raise StopAsyncIteration
        return found
