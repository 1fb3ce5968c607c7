#!/usr/bin/env python3
"""Measure the peak resident memory of handlers with one stuck key, for a small and a large backlog."""

from statistics import median

from measuring import built, keyed, result_of

ROUNDS = 5


def main() -> None:
    """Print the medians and their ratio."""
    settings = ["CURSUS_CONSUMER_ORDERING=key", "CURSUS_CONSUMER_CONCURRENCY=256"]
    command, peaks = ["env", *settings, str(built() / "cursus-bench"), "read", "run", "stuck"], []
    for records in (1_000_000, 10_000_000):
        with keyed(records, 2) as options:
            runs = [result_of([*command, *options, f"--group=stuck-{number}"]) for number in range(ROUNDS)]
        peaks.append(median(run["peak_bytes"] for run in runs))
        print(f"{records:>12,} records, {runs[0]['records']:>10,} handled: {peaks[-1] / 1e6:.0f} MB", flush=True)
    print(f"ratio: {peaks[1] / peaks[0]:.2f}")


if __name__ == "__main__":
    main()
