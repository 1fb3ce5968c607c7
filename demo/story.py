"""The story: three brokers, three members, two rebalances, a coordinator that moves, a leader that dies."""

from __future__ import annotations

import json
import queue
import signal
import subprocess
import sys
import threading
import time
from collections import defaultdict
from pathlib import Path
from typing import Any

from cursus_consumer.testing import EmbeddedCluster
from show import Bar, say, table

TOPIC, GROUP, PARTITIONS = "orders", "billing", 6
#: How long the whole story may take. It takes a fraction of that.
PATIENCE = 110.0
WORK_MS = 25.0


HERE = Path(__file__).resolve().parent
PYTHON = [sys.executable, str(HERE / "worker.py")]
NODE = ["node", str(HERE / "worker.mjs")]
C = [str(HERE.parent / "target/c/demo-worker")]

Event = dict[str, Any]
#: None is Ctrl-C.
Events = queue.SimpleQueue[tuple["Worker", Event] | None]


class Ledger:
    """What the workers say that they have processed: per partition, how often each offset."""

    def __init__(self, ends: dict[int, int]) -> None:
        self.times = {partition: bytearray(end) for partition, end in ends.items()}
        self.distinct = 0
        self.duplicates = 0

    def add(self, partition: int, first: int, last: int, count: int) -> None:
        if last - first + 1 != count:
            raise SystemExit(f"partition {partition}: offsets {first} to {last} came as {count} records")
        times = self.times[partition]
        for offset in range(first, last + 1):
            if times[offset]:
                self.duplicates += 1
            else:
                self.distinct += 1
            times[offset] = min(times[offset] + 1, 255)

    def missing(self, partition: int) -> int:
        return self.times[partition].count(0)

    def repeated(self, partition: int) -> int:
        return sum(times - 1 for times in self.times[partition] if times > 1)


class Worker:
    """A consumer process, and what it says."""

    def __init__(self, name: str, program: list[str], brokers: list[str], events: Events) -> None:
        self.name = name
        self.records = 0
        arguments = ["--brokers", ",".join(brokers), "--topic", TOPIC, "--group", GROUP, "--work-ms", str(WORK_MS)]
        self.process = subprocess.Popen(
            [*program, *arguments],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            start_new_session=True,  # a terminal's Ctrl-C is for the demo alone, which ends its workers
        )
        threading.Thread(target=self._listen, args=(events,), daemon=True).start()

    def _listen(self, events: Events) -> None:
        assert self.process.stdout
        for line in self.process.stdout:
            events.put((self, json.loads(line)))
        events.put((self, {"event": "ended", "code": self.process.wait()}))

    def close(self) -> None:
        assert self.process.stdin
        self.process.stdin.close()


class Story:
    """The cluster, the workers, and the chapters: what happens when so much has been read."""

    def __init__(self, cluster: EmbeddedCluster, records: int) -> None:
        self.cluster = cluster
        self.records = records
        self.ends = cluster.end_offsets(TOPIC)
        self.ledger = Ledger(self.ends)
        self.events: Events = queue.SimpleQueue()
        self.workers: list[Worker] = []
        self.assignments: dict[str, list[int]] = defaultdict(list)
        self.rebalance_seen = False
        self.chapters = [
            (0.20, self.second_joins),
            (0.35, self.third_joins),
            (0.50, self.coordinator_moves),
            (0.65, self.leader_dies),
        ]

    def hire(self, name: str, program: list[str]) -> None:
        self.workers.append(Worker(name, program, self.cluster.brokers, self.events))

    def second_joins(self) -> None:
        say("[bold]A second consumer joins the group, in Node.[/bold] The partitions are shared out anew.")
        self.hire("Node", NODE)

    def third_joins(self) -> None:
        say("[bold]A third consumer joins the group, in C.[/bold]")
        self.hire("C", C)

    def coordinator_moves(self) -> None:
        old = self.cluster.coordinator(GROUP)
        new = (old + 1) % 3
        self.cluster.move_coordinator(GROUP, new)
        say(f"[bold]The group's coordinator moves[/bold] from broker {old} to broker {new}. The members follow it.")

    def leader_dies(self) -> None:
        coordinator = self.cluster.coordinator(GROUP)
        leaders = [self.cluster.leader(TOPIC, partition) for partition in range(PARTITIONS)]
        dead = next(broker for broker in leaders if broker != coordinator)
        lost = [partition for partition, leader in enumerate(leaders) if leader == dead]
        self.cluster.kill_broker(dead)
        say(f"[bold]Broker {dead} dies.[/bold] It led partitions {lost}; the others elect new leaders for them.")

    def on(self, worker: Worker, event: Event) -> None:
        kind = event["event"]
        if kind == "processed":
            for partition, (first, last, count) in event["offsets"].items():
                self.ledger.add(int(partition), first, last, count)
                worker.records += count
        elif kind == "assigned":
            if event["partitions"] != self.assignments[worker.name]:
                self.assignments[worker.name] = event["partitions"]
                say(f"  the {worker.name} consumer reads partitions {event['partitions']}")
        elif kind == "rebalanced":
            self.rebalance_seen |= worker.name == "Python"
            say(f"  the {worker.name} consumer is told: partitions {event['partitions']} are being handed out anew")
        elif kind == "refused":
            records, partitions = event["records"], event["partitions"]
            say(
                f"  the {worker.name} consumer commits {records} records of partitions {partitions} too late: "
                "refused before a byte was sent"
            )
        elif kind == "ended":
            raise SystemExit(f"the {worker.name} consumer process ended with exit code {event['code']}")

    def next_event(self, timeout: float) -> tuple[Worker, Event]:
        happened = self.events.get(timeout=timeout)
        if happened is None:
            raise KeyboardInterrupt
        return happened

    def read_everything(self, bar: Bar) -> None:
        deadline = time.monotonic() + PATIENCE
        while self.ledger.distinct < self.records:
            if time.monotonic() > deadline:
                raise SystemExit(f"after {PATIENCE:.0f} s only {self.ledger.distinct:,} of {self.records:,} were read")
            while self.chapters and self.ledger.distinct >= self.chapters[0][0] * self.records:
                self.chapters.pop(0)[1]()
            try:
                worker, event = self.next_event(1.0)
            except queue.Empty:
                continue
            self.on(worker, event)
            bar.at(self.ledger.distinct)

    def close(self) -> bool:
        """Closes the workers; true where each said so and exited with 0."""
        say("All records are read. [bold]All consumers close:[/bold] they commit, leave the group, and end.")
        for worker in self.workers:
            worker.close()
        codes: dict[str, int] = {}
        while len(codes) < len(self.workers):
            worker, event = self.next_event(30.0)
            if event["event"] == "ended":
                codes[worker.name] = event["code"]
            elif event["event"] != "closed":
                self.on(worker, event)
        return all(code == 0 for code in codes.values())

    def verdict(self, clean: bool) -> bool:
        committed = self.cluster.committed(GROUP, TOPIC)
        rows = [
            [p, end, end - self.ledger.missing(p), self.ledger.repeated(p), committed.get(p, 0)]
            for p, end in sorted(self.ends.items())
        ]
        table(
            f"topic {TOPIC}, group {GROUP}",
            ["partition", "records", "processed", "of them again", "committed offset"],
            rows,
        )
        for worker in self.workers:
            say(f"the {worker.name} consumer processed {worker.records:,} records")
        group = self.cluster.group(GROUP)
        checks = {
            "every record was processed": self.ledger.distinct == self.records,
            "every partition is committed up to its end": all(committed.get(p) == end for p, end in self.ends.items()),
            "the Python consumer saw the rebalance": self.rebalance_seen,
            "all processes closed cleanly": clean,
            "the group is empty": group is not None and not group.members,
        }
        for what, holds in checks.items():
            say(f"{'[green]yes[/green]' if holds else '[red]NO [/red]'}  {what}")
        say(f"{self.ledger.duplicates:,} records were processed twice: at-least-once, at the boundary of a rebalance")
        return all(checks.values())


def run(records: int) -> int:
    say("[bold]Three brokers start[/bold], all inside of this process: the embedded cluster, on Wire v2.")
    with EmbeddedCluster(brokers=3, wire_version=2, leader_election_ms=800) as cluster:
        cluster.create_topic(TOPIC, PARTITIONS)
        cluster.fill(TOPIC, records, 100)
        say(f"Topic {TOPIC} has {PARTITIONS} partitions with {records:,} records of 100 bytes.")
        story = Story(cluster, records)
        # Heeded between two other events, when no worker is half started and would be left behind.
        signal.signal(signal.SIGINT, lambda *_: story.events.put(None))
        try:
            say("[bold]A consumer process starts[/bold] and joins the group alone.")
            story.hire("Python", PYTHON)
            bar = Bar(records)
            with bar.progress:
                story.read_everything(bar)
            good = story.verdict(story.close())
        finally:
            for worker in story.workers:
                worker.process.kill()
                worker.process.wait()
    say("[bold green]Nothing was lost.[/bold green]" if good else "[bold red]Something is wrong.[/bold red]")
    return 0 if good else 1
