"""The parent's side of one worker process."""

import math
import os
import pickle
import select
import signal
import sys
import time
import traceback
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from multiprocessing import get_context, resource_tracker
from multiprocessing.connection import wait
from threading import Lock
from typing import Any, NamedTuple

from cursus_consumer._diagnosis.places import Application, Place
from cursus_consumer._handlers.processes.child import serve
from cursus_consumer._handlers.processes.log_pipe import PieceJoiner
from cursus_consumer._handlers.processes.logs import current_levels, handle_record
from cursus_consumer._handlers.processes.messages import CANCEL, DONE, EXIT, Failed, Load
from cursus_consumer._handlers.processes.program import Pickles
from cursus_consumer._handlers.processes.stacks import StackReader
from cursus_consumer._handlers.results import Outputs
from cursus_consumer._native import Job, _kill_descendants, _kill_with_descendants
from cursus_consumer._signals import STOP_SIGNALS

CANCEL_GRACE = 0.5
"""For how many seconds a cancelled call may go on. The kill must come before the engine abandons it, after 1 s."""

CHECK_INTERVAL = 0.05
"""How often a thread that waits for a worker looks for a cancellation or a stop, in seconds."""

EXIT_TIMEOUT = 5.0
"""How long a worker's exit handlers and threads may delay its end, in seconds."""

_PLACE_LIFETIME = 2.0
"""For how many seconds the place of a stuck call is reused, because reading it may take a while."""

_EXIT_CHECK_INTERVAL = 0.5
"""How often to ask for a worker's exit status, in seconds. Its own child may keep its pipes open after its death."""


class WorkerDiedError(RuntimeError):
    """A worker process has ended without an answer. The message names its signal or exit status."""

    def __init__(self, exit_code: int | None) -> None:
        super().__init__(exit_code)
        self.exit_code = exit_code
        """As in `multiprocessing`: the status, or the negative number of the signal."""

    @property
    def code(self) -> str | int | None:
        """The name of the signal, or the status. The monitoring server shows it."""
        if self.exit_code is None or self.exit_code >= 0:
            return self.exit_code
        with suppress(ValueError):
            return signal.Signals(-self.exit_code).name
        return f"signal {-self.exit_code}"

    def __str__(self) -> str:
        if self.code is None:
            return "the worker process ended with an unknown status"
        if isinstance(self.code, str):
            return f"the worker process was killed by {self.code}"
        # Windows reports a crash as a status such as 0xC0000005.
        status = f"0x{self.code:X}" if self.code > 0xFFFF else self.code
        return f"the worker process exited with status {status}"


class _RecentPlace(NamedTuple):
    call_count: int
    read_at: float
    place: Place | None


class Worker:
    """One thread of the pool loads, watches and closes a worker. The handler threads take turns to call it."""

    def __init__(self, name: str, application: Application, max_calls: float) -> None:
        # A forked child could inherit locks that other threads hold.
        context = get_context("spawn")
        with ExitStack() as child_ends, ExitStack() as own_ends:

            def keep(own_end: Any, child_end: Any) -> tuple[Any, Any]:
                return own_ends.enter_context(own_end), child_ends.enter_context(child_end)

            self._calls, child_calls = keep(*context.Pipe())
            self._logs, child_logs = keep(*context.Pipe(duplex=False))
            stack_requests, child_stack_requests = keep(*reversed(context.Pipe(duplex=False)))
            stacks, child_stacks = keep(*context.Pipe(duplex=False))
            pipes = (child_calls, child_logs, child_stack_requests, child_stacks)
            self._process = context.Process(target=serve, args=pipes, name=name, daemon=False)
            with _stop_signals_blocked():
                self._process.start()
            own_ends.pop_all()

        assert self._process.pid is not None
        self._pid = self._process.pid
        self._sentinel = self._process.sentinel
        self._application = application
        self._max_calls = max_calls
        self._has_answer = _poller(self._calls)
        self._log_pieces = PieceJoiner()
        self._stacks = StackReader(stack_requests, stacks, self._pid)
        self._calls_lock = Lock()
        self._process_lock = Lock()
        self._exit_code: int | None = None
        self._exit_deadline: float | None = None
        self._recent_place = _RecentPlace(0, -math.inf, None)
        self._has_ended = False
        self._is_ready = False
        self._is_sending = False
        self.has_booted = False
        self.started_at = time.monotonic()
        self.call_count = 0
        self.job: Job | None = None
        """The job whose call is running."""
        self.crash_place: Place | None = None

    @property
    def is_unused(self) -> bool:
        """True until the first call."""
        return self.call_count == 0

    @property
    def is_spent(self) -> bool:
        """True once the worker has made as many calls as it may."""
        return self.call_count >= self._max_calls

    @property
    def was_dismissed(self) -> bool:
        """True once the worker has been asked to exit normally."""
        return self._exit_deadline is not None

    @property
    def is_ending(self) -> bool:
        """True once the worker has been dismissed or has died."""
        return self._has_ended or self.was_dismissed

    def load(self, pickles: Pickles) -> Failed | None:
        """Send the program, and wait until the initializer has run. Raises `WorkerDiedError`."""
        try:
            self._receive_while_loading()
            self.has_booted = True
            request = Load(pickles, current_levels())
            self._calls.send_bytes(pickle.dumps(request))
            answer = self._receive_while_loading()
        except EOFError, OSError:
            raise self.reap() from None
        self._is_ready = answer == DONE
        failed: Failed | None = _decode(answer)
        return failed

    def _receive_while_loading(self) -> bytes:
        if not self._forward_logs_until(self._calls):
            raise EOFError
        message: bytes = self._calls.recv_bytes()
        return message

    def watch(self) -> None:
        """Forward the worker's log records until it ends."""
        self._forward_logs_until()

    def _forward_logs_until(self, *pipes: Any) -> bool:
        """Return True once one of the pipes is readable, or False once the worker has ended."""
        while True:
            logs = [] if self._logs.closed else [self._logs]
            readable = wait([*logs, *pipes, self._sentinel], _EXIT_CHECK_INTERVAL)
            if self._logs in readable:
                self._forward_log_piece()
            elif any(pipe in readable for pipe in pipes):
                return True
            elif readable or not self._is_alive():
                return False

    def _forward_log_piece(self) -> None:
        try:
            message = self._log_pieces.add(self._logs.recv_bytes())
        except EOFError, OSError:
            self._logs.close()
            return
        if message is None:
            return
        try:
            handle_record(message)
        except Exception:
            # A filter of the application has failed. `logging` reports a handler's failure in the same way.
            traceback.print_exc()

    def _is_alive(self) -> bool:
        with self._process_lock:
            return not self._has_ended and self._process.is_alive()

    def can_be_called(self) -> bool:
        """Return False if an idle worker has ended, which is the only thing that makes its call pipe readable."""
        with self._calls_lock, suppress(OSError):
            return not self._has_ended and not self._has_answer(0)
        return False

    def call(self, job: Job, item: Any, trace: Mapping[str, str] | None) -> Failed | Outputs | None:
        """Have the worker call the handler. Raises `WorkerDiedError`, also after killing a cancelled call."""
        # This leaves out the deserializers, which the worker has already.
        _, (packed, *_) = item.__reduce__()
        message = pickle.dumps((packed, job.attempt, job.waited, trace))
        self.call_count += 1
        self.job = job
        try:
            with self._calls_lock, suppress(EOFError, OSError):
                self._is_sending = True
                self._calls.send_bytes(message)
                self._is_sending = False
                if self._wait_for_answer(job):
                    answer: Failed | Outputs | None = _decode(self._calls.recv_bytes())
                    return answer
                self.kill()
        finally:
            self.job = None
        raise self.reap()

    def _wait_for_answer(self, job: Job) -> bool:
        kill_at = math.inf
        while not self._has_answer(CHECK_INTERVAL):
            if self._has_ended or time.monotonic() >= kill_at:
                return False
            if kill_at == math.inf and job.cancelled:
                kill_at = time.monotonic() + CANCEL_GRACE
                if job.has_timed_out and (place := self.place(is_cancelled=True)):
                    job.set_timeout_place(place)
                self._calls.send_bytes(CANCEL)
        return True

    def place(self, *, is_cancelled: bool = False) -> Place | None:
        """Return where the handler or the initializer is, and let it continue."""
        # Until the worker has booted, the signal for its stack would kill it.
        if not self.has_booted or self.is_ending:
            return None
        frames = self._stacks.current(self._send_signal, is_cancelled=is_cancelled)
        return self._application.place_of(frames)

    def recent_place(self) -> Place | None:
        """Like `place`, for a caller that keeps asking."""
        call_count = self.call_count
        recent = self._recent_place
        if recent.call_count != call_count or time.monotonic() - recent.read_at > _PLACE_LIFETIME:
            place = self.place()
            self._recent_place = _RecentPlace(call_count, time.monotonic(), place)
        return self._recent_place.place

    def _send_signal(self, number: int) -> None:
        # `reap` holds `_process_lock` while it waits for the stacks' lock, which this thread holds.
        if not self.is_ending:
            os.kill(self._pid, number)

    def dismiss(self) -> None:
        """Let an idle worker exit normally, so that its exit handlers run. Kill any other."""
        if self.was_dismissed:
            return
        if not (self._is_ready and self._calls_lock.acquire(blocking=False)):
            self.kill()
            return
        try:
            self._exit_deadline = time.monotonic() + EXIT_TIMEOUT
            with suppress(OSError):
                self._calls.send_bytes(EXIT)
        finally:
            self._calls_lock.release()

    def kill_if_overdue(self) -> None:
        """Kill a worker that does not exit, or that blocks the thread of a cancelled call by not reading its record."""
        job = self.job
        is_send_stuck = job is not None and job.cancelled and self._is_sending and self.job is job
        is_exit_stuck = self._exit_deadline is not None and time.monotonic() >= self._exit_deadline
        if is_send_stuck or is_exit_stuck:
            self.kill()

    def kill(self) -> None:
        """Kill the worker and the processes that it has started, without waiting for them."""
        with self._process_lock:
            if not self._has_ended:
                self._kill_unless_exited()

    def _kill_unless_exited(self) -> None:
        if self._process.exitcode is None:
            _kill_with_descendants(self._pid)
            self._process.kill()

    def reap(self) -> WorkerDiedError:
        """Wait for a worker that is ending, and return the error that says how it ended."""
        with self._process_lock:
            if not self._has_ended:
                self._exit_code = self._wait_for_exit_code()
                self._has_ended = True
                self.crash_place = self._application.place_of(self._stacks.of_crash(self._exit_code))
                # After a normal exit, a program that the application has left running may finish its work.
                if not self.was_dismissed or self._exit_code:
                    _kill_descendants(self._pid)
        return WorkerDiedError(self._exit_code)

    def _wait_for_exit_code(self) -> int | None:
        # An interpreter that shuts down closes its pipes first, and an immediate kill would replace its status.
        self._process.join(CANCEL_GRACE)
        self._kill_unless_exited()
        self._process.join()
        if self._process.exitcode is None:
            # A thread that starts a process also reaps those that have ended, and has yet to store the status.
            time.sleep(CHECK_INTERVAL)
        return self._process.exitcode

    def close(self) -> None:
        """Kill the worker unless it has ended, and free its descriptors."""
        self.kill()
        self.reap()
        self._logs.close()
        self._stacks.close()
        with self._calls_lock:
            self._calls.close()
        # Without a status, as in a program that ignores SIGCHLD, `multiprocessing` takes the worker for alive.
        with suppress(ValueError):
            self._process.close()


def _decode(answer: bytes) -> Any:
    return None if answer == DONE else pickle.loads(answer)


def _poller(pipe: Any) -> Callable[[float], object]:
    """Return a function like `pipe.poll`, which itself builds a selector for each wait."""
    if sys.platform == "win32" or not hasattr(select, "poll"):
        return lambda seconds: pipe.poll(seconds)
    poller = select.poll()
    poller.register(pipe, select.POLLIN)
    return lambda seconds: poller.poll(seconds * 1000)


@contextmanager
def _stop_signals_blocked() -> Iterator[None]:
    """Let a new process inherit a mask that protects it until it has installed its signal handlers."""
    if sys.platform == "win32":
        yield
        return
    # Starting this helper of `multiprocessing` unblocks the signals, so it must not happen later.
    resource_tracker.ensure_running()
    previous = signal.pthread_sigmask(signal.SIG_BLOCK, STOP_SIGNALS)
    try:
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, previous)
