"""Finds where asyncio tasks wait, and where their event loop's thread is."""

import asyncio
import gc
import sys
import threading
from collections.abc import Callable, Iterable
from concurrent.futures import thread as executor_thread
from contextlib import suppress
from functools import cached_property
from types import FrameType
from typing import Any
from weakref import ref

from cursus_consumer._diagnosis.places import Application, Frame, Place
from cursus_consumer._diagnosis.threads import thread_frames
from cursus_consumer._diagnosis.waits import BLOCKING_WAITS
from cursus_consumer._native import PlaceRequest, _thread_stacks

_MAX_FRAMES = 1_000
_MAX_NESTED_TASKS = 10

_STEPS = ("async_generator_asend", "async_generator_athrow", "coroutine_wrapper")
"""The awaitables that advance an asynchronous generator or a coroutine, and have no attribute for it."""

_SUBMITTED = {
    ("cursus_consumer._to_thread", "to_thread"): "call",
    ("asyncio.threads", "to_thread"): "func_call",
    ("asgiref.sync", "__call__"): "task_context",
}
"""The variable in which each form of `to_thread` has an object that it passes to a thread, by module and function."""

_RUNNING = {
    "cursus_consumer._to_thread": "call",
    "cursus_consumer._handlers.executors": "call",
    "asgiref.sync": "task_context",
    executor_thread.__name__: "task",
}
"""The variable in which the thread has that object, or the executor's task that contains it."""


class TaskReader:
    """Reads the stacks of tasks at one moment. Only their loop's thread may use it, so that none of them runs."""

    def frames_of(self, task: asyncio.Task[Any]) -> list[Frame]:
        """Return a task's frames, outermost first, continued in the tasks and the thread that it waits for."""
        frames: list[Frame] = []
        for _ in range(_MAX_NESTED_TASKS):
            chain = _await_chain(task)
            for frame in chain:
                if (inside := self._frames_in_thread(frame)) is not None:
                    return frames + inside
                frames.append(Frame(frame.f_code.co_filename, frame.f_lineno or 0, frame.f_code.co_name))
            awaited = _awaited_task(task, chain[-1]) if chain else None
            if awaited is None:
                break
            task = awaited
        return frames

    def _frames_in_thread(self, frame: FrameType) -> list[Frame] | None:
        """Return the frames of the function that this call of `to_thread` waits for, once a thread runs it."""
        variable = _SUBMITTED.get((frame.f_globals.get("__name__", ""), frame.f_code.co_name))
        if variable is None:
            return None
        return self._running_functions.get(id(frame.f_locals.get(variable)))

    @cached_property
    def _running_functions(self) -> dict[int, list[Frame]]:
        """The frames of the functions that executors' threads run, by the `id` of the submitted object."""
        markers = {getattr(sys.modules.get(module), "__file__", ""): variable for module, variable in _RUNNING.items()}
        running = {}
        for stack, marker in _thread_stacks(None, markers).values():
            if marker is not None:
                running[id(_submitted_object(marker))] = list(map(Frame._make, stack))
        return running


def _submitted_object(marker: Any) -> object:
    # An executor's task is a tuple of the function and its arguments.
    return marker[0] if isinstance(marker, tuple) else marker


def _await_chain(task: asyncio.Task[Any]) -> list[FrameType]:
    chain: list[FrameType] = []
    awaited: Any = task.get_coro()
    while len(chain) < _MAX_FRAMES:
        if type(awaited).__name__ in _STEPS:
            awaited = gc.get_referents(awaited)[0]
        frame = _first_attribute(awaited, "cr_frame", "gi_frame", "ag_frame")
        if frame is None:
            break
        chain.append(frame)
        awaited = _first_attribute(awaited, "cr_await", "gi_yieldfrom", "ag_await")
    return chain


def _first_attribute(coroutine: object, *names: str) -> Any:
    return next((getattr(coroutine, name) for name in names if hasattr(coroutine, name)), None)


def _awaited_task(task: asyncio.Task[Any], innermost: FrameType) -> asyncio.Task[Any] | None:
    """Return an unfinished task that this one awaits: directly, or through `gather`, `wait_for` or a `TaskGroup`."""
    waiter = getattr(task, "_fut_waiter", None)
    candidates: list[object] = [waiter, *getattr(waiter, "_children", ())]
    if innermost.f_globals.get("__name__") in ("asyncio.tasks", "asyncio.taskgroups"):
        variables = innermost.f_locals
        candidates += [variables.get("fut"), *getattr(variables.get("self"), "_tasks", ())]
    return _first_unfinished(candidates)


def _first_unfinished(candidates: Iterable[object]) -> asyncio.Task[Any] | None:
    return next((task for task in candidates if isinstance(task, asyncio.Task) and not task.done()), None)


class LoopWatch:
    """Looks at the running event loop from another thread."""

    def __init__(self, application: Application) -> None:
        self._application = application
        self._thread = threading.get_ident()
        # The frames that have started the loop, such as `asyncio.run(main())`, are no place of a call.
        self._entry = _frames_outside_loop()
        self._is_awaited = False

    def place_of_thread(self) -> Place | None:
        """Return where the loop's thread is, unless it is idle."""
        (frames,) = thread_frames([self._thread])
        return self._application.place_of(frames[_common_length(frames, self._entry) :], BLOCKING_WAITS)

    def call_on_loop(self, loop: asyncio.AbstractEventLoop, look: Callable[[], None]) -> None:
        """Let the loop call `look`, unless it is closed, or blocked since the last time."""

        def call() -> None:
            self._is_awaited = False
            # The loop would report an error as the application's.
            with suppress(Exception):
                look()

        if self._is_awaited:
            return
        self._is_awaited = True
        with suppress(RuntimeError):
            loop.call_soon_threadsafe(call)


def _frames_outside_loop() -> list[tuple[str, str]]:
    """Return the files and functions of this thread's frames that are outside the running task, outermost first."""
    task = asyncio.current_task()
    frame = getattr(task.get_coro(), "cr_frame", None) if task is not None else None
    functions = []
    while frame is not None and (frame := frame.f_back) is not None:
        functions.append((frame.f_code.co_filename, frame.f_code.co_name))
    return functions[::-1]


def _common_length(frames: list[Frame], functions: list[tuple[str, str]]) -> int:
    for index, (frame, function) in enumerate(zip(frames, functions, strict=False)):
        if (frame.file, frame.function) != function:
            return index
    return min(len(frames), len(functions))


class PollingTask:
    """The task that polls or iterates, for a `Watch`."""

    def __init__(self, task: asyncio.Task[Any], application: Application) -> None:
        self.task = ref(task)
        self._application = application
        self._loop = LoopWatch(application)

    def answer(self, request: PlaceRequest) -> None:
        """Give the place of the code that blocks the loop, or else that at which the task waits."""
        task = self.task()
        place = self._loop.place_of_thread()
        if place is not None or task is None or task.done():
            request.answer(None, place)
            return

        def look() -> None:
            request.answer(None, self._application.place_of(TaskReader().frames_of(task)))

        self._loop.call_on_loop(task.get_loop(), look)
