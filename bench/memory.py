#!/usr/bin/env python3
"""Measure how much memory a consumer's process has at its peak while it works off a backlog, and print a table.

The cluster is a process of its own, and so is each reader. It has one record in its hands at a time where they are
large, and is idle for two seconds first, so that what is read ahead fills the buffer. What is promised is
`max_buffered_bytes` and 64 MB beside it, for everything: the program, its libraries, what is being read.
"""

import argparse

from measuring import TOPIC, add_wire_version, built, cluster, told

LIMIT = 64 << 20
BESIDE = 64_000_000


def peak(partitions: int, records: int, size: int, mode: str, idle: int, wire_version: int) -> float:
    """Read a topic once, and tell the most memory that the reader has had."""
    with cluster(built(), 3, partitions, [(records, size)], wire_version) as brokers:
        command = [str(built() / "cursus-bench"), "engine", f"--brokers={brokers}", f"--topic={TOPIC}"]
        command += ["--group=memory", f"--records={records}", f"--idle={idle}", f"--set=mode={mode}"]
        return told([*command, f"--set=max_poll_records={1 if size > 10_000 else 500}"])["peak_bytes"]


def main() -> None:
    """Measure each kind of backlog in each mode."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("--partitions", type=int, nargs="+", default=[1, 64])
    parser.add_argument("--modes", nargs="+", default=["auto", "streaming"])
    parser.add_argument("--backlogs", nargs="+", default=["20000x175000", "2000000x100"], help="RECORDSxBYTES")
    parser.add_argument("--idle", type=int, default=2000, help="milliseconds in which the reader takes nothing")
    add_wire_version(parser)
    arguments = parser.parse_args()
    print(f"{'':<52}{'peak':>10}{'of what is promised':>22}")
    for backlog in arguments.backlogs:
        records, size = map(int, backlog.split("x"))
        for partitions in arguments.partitions:
            for mode in arguments.modes:
                most = peak(partitions, records, size, mode, arguments.idle, arguments.wire_version)
                name = f"{records:,} of {size:,} bytes, {partitions} partitions, {mode}"
                print(f"{name:<52}{most / 1e6:>7.0f} MB{most / (LIMIT + BESIDE):>22.2f}", flush=True)


if __name__ == "__main__":
    main()
