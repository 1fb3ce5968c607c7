#!/usr/bin/env python3
"""Time stages that read one topic and write another on a real standalone broker, beside that broker's own limits.

A stage's time runs from creating the consumer until its last output is acknowledged and its last record is committed.
CURSUS_STAGE_PEERS="name=command;…" gives other clients' stages, and the ratios are to the fastest for the same work.
CURSUS_TRANSACTION_PEERS gives stages that use transactions, to compare with exactly_once.
CURSUS_BROKER_BIN names the broker's executable. With --on, the topics stay on that broker, and later runs reuse them.
"""

import argparse
import json
import os
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import product
from statistics import median, quantiles
from uuid import uuid4

import trickle
from clients import Client, by_round
from measuring import HERE, built, peers, publish, result_of
from real_brokers import Brokers, add_pids, real_brokers

PARTITIONS = 6
RECORDS = {100: 300_000, 1_000: 120_000}
"""The records of a backlog, by the size of its values."""
WORKS = ("copy", "rewrite")
BATCHES, CONNECTIONS = (250, 1_000, 4_000, 10_000), (1, 2, 6)
FINALISTS = 2
"""How many of the publishers take part in the rounds. One run each is too noisy to choose the best."""
TRANSACTIONAL_RECORDS = 1_000
"""A stage with transactions is too slow for a whole backlog. Its rate falls as the broker retains more of them."""
STAGES = {
    "Python": [sys.executable, str(HERE / "stage.py")],
    "Node": ["node", str(HERE / "stage.mjs"), f"--package={HERE.parent / 'node'}"],
}


def tool(*arguments: str) -> list[str]:
    """Return a command of the Rust benchmark."""
    return [str(built() / "cursus-bench"), *arguments]


def fastest(clients: list[Client]) -> list[Client]:
    """Sort programs by their median rates, with the fastest first."""
    return sorted(clients, key=lambda client: median(client.rates), reverse=True)


class Topics:
    """A backlog, and the topic that receives all outputs and published records."""

    def __init__(self, brokers: Brokers, size: int, records: int) -> None:
        self.brokers = brokers
        self.size = size
        self.records = records
        self.source = [brokers.option, f"--topic=bench-{size}-{PARTITIONS}-{records}", f"--records={records}"]
        # The runs share it, because idle partitions cost a broker CPU time.
        self.output = "bench-outputs"
        self.destination = [brokers.option, f"--topic={self.output}"]
        publish(built(), [*self.source, f"--partitions={PARTITIONS}", f"--size={size}", "--keys=10000", "--top-up"])
        publish(built(), [*self.destination, f"--partitions={PARTITIONS}"])

    def read(self, reader: Client) -> None:
        reader.run(self.brokers, self.source)

    def publish(self, publisher: Client) -> None:
        self._write(publisher, [*self.destination, f"--records={self.records}", f"--size={self.size}"])

    def pass_through(self, stage: Client) -> None:
        self._write(stage, [*self.source, f"--output={self.output}"])

    def _write(self, writer: Client, options: list[str]) -> None:
        """Run a program, and check that the broker has stored each of its records once."""
        count = tool("count", *self.destination)
        before = result_of(count)["records"]
        written = writer.run(self.brokers, options)
        stored = result_of(count)["records"] - before
        if stored != written or written < self.records:
            raise SystemExit(f"{writer.name} reports {written} of {self.records} records, and the broker has {stored}")


def best_publishers(topics: Topics) -> list[Client]:
    """Try each batch size with each number of connections, and return the best without their results."""
    tried = []
    for batch, connections in product(BATCHES, CONNECTIONS):
        command = tool("flood", f"--batch={batch}", f"--connections={connections}")
        publisher = Client(f"Publishing: {batch:,} on {connections}", command, in_group=False)
        topics.publish(publisher)
        print(f"{publisher.name:<32}{publisher.rate:>10,.0f} records/s", flush=True)
        tried.append(publisher)
    return [Client(best.name, best.command, in_group=False) for best in fastest(tried)[:FINALISTS]]


def stages_for(work: str, commands: dict[str, list[str]]) -> list[Client]:
    return [Client(f"{name}: {work}", [*command, work]) for name, command in commands.items()]


def compare_backlog(topics: Topics, rounds: int) -> None:
    """Measure reading, publishing and the stages in alternating rounds, and print the results."""
    print(f"\n{topics.records:,} records of {topics.size:,} bytes")
    print("A publisher's name has its records per request and its number of connections.")
    reader = Client("Reading", tool("read", "loop", "value"))
    topics.read(Client("warm-up", reader.command))
    publishers = best_publishers(topics)
    ours = {work: stages_for(work, STAGES) for work in WORKS}
    others = {work: stages_for(work, peers("CURSUS_STAGE_PEERS")) for work in WORKS}
    runs = [(topics.read, reader), *((topics.publish, publisher) for publisher in publishers)]
    runs += [(topics.pass_through, stage) for work in WORKS for stage in ours[work] + others[work]]
    for number in range(rounds):
        # Alternate the order, because each run affects the next.
        for run, client in reversed(runs) if number % 2 else runs:
            run(client)

    both = zip(reader.rates, fastest(publishers)[0].rates, strict=True)
    limits = [1 / (1 / reading + 1 / publishing) for reading, publishing in both]
    print(f"\n{'':<32}{'records/s':>10}{'CPU µs/record':>15}{"broker's":>10}    {'rate / limit':<26}/ fastest peer")
    for client in (reader, *publishers):
        print(row(client))
    print(f"{'The limit':<32}{median(limits):>10,.0f}")
    for work in WORKS:
        for stage in ours[work] + others[work]:
            line = row(stage) + by_round(stage.rates, limits)
            if others[work]:
                line += by_round(stage.rates, fastest(others[work])[0].rates)
            print(line.rstrip(), flush=True)


def compare_exactly_once(topics: Topics, rounds: int) -> None:
    """Measure the copying stages with and without `exactly_once`, and then those with transactions."""
    print(f"\n{topics.records:,} records of {topics.size:,} bytes, exactly once")
    plain = stages_for("copy", STAGES)
    option = ["env", "CURSUS_CONSUMER_EXACTLY_ONCE=true"]
    once = [Client(f"{stage.name}, exactly once", [*option, *stage.command]) for stage in plain]
    pairs = list(zip(plain, once, strict=True))
    topics.pass_through(Client("warm-up", plain[0].command))
    for number in range(rounds):
        for pair in pairs:
            for stage in reversed(pair) if number % 2 else pair:
                topics.pass_through(stage)

    # These come last, because retained transactions slow down every fetch.
    others = stages_for("copy", peers("CURSUS_TRANSACTION_PEERS"))
    for other in others:
        other.run(topics.brokers, [*topics.source, f"--output={topics.output}", f"--records={TRANSACTIONAL_RECORDS}"])

    print(f"{'':<32}{'records/s':>10}{'CPU µs/record':>15}{"broker's":>10}    {'/ at least once':<26}/ transactions")
    for baseline, stage in pairs:
        beside_others = f"{median(stage.rates) / fastest(others)[0].rates[0]:>10,.0f}" if others else ""
        print(row(baseline))
        print((row(stage) + by_round(stage.rates, baseline.rates) + beside_others).rstrip())
    for other in others:
        print(row(other), flush=True)


def row(client: Client) -> str:
    """Format a program's medians."""
    cost, broker_cost = median(client.costs) * 1e6, median(client.broker_costs) * 1e6
    return f"{client.name:<32}{median(client.rates):>10,.0f}{cost:>15.2f}{broker_cost:>10.2f}"


@contextmanager
def following(command: list[str], source: list[str], records: int) -> Iterator[subprocess.Popen[str]]:
    """Run a consumer of a topic's new records, until the context exits."""
    command = [*command, *source, f"--records={records}", f"--group=bench-{uuid4()}"]
    environment = os.environ | {"CURSUS_CONSUMER_AUTO_OFFSET_RESET": "latest"}
    with subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, text=True) as running:
        try:
            time.sleep(trickle.SETTLE)
            yield running
        finally:
            running.kill()


def live_delays(stage: list[str] | None, brokers: Brokers, records: int) -> list[float]:
    """Return the milliseconds until each output of a stage is read, or else each record that is published directly."""
    output = "bench-live-outputs"
    source, destination = [brokers.option, "--topic=bench-live"], [brokers.option, f"--topic={output}"]
    publish(built(), [*source, f"--partitions={PARTITIONS}"])
    # A reader of one partition always has a long poll, so no timer of its own blurs the delays.
    publish(built(), [*destination, "--partitions=1"])
    with following(tool("deliveries"), destination, records) as reader:
        if stage is None:
            trickle.write(destination, records)
        else:
            with following([*stage, "stamp", f"--output={output}"], source, records) as running:
                trickle.write(source, records)
                running.wait(trickle.TIMEOUT)
        printed, _ = reader.communicate(timeout=trickle.TIMEOUT)
    delivered: dict[str, int] = json.loads(printed.splitlines()[-1])
    # Each value is the time at which its call returned, or at which its publisher began the request.
    return [(at - int(value)) / 1000 for value, at in delivered.items()]


def compare_live(brokers: Brokers, seconds: int, rounds: int) -> None:
    """Measure single records in alternating rounds, and print the percentiles of all rounds' records."""
    alone = "Publishing"
    writers = [(alone, None), *STAGES.items()]
    delays: dict[str, list[float]] = {name: [] for name, _ in writers}
    for number in range(rounds):
        for name, stage in reversed(writers) if number % 2 else writers:
            delays[name] += live_delays(stage, brokers, trickle.RATE * seconds)

    print(f"\n{trickle.RATE} records/s: milliseconds from a call's return, or a request's start, until a reader has it")
    print(f"{'':<12}{'p50':>8}{'p95':>8}{'added to p50':>15}{'to p95':>9}")
    percentiles = {name: (median(each), quantiles(each, n=20)[-1]) for name, each in delays.items()}
    own_p50, own_p95 = percentiles[alone]
    for name, (p50, p95) in percentiles.items():
        added = "" if name == alone else f"{p50 - own_p50:>15.1f}{p95 - own_p95:>9.1f}"
        print(f"{name:<12}{p50:>8.1f}{p95:>8.1f}{added}")


def parsed() -> argparse.Namespace:
    """Read the command line."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("--on", metavar="HOST:PORT", help="use this running standalone broker instead of a new one")
    add_pids(parser)
    parser.add_argument("--only", choices=("backlogs", "exactly-once", "live"), help="run one of the comparisons")
    parser.add_argument("--sizes", nargs="+", type=int, default=list(RECORDS), choices=RECORDS, help="bytes of a value")
    parser.add_argument("--records", type=int, help="the length of each backlog, if the default is too long for a peer")
    parser.add_argument("--seconds", type=int, default=5, help="the length of a run on live traffic")
    parser.add_argument("--rounds", type=int, default=3, help="runs of each program")
    return parser.parse_args()


def main() -> None:
    """Measure and print each backlog, the cost of `exactly_once`, and then live traffic."""
    arguments = parsed()
    print(f"Medians of {arguments.rounds} rounds; {os.cpu_count()} processors", flush=True)
    if arguments.only in {None, "backlogs"}:
        for size in arguments.sizes:
            with real_brokers(arguments) as brokers:
                compare_backlog(Topics(brokers, size, arguments.records or RECORDS[size]), arguments.rounds)
    if arguments.only in {None, "exactly-once"}:
        for size in arguments.sizes:
            with real_brokers(arguments, "min_insync_replicas: 1\n") as brokers:
                compare_exactly_once(Topics(brokers, size, arguments.records or RECORDS[size]), arguments.rounds)
    if arguments.only in {None, "live"}:
        with real_brokers(arguments) as brokers:
            compare_live(brokers, arguments.seconds, arguments.rounds)


if __name__ == "__main__":
    main()
