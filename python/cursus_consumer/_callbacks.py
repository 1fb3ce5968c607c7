"""Handles rebalance callbacks that are coroutine or generator functions, whose body does not run when called."""

from collections.abc import Coroutine
from contextlib import closing
from types import AsyncGeneratorType, GeneratorType

# Importing asyncio takes longer than importing this package.
lazy import asyncio


def finish(result: object) -> None:
    """Run the coroutine that a callback returned, or raise `TypeError` if the callback's body cannot run."""
    if isinstance(result, (GeneratorType, AsyncGeneratorType)):
        raise TypeError(f"the callback {result.__qualname__} did not run because it is a generator: remove its yield")
    if not isinstance(result, Coroutine):
        return

    try:
        asyncio.get_running_loop()
    except RuntimeError:
        pass
    else:
        result.close()
        raise TypeError(
            "an async callback did not run because Consumer blocks this thread's event loop: use AsyncConsumer, "
            "or a plain function"
        )
    # Avoid asyncio.run, because it would unset the thread's current event loop.
    with closing(asyncio.new_event_loop()) as loop:
        loop.run_until_complete(result)
