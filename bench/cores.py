#!/usr/bin/env python3
"""Measure Python handlers that compute, on one partition: worker processes beside threads and bare processes.

Each call parses its record's JSON and fingerprints the text, with as many hash functions as fit the given time.
"""

import argparse
import json
import sys
import time
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from contextlib import closing
from functools import partial
from http.client import HTTPConnection
from multiprocessing import get_context
from statistics import median
from threading import Thread
from uuid import uuid4
from zlib import crc32

from cursus_consumer import Batch, Consumer, Record, serve_monitoring
from cursus_consumer.testing import EmbeddedCluster
from measuring import TOPIC, add_wire_version, result_of, spread

BARE = "bare processes"
PROGRAMS = (BARE, "processes", "processes, batches of 20", "ProcessPoolExecutor", "threads")
WARM_UP = 0.4
"""The seconds between the first handled record and the start of the measurement."""


def order(number: int) -> tuple[str, str]:
    """Return the key and the value of a record. There are 10,000 keys, and the values have about 100 bytes."""
    customer = f"customer-{number % 10_000}"
    note = f"please deliver parcel {number * 7919 % 100_003} to the back door"
    return customer, json.dumps({"id": number, "customer": customer, "note": note})


def fingerprint(hashes: int, value: bytes) -> list[int]:
    """Return the MinHash signature of a JSON value, with which a service finds near-duplicates."""
    text = str(json.loads(value)).encode()
    shingles = [text[start : start + 8] for start in range(0, len(text), 4)]
    return [min(crc32(shingle, seed) for shingle in shingles) for seed in range(hashes)]


def handle(hashes: int, record: Record) -> None:
    """Fingerprint one record."""
    fingerprint(hashes, record.value)


def handle_batch(hashes: int, batch: Batch) -> None:
    """Fingerprint each record of a batch."""
    for value in batch.values():
        fingerprint(hashes, value)


def bare_rate(hashes: int, values: list[bytes], seconds: float) -> float:
    """Return the calls per second of a loop over values that are in memory already."""
    calls = 0
    start = time.perf_counter()
    while (elapsed := time.perf_counter() - start) < seconds:
        fingerprint(hashes, values[calls % len(values)])
        calls += 1
    return calls / elapsed


def hashes_for(milliseconds: float, values: list[bytes]) -> int:
    """Return the number of hash functions with which a call takes this long."""
    hashes = 100
    for _ in range(4):
        took = 1000 / bare_rate(hashes, values, 0.1)
        hashes = max(round(hashes * milliseconds / took), 1)
    return hashes


def sample_values(brokers: str) -> list[bytes]:
    """Read some of the topic's values."""
    with Consumer(brokers=brokers, topic=TOPIC, group_id=f"bench-{uuid4()}") as consumer:
        return next(consumer.batches(100, 1.0)).values()


def handled_records(address: str) -> int:
    """Ask the monitoring server, because the statistics count only calls, and a call may have a batch."""
    with closing(HTTPConnection(address)) as connection:
        connection.request("GET", "/stats")
        [consumer] = json.load(connection.getresponse())["consumers"]
    return int(consumer["processed"])


def run_rate(brokers: str, seconds: float, run: Callable[[Consumer], None]) -> float:
    """Return the records per second of a run, once its workers have started."""
    with Consumer(brokers=brokers, topic=TOPIC, group_id=f"bench-{uuid4()}", stop_at_end=True) as consumer:
        address = serve_monitoring(consumer, "127.0.0.1:0").address
        running = Thread(target=run, args=(consumer,))
        running.start()
        while running.is_alive() and not handled_records(address):
            time.sleep(0.01)
        time.sleep(WARM_UP)
        before = handled_records(address)
        start = time.perf_counter()
        time.sleep(seconds)
        handled = handled_records(address) - before
        elapsed = time.perf_counter() - start
        if not running.is_alive():
            raise SystemExit("the run ended before the measurement did: raise --records")
    running.join()
    return handled / elapsed


def measure(program: str, brokers: str, hashes: int, processes: int, seconds: float) -> float:
    """Return one program's records per second."""
    rate_of = partial(run_rate, brokers, seconds)
    handler = partial(handle, hashes)
    if program == "processes":
        return rate_of(lambda consumer: consumer.run(handler, processes=processes, ordering="key"))
    if program == "threads":
        return rate_of(lambda consumer: consumer.run(handler, concurrency=processes, ordering="key"))
    if program == "processes, batches of 20":
        each = partial(handle_batch, hashes)
        return rate_of(lambda consumer: consumer.run_batches(each, max_records=20, processes=processes, ordering="key"))

    with ProcessPoolExecutor(processes, mp_context=get_context("spawn")) as pool:
        if program == BARE:
            loop = partial(bare_rate, hashes, sample_values(brokers))
            list(pool.map(loop, [WARM_UP] * processes))
            return sum(pool.map(loop, [seconds] * processes))

        def submit(record: Record) -> None:
            pool.submit(handler, record).result()

        # Twice as many slots keep the executor's queue filled.
        return rate_of(lambda consumer: consumer.run(submit, concurrency=2 * processes, ordering="key"))


def compare(milliseconds: float, brokers: str, arguments: argparse.Namespace) -> None:
    """Run each program in a process of its own in each round, and print the medians."""
    hashes = hashes_for(milliseconds, sample_values(brokers))
    command = [sys.executable, __file__, f"--brokers={brokers}", f"--hashes={hashes}"]
    command += [f"--processes={arguments.processes}", f"--seconds={arguments.seconds}"]
    rates: dict[str, list[float]] = {program: [] for program in PROGRAMS}
    for _ in range(arguments.rounds):
        for program in PROGRAMS:
            rates[program].append(result_of([*command, f"--program={program}"])["rate"])

    print(f"\n{f'{milliseconds:g} ms a record':<28}{'records/s':>10}{'of bare':>10}")
    for program, measured in rates.items():
        shares = [rate / bare for rate, bare in zip(measured, rates[BARE], strict=True)]
        print(f"{program:<28}{median(measured):>10,.0f}  {spread(shares)}", flush=True)


def main() -> None:
    """Compare the programs for each time of a call."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("--milliseconds", type=float, nargs="+", default=[5, 1, 0.2, 0.05], help="the times of a call")
    parser.add_argument("--processes", type=int, default=2)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=2.0, help="the length of each measurement")
    parser.add_argument("--records", type=int, default=400_000)
    parser.add_argument("--program", choices=PROGRAMS, help=argparse.SUPPRESS)
    parser.add_argument("--brokers", help=argparse.SUPPRESS)
    parser.add_argument("--hashes", type=int, help=argparse.SUPPRESS)
    add_wire_version(parser)
    arguments = parser.parse_args()
    if arguments.program:
        rate = measure(arguments.program, arguments.brokers, arguments.hashes, arguments.processes, arguments.seconds)
        print(json.dumps({"rate": rate}))
        return

    with EmbeddedCluster(wire_version=arguments.wire_version) as cluster:
        cluster.create_topic(TOPIC, 1)
        cluster.produce(TOPIC, map(order, range(arguments.records)))
        brokers = ",".join(cluster.brokers)
        for milliseconds in arguments.milliseconds:
            compare(milliseconds, brokers, arguments)


if __name__ == "__main__":
    main()
