"""Local servers that stand for a handler's dependencies."""

import os
import shutil
import signal
import socket
import struct
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from socketserver import BaseRequestHandler, ThreadingTCPServer
from tempfile import TemporaryDirectory
from threading import Event
from typing import Any

import pytest
from support import Background


def http_reply(status: int, headers: str = "", length: int = 0) -> bytes:
    return f"HTTP/1.1 {status} Status\r\n{headers}Connection: close\r\nContent-Length: {length}\r\n\r\n".encode()


@contextmanager
def refusing_port() -> Iterator[int]:
    """Yield a port that refuses connections.

    A connected socket holds it, because macOS silently drops connections to one that is only bound.
    """
    with (
        socket.create_server(("127.0.0.1", 0)) as listener,
        socket.create_connection(listener.getsockname(), source_address=("127.0.0.1", 0)) as holder,
    ):
        yield holder.getsockname()[1]


@contextmanager
def scripted_server(*steps: str | bytes) -> Iterator[int]:
    """Yield a port. Each connection gets the next step, and the last repeats: a reply, "reset", "close" or "hang".

    With the single step "refuse", the port is reserved but does not listen.
    """
    if steps == ("refuse",):
        with refusing_port() as port:
            yield port
        return
    remaining, ended = list(steps), Event()

    class Connection(BaseRequestHandler):
        def handle(self) -> None:
            step = remaining.pop(0) if len(remaining) > 1 else remaining[0]
            with self.request as client, suppress(OSError):
                client.recv(65536)
                if step == "hang":
                    ended.wait()
                elif step == "reset":
                    linger = struct.pack("hh" if sys.platform == "win32" else "ii", 1, 0)
                    client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, linger)
                else:
                    client.sendall(b"" if step == "close" else step)
                    client.shutdown(socket.SHUT_WR)
                    # Closing with unread data would reset the connection.
                    client.settimeout(1)
                    while client.recv(65536):
                        pass

    with ThreadingTCPServer(("127.0.0.1", 0), Connection) as server:
        serving = Background(lambda: server.serve_forever(0.01))
        try:
            yield server.server_address[1]
        finally:
            ended.set()
            server.shutdown()
            serving.result()


class Postgresql:
    """A server with its files in `folder`. It listens only on a Unix socket there."""

    def __init__(self, programs: Path, folder: str) -> None:
        self.url = f"postgresql:///postgres?host={folder}&user=test"
        self._programs, self._folder = programs, folder
        # PostgreSQL refuses to run as root.
        self._user = "nobody" if os.geteuid() == 0 else None
        if self._user:
            shutil.chown(folder, self._user)
        command: list[Any] = [programs / "initdb", "--auth=trust", "--username=test", "--no-sync", "--pgdata=data"]
        subprocess.run(command, cwd=folder, user=self._user, check=True, capture_output=True)

    def start(self) -> None:
        settings = ["-k", self._folder, "--listen_addresses=", "--fsync=off"]
        command: list[Any] = [self._programs / "postgres", "-D", "data", *settings]
        self._server = subprocess.Popen(command, cwd=self._folder, user=self._user, stderr=subprocess.PIPE, text=True)
        assert self._server.stderr is not None
        assert any("ready to accept" in line for line in self._server.stderr), "the server has ended"
        # The server logs each failed query, and would block once the pipe is full.
        self._log = Background(self._server.stderr.read)

    def stop(self, *, crash: bool = False) -> None:
        """End the server and its connections. After a crash, the next start recovers from the server's log."""
        with self._server:
            self._server.send_signal(signal.SIGQUIT if crash else signal.SIGINT)
            self._log.result()

    def copy_files(self, source: str, target: str) -> None:
        """Replace one folder with a copy of another, while the server is stopped. The server's own is `data`."""
        self.stop()
        shutil.rmtree(Path(self._folder, target), ignore_errors=True)
        subprocess.run(["cp", "-pR", source, target], cwd=self._folder, user=self._user, check=True)
        self.start()


@contextmanager
def postgresql_server() -> Iterator[Postgresql]:
    """Yield a new PostgreSQL server, or skip the test if none is installed."""
    found = [Path(shutil.which("initdb") or "none"), *Path("/usr/lib/postgresql").glob("*/bin/initdb")]
    programs = next((initdb.parent for initdb in found if initdb.exists()), None)
    if programs is None:
        pytest.skip("PostgreSQL isn't installed here")
    with TemporaryDirectory() as folder:
        server = Postgresql(programs, folder)
        server.start()
        try:
            yield server
        finally:
            server.stop()


@contextmanager
def running_postgresql() -> Iterator[str]:
    """Yield the URL of a `postgresql_server`."""
    with postgresql_server() as server:
        yield server.url
