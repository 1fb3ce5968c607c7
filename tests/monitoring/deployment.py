"""A model of a service and its brokers, which gives `promtool` the series that Prometheus would have scraped."""

import json
import subprocess
from collections import defaultdict
from dataclasses import dataclass, field
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
RULES = ROOT / "examples/alerts.yml"
SCRAPES_PER_MINUTE = 4
COUNTERS = ("dead_letters_total", "lost_records_total", "log_truncations_total", "rebalance_total")

# The kinds of broker. On Wire v1, each reports every group's current state.
WIRE_V1 = "Wire v1"
# Each reports the offsets, but only the coordinator has the current ones, and reports the members.
EARLIER_V2 = "earlier Wire v2"
# Only the coordinator reports a group, and it leaves out the partitions without a commit.
CURRENT_V2 = "current Wire v2"
# The committed offsets of the two brokers that are not the coordinator, on earlier Wire v2.
STALE_OFFSETS = (1950, 1844)


@dataclass
class Deployment:
    """A healthy service and its brokers. An incident changes these fields as the minutes pass."""

    job: str = "billing-pods"
    namespace: str = ""
    group: str = "billing"
    broker_group: str = "billing"
    topic: str = "orders"
    partitions: int = 2
    # An empty name means that Prometheus does not scrape the brokers.
    brokers_job: str = "cursus"
    brokers: str = WIRE_V1

    # Records per partition and minute.
    arrivals: int = 1200
    capacity: int = 1_000_000
    log_start: int = 0
    end: int = 5000
    # Zero means that the group has no commit.
    committed: int = 5000
    trailing_markers: int = 0

    # The service's one pod, or None while Prometheus finds none.
    pod: str | None = "pod-1"
    is_member: bool = True
    is_assigned: bool = True
    ready: int = 1
    stop_at_end: int = 0
    backoff_seconds: int = 0
    counters: dict = field(default_factory=dict)

    @property
    def position(self):
        return max(self.committed, self.log_start)

    def kill(self):
        self.pod, self.is_member = None, False

    def start(self, pod):
        self.pod, self.is_member, self.is_assigned = pod, True, True

    def advance(self):
        """Let the time between two scrapes pass. The last commit is five seconds old."""
        self.end += self.arrivals // SCRAPES_PER_MINUTE
        if self.is_member and self.is_assigned:
            reachable = self.position + self.capacity // SCRAPES_PER_MINUTE
            reached = min(reachable, self.end - self.arrivals // 12)
            if reached > self.position:
                self.committed = reached

    def member_samples(self):
        labels = {"namespace": self.namespace, "job": self.job, "instance": self.pod, "consumer": 0}
        labels |= {"group": self.group, "topic": self.topic}
        yield "ready", labels, self.ready
        yield "stop_at_end", labels, self.stop_at_end
        yield "handler_backoff_seconds", labels, self.backoff_seconds
        for name in COUNTERS:
            yield name, labels, self.counters.get(name, 0)
        for partition in range(self.partitions if self.is_assigned else 0):
            yield "position", labels | {"partition": partition}, self.position
            if self.committed > 0:
                yield "committed_offset", labels | {"partition": partition}, self.committed
            yield "end_offset", labels | {"partition": partition}, self.end
            is_behind = self.end - self.position > self.arrivals // 12
            yield "lag", labels | {"partition": partition}, self.end - self.position if is_behind else 0
            yield "committed_lag", labels | {"partition": partition}, self.end - self.position

    def broker_samples(self):
        high_watermark = self.end + self.trailing_markers
        for broker in range(3):
            labels = {"namespace": self.namespace, "job": self.brokers_job, "instance": f"broker-{broker}"}
            labels |= {"topic": self.topic}
            group_labels = labels | {"group": self.broker_group}
            if broker == 0 or self.brokers == WIRE_V1:
                yield "consumer_group_members", group_labels, int(self.is_member)
            committed = self.committed_at(broker)
            for partition in range(self.partitions):
                yield "partition_high_watermark", labels | {"partition": partition}, high_watermark
                yield "partition_log_start_offset", labels | {"partition": partition}, self.log_start
                if committed is not None:
                    yield "consumer_group_lag", group_labels | {"partition": partition}, high_watermark - committed
                    yield "consumer_group_committed_offset", group_labels | {"partition": partition}, committed

    def committed_at(self, broker):
        """Return the committed offset that a broker reports, or None. Broker 0 is the coordinator."""
        if self.brokers == CURRENT_V2:
            return self.committed if broker == 0 and self.committed > 0 else None
        if self.brokers == EARLIER_V2 and broker > 0:
            return min(self.committed, STALE_OFFSETS[broker - 1])
        return self.committed

    def samples(self):
        if self.pod:
            yield from ((f"consumer_{name}", labels, value) for name, labels, value in self.member_samples())
        if self.brokers_job:
            yield from self.broker_samples()


def scrape(stories, minutes):
    """Return the input series of some stories. Each is a function that changes a deployment at a given minute."""
    series = defaultdict(dict)
    scrapes = range(minutes * SCRAPES_PER_MINUTE + 1)
    for story in stories:
        deployment = Deployment()
        for index in scrapes:
            story(deployment, index / SCRAPES_PER_MINUTE)
            deployment.advance()
            for name, labels, value in deployment.samples():
                selector = ",".join(f'{label}="{text}"' for label, text in labels.items() if text != "")
                series[f"cursus_{name}{{{selector}}}"][index] = value

    def notation(values, index):
        if index in values:
            return str(values[index])
        return "stale" if index - 1 in values else "_"

    return [
        {"series": name, "values": " ".join(notation(values, index) for index in scrapes)}
        for name, values in series.items()
    ]


def check(folder, series, expectations):
    """Evaluate the rules, and queries. An expectation is a minute, a query, and its values by their labels."""
    queries = [
        {
            "eval_time": f"{minute}m",
            "expr": query,
            "exp_samples": [{"labels": labels, "value": value} for labels, value in values.items()],
        }
        for minute, query, values in expectations
    ]
    test = {"interval": f"{60 // SCRAPES_PER_MINUTE}s", "input_series": series, "promql_expr_test": queries}
    file = {"rule_files": [str(RULES)], "evaluation_interval": "30s", "tests": [test]}
    (folder / "test.yml").write_text(json.dumps(file))
    result = subprocess.run(["promtool", "test", "rules", folder / "test.yml"], capture_output=True, text=True)
    assert result.returncode == 0, result.stdout + result.stderr


def autoscaler_query():
    """Return the query of the example, which is the file's last value."""
    return (ROOT / "examples/deploy/autoscaler.yml").read_text().split("query: |\n")[1]
