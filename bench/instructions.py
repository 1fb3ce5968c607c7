#!/usr/bin/env python3
"""Count instructions with callgrind, and fail if an overhead exceeds its limit.

A record may cost 2 % more in C than in Rust, or 45 instructions more if its key and value are read. Validating
assignments may add 5 % to a heartbeat. A call of an empty handler has a limit of its own. The count covers all threads
of the consumer's process, but not the cluster.
"""

import argparse
import re
import subprocess
import sys

from measuring import HERE, TOPIC, add_wire_version, built, cluster, filled_cluster

# Enough to make start-up negligible, including dynamic linking in C.
RECORDS = 2_000_000
C_PROGRAM = str(HERE.parent / "target/c/bench-poll")

MAX_SHARE_ADDED_TO_POLLING = 0.02
# C reads from an array of records, which its ABI requires the library to fill first.
MAX_INSTRUCTIONS_ADDED_TO_READING = 45

CALLS = 300_000
MAX_INSTRUCTIONS_PER_CALL = 5_900


def instructions(command: list[str], options: list[str]) -> int:
    """Return how many instructions a program takes."""
    callgrind = ["valgrind", "--tool=callgrind", "--callgrind-out-file=/dev/null", *options]
    done = subprocess.run([*callgrind, *command], check=False, capture_output=True, text=True)
    counted = re.search(r"Collected : (\d+)", done.stderr)
    if done.returncode != 0 or counted is None:
        raise SystemExit(f"{command[0]}: {done.stderr}")
    return int(counted[1])


def per_record(name: str, rust: list[str], c_work: str, options: list[str]) -> tuple[float, float]:
    """Print and return the instructions per record in Rust and in C."""
    in_rust = instructions([*rust, *options, f"--group=Rust-{c_work}"], []) / RECORDS
    in_c = instructions([C_PROGRAM, "poll", c_work, *options, f"--group=C-{c_work}"], []) / RECORDS
    print(f"{name:<24}{in_rust:>8.0f}{in_c:>8.0f}{in_c - in_rust:>8.0f}{in_c / in_rust - 1:>8.1%}")
    return in_rust, in_c


def heartbeats(program: str) -> float:
    """Print the cost of steady-state heartbeats, and return the share that validation adds."""
    only = ["--toggle-collect=*Group*heartbeat*"]
    checked, unchecked = (instructions([program, which], only) for which in ("with", "without"))
    print(f"{'instructions of heartbeats':<26}{'checked':>14}{'unchecked':>14}{'the check adds':>16}")
    print(f"{'1,000 members':<26}{checked:>14,}{unchecked:>14,}{checked / unchecked - 1:>16.2%}")
    return checked / unchecked - 1


def handler_calls(wire_version: int) -> float:
    """Print and return the instructions per call of an empty C handler, with 10,000 keys in 6 partitions."""
    with filled_cluster(1, 6, CALLS, 100, wire_version) as options:
        command = [C_PROGRAM, "run-on-one-thread", "nothing", *options, "--group=service"]
        per_call = instructions(command, []) / CALLS
    print(f"{'instructions per call':<24}{'C':>8}{'limit':>8}")
    print(f"{'empty keyed handler':<24}{per_call:>8.0f}{MAX_INSTRUCTIONS_PER_CALL:>8}")
    return per_call


def main() -> int:
    """Print the counts, and return 1 if a limit is exceeded."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    add_wire_version(parser)
    arguments = parser.parse_args()
    binaries = built()
    engine = [str(binaries / "cursus-bench"), "engine"]
    print(f"{'instructions per record':<24}{'Rust':>8}{'C':>8}{'C adds':>16}")
    with cluster(binaries, 1, 2, [(RECORDS, 100)], arguments.wire_version) as brokers:
        options = [f"--brokers={brokers}", f"--topic={TOPIC}", f"--records={RECORDS}"]
        rust_polling, c_polling = per_record("batches", engine, "nothing", options)
        rust_reading, c_reading = per_record("every key and value", [*engine, "--touch"], "records", options)
    check = heartbeats(str(binaries / "cursus-bench-heartbeats"))
    per_call = handler_calls(arguments.wire_version)

    exceeded = []
    share = c_polling / rust_polling - 1
    if share > MAX_SHARE_ADDED_TO_POLLING:
        exceeded.append(f"C adds {share:.1%} to polling a record, and the limit is {MAX_SHARE_ADDED_TO_POLLING:.0%}")
    added = c_reading - rust_reading
    if added > MAX_INSTRUCTIONS_ADDED_TO_READING:
        limit = MAX_INSTRUCTIONS_ADDED_TO_READING
        exceeded.append(f"C adds {added:.1f} instructions to reading a record, and the limit is {limit}")
    if check > 0.05:
        exceeded.append(f"the check adds {check:.1%} to a heartbeat, and the limit is 5%")
    if per_call > MAX_INSTRUCTIONS_PER_CALL:
        exceeded.append(f"a call takes {per_call:.0f} instructions, and the limit is {MAX_INSTRUCTIONS_PER_CALL}")
    for message in exceeded:
        print(f"FAILED: {message}")
    return 1 if exceeded else 0


if __name__ == "__main__":
    sys.exit(main())
