#!/usr/bin/env python3
"""Measure the resident memory of a consumer's process while it works off a backlog, and print three tables.

The cluster and each consumer are separate processes, and the consumers have default settings.

peak: a Rust consumer drops each batch at once. It first idles, so that prefetching fills the buffer. The figure
includes the program and its libraries.

growth: a Python consumer takes 10 ms per record, in a plain loop or in 64 concurrent handler calls with each ordering.
Every record has its own key. The figure is the peak, minus the memory before the consumer was created. Needs Linux.

kept: a Python consumer reads 200,000 records of 1 KB, and keeps one in 1,000. The figure is the statistic `held_bytes`
at the end.
"""

import argparse
import sys

from measuring import HERE, TOPIC, add_wire_version, built, cluster, result_of

LIMIT = 64 << 20
TABLES = ("peak", "growth", "kept")
WAYS = ("loop", "partition", "key", "none")
KEEPING_WAYS = ("loop", "batches", "partition", "key")


def peak(partitions: int, records: int, size: int, mode: str, idle: int, wire_version: int) -> float:
    """Read a topic once, and return the reader's peak memory."""
    with cluster(built(), 3, partitions, [(records, size)], wire_version) as brokers:
        command = [str(built() / "cursus-bench"), "engine", f"--brokers={brokers}", f"--topic={TOPIC}"]
        command += ["--group=memory", f"--records={records}", f"--idle={idle}", f"--set=mode={mode}"]
        return result_of(command)["peak_bytes"]


def print_peaks(arguments: argparse.Namespace) -> None:
    """Measure each kind of backlog in each mode."""
    print(f"{'':<52}{'peak':>10}{'of max_buffered_bytes':>22}")
    for backlog in arguments.backlogs:
        records, size = map(int, backlog.split("x"))
        for partitions in arguments.partitions:
            for mode in arguments.modes:
                most = peak(partitions, records, size, mode, arguments.idle, arguments.wire_version)
                name = f"{records:,} of {size:,} bytes, {partitions} partitions, {mode}"
                print(f"{name:<52}{most / 1e6:>7.0f} MB{most / LIMIT:>22.2f}", flush=True)


def growth(brokers: str, way: str, seconds: float) -> float:
    """Process records slowly for some seconds, and return how much the reader grew."""
    command = [sys.executable, str(HERE / "growth.py"), way, f"--brokers={brokers}", f"--topic={TOPIC}"]
    measured = result_of([*command, f"--group=growth-{way}", f"--seconds={seconds}"])
    if not measured["records"]:
        raise SystemExit(f"{way}: no record was processed within {seconds} s: pass a larger --seconds")
    return measured["growth_bytes"]


def print_growth(arguments: argparse.Namespace) -> None:
    """Measure each kind of backlog with a plain loop and with each ordering."""
    print(f"{'growth at 10 ms per record':<52}" + "".join(f"{way:>10}" for way in WAYS))
    for backlog in arguments.slow_backlogs:
        records, size = map(int, backlog.split("x"))
        for partitions in arguments.slow_partitions:
            with cluster(built(), 3, partitions, [(records, size)], arguments.wire_version) as brokers:
                grown = [growth(brokers, way, arguments.seconds) for way in WAYS]
            name = f"{records:,} of {size:,} bytes, {partitions} partitions"
            print(f"{name:<52}" + "".join(f"{most / 1e6:>7.0f} MB" for most in grown), flush=True)


def print_kept(arguments: argparse.Namespace) -> None:
    """Measure each way to consume while the program keeps a few records."""
    print(f"{'held for 200 of 200,000 records of 1 KB':<52}" + "".join(f"{way:>10}" for way in KEEPING_WAYS))
    for partitions in (1, 24):
        with cluster(built(), 3, partitions, [(200_000, 1_000)], arguments.wire_version) as brokers:
            command = [sys.executable, str(HERE / "kept.py"), f"--brokers={brokers}", f"--topic={TOPIC}"]
            held = [result_of([*command, way])["held_bytes"] for way in KEEPING_WAYS]
        print(f"{f'{partitions} partitions':<52}" + "".join(f"{size / 1e6:>7.1f} MB" for size in held), flush=True)


def main() -> None:
    """Print the selected tables."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("--tables", nargs="+", choices=TABLES, default=TABLES)
    parser.add_argument("--partitions", type=int, nargs="+", default=[1, 128])
    parser.add_argument("--modes", nargs="+", default=["auto", "streaming"])
    parser.add_argument(
        "--backlogs", nargs="+", default=["2048x1048576", "10000x175000", "2000000x100"], help="RECORDSxBYTES"
    )
    parser.add_argument("--idle", type=int, default=2000, help="milliseconds without polling")
    parser.add_argument("--slow-partitions", type=int, nargs="+", default=[32, 320], help="for growth")
    parser.add_argument("--slow-backlogs", nargs="+", default=["4000000x100", "10000x175000"], help="for growth")
    parser.add_argument("--seconds", type=float, default=5.0, help="the duration of each measurement of growth")
    add_wire_version(parser)
    arguments = parser.parse_args()
    if "peak" in arguments.tables:
        print_peaks(arguments)
    if "growth" in arguments.tables:
        print_growth(arguments)
    if "kept" in arguments.tables:
        print_kept(arguments)


if __name__ == "__main__":
    main()
