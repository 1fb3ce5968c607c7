"""A real Prometheus scrapes the example services. Run with `make check-monitoring`."""

import json
import math
import os
import subprocess
import sys
import time
from contextlib import ExitStack, contextmanager
from pathlib import Path
from string import Template
from urllib.parse import urlencode

import pytest
from brokers import start_brokers
from cursus_consumer import Consumer, serve_monitoring
from processes import TIMEOUT, eventually, get, http_server

ROOT = Path(__file__).resolve().parents[2]
ANY_PORT = "127.0.0.1:0"


@pytest.fixture
def cluster(tmp_path):
    with start_brokers(tmp_path) as cluster:
        cluster.create_topic("orders", 2)
        cluster.create_topic("orders.failed", 1)
        cluster.produce("orders", ["v"] * 20, 0)
        cluster.produce("orders", ["v"] * 7, 1)
        yield cluster


@pytest.fixture
def services(cluster, tmp_path):
    """The addresses of the ready examples, by their group. All but the FastAPI one use `serve_monitoring`."""
    brokers = ",".join(cluster.brokers)
    commands = {
        "python": [sys.executable, "examples/service.py"],
        "fastapi": [sys.executable, "-m", "uvicorn", "fastapi_worker:app", "--app-dir", "examples", "--port", "0"],
        "node": ["node", "node/examples/service.mjs"],
        "c": [ROOT / "target/c/metrics", brokers, "orders", "c", ANY_PORT],
    }
    with ExitStack() as stack:
        addresses = {}
        for group, command in commands.items():
            settings = {"BROKERS": brokers, "TOPIC": "orders", "GROUP_ID": group}
            env = os.environ | {f"CURSUS_CONSUMER_{name}": value for name, value in settings.items()}
            env["MONITORING_ADDRESS"] = ANY_PORT
            addresses[group] = stack.enter_context(http_server(command, tmp_path / f"{group}.log", cwd=ROOT, env=env))
        eventually(lambda: assert_status(addresses, "/readyz", 200))
        yield addresses


def assert_status(services, path, status):
    responses = {name: get(address, path) for name, address in services.items()}
    assert all(code == status and text for code, text in responses.values()), responses


@contextmanager
def prometheus(folder, targets):
    """Scrape the targets, and yield a function that returns a query's values by one label."""
    configuration = {
        "global": {"scrape_interval": "500ms", "evaluation_interval": "1s"},
        "rule_files": [str(ROOT / "examples/alerts.yml")],
        "scrape_configs": [{"job_name": job, "static_configs": [{"targets": [it]}]} for job, it in targets.items()],
    }
    (folder / "prometheus.yml").write_text(json.dumps(configuration))
    flags = ["--config.file=prometheus.yml", "--storage.tsdb.path=tsdb", "--web.listen-address=127.0.0.1:0"]
    with http_server(["prometheus", *flags], folder / "prometheus.log", cwd=folder) as address:

        def query(expression, by="partition"):
            status, text = get(address, "/api/v1/query?" + urlencode({"query": expression}))
            assert status == 200, text
            key = int if by == "partition" else str
            return {key(it["metric"].get(by)): float(it["value"][1]) for it in json.loads(text)["data"]["result"]}

        yield query


def promtool(*arguments, text=None):
    result = subprocess.run(["promtool", *arguments], input=text, capture_output=True, text=True, timeout=TIMEOUT)
    assert result.returncode == 0, result.stdout + result.stderr


def committed_lag(cluster, group):
    committed = cluster.committed(group, "orders")
    return {partition: end - committed.get(partition, 0) for partition, end in cluster.end_offsets("orders").items()}


def test_alert_rules():
    promtool("test", "rules", ROOT / "tests/monitoring/alerts_test.yml")


def test_examples_export_the_brokers_offsets_and_an_outage(cluster, services, tmp_path):
    def caught_up():
        for job in services:
            for name in ("end_offset", "position", "committed_offset"):
                assert query(f'cursus_consumer_{name}{{job="{job}"}}') == cluster.end_offsets("orders")
            for name in ("lag", "committed_lag"):
                assert query(f'cursus_consumer_{name}{{job="{job}"}}') == committed_lag(cluster, job) == {0: 0, 1: 0}

    unverified = set(services)

    def uncommitted_records_show():
        # Each auto-commit removes the lag again.
        for job in sorted(unverified):
            if not any((lag := committed_lag(cluster, job)).values()):
                cluster.produce("orders", ["v"] * 3, 1)
            elif query(f'cursus_consumer_committed_lag{{job="{job}"}}') == lag:
                unverified.remove(job)
        assert not unverified

    def outage_shows():
        assert query("cursus_consumer_ready", "job") == dict.fromkeys(services, 0)
        assert query("cursus_consumer_live", "job") == dict.fromkeys(services, 1)

    with prometheus(tmp_path, services) as query:
        eventually(caught_up)
        for address in services.values():
            promtool("check", "metrics", text=get(address, "/metrics")[1])
        jobs = 'count by (__name__, le) ({__name__=~"cursus_consumer_.*", partition!="1", cause=~"|cpu"})'
        assert query(f"{jobs} != {len(services)}", "__name__") == {}, "all export the same names and buckets"
        eventually(uncommitted_records_show)

        assert_status(services, "/readyz", 200)
        killed = time.monotonic()
        for index in range(len(cluster.brokers)):
            cluster.kill_broker(index)
        eventually(lambda: assert_status(services, "/readyz", 503))
        elapsed = time.monotonic() - killed
        print(f"all examples were unready {elapsed:.1f} s after the kill")
        assert elapsed < 5
        assert_status(services, "/livez", 200)
        eventually(outage_shows)


def test_lag_of_a_paused_consumer_follows_the_broker(cluster, tmp_path):
    def lag_shows():
        assert query("cursus_consumer_lag") == {0: 20, 1: 7}
        assert query("cursus_consumer_committed_lag") == committed_lag(cluster, "paused") == {0: 23, 1: 7}

    settings = {"topic": "orders", "group_id": "paused", "commit_mode": "manual", "metadata_refresh_ms": 1000}
    idle = Consumer(brokers=cluster.brokers, group_id="idle")
    with idle, Consumer(brokers=cluster.brokers, **settings) as consumer:
        consumer.start(timeout=TIMEOUT)
        consumer.pause([1])
        records = [consumer.poll(timeout=TIMEOUT, max_records=1)[0] for _ in range(5)]
        consumer.commit(records[:2])
        consumer.pause([0])
        cluster.produce("orders", ["v"] * 5, 0)

        with (
            serve_monitoring([consumer, idle], ANY_PORT) as server,
            prometheus(tmp_path, {"paused": server.address}) as query,
        ):
            eventually(lag_shows)
            promtool("check", "metrics", text=get(server.address, "/metrics")[1])


def test_every_query_of_the_dashboard_returns_data(cluster, tmp_path):
    dashboard = json.loads((ROOT / "examples/dashboard.json").read_text())
    expressions = [target["expr"] for panel in dashboard["panels"] for target in panel["targets"]]
    assert len(expressions) >= len(dashboard["panels"]) > 0

    variables = {"job": "slow", "group": "slow", "brokers": "cursus", "__rate_interval": "1m"}

    def all_return_data():
        for expression in expressions:
            values = query(Template(expression).substitute(variables), "instance")
            assert values, expression
            assert not any(math.isnan(value) for value in values.values()), expression

    cluster.produce("orders", ["v"] * 1000, 0)
    settings = {"BROKERS": ",".join(cluster.brokers), "TOPIC": "orders", "GROUP_ID": "slow", "ORDERING": "partition"}
    env = os.environ | {f"CURSUS_CONSUMER_{name}": value for name, value in settings.items()}
    command = [sys.executable, Path(__file__).with_name("slow_service.py"), "threads", "wait"]
    with (
        http_server(command, tmp_path / "slow.log", env=env) as address,
        prometheus(tmp_path, {"slow": address}) as query,
    ):
        eventually(all_return_data)
        assert query("cursus_consumer_bottleneck == 1", "cause") == {"ordering": 1}
