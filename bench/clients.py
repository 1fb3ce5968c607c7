#!/usr/bin/env python3
"""Time our loops and other Cursus clients on the backlogs of a real Wire v2 broker, and measure the broker's CPU time.

Each program reads every value in a group of its own. Its time runs from creating the consumer to the last record.
CURSUS_BENCH_PEERS="name=command;…" gives the other clients, and the ratios are to the fastest of them.
CURSUS_BROKER_BIN names the broker's executable. With --on, the topics stay on that broker, and later runs reuse them.
"""

import argparse
import os
from dataclasses import dataclass, field
from pathlib import Path
from statistics import median
from uuid import uuid4

import chart
from measuring import Program, built, peers, publish, result_of, spread
from readers import commands
from real_brokers import Brokers, add_pids, real_brokers

LANGUAGES = {"python": "Python", "node": "Node", "c": "C", "rust": "Rust"}
CHARTED = "1KB"


@dataclass(frozen=True)
class Backlog:
    """A topic, and how much of it a program reads."""

    title: str
    size: int
    partitions: int
    records: int
    unread: int = 0
    """The records after those that a program reads."""


BACKLOGS = {
    "100B": Backlog("100 bytes, 6 partitions", 100, 6, 480_000),
    "1KB": Backlog("1 KB, 6 partitions", 1_000, 6, 180_000),
    "10KB": Backlog("10 KB, 6 partitions", 10_000, 6, 30_000),
    "wide": Backlog("1 KB, 240 partitions", 1_000, 240, 240_000),
    # The broker closes a segment at 1 GiB, and then scans its whole index for each fetch.
    "segment": Backlog("1 KB, one partition with a closed 1 GiB segment", 1_000, 1, 100_000, unread=1_000_000),
}


@dataclass
class Client(Program):
    """A program, and what it has cost the broker."""

    broker_costs: list[float] = field(default_factory=list)

    def run(self, brokers: Brokers, options: list[str]) -> float:
        """Run the program once, and return its number of records."""
        group = [f"--group=bench-{uuid4()}"] if self.in_group else []
        before = brokers.cpu_seconds()
        measured = result_of([*self.command, *options, *group])
        records = measured["records"]
        self.broker_costs.append((brokers.cpu_seconds() - before) / records)
        # A clock that starts at the first record would leave out whatever the broker has prepared by then.
        self.rates.append(records / (measured.get("start_seconds", 0) + measured["seconds"]))
        self.costs.append((measured["user_seconds"] + measured["system_seconds"]) / records)
        return records


def our_loops(arguments: argparse.Namespace) -> list[Client]:
    """List each language's loop, its variants, and the other checkout's loop."""
    loops = []
    for language in arguments.languages:
        name, loop = LANGUAGES[language], [*commands()[language], "loop", "value"]
        loops.append(Client(name, loop))
        for variant in arguments.variants:
            setting, _, value = variant.partition("=")
            loops.append(Client(f"{name}, {variant}", ["env", f"CURSUS_CONSUMER_{setting.upper()}={value}", *loop]))
        if arguments.beside:
            other = commands(arguments.beside.resolve())[language]
            loops.append(Client(f"{name}, other checkout", [*other, "loop", "value"]))
    return loops


def measure(clients: list[Client], backlog: Backlog, brokers: Brokers, rounds: int) -> None:
    """Fill a backlog's topic if necessary, and let the clients read it in turn."""
    written = backlog.records + backlog.unread
    source = [brokers.option, f"--topic=bench-{backlog.size}-{backlog.partitions}-{written}"]
    layout = [f"--partitions={backlog.partitions}", f"--size={backlog.size}", "--keys=10000"]
    publish(built(), [*source, *layout, f"--records={written}", "--top-up"])
    # Otherwise the kernel would write the new records to disk during the first round.
    os.sync()

    options = [*source, f"--records={backlog.records}"]
    Client("warm-up", clients[0].command).run(brokers, options)
    for number in range(rounds):
        # Alternate the order, because each run affects the next.
        for client in reversed(clients) if number % 2 else clients:
            client.run(brokers, options)


def by_round(ours: list[float], theirs: list[float]) -> str:
    """Format the ratios of each round's figures."""
    return spread([here / there for here, there in zip(ours, theirs, strict=True)])


def print_table(backlog: Backlog, clients: list[Client], fastest: Client | None) -> None:
    """Print each client's medians, and its ratios to the fastest peer."""
    width = max(len(client.name) for client in clients)
    ratios = f"    {'rate / fastest peer':<26}broker's CPU / that peer's" if fastest else ""
    print(f"\n{backlog.title}: {backlog.records:,} records")
    print(f"{'':<{width}}{'records/s':>12}{'CPU µs/record':>16}{"broker's":>11}{ratios}")
    for client in clients:
        line = f"{client.name:<{width}}{median(client.rates):>12,.0f}"
        line += f"{median(client.costs) * 1e6:>16.2f}{median(client.broker_costs) * 1e6:>11.2f}"
        if fastest and client is not fastest:
            line += by_round(client.rates, fastest.rates) + by_round(client.broker_costs, fastest.broker_costs)
        print(line.rstrip(), flush=True)


def panel(ours: list[Client], fastest: Client | None) -> chart.Panel:
    """Describe the charted backlog's results."""
    bars = [chart.bar(f"{client.name}: loop", client) for client in ours]
    if fastest:
        bars.append(chart.bar(fastest.name, fastest, is_peer=True))
    caption = f"{BACKLOGS[CHARTED].title}, on {os.cpu_count()} cores that also run the broker. Times include joining."
    return chart.Panel(title="Reading each value from a real broker", caption=caption, bars=bars)


def parsed() -> argparse.Namespace:
    """Read the command line."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("--on", metavar="HOST:PORT", help="use this running broker instead of a new one")
    add_pids(parser)
    parser.add_argument("--backlogs", nargs="+", default=list(BACKLOGS), choices=BACKLOGS, help="the topics to read")
    parser.add_argument("--languages", nargs="+", default=list(LANGUAGES), choices=LANGUAGES, help="our loops")
    parser.add_argument(
        "--variants", nargs="+", default=[], metavar="NAME=VALUE", help="also run our loops with each of these settings"
    )
    parser.add_argument("--beside", type=Path, help="another checkout to compare with, built by `make bench`")
    parser.add_argument("--rounds", type=int, default=3, help="runs of each program, after one warm-up")
    parser.add_argument("--chart", type=Path, help=f"store the {CHARTED} backlog in chart.json, and draw this file")
    arguments = parser.parse_args()
    if arguments.chart and CHARTED not in arguments.backlogs:
        parser.error(f"the chart shows the backlog {CHARTED}: add it to --backlogs")
    return arguments


def main() -> None:
    """Measure and print each backlog."""
    arguments = parsed()
    print(f"Medians of {arguments.rounds} rounds; {os.cpu_count()} processors", flush=True)
    for name in arguments.backlogs:
        ours = our_loops(arguments)
        others = [Client(peer, command) for peer, command in peers().items()]
        # Each backlog gets a new broker, because idle partitions cost a broker CPU time too.
        with real_brokers(arguments) as brokers:
            measure([*ours, *others], BACKLOGS[name], brokers, arguments.rounds)
        fastest = max(others, key=lambda peer: median(peer.rates), default=None)
        print_table(BACKLOGS[name], [*ours, *others], fastest)
        if arguments.chart and name == CHARTED:
            chart.update("clients", panel(ours, fastest), arguments.chart)


if __name__ == "__main__":
    main()
