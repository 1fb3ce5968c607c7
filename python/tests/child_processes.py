"""A pytest plugin that kills a test's processes when it ends or reaches its time limit."""

import os
import signal
from collections.abc import Iterator
from contextlib import suppress
from types import FrameType

import pytest


def children() -> set:
    import psutil

    # psutil reads every process of the machine, which takes longer than most tests. This call reaps no child.
    try:
        os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)
    except ChildProcessError:
        return set()
    return set(psutil.Process().children())


@pytest.fixture(autouse=hasattr(signal, "SIGALRM"))
def kill_child_processes() -> Iterator[None]:
    # The Windows suites run without psutil.
    import psutil

    # These belong to fixtures with a wider scope.
    earlier = children()
    fail_test = signal.getsignal(signal.SIGALRM)

    def kill() -> None:
        for child in children() - earlier:
            with suppress(psutil.NoSuchProcess):
                for process in [child, *child.children(recursive=True)]:
                    with suppress(psutil.NoSuchProcess):
                        process.kill()

    def on_timeout(number: int, frame: FrameType | None) -> None:
        try:
            fail_test(number, frame)
        except pytest.fail.Exception:
            # Otherwise the exception would leave a `with Popen(...)` block, which waits for its process forever.
            kill()
            raise

    # pytest-timeout has installed the handler unless timeouts are off, and resets it after the test.
    if callable(fail_test):
        signal.signal(signal.SIGALRM, on_timeout)
    yield
    kill()
