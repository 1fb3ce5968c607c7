"""A blocking wrapper around `AsyncConsumer`, so that the shared cases can run on it."""

import asyncio
import threading
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextvars import copy_context
from functools import partial
from inspect import iscoroutinefunction
from typing import Any

from cursus_consumer import AsyncConsumer


def start_loop() -> asyncio.AbstractEventLoop:
    """Start an event loop in a thread of its own."""
    loop = asyncio.new_event_loop()
    threading.Thread(target=loop.run_forever, daemon=True).start()
    return loop


class BlockingAdapter:
    """Has the interface of `Consumer`. Callbacks run on a worker thread, so that they can block."""

    loop = start_loop()

    def __init__(self, **settings: Any) -> None:
        self.consumer: AsyncConsumer[Any, Any] = AsyncConsumer(**settings)

    def wait[T](self, coroutine: Coroutine[Any, Any, T]) -> T:
        return asyncio.run_coroutine_threadsafe(coroutine, self.loop).result()

    def __getattr__(self, name: str) -> Any:
        found = getattr(self.consumer, name)
        if iscoroutinefunction(found):
            return lambda *given, **named: self.wait(found(*given, **named))
        return found

    def on_assigned(self, callback: Callable[..., object]) -> None:
        self.consumer.on_assigned(self.on_thread(callback))

    def on_revoked(self, callback: Callable[..., object]) -> None:
        self.consumer.on_revoked(self.on_thread(callback))

    def on_lost(self, callback: Callable[..., object]) -> None:
        self.consumer.on_lost(self.on_thread(callback))

    def on_thread(self, callback: Callable[..., object]) -> Callable[..., Coroutine[Any, Any, object]]:
        """Wrap a blocking callback in a coroutine function."""

        async def call(_: object, partitions: object) -> object:
            return await asyncio.to_thread(callback, self, partitions)

        return call

    def run(self, handler: Callable[..., object], **options: Any) -> None:
        self.run_on_threads(self.consumer.run, handler=handler, **options)

    def run_batches(self, handler: Callable[..., object], **options: Any) -> None:
        self.run_on_threads(self.consumer.run_batches, handler=handler, **options)

    def run_on_threads(self, run: Callable[..., Coroutine[Any, Any, None]], **arguments: Any) -> None:
        async def call(function: Callable[..., object], *given: object) -> object:
            return await self.loop.run_in_executor(pool, copy_context().run, function, *given)

        for name in ("handler", "on_failure"):
            if callable(arguments.get(name)):
                arguments[name] = partial(call, arguments[name])
        with ThreadPoolExecutor(32) as pool:
            self.wait(run(**arguments))

    def __iter__(self) -> Iterator[Any]:
        return self.iterate(self.consumer.__aiter__())

    def batches(self, **options: Any) -> Iterator[Any]:
        return self.iterate(self.consumer.batches(**options))

    def iterate(self, found: AsyncIterator[Any]) -> Iterator[Any]:
        """Convert an async iterator to a blocking one."""

        async def step() -> tuple[Any, ...]:
            try:
                return (await found.__anext__(),)
            except StopAsyncIteration:
                return ()

        while taken := self.wait(step()):
            yield taken[0]
