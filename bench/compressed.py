#!/usr/bin/env python3
"""Measure the engine on frames that a proxy has compressed in advance. Wire v1 never compresses responses."""

import argparse
from contextlib import ExitStack
from statistics import median

from measuring import Program, built, filled_cluster, process

# The formats of `cursus-bench precompressed`, and the consumer's setting for each.
FORMATS = {"none": "none", "gzip": "gzip", "snappy": "snappy", "lz4": "lz4", "broker-lz4": "lz4"}


def main() -> None:
    """Measure in rounds, and print the medians."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("--records", type=int, default=2_000_000, help="records in the topic")
    parser.add_argument("--size", type=int, default=100, help="bytes of a value")
    parser.add_argument("--rounds", type=int, default=5, help="runs of each format")
    arguments = parser.parse_args()
    rust, programs = str(built() / "cursus-bench"), []
    with ExitStack() as stack:
        options = stack.enter_context(filled_cluster(1, 6, arguments.records, arguments.size, 2))
        for name, setting in FORMATS.items():
            ready = stack.enter_context(process([rust, "precompressed", name, *options]))
            route = f"{options[0].removeprefix('--brokers=')}={ready['brokers'][0]}"
            settings = [f"--set=compression={setting}", f"--set=address_map={route}", "--set=mode=polling"]
            programs.append(Program(f"{name}, {ready['ratio'][0]} to 1", [rust, "engine", *settings]))
        for number in range(arguments.rounds):
            for program in reversed(programs) if number % 2 else programs:
                program.measure(options)
    print(f"{'':<24}{'records/s':>12}{'CPU/record':>12}")
    for program in programs:
        print(f"{program.name:<24}{median(program.rates):>12,.0f}{median(program.costs) * 1e9:>9.0f} ns")


if __name__ == "__main__":
    main()
