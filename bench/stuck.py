#!/usr/bin/env python3
"""Measure the peak resident memory of handlers with one stuck key, and with one stuck partition among 1,000."""

from statistics import median

from measuring import built, filled_cluster, keyed, result_of

ROUNDS = 5


def peak(name: str, ordering: str, options: list[str]) -> float:
    """Print and return the median of a run whose calls for one key never return."""
    settings = [f"CURSUS_CONSUMER_ORDERING={ordering}", "CURSUS_CONSUMER_CONCURRENCY=256"]
    command = ["env", *settings, str(built() / "cursus-bench"), "read", "run", "stuck", *options]
    runs = [result_of([*command, f"--group=stuck-{ordering}-{number}"]) for number in range(ROUNDS)]
    most = median(run["peak_bytes"] for run in runs)
    print(f"{name}, {runs[0]['records']:,} handled: {most / 1e6:.0f} MB", flush=True)
    return most


def main() -> None:
    """Print the medians, and the ratio between a large and a small backlog."""
    peaks = []
    for records in (1_000_000, 10_000_000):
        with keyed(records, 2) as options:
            peaks.append(peak(f"a stuck key, {records:,} records", "key", options))
    print(f"ratio: {peaks[1] / peaks[0]:.2f}")

    with filled_cluster(3, 1_000, 1_000_000, 1_000, 2) as options:
        for ordering in ("partition", "key"):
            peak(f"a stuck {ordering}, 1,000,000 records of 1 KB in 1,000 partitions", ordering, options)


if __name__ == "__main__":
    main()
