"""A worker process loads the program, and then makes one handler call at a time."""

import math
import os
import pickle
import signal
import sys
import time
from contextlib import suppress
from contextvars import copy_context
from datetime import timedelta
from multiprocessing import parent_process
from multiprocessing.connection import Connection
from types import FrameType

from cursus_consumer._handlers import current_job
from cursus_consumer._handlers.failures import Classifier, masked_headline
from cursus_consumer._handlers.processes.log_pipe import PieceWriter
from cursus_consumer._handlers.processes.logs import Forwarder
from cursus_consumer._handlers.processes.messages import BOOTED, CANCEL, DONE, EXIT, Failed, Load
from cursus_consumer._handlers.processes.program import Program, ProgramLoader
from cursus_consumer._handlers.processes.sent_errors import SentError
from cursus_consumer._handlers.processes.stacks import offer_stacks
from cursus_consumer._handlers.results import DeferredWork
from cursus_consumer._native import _exit_with_parent, _unpack_batch, _unpack_record
from cursus_consumer._signals import STOP_SIGNALS
from cursus_consumer._typing import Timeout
from cursus_consumer.errors import InvalidArgumentError, InvalidStateError

_LONGEST_POLL = 3600.0
"""In seconds. The system's limit for one wait is a few weeks."""


def serve(calls: Connection, logs: Connection, stack_requests: Connection, stacks: Connection) -> None:
    """Answer the parent's messages until it dismisses this worker."""
    _watch_parent()
    _outlive_signals()
    _keep_from_children(calls, logs)
    offer_stacks(stack_requests, stacks)
    # The pipe breaks only once the parent has ended.
    with suppress(EOFError, OSError):
        calls.send_bytes(BOOTED)
        program = _load(calls, Forwarder(PieceWriter(logs).send))
        while (message := calls.recv_bytes()) != EXIT:
            if message != CANCEL and program is not None:
                calls.send_bytes(_answer(program, message, calls))


def _watch_parent() -> None:
    parent = parent_process()
    assert parent is not None
    assert parent.pid is not None
    _exit_with_parent(parent.sentinel if sys.platform == "win32" else parent.pid)


def _outlive_signals() -> None:
    """Leave signals for the whole process group to the parent, which lets the running calls finish.

    With `SIG_IGN`, the programs that a handler starts would ignore them too.
    """
    numbers = [number for number in STOP_SIGNALS if signal.getsignal(number) != signal.SIG_IGN]
    for number in numbers:
        signal.signal(number, _do_nothing)
    if sys.platform == "win32":
        return

    def restore_defaults() -> None:
        for number in numbers:
            if signal.getsignal(number) is _do_nothing:
                signal.signal(number, signal.SIG_DFL)

    os.register_at_fork(after_in_child=restore_defaults)
    for number in numbers:
        # Native libraries may not expect an interrupted system call.
        signal.siginterrupt(number, False)
    # The parent has started this process with these signals blocked.
    signal.pthread_sigmask(signal.SIG_UNBLOCK, STOP_SIGNALS)


def _do_nothing(number: int, frame: FrameType | None) -> None:
    pass


def _keep_from_children(calls: Connection, logs: Connection) -> None:
    """Make the call pipe close with this process, even if a handler's child process lives on."""
    if sys.platform != "win32":
        os.set_inheritable(calls.fileno(), False)
        os.set_inheritable(logs.fileno(), False)
        os.register_at_fork(after_in_child=calls.close)


def _load(calls: Connection, forwarder: Forwarder) -> Program | None:
    """Receive the program, run its initializer and tell the parent how that went."""
    request: Load = pickle.loads(calls.recv_bytes())
    try:
        loaded = _initialize(request, forwarder)
    except BaseException as error:
        loaded = Failed(SentError(error), None, is_import=True)
    if isinstance(loaded, Failed):
        calls.send_bytes(pickle.dumps(loaded))
        return None
    calls.send_bytes(DONE)
    return loaded


def _initialize(request: Load, forwarder: Forwarder) -> Program | Failed:
    loader = ProgramLoader(request.pickles.data)
    if not request.pickles.initializes_first:
        loader.import_all()
    initializer = loader.initializer()
    forwarder.install(request.levels)
    try:
        if initializer is not None:
            initializer()
        _flush_output()
    except BaseException as error:
        return _describe_initializer_error(loader, error)
    with forwarder.undoing_imports():
        loader.classifier()
        return loader.program()


def _describe_initializer_error(loader: ProgramLoader, error: BaseException) -> Failed:
    problem = InvalidStateError(
        f"the initializer of a worker process failed with {masked_headline(error)}: fix that error, which is the "
        "cause of this one. If it stands for an outage, add it to unavailable_on"
    )
    problem.__cause__ = error
    try:
        classifier = loader.classifier()
    except TypeError:
        # Its module may need what the initializer has failed to set up.
        classifier = Classifier(None, None)
    return Failed(SentError(problem), _describe(classifier, error).failure)


def _answer(program: Program, message: bytes, calls: Connection) -> bytes:
    """Make one handler call."""
    packed, attempt, waited, trace = pickle.loads(message)
    unpack = _unpack_batch if program.is_batched else _unpack_record
    item = unpack(packed, program.key_deserializer, program.value_deserializer)
    call = _Call(calls, attempt, waited)
    context = copy_context()
    context.run(current_job.set, call)
    if program.continue_trace is not None:
        context.run(program.continue_trace, trace)
    try:
        result = context.run(program.handler, item)
        outputs = program.check_result(result, program.search_width)
        # The record may be committed as soon as the parent has the answer, and a kill would lose buffered output.
        _flush_output()
    except BaseException as error:
        with suppress(Exception):
            _flush_output()
        return pickle.dumps(_describe(program.classifier, error))
    finally:
        call.has_ended = True
    return pickle.dumps(outputs) if outputs else DONE


def _describe(classifier: Classifier, error: BaseException) -> Failed:
    """Classify an error here, where it still has its causes, its attributes and its frames."""
    if isinstance(error, DeferredWork):
        return Failed(SentError(TypeError(*error.args)), None)
    if not isinstance(error, Exception):
        return Failed(SentError(error), None)
    try:
        return Failed(SentError(error), classifier.failure(error))
    except BaseException as problem:
        return Failed(SentError(problem), None)


def _flush_output() -> None:
    for stream in (sys.stdout, sys.stderr):
        if stream is not None and not getattr(stream, "closed", False):
            stream.flush()


class _Call:
    """The source of `handler_context()` in a worker. The call is cancelled once the pipe has a message."""

    def __init__(self, calls: Connection, attempt: int, waited: float) -> None:
        self._calls = calls
        self._waiting_since = time.monotonic() - waited if waited else None
        self._is_cancelled = False
        self.attempt = attempt
        self.has_ended = False

    @property
    def waited(self) -> float:
        return 0.0 if self._waiting_since is None else time.monotonic() - self._waiting_since

    @property
    def cancelled(self) -> bool:
        return self.wait_cancelled(0)

    def wait_cancelled(self, timeout: Timeout, /) -> bool:
        seconds = timeout.total_seconds() if isinstance(timeout, timedelta) else timeout
        if seconds is not None and not seconds >= 0:
            raise InvalidArgumentError(f"timeout={timeout} is not accepted: it must be 0 or more, or None")
        deadline = time.monotonic() + (math.inf if seconds is None else seconds)

        # A thread that the handler has started may outlive the call, and must not take the next one for a cancellation.
        while not (self._is_cancelled or self.has_ended or self._calls.closed):
            remaining = max(deadline - time.monotonic(), 0)
            if self._calls.poll(min(remaining, _LONGEST_POLL)) and not self.has_ended:
                self._is_cancelled = True
            if remaining <= _LONGEST_POLL:
                break
        return self._is_cancelled
