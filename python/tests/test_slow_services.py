"""The diagnosis of the services in slow_services.py. `tests/monitoring` has the causes that need an idle machine."""

import json
import os
import re
import subprocess
import sys
import sysconfig
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import islice
from pathlib import Path

import psycopg
import pytest
from servers import running_postgresql
from support import Background

pytestmark = [
    pytest.mark.second_tier,
    pytest.mark.skipif(bool(sysconfig.get_config_var("Py_GIL_DISABLED")), reason="reads no thread without the GIL"),
]

SERVICES = Path(__file__).with_name("slow_services.py")
QUEUE = "That is a queue for a connection, a lock or a thread"
MORE_SLOTS = "aise concurrency"

MAX_REPORTS = 90
EARLY_FINDINGS = 4

SCHEMA = """
CREATE VIEW slow_prices AS SELECT 1 AS id FROM pg_sleep(0.1);
CREATE TABLE slow_commits ();
CREATE FUNCTION wait() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(0.5); RETURN NULL; END';
CREATE CONSTRAINT TRIGGER wait AFTER INSERT ON slow_commits INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION wait();
"""

SHOP = """
import requests

def handle_order(record, url):
    notify(url)

def notify(url):
    requests.get(url)
"""


class SlowServer(BaseHTTPRequestHandler):
    def do_GET(self):
        is_refused = self.path == "/refuse"
        time.sleep(0 if is_refused else 0.5)
        self.send_response(400 if is_refused else 204)
        self.end_headers()

    def log_message(self, *_):
        pass


class ManyClients(ThreadingHTTPServer):
    request_queue_size = 64

    def handle_error(self, *_):
        """A service is killed in the middle of its requests."""


@pytest.fixture(scope="module")
def environment(tmp_path_factory):
    installed = tmp_path_factory.mktemp("venv") / "site-packages"
    (installed / "shop").mkdir(parents=True)
    (installed / "shop/handlers.py").write_text(SHOP)
    with running_postgresql() as database, ManyClients(("127.0.0.1", 0), SlowServer) as server:
        with psycopg.connect(database) as connection:
            connection.execute(SCHEMA)
        serving = Background(server.serve_forever)
        url = f"http://127.0.0.1:{server.server_port}"
        yield os.environ | {"DATABASE_URL": database, "SERVER_URL": url, "PYTHONPATH": str(installed)}
        server.shutdown()
        serving.result()


@pytest.fixture
def diagnose(cluster, environment):
    """Run a service with a backlog, and return its cause and its detail once it has been behind for a while.

    On a busy machine, the diagnosis may rightly blame the machine for some time, or have too few samples to name a
    place. So this waits for a detail that matches the pattern, and a test asserts what else that finding must say.
    No report, however early, may contain the `harmful` advice.
    """

    def diagnose(service, pattern, harmful=None):
        cluster.produce("orders", ["v"] * 30_000, 0)
        settings = {"BROKERS": ",".join(cluster.brokers), "TOPIC": "orders", "GROUP_ID": "slow", "ORDERING": "none"}
        env = environment | {f"CURSUS_CONSUMER_{name}": value for name, value in settings.items()}
        with subprocess.Popen([sys.executable, SERVICES, service], env=env, stdout=subprocess.PIPE) as process:
            try:
                reports = map(json.loads, islice(process.stdout, MAX_REPORTS))
                findings = (report for report in reports if report[0])
                for index, (cause, detail) in enumerate(findings):
                    print(cause, detail)
                    assert harmful is None or harmful not in detail
                    if index >= EARLY_FINDINGS and re.search(pattern, detail):
                        return cause, detail
            finally:
                process.kill()
        pytest.fail(f"no detail matches {pattern!r}")

    return diagnose


def line_of(service, text):
    """Return the handler's first line that contains the text."""
    lines = SERVICES.read_text().splitlines()
    start = next(index for index, line in enumerate(lines) if f"def {service}(" in line)
    index = next(index for index, line in enumerate(lines) if index > start and text in line)
    return f"slow_services.py:{index + 1} in handle"


@pytest.mark.parametrize(
    ("service", "line", "queue"),
    [
        ("psycopg_pool_of_3", "pool.connection", r"in psycopg_pool\.[\w.]+"),
        pytest.param(
            "sqlalchemy_pool_of_3",
            "engine.begin",
            r"in sqlalchemy\.[\w.]+, in asyncio\.queues\.get",
            marks=pytest.mark.deep,
        ),
        ("django_asynchronous_orm", "afirst", r"in django\.db\.models\.query\.afirst, in asgiref\.sync\.__call__"),
    ],
)
def test_a_queue_of_tasks_is_named_and_gets_no_more_slots(diagnose, service, line, queue):
    diagnose(service, rf"at {line_of(service, line)}, {queue}\. {QUEUE}", harmful=MORE_SLOTS)


def test_a_function_that_has_its_thread_of_asgiref_is_in_no_queue(diagnose):
    _, detail = diagnose("django_with_a_thread_for_each_call", r" in wait, called from slow_services\.py:")
    assert MORE_SLOTS in detail


@pytest.mark.deep
def test_a_pool_that_is_used_on_three_lines_gets_no_more_slots(diagnose):
    _, detail = diagnose("pool_on_three_lines", "of their time in one kind of wait, with ", harmful=MORE_SLOTS)
    assert QUEUE in detail


def test_a_slow_commit_in_a_decorator_names_the_handler_and_the_commit(diagnose):
    _, detail = diagnose("django_slow_commit", r"in django\.db\.backends\.base\.base\._commit")
    handler = line_of("django_slow_commit", "@transaction.atomic")
    assert f"at {handler}, in django.db.backends.base.base._commit, in psycopg." in detail


@pytest.mark.deep
def test_no_place_with_a_small_share_leads_the_detail(diagnose):
    cause, detail = diagnose("many_small_places", MORE_SLOTS)
    assert cause == "concurrency"
    assert all(int(share) >= 20 for share in re.findall(r"spend (\d+) %", detail))


def test_the_export_of_a_span_does_not_look_like_a_request_of_the_application(diagnose):
    _, detail = diagnose("exported_spans", r", in urllib3\.connection\.getresponse")
    assert f"at {line_of('exported_spans', '    price()')}, in opentelemetry.sdk.trace.export.export, in " in detail


def test_an_installed_application_behind_a_lambda_is_named(diagnose):
    _, detail = diagnose("installed_application", r", in requests\.")
    assert "in <lambda>, in shop.handlers.handle_order, in shop.handlers.notify, in requests." in detail


@pytest.mark.deep
def test_duplicates_that_are_skipped_after_a_restart_make_no_slowdown(diagnose):
    diagnose("duplicates_after_a_restart", MORE_SLOTS, harmful="slowed down")


@pytest.mark.deep
def test_calls_that_mostly_fail_are_the_cause_even_without_spare_cpu(diagnose):
    cause, _ = diagnose("refused_without_spare_cpu", "fail", harmful="add members")
    assert cause == "retries"


@pytest.mark.deep
def test_calls_that_wait_keep_their_place_without_spare_cpu(diagnose):
    handler = line_of("retrying_without_spare_cpu", "@tenacity")
    _, detail = diagnose("retrying_without_spare_cpu", rf"at {handler}, in tenacity\.nap\.sleep", harmful="add members")
    assert "That is the delay before a library's retry" in detail


def test_a_blocked_event_loop_is_described_by_what_was_measured(diagnose):
    cause, _ = diagnose("blocking_requests", r"^In \d+ % of the checks, the event loop responded late")
    assert cause == "event_loop"
