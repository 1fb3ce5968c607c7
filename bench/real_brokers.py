"""Real Wire v2 brokers on this machine, and the CPU time that they use. It needs Linux."""

import argparse
import os
import socket
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from urllib.request import ProxyHandler, build_opener

BINARY = os.environ.get("CURSUS_BROKER_BIN")
START_TIMEOUT = 60


@dataclass(frozen=True)
class Brokers:
    """A standalone broker or a cluster."""

    option: str
    """The `--brokers` option of a program."""
    pids: list[int]

    def cpu_seconds(self) -> float:
        """Return the user and system time of all brokers so far."""
        ticks = 0
        for pid in self.pids:
            # The fields follow the program's name, which may contain spaces.
            fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
            ticks += int(fields[11]) + int(fields[12])
        return ticks / os.sysconf("SC_CLK_TCK")


def add_pids(parser: argparse.ArgumentParser) -> None:
    """Add the option that names the processes of the brokers of `--on`."""
    parser.add_argument("--pids", nargs="+", type=int, metavar="PID", help="the processes of the brokers of --on")


def are_given(arguments: argparse.Namespace) -> bool:
    """Return whether the command line or the environment names real brokers."""
    return bool(arguments.pids if arguments.on else BINARY)


@contextmanager
def real_brokers(arguments: argparse.Namespace, extra_settings: str = "") -> Iterator[Brokers]:
    """Yield the brokers of `--on`, or else run a new standalone broker in a temporary directory."""
    if arguments.on and arguments.pids:
        yield Brokers(f"--brokers={arguments.on}", arguments.pids)
        return
    if arguments.on or not BINARY:
        raise SystemExit("this needs a real broker: set CURSUS_BROKER_BIN to its executable, or give --on and --pids")

    port, health_port = free_ports()
    settings = f"broker_port: {port}\nhealth_check_port: {health_port}\nlog_dir: data\nenable_exporter: false\n"
    command = [str(Path(BINARY).resolve()), "--config", "broker.yaml"]
    with TemporaryDirectory(prefix="cursus-bench-") as directory:
        Path(directory, "broker.yaml").write_text(f"{settings}advertised_host: 127.0.0.1\n{extra_settings}")
        log = Path(directory, "broker.log")
        with log.open("w") as output:
            # The broker's environment variables would override its file.
            broker = subprocess.Popen(command, cwd=directory, env={}, stdout=output, stderr=output)
        try:
            if not becomes_ready(broker, health_port):
                raise SystemExit(f"{log.read_text()}{BINARY} didn't start")
            yield Brokers(f"--brokers=127.0.0.1:{port}", [broker.pid])
        finally:
            broker.kill()
            broker.wait()


def free_ports() -> tuple[int, int]:
    """Return two ports that are free on every address, because the broker may listen on all of them."""
    with socket.create_server(("", 0)) as first, socket.create_server(("", 0)) as second:
        return first.getsockname()[1], second.getsockname()[1]


def becomes_ready(broker: subprocess.Popen[bytes], health_port: int) -> bool:
    """Wait until a broker is ready. Return False if it exits or takes too long."""
    without_proxy = build_opener(ProxyHandler({}))
    deadline = time.monotonic() + START_TIMEOUT
    while broker.poll() is None and time.monotonic() < deadline:
        try:
            without_proxy.open(f"http://127.0.0.1:{health_port}/ready", timeout=1).close()
        except OSError:
            time.sleep(0.1)
        else:
            return True
    return False
