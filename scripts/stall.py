#!/usr/bin/env python3
"""Run a command, and keep pausing it and its descendants, as an overloaded or virtual machine does."""

import argparse
import os
import random
import signal
import subprocess
import sys
import time
from contextlib import suppress


def main() -> int:
    """Return the command's exit status."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("--pause", type=float, default=0.6, help="seconds that each stall lasts")
    parser.add_argument("--every", type=float, default=3.0, help="average seconds between stalls")
    parser.add_argument("command")
    parser.add_argument("arguments", nargs=argparse.REMAINDER)
    options = parser.parse_args()

    process = subprocess.Popen([options.command, *options.arguments])
    # Exiting during a stall would leave the processes stopped. The terminal sends Ctrl-C to the command itself.
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    for forwarded in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(forwarded, lambda number, _: process.send_signal(number))

    stalls = 0
    while True:
        try:
            status = process.wait(options.every * random.uniform(0.5, 1.5))
        except subprocess.TimeoutExpired:
            stall(running_tree(process.pid), options.pause)
            stalls += 1
        else:
            print(f"Stalled {stalls} times for {options.pause} s", file=sys.stderr)
            return status if status >= 0 else 128 - status


def running_tree(root: int) -> list[int]:
    """Return a process and its descendants, parents first, without those that a test has stopped itself."""
    listing = subprocess.check_output(["ps", "-A", "-o", "pid=", "-o", "ppid=", "-o", "stat="], text=True)
    rows = [line.split() for line in listing.splitlines()]
    tree = [root]
    for member in tree:
        tree.extend(int(pid) for pid, parent, state in rows if int(parent) == member and not state.startswith("T"))
    return tree


def stall(tree: list[int], seconds: float) -> None:
    """Pause processes. Parents resume last, so that none finds its child stopped."""
    try:
        send(tree, signal.SIGSTOP)
        time.sleep(seconds)
    finally:
        send(tree[::-1], signal.SIGCONT)


def send(pids: list[int], number: signal.Signals) -> None:
    """Signal the processes that still exist."""
    for pid in pids:
        with suppress(ProcessLookupError):
            os.kill(pid, number)


if __name__ == "__main__":
    sys.exit(main())
