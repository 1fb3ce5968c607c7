...
import _thread
import faulthandler
import os
import re
import signal
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from multiprocessing.connection import Connection, wait
from pathlib import Path
from threading import Lock
from typing import Any
from cursus_consumer._diagnosis.places import Frame
from cursus_consumer._diagnosis.threads import thread_frames
from cursus_consumer._native import _announce_crashes
if sys.platform == 'linux':
    STACK_SIGNAL = signal.SIGRTMAX - 9
elif sys.platform != 'win32':
    STACK_SIGNAL = signal.SIGURG
_THREAD_TIMEOUT = 0.15
_SIGNAL_TIMEOUT = 0.2
_READ_SIZE = 65536
_MAX_FRAMES = 100
_HEADING = '(most recent call first):\n'
_FRAME = re.compile('^  File "(.*)", line (\\d+) in (.*)$', re.MULTILINE)
_ESCAPE = re.compile('\\\\(x[0-9a-f]{2}|u[0-9a-f]{4}|U[0-9a-f]{8})')
_RUNNING = re.compile('^State:\\tR .*^voluntary_ctxt_switches:\\t(\\d+)', re.MULTILINE | re.DOTALL)
_MAIN_THREAD_END = re.compile('processes/child\\.py", line \\d+ in serve\\n|\\n  \\.\\.\\.\\n\\Z')
...
def offer_stacks(requests: Connection, stacks: Connection) -> None:
    ...
def _answer_requests(source: int, destination: int, main_thread: int) -> None:
    ...
def _format(frames: list[Frame]) -> bytes:
    ...
class StackReader:
    ...
    def __init__(self, requests: Any, stacks: Any, pid: int) -> None:
        ...
    def current(self, send_signal: Callable[[int], None], *, is_cancelled: bool) -> list[Frame]:
        ...
    def _has_kept_running(self, earlier_sleeps: str | None) -> bool:
        ...
    def of_crash(self, exit_code: int | None) -> list[Frame]:
        ...
    def _read_main_thread(self, timeout: float) -> str | None:
        ...
    def _read_available(self) -> str:
        ...
    def close(self) -> None:
        ...
def _sleeps_of_running_process(pid: int) -> str | None:
    ...
def _parse(text: str) -> list[Frame]:
    ...
def _unescape(text: str) -> str:
    ...
