"""The code that the tests' worker processes run. It imports little, because each worker imports it again."""

import atexit
import ctypes
import errno
import faulthandler
import logging
import os
import re
import select
import signal
import struct
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from cursus_consumer import Batch, PermanentError, Record, UnavailableError, handler_context


class Journal:
    """A file to which any process appends lines, with flags beside it."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.path = folder / "journal"
        self.path.touch()

    def write(self, *words: object) -> None:
        with self.path.open("a") as file:
            file.write(" ".join(map(str, words)) + "\n")

    def read(self, kind: str) -> list[list[str]]:
        """Return the other words of the lines that start with `kind`."""
        lines = [line.split() for line in self.path.read_text().splitlines()]
        return [words[1:] for words in lines if words[:1] == [kind]]

    def set(self, flag: str) -> bool:
        """Set a flag, and return whether it was not set before."""
        try:
            (self.folder / flag).touch(exist_ok=False)
        except FileExistsError:
            return False
        return True

    def is_set(self, flag: str) -> bool:
        return (self.folder / flag).exists()

    def wait_for(self, flag: str) -> None:
        while not self.is_set(flag):
            time.sleep(0.005)


class OrderError(Exception):
    def __init__(self, order: str) -> None:
        super().__init__(f"order {order} is bad")
        self.order = order


class KeywordError(Exception):
    """It can be pickled, but not unpickled."""

    def __init__(self, message: str, *, status: int) -> None:
        super().__init__(message)
        self.status = status


class Service:
    """A handler that does what each record's value says, and then writes `done VALUE OFFSET ATTEMPT PID`."""

    def __init__(self, journal: Journal) -> None:
        self.journal = journal
        self.model = "none"
        self.is_full = False

    def __call__(self, record: Record) -> object:
        name = record.value_bytes.decode()
        self.journal.write("call", name, record.offset, handler_context().attempt, os.getpid())
        result = getattr(self, name)(record)
        self.journal.write("done", name, record.offset, handler_context().attempt, os.getpid())
        return result

    def each(self, batch: Batch) -> None:
        for record in batch:
            self(record)

    # Initializers.

    def load(self) -> None:
        self.model = "loaded"
        self.journal.write("load", os.getpid())
        atexit.register(self.journal.write, "exit", os.getpid())

    def load_replacement_slowly(self) -> None:
        if not self.journal.set("first"):
            self.journal.write("load", os.getpid())
            self.journal.wait_for("go")

    def load_third_slowly(self) -> None:
        if not (self.journal.set("first") or self.journal.set("second")):
            self.journal.wait_for("go")

    def fail_second_load(self) -> None:
        if not self.journal.set("first"):
            raise FileNotFoundError("model.bin")

    def meet_outage_in_second_load(self) -> None:
        if not self.journal.set("first") and self.journal.set("second"):
            raise UnavailableError("the model store is down")

    def meet_outage_in_first_load(self) -> None:
        if self.journal.set("first"):
            raise ConnectionRefusedError("secret")

    def meet_outage_at_secret_url(self) -> None:
        if self.journal.set("first"):
            raise ConnectionRefusedError("cannot reach https://ann:hunter2@models.invalid/latest?api_key=hunter3")

    def meet_outage_until_go(self) -> None:
        if not self.journal.is_set("go"):
            raise UnavailableError("secret")

    def meet_outage_from_third_load(self) -> None:
        if not (self.journal.set("first") or self.journal.set("second")):
            self.meet_outage_until_go()

    def load_slowly(self) -> None:
        self.journal.set("loading")
        self.journal.wait_for("go")

    def load_in_native_code(self) -> None:
        self.wait_in_native_code(None)

    def hang_at_exit(self) -> None:
        atexit.register(self.journal.wait_for, "go")

    # Records.

    def return_errors(self, _: Record) -> object:
        return [None, PermanentError("first"), PermanentError("second")]

    def return_full_disk_once(self, _: Record) -> object:
        return OSError(errno.ENOSPC, "full") if self.journal.set("full") else None

    def good(self, _: Record) -> None:
        pass

    def meet(self, record: Record) -> None:
        self.journal.set(f"at-{record.offset}")
        self.journal.wait_for(f"at-{1 - record.offset}")

    def hold(self, _: Record) -> None:
        self.journal.wait_for("go")

    def hold_beside_deep_thread(self, record: Record) -> None:
        def descend(depth: int) -> None:
            if depth:
                descend(depth - 1)
            else:
                is_deep.set()
                threading.Event().wait()

        is_deep = threading.Event()
        threading.Thread(target=descend, args=[150], daemon=True).start()
        is_deep.wait()
        self.journal.set("deep")
        self.hold(record)

    def show(self, record: Record[Any, Any]) -> None:
        self.journal.write("show", self.model, record.key, record.value, record.topic_partition)

    def wrapped_outage(self, _: Record) -> None:
        if self.journal.set("first") or self.journal.set("second"):
            raise RuntimeError("cannot store the order") from ConnectionRefusedError()
        assert handler_context().waited > 0

    def bad_order(self, _: Record) -> None:
        raise OrderError("7") from KeyError("price")

    def permanent(self, _: Record) -> None:
        raise PermanentError("never")

    def not_loadable(self, _: Record) -> None:
        raise KeywordError("not found", status=404)

    def not_picklable(self, _: Record) -> None:
        raise ValueError(threading.Lock())

    def not_found(self, _: Record) -> None:
        import httpx

        httpx.Response(404, request=httpx.Request("GET", "http://127.0.0.1/order")).raise_for_status()

    def segfault(self, _: Record) -> None:
        # Unlike a bad pointer, this leaves no core file or crash dialog.
        faulthandler._sigsegv()

    def exit_3(self, _: Record) -> None:
        os._exit(3)

    def crash_once(self, _: Record) -> None:
        if self.journal.set("crashed"):
            os._exit(3)

    def crash_beside_child(self, _: Record) -> None:
        if os.fork() == 0:
            self.journal.wait_for("go")
        os._exit(3)

    def fill_memory(self, record: Record) -> None:
        self.meet(record)
        self.is_full = True

    def allocate(self, _: Record) -> None:
        if self.is_full:
            os._exit(3)

    def crash_twice(self, _: Record) -> None:
        if self.journal.set("crashed") or self.journal.set("crashed again"):
            os._exit(3)

    def start_programs(self, _: Record) -> None:
        """Start a child, a grandchild, an orphan and a daemon."""
        script = 'sleep 60 & echo program $! >>"$0"; echo program $$ >>"$0"; touch "$0.$1"; wait'
        subprocess.Popen(["sh", "-c", script, self.journal.path, "started"])
        self.journal.wait_for("journal.started")
        if sys.platform == "linux":
            subprocess.run(["sh", "-c", 'sleep 60 & echo program $! >>"$0"', self.journal.path], check=True)
        quiet = subprocess.DEVNULL
        daemon = subprocess.Popen(["sleep", "60"], start_new_session=True, stdout=quiet, stderr=quiet)
        self.journal.write("daemon", daemon.pid)

    def convert(self, _: Record) -> None:
        with subprocess.Popen(["sleep", "60"]) as child:
            self.journal.write("program", child.pid)

    def sleep(self, _: Record) -> None:
        time.sleep(60)

    def overflow(self, _: Record) -> None:
        faulthandler._stack_overflow()

    def log_from_forks(self, _: Record) -> None:
        children = []
        for letter in "abc":
            if (child := os.fork()) == 0:
                log_long_lines(letter)
                os._exit(0)
            children.append(child)
        log_long_lines("w")
        for child in children:
            os.waitpid(child, 0)

    def trace(self, _: Record) -> None:
        from opentelemetry.sdk.trace import TracerProvider

        span: Any = TracerProvider().get_tracer("orders").start_span("save")
        self.journal.write("parent", span.parent.trace_id, span.parent.span_id)

    def runaway(self, _: Record) -> None:
        re.match(r"(a+)+$", "a" * 64 + "b")

    def keep_the_gil(self, _: Record) -> None:
        sum(range(10**15))

    def wait_in_native_code(self, _: Record | None) -> None:
        """Keep the GIL in a system call that no signal restarts, until the test writes to the named pipe `wake`."""
        pipe = os.open(self.journal.folder / "wake", os.O_RDWR)
        watched = ctypes.create_string_buffer(struct.pack("ihh", pipe, select.POLLIN, 0))
        poll = ctypes.PyDLL(None, use_errno=True).poll
        self.journal.set("waiting")
        if poll(watched, 1, -1) < 0:
            raise OSError(ctypes.get_errno(), "poll has failed")

    def cooperate(self, _: Record) -> None:
        context = handler_context()
        self.journal.write("cancelled", context.cancelled, context.wait_cancelled(), context.cancelled)

    def uncancelled(self, _: Record) -> None:
        assert not handler_context().wait_cancelled(0.01)

    def system_exit(self, _: Record) -> None:
        sys.exit(7)

    def deferred(self, _: Record) -> object:
        return (number for number in range(3))

    def speak(self, record: Record) -> None:
        print("handled", record.offset)

    def log(self, record: Record) -> None:
        logger = logging.getLogger("orders")
        logger.debug("too detailed")
        logger.info("offset %d", record.offset, extra={"tags": ["new"], "lock": threading.Lock()})
        try:
            self.bad_order(record)
        except OrderError:
            logger.exception("failed")

    def end_a_child(self, _: Record) -> None:
        with subprocess.Popen([sys.executable, "-c", "import time; time.sleep(60)"]) as child:
            child.terminate()
        assert child.returncode == -signal.SIGTERM


def log_long_lines(letter: str) -> None:
    for _ in range(10):
        logging.getLogger("orders").warning(letter * 100_000)


def shout(raw: bytes) -> str:
    return f"{raw.decode().upper()}-{os.getpid()}"


def is_404(error: Exception) -> bool:
    return getattr(error, "status", None) == 404


def broken_predicate(error: Exception) -> bool:
    raise AttributeError("status")


def note_order(journal: Journal, pause: Callable[[float], None], record: Record) -> None:
    journal.write("call", record.key.decode(), record.offset, os.getpid())
    pause(0.0002)
    journal.write("done", record.key.decode(), record.offset, os.getpid())
