"""The demo scenario: three consumers, cooperative rebalances, a coordinator move and a leader failure."""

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
from output import Bar, log, table

TOPIC, GROUP, PARTITIONS = "orders", "billing", 6
#: The time limit of the scenario, in seconds. It normally finishes much sooner.
TIMEOUT = 110.0
WORK_MS = 25.0


HERE = Path(__file__).resolve().parent
PYTHON = [sys.executable, str(HERE / "worker.py")]
NODE = ["node", str(HERE / "worker.mjs")]
C = [str(HERE.parent / "target/c/demo-worker")]

Event = dict[str, Any]
#: The queue of JSON events that the consumer processes print. None signals Ctrl-C.
Events = queue.SimpleQueue[tuple["Worker", Event] | None]


class OffsetCounts:
    """Counts how often the workers have processed each offset of each partition."""

    def __init__(self, ends: dict[int, int]) -> None:
        self.times = {partition: bytearray(end) for partition, end in ends.items()}
        self.distinct = 0
        self.duplicates = 0

    def add(self, partition: int, first: int, last: int, count: int) -> None:
        if last - first + 1 != count:
            raise SystemExit(f"partition {partition}: got {count} records for offsets {first} to {last}")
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
    """A consumer process whose JSON output is forwarded to the event queue."""

    def __init__(self, name: str, program: list[str], brokers: list[str], events: Events) -> None:
        self.name = name
        self.records = 0
        arguments = ["--brokers", ",".join(brokers), "--topic", TOPIC, "--group", GROUP, "--work-ms", str(WORK_MS)]
        self.process = subprocess.Popen(
            [*program, *arguments],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            start_new_session=True,  # only the demo receives Ctrl-C, and then stops its workers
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


class Scenario:
    """Runs the workers, and triggers each stage once a given fraction of the records has been processed."""

    def __init__(self, cluster: EmbeddedCluster, records: int) -> None:
        self.cluster = cluster
        self.records = records
        self.ends = cluster.end_offsets(TOPIC)
        self.counts = OffsetCounts(self.ends)
        self.events: Events = queue.SimpleQueue()
        self.workers: list[Worker] = []
        self.assignments: dict[str, list[int]] = defaultdict(list)
        self.rebalance_seen = False
        self.stages = [
            (0.20, self.second_joins),
            (0.35, self.third_joins),
            (0.50, self.coordinator_moves),
            (0.65, self.leader_dies),
        ]

    def start_worker(self, name: str, program: list[str]) -> None:
        self.workers.append(Worker(name, program, self.cluster.brokers, self.events))

    def second_joins(self) -> None:
        log("[bold]A second consumer joins the group, in Node.[/bold] Only the partitions that move are interrupted.")
        self.start_worker("Node", NODE)

    def third_joins(self) -> None:
        log("[bold]A third consumer joins the group, in C.[/bold]")
        self.start_worker("C", C)

    def coordinator_moves(self) -> None:
        old = self.cluster.coordinator(GROUP)
        new = (old + 1) % 3
        self.cluster.move_coordinator(GROUP, new)
        log(f"[bold]The group's coordinator moves[/bold] from broker {old} to broker {new}. The members reconnect.")

    def leader_dies(self) -> None:
        coordinator = self.cluster.coordinator(GROUP)
        leaders = [self.cluster.leader(TOPIC, partition) for partition in range(PARTITIONS)]
        dead = next(broker for broker in leaders if broker != coordinator)
        lost = [partition for partition, leader in enumerate(leaders) if leader == dead]
        self.cluster.kill_broker(dead)
        log(f"[bold]Broker {dead} dies.[/bold] It led partitions {lost}; the other brokers elect new leaders.")

    def on(self, worker: Worker, event: Event) -> None:
        kind = event["event"]
        if kind == "processed":
            for partition, (first, last, count) in event["offsets"].items():
                self.counts.add(int(partition), first, last, count)
                worker.records += count
        elif kind == "assigned":
            if event["partitions"] != self.assignments[worker.name]:
                self.assignments[worker.name] = event["partitions"]
                log(f"  the {worker.name} consumer reads partitions {event['partitions']}")
        elif kind == "rebalanced":
            self.rebalance_seen |= worker.name == "Python"
            log(f"  the {worker.name} consumer releases revoked partitions {event['partitions']}")
        elif kind == "refused":
            records, partitions = event["records"], event["partitions"]
            log(
                f"  the {worker.name} consumer tries to commit {records} records of revoked partitions {partitions}: "
                "the client rejects the commit without sending it"
            )
        elif kind == "ended":
            raise SystemExit(f"the {worker.name} consumer process ended with exit code {event['code']}")

    def next_event(self, timeout: float) -> tuple[Worker, Event]:
        happened = self.events.get(timeout=timeout)
        if happened is None:
            raise KeyboardInterrupt
        return happened

    def read_everything(self, bar: Bar) -> None:
        deadline = time.monotonic() + TIMEOUT
        while self.counts.distinct < self.records:
            if time.monotonic() > deadline:
                raise SystemExit(
                    f"timed out after {TIMEOUT:.0f} s with {self.counts.distinct:,} of {self.records:,} records read"
                )
            while self.stages and self.counts.distinct >= self.stages[0][0] * self.records:
                self.stages.pop(0)[1]()
            try:
                worker, event = self.next_event(1.0)
            except queue.Empty:
                continue
            self.on(worker, event)
            bar.at(self.counts.distinct)

    def close(self) -> bool:
        """Close the workers. Returns True if all of them exited with status 0."""
        log("All records are read. [bold]All consumers close:[/bold] they commit, leave the group, and exit.")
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

    def verify(self, clean: bool) -> bool:
        committed = self.cluster.committed(GROUP, TOPIC)
        rows = [
            [p, end, end - self.counts.missing(p), self.counts.repeated(p), committed.get(p, 0)]
            for p, end in sorted(self.ends.items())
        ]
        table(
            f"topic {TOPIC}, group {GROUP}",
            ["partition", "records", "processed", "duplicates", "committed offset"],
            rows,
        )
        for worker in self.workers:
            log(f"the {worker.name} consumer processed {worker.records:,} records")
        group = self.cluster.group(GROUP)
        checks = {
            "every record was processed": self.counts.distinct == self.records,
            "every partition is committed up to its end": all(committed.get(p) == end for p, end in self.ends.items()),
            "the Python consumer saw the rebalance": self.rebalance_seen,
            "all processes closed cleanly": clean,
            "the group is empty": group is not None and not group.members,
        }
        for check, passed in checks.items():
            log(f"{'[green]yes[/green]' if passed else '[red]NO [/red]'}  {check}")
        log(f"{self.counts.duplicates:,} records were processed twice")
        return all(checks.values())


def run(records: int) -> int:
    log("[bold]Three brokers start[/bold] in this process: the embedded test cluster, with wire protocol version 2.")
    with EmbeddedCluster(brokers=3, cooperative_groups=True, leader_election_ms=800) as cluster:
        cluster.create_topic(TOPIC, PARTITIONS)
        cluster.fill(TOPIC, records, 100)
        log(f"Topic {TOPIC} has {PARTITIONS} partitions with {records:,} records of 100 bytes.")
        scenario = Scenario(cluster, records)
        # Handle Ctrl-C as a queued event, so that it cannot interrupt a worker's start and orphan the process.
        signal.signal(signal.SIGINT, lambda *_: scenario.events.put(None))
        try:
            log("[bold]The first consumer joins a cooperative group, in Python.[/bold]")
            scenario.start_worker("Python", PYTHON)
            bar = Bar(records)
            with bar.progress:
                scenario.read_everything(bar)
            ok = scenario.verify(scenario.close())
        finally:
            for worker in scenario.workers:
                worker.process.kill()
                worker.process.wait()
    log("[bold green]Nothing was lost.[/bold green]" if ok else "[bold red]A check failed.[/bold red]")
    return 0 if ok else 1
