"""Runs the manual's recipes for failures, HTTP and PostgreSQL against failing dependencies."""

import json
import time
from importlib import import_module
from types import SimpleNamespace
from urllib.parse import parse_qsl, urlsplit

import pytest
from cursus_consumer import HandlerFailedError, PermanentError
from cursus_consumer.testing import HandlerCall
from servers import http_reply, running_postgresql, scripted_server
from support import Background, run_python, until
from test_documentation import FIRST_FAILURE_EXAMPLE, example_with, run_example

pytestmark = [pytest.mark.second_tier, pytest.mark.xdist_group("client libraries")]


def recipe(text, **given):
    return run_example(example_with(text), **given)


@pytest.fixture
def job(cluster, make_consumer):
    cluster.produce("orders", ["good", "bad", "last"], partition=0)
    return make_consumer(stop_at_end=True, handler_retry_backoff_ms=1)


def given_up(job, process):
    """Run the first example of docs/failures.md, and return the values that it gives up."""
    values = []

    def run(handler, **options):
        # Retries would hide an error that is not classified.
        options |= {"max_retries": 0, "dead_letter_topic": None}
        job.run(handler, **options, on_failure=lambda record, _: values.append(record.value))

    recipe(FIRST_FAILURE_EXAMPLE, consumer=SimpleNamespace(run=run), process=process)
    return values


def client(library):
    """Return a client for the HTTP recipe. The manual says to omit `allow_redirects` with httpx."""
    module = import_module(library)
    if library == "requests":
        return module
    return SimpleNamespace(post=lambda url, allow_redirects, **options: module.post(url, **options))


@pytest.mark.parametrize("library", ["httpx", "requests"])
@pytest.mark.parametrize("status", [301, 302, 303])
def test_http_recipe_commits_nothing_after_a_redirect(job, cluster, group, library, status):
    with scripted_server(http_reply(status, "Location: /login\r\n"), http_reply(200)) as port:
        process = recipe("Retry-After", requests=client(library), url=f"http://127.0.0.1:{port}")["process"]
        with pytest.raises(HandlerFailedError) as raised:
            job.run(process)
    assert str(raised.value.__cause__) == f"HTTP {status}"
    job.close()
    assert sum(cluster.committed(group, "orders").values()) == 0


@pytest.mark.parametrize("library", ["httpx", "requests"])
def test_http_recipe_gives_up_only_on_the_rejected_record(job, library, monkeypatch):
    monkeypatch.setenv("no_proxy", "*")
    busy = [http_reply(429, f"Retry-After: {it}\r\n") for it in ("1", "-1", "NaN", "Wed, 21 Oct 2015 07:28:00 GMT")]
    replies = [*busy, http_reply(200), http_reply(422), "reset", http_reply(503), http_reply(529), http_reply(200)]
    with scripted_server(*replies) as port:
        process = recipe("Retry-After", requests=client(library), url=f"http://127.0.0.1:{port}")["process"]
        start = time.monotonic()
        assert given_up(job, process) == [b"bad"]
    assert job.stats().handler_failures == 8 and time.monotonic() - start >= 1


@pytest.mark.parametrize("library", ["psycopg_pool", "sqlalchemy"])
def test_database_recipe_replaces_read_only_connections(job, library):
    psycopg = pytest.importorskip("psycopg")

    def insert(record):
        with names["engine"].begin() as connection:
            connection.exec_driver_sql("INSERT INTO orders VALUES (%s)", (record.value,))

    with running_postgresql() as url, psycopg.connect(url, autocommit=True) as admin:
        admin.execute("CREATE TABLE orders (value bytea CHECK (value <> 'bad'))")
        # A session keeps this setting for life, like one with a former primary.
        admin.execute("ALTER ROLE test SET default_transaction_read_only = on")
        is_engine = library == "sqlalchemy"
        names = recipe(library, database_url=url.replace(":", "+psycopg:", 1) if is_engine else url)
        try:
            running = Background(lambda: given_up(job, insert if is_engine else names["process"]))
            until(lambda: job.stats().handler_failures >= 2, "the writes are refused")
            admin.execute("ALTER ROLE test RESET default_transaction_read_only")
            assert running.result() == [b"bad"]
        finally:
            (names["engine"].dispose if is_engine else names["pool"].close)()
        assert admin.execute("SELECT value FROM orders").fetchall() == [(b"good",), (b"last",)]


DJANGO_JOB = """
import django, json, logging, warnings
from django.conf import settings
from django.db import connection

# Django leaves the persistent connection of a thread that ends to the garbage collector.
warnings.simplefilter("ignore", ResourceWarning)
recipe, brokers, database, concurrency = sys.argv[1:]
settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", **json.loads(database)}})
django.setup()
exec(recipe)

def save_order(record):
    with connection.cursor() as cursor:
        if record.offset == 0 and not handler_context().waited:
            cursor.execute("SELECT pg_terminate_backend(pg_backend_pid())")
        cursor.execute("SELECT pg_sleep(0.01)")

logging.disable()
with Consumer(brokers=brokers, stop_at_end=True, **SETTINGS) as job:
    job.run(process, ordering="none", concurrency=int(concurrency), unavailable_on=is_network_error)
print(job.reached_end, job.stats().handler_failures)
"""


def test_django_recipe_replaces_a_dead_connection_and_returns_pooled_ones(cluster):
    pytest.importorskip("psycopg")
    block = example_with("django")
    with running_postgresql() as url:
        server = dict(parse_qsl(urlsplit(url).query))
        # With one thread, the retry gets the connection that has died.
        persistent = {"CONN_MAX_AGE": None, "OPTIONS": server}, "1"
        pooled = {"OPTIONS": {**server, "pool": {"min_size": 2, "timeout": 10}}}, "8"
        for partition, (database, concurrency) in enumerate([persistent, pooled]):
            cluster.produce("orders", ["order"] * 20, partition=partition)
            arguments = block, cluster.brokers[0], json.dumps({"NAME": "postgres", **database}), concurrency
            assert run_python(DJANGO_JOB, *arguments) == "True 1"


@pytest.mark.parametrize(("waited", "error"), [(599, ConnectionError), (601, PermanentError)])
def test_a_record_is_given_up_after_its_wait(waited, error):
    def deliver(_):
        raise ConnectionError

    with HandlerCall(waited=waited), pytest.raises(error):
        recipe("waited", deliver=deliver)["process"](None)
