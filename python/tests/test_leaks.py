"""Closed consumers release their threads, descriptors and memory."""

import time
from pathlib import Path

import pytest
from cursus_consumer.testing import EmbeddedCluster
from support import TIMEOUT, line_of, start_python

pytestmark = [
    pytest.mark.second_tier,
    pytest.mark.skipif(not Path("/proc/self/task").exists(), reason="requires /proc"),
]

CONSUMERS = 1000
"""Enough consumers to make a memory leak measurable."""
GROWTH = 1024
"""The allowed growth of resident memory, in KiB.

Allocator noise is up to 250 KiB. A leaked consumer costs 5 KiB and a leaked batch 60 KiB, so a thousand of either
exceed the limit.
"""


def held(process: int) -> dict[str, int]:
    """Count the threads and the descriptors that a process has."""
    return {what: len(list(Path(f"/proc/{process}/{what}").iterdir())) for what in ("task", "fd")}


def memory(process: int) -> int:
    """Return a process's resident memory in KiB."""
    status = Path(f"/proc/{process}/status").read_text()
    return next(int(line.split()[1]) for line in status.splitlines() if line.startswith("VmRSS:"))


# This test is CPU-bound, and takes several times its 15 s while other tests share the cores.
@pytest.mark.timeout(300)
@pytest.mark.parametrize("mode", ["auto", "streaming"])  # `auto` begins by polling.
def test_closed_consumers_leak_nothing(cluster: EmbeddedCluster, mode: str) -> None:
    cluster.fill("orders", 400, 1000)
    # Use a subprocess, so that the cluster's threads, sockets and memory are not counted.
    process = start_python(
        """
        for count in sys.stdin:
            for _ in range(int(count)):
                with Consumer(brokers=sys.argv[1].split(","), mode=sys.argv[2], **SETTINGS) as consumer:
                    consumer.start(timeout=10)
                    assert consumer.poll(timeout=10), consumer.stats()
            print("done")
        """,
        ",".join(cluster.brokers),
        mode,
    )

    def run(count: int) -> None:
        assert process.stdin is not None
        process.stdin.write(f"{count}\n")
        process.stdin.flush()
        assert line_of(process) == "done"

    run(200)  # Warm up the engine's threads and the allocator's pools.
    before, kib = held(process.pid), memory(process.pid)
    run(CONSUMERS)
    deadline = time.monotonic() + TIMEOUT
    while (after := held(process.pid)) != before and time.monotonic() < deadline:
        time.sleep(0.005)
    assert after == before, f"threads and descriptors after {CONSUMERS} consumers"
    grown = memory(process.pid) - kib
    assert grown < GROWTH, f"{grown} KiB more after {CONSUMERS} consumers, from {kib} KiB"
    output, errors = process.communicate(timeout=TIMEOUT)
    assert (output, errors, process.returncode) == ("", "", 0)
