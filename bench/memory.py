#!/usr/bin/env python3
"""Measure the peak resident memory of a consumer's process while it works off a backlog, and print a table.

The cluster and each consumer are separate processes. The consumer has default settings and drops each batch at once. It
first idles, so that prefetching fills the buffer. The figure includes the program and its libraries.
"""

import argparse

from measuring import TOPIC, add_wire_version, built, cluster, result_of

LIMIT = 64 << 20


def peak(partitions: int, records: int, size: int, mode: str, idle: int, wire_version: int) -> float:
    """Read a topic once, and return the reader's peak memory."""
    with cluster(built(), 3, partitions, [(records, size)], wire_version) as brokers:
        command = [str(built() / "cursus-bench"), "engine", f"--brokers={brokers}", f"--topic={TOPIC}"]
        command += ["--group=memory", f"--records={records}", f"--idle={idle}", f"--set=mode={mode}"]
        return result_of(command)["peak_bytes"]


def main() -> None:
    """Measure each kind of backlog in each mode."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("--partitions", type=int, nargs="+", default=[1, 128])
    parser.add_argument("--modes", nargs="+", default=["auto", "polling", "streaming"])
    parser.add_argument(
        "--backlogs", nargs="+", default=["2048x1048576", "10000x175000", "2000000x100"], help="RECORDSxBYTES"
    )
    parser.add_argument("--idle", type=int, default=2000, help="milliseconds without polling")
    add_wire_version(parser)
    arguments = parser.parse_args()
    print(f"{'':<52}{'peak':>10}{'of max_buffered_bytes':>22}")
    for backlog in arguments.backlogs:
        records, size = map(int, backlog.split("x"))
        for partitions in arguments.partitions:
            for mode in arguments.modes:
                most = peak(partitions, records, size, mode, arguments.idle, arguments.wire_version)
                name = f"{records:,} of {size:,} bytes, {partitions} partitions, {mode}"
                print(f"{name:<52}{most / 1e6:>7.0f} MB{most / LIMIT:>22.2f}", flush=True)


if __name__ == "__main__":
    main()
