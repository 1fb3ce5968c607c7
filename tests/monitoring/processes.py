"""Starts server processes and waits for their state."""

import re
import subprocess
import time
from contextlib import contextmanager
from urllib.error import HTTPError
from urllib.request import ProxyHandler, build_opener

TIMEOUT = 40


def eventually(check):
    """Repeat a function until its assertions hold and its connections succeed, and return its result."""
    deadline = time.monotonic() + TIMEOUT
    while True:
        try:
            return check()
        except AssertionError, OSError:
            if time.monotonic() > deadline:
                raise
            time.sleep(0.1)


@contextmanager
def running(command, log, **options):
    with log.open("w") as output, subprocess.Popen(command, stdout=output, stderr=output, **options) as process:
        try:
            yield process
        finally:
            process.kill()


@contextmanager
def http_server(command, log, **options):
    """Run a server that binds port 0, and yield the address that it logs."""

    def address():
        found = re.search(r"(?i)(?:listening|running) on\D*(127\.0\.0\.1:[1-9]\d*)\s", log.read_text())
        assert found, log.read_text()
        return found[1]

    with running(command, log, **options):
        yield eventually(address)


def get(address, path):
    """Return a response's status and text."""
    try:
        response = build_opener(ProxyHandler({})).open(f"http://{address}{path}", timeout=TIMEOUT)
    except HTTPError as error:
        response = error
    with response:
        return response.status, response.read().decode()
