"""The signal handlers of `stop_on_signals`.

asyncio programs use them too. An event loop's own handlers do not run while it is blocked, or on Windows.
Only the main thread can remove a handler, so one that outlives its consumers passes each signal on.
"""

import math
import os
import signal
import sys
import threading
import time
from contextlib import suppress
from dataclasses import dataclass
from types import FrameType
from typing import Any
from weakref import WeakKeyDictionary, finalize

from cursus_consumer._native import BaseConsumer, _forget_signal, _signal_repeat_window, _watch_signal
from cursus_consumer._state import State
from cursus_consumer.errors import ForkedError

REPEAT_WINDOW = _signal_repeat_window()

STOP_SIGNALS = [signal.SIGINT, signal.SIGTERM]
if sys.platform == "win32":
    STOP_SIGNALS.append(signal.SIGBREAK)


@dataclass
class _Registration:
    timeout: float | None = None
    signal: int | None = None
    is_stopped_ahead: bool = False
    """A failed call has stopped the consumer for a signal, so it may close before that signal's handler runs."""


class _Registry:
    """The consumers that stop on signals. It has no lock, because a signal handler could interrupt the holder."""

    def __init__(self) -> None:
        self._consumers: WeakKeyDictionary[BaseConsumer[Any, Any], _Registration] = WeakKeyDictionary()
        self._stopped_at = -math.inf

    def add(self, consumer: BaseConsumer[Any, Any], timeout: float | None) -> None:
        if consumer not in self._consumers:
            self._consumers[consumer] = _Registration(timeout)
            finalize(consumer, restore_if_unused).atexit = False
        self._consumers[consumer].timeout = timeout

    def join_stop(self, consumer: BaseConsumer[Any, Any]) -> None:
        """Stop a new consumer if a signal has stopped another that is still open."""
        for other in self.open_consumers():
            if (number := self._consumers[other].signal) is not None:
                self._stop_unless_signalled(consumer, number)

    def clear(self) -> None:
        self._consumers.clear()
        self._stopped_at = -math.inf

    def open_consumers(self) -> list[BaseConsumer[Any, Any]]:
        return [consumer for consumer in self._all_consumers() if _is_open(consumer)]

    def _all_consumers(self) -> list[BaseConsumer[Any, Any]]:
        consumers = [reference() for reference in self._consumers.keyrefs()]
        return [consumer for consumer in consumers if consumer is not None]

    def _awaits_signal(self, consumer: BaseConsumer[Any, Any]) -> bool:
        registration = self._consumers[consumer]
        return registration.signal is None and (_is_open(consumer) or registration.is_stopped_ahead)

    def stop_ahead_of_handler(self, number: int) -> None:
        """Stop the open consumers, on any thread. A subclass's `stop` is left to the handler."""
        for consumer in self.open_consumers():
            registration = self._consumers[consumer]
            registration.is_stopped_ahead = True
            consumer._note_stop_signal(number)
            BaseConsumer.stop(consumer, registration.timeout)

    def stop_consumers(self, number: int) -> bool:
        """Stop the consumers that no signal has stopped yet. Return whether there were any."""
        running = [consumer for consumer in self._all_consumers() if self._awaits_signal(consumer)]
        for consumer in running:
            # Note the time first, because the handler of a repeated signal can interrupt this one.
            self._stopped_at = time.monotonic()
            self._stop_unless_signalled(consumer, number)
        return bool(running)

    def _stop_unless_signalled(self, consumer: BaseConsumer[Any, Any], number: int) -> None:
        registration = self._consumers[consumer]
        if registration.signal is None:
            registration.signal = number
            consumer._note_stop_signal(number)
            consumer.stop(registration.timeout)

    def expects_repeats(self) -> bool:
        return time.monotonic() - self._stopped_at < REPEAT_WINDOW


_registry = _Registry()
_forking = threading.local()


class _Handler:
    """Keeps its own predecessor, because the program may replace it, call it, and install it again later."""

    def __init__(self, number: int) -> None:
        # Python cannot restore a handler that native code installed, and reports it as None.
        self.previous = signal.getsignal(number) or signal.SIG_DFL
        self._loop_has_turned: threading.Event | None = None
        """Whether the event loop has run since the last signal, if that interrupted one."""

    def __call__(self, number: int, frame: FrameType | None) -> None:
        is_loop_blocked = self._loop_has_turned is not None and not self._loop_has_turned.is_set()
        self._loop_has_turned = _watch_event_loop()
        try:
            has_stopped = _registry.stop_consumers(number)
        finally:
            _forget_signal(number)
        if has_stopped or _registry.expects_repeats():
            return
        if number == signal.SIGTERM and _registry.open_consumers():
            return

        is_installed = signal.getsignal(number) is self
        restore_if_unused()
        if is_loop_blocked and _is_asyncio_handler(self.previous):
            raise KeyboardInterrupt
        if callable(self.previous):
            self.previous(number, frame)
        elif self.previous == signal.SIG_DFL and is_installed:
            signal.signal(number, signal.SIG_DFL)
            signal.raise_signal(number)


def stop_on_signals(consumer: BaseConsumer[Any, Any], timeout: float | None) -> None:
    """Register the consumer, and install the handlers. Call this on the main thread."""
    if consumer.state == State.CLOSED:
        return
    _registry.add(consumer, timeout)
    for number in STOP_SIGNALS:
        if not isinstance(signal.getsignal(number), _Handler):
            signal.signal(number, _Handler(number))
            _watch_signal(number)
    _registry.join_stop(consumer)


def stop_ahead_of_handler(number: int) -> None:
    """Stop the consumers for a signal that has arrived, without waiting for the main thread to run its handler."""
    _registry.stop_ahead_of_handler(number)


def restore_if_unused() -> None:
    """Put the previous handlers back if no consumer needs ours. Does nothing outside the main thread."""
    # A consumer can close before its signal is repeated, which must not kill the program during its cleanup.
    if _registry.open_consumers() or _registry.expects_repeats():
        return
    for number, handler in _installed_handlers().items():
        with suppress(ValueError):
            signal.signal(number, handler.previous)


def _installed_handlers() -> dict[int, _Handler]:
    handlers = {number: signal.getsignal(number) for number in STOP_SIGNALS}
    return {number: handler for number, handler in handlers.items() if isinstance(handler, _Handler)}


def _watch_event_loop() -> threading.Event | None:
    """Return an event that this thread's event loop sets in its next turn, or None if no loop is running."""
    asyncio: Any = sys.modules.get("asyncio")
    try:
        loop = asyncio.get_running_loop()
    except AttributeError, RuntimeError:
        return None
    has_turned = threading.Event()
    loop.call_soon_threadsafe(has_turned.set)
    return has_turned


def _is_asyncio_handler(handler: object) -> bool:
    """Return True for the SIGINT handler of `asyncio.run`.

    At the first Ctrl-C that it sees, it only cancels the main task, which has no effect on a blocked loop.
    """
    owner = getattr(getattr(handler, "func", None), "__self__", None)
    # A program that has not imported asyncio has no such handler.
    return isinstance(owner, getattr(sys.modules.get("asyncio"), "Runner", ()))


def _is_open(consumer: BaseConsumer[Any, Any]) -> bool:
    try:
        return consumer.state != State.CLOSED
    except ForkedError:
        return False


if sys.platform != "win32":

    def _block_fatal_signals() -> None:
        """Delay the signals that must kill a new child, because Python discards those that it catches during a fork."""
        fatal = {number for number, handler in _installed_handlers().items() if handler.previous == signal.SIG_DFL}
        if fatal:
            _forking.blocked = fatal - signal.pthread_sigmask(signal.SIG_BLOCK, fatal)

    def _unblock_signals() -> None:
        if blocked := vars(_forking).pop("blocked", None):
            signal.pthread_sigmask(signal.SIG_UNBLOCK, blocked)

    def _restore_in_child() -> None:
        _registry.clear()
        restore_if_unused()
        _unblock_signals()

    os.register_at_fork(before=_block_fatal_signals, after_in_parent=_unblock_signals, after_in_child=_restore_in_child)
