"""Services that fall behind, each with real libraries. The argument names one, and the environment has the rest.

Each function returns or yields a handler. `main` runs it, and prints the diagnosis once a second.
"""

import asyncio
import inspect
import json
import os
import sys
import threading
import time
from contextlib import asynccontextmanager
from itertools import count

from cursus_consumer import AsyncConsumer, Consumer, load_settings

CALL_SECONDS = 0.1
QUERY = f"SELECT pg_sleep({CALL_SECONDS})"
DATABASE = os.environ["DATABASE_URL"]
SERVER = os.environ["SERVER_URL"]


def set_up_django():
    import django
    from django.conf import settings
    from psycopg.conninfo import conninfo_to_dict

    parts = conninfo_to_dict(DATABASE)
    database = {"NAME": parts["dbname"], "HOST": parts["host"], "USER": parts["user"]}
    settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", **database}})
    django.setup()


def django_model():
    """Return a model whose every query is slow."""
    set_up_django()
    from django.db import models

    class Price(models.Model):
        class Meta:
            app_label = "shop"
            db_table = "slow_prices"

    return Price


@asynccontextmanager
async def psycopg_pool_of_3():
    from psycopg_pool import AsyncConnectionPool

    async def handle(_):
        async with pool.connection() as connection:
            await connection.execute(QUERY)

    async with AsyncConnectionPool(DATABASE, min_size=3, open=False) as pool:
        yield handle


@asynccontextmanager
async def sqlalchemy_pool_of_3():
    from sqlalchemy import text
    from sqlalchemy.ext.asyncio import create_async_engine

    async def handle(_):
        async with engine.begin() as connection:
            await connection.execute(text(QUERY))

    engine = create_async_engine(DATABASE.replace(":", "+psycopg:", 1), pool_size=3, max_overflow=0)
    yield handle


@asynccontextmanager
async def django_asynchronous_orm():
    prices = django_model().objects

    async def handle(_):
        await prices.afirst()

    yield handle


@asynccontextmanager
async def django_with_a_thread_for_each_call():
    from asgiref.sync import ThreadSensitiveContext, sync_to_async

    async def handle(_):
        async with ThreadSensitiveContext():
            await sync_to_async(wait)()

    def wait():
        # The event loop waits for each thread to start. With shorter calls, a busy machine makes that the bottleneck.
        time.sleep(10 * CALL_SECONDS)

    yield handle


@asynccontextmanager
async def blocking_requests():
    import requests

    async def handle(_):
        requests.get(SERVER)

    yield handle


def django_slow_commit():
    set_up_django()
    from django.db import connection, transaction

    @transaction.atomic
    def handle(_):
        with connection.cursor() as cursor:
            cursor.execute("INSERT INTO slow_commits DEFAULT VALUES")

    return handle


def exported_spans():
    import requests
    from opentelemetry.sdk.trace import TracerProvider
    from opentelemetry.sdk.trace.export import ConsoleSpanExporter, SimpleSpanProcessor

    # Like the OTLP exporter, this posts each span with requests, and has no frame of the application.
    collector = type("Collector", (), {"write": staticmethod(requests.get), "flush": staticmethod(int)})
    provider = TracerProvider()
    provider.add_span_processor(SimpleSpanProcessor(ConsoleSpanExporter(out=collector, formatter=lambda _: SERVER)))

    @provider.get_tracer("shop").start_as_current_span("price")
    def price():
        pass

    def handle(_):
        price()

    return handle


def installed_application():
    from shop import handlers

    return lambda record: handlers.handle_order(record, SERVER)


def pool_on_three_lines():
    from psycopg_pool import ConnectionPool

    pool = ConnectionPool(DATABASE, min_size=2, open=True)

    def handle(_):
        with pool.connection() as connection:
            connection.execute(QUERY)
        with pool.connection() as connection:
            connection.execute(QUERY)
        with pool.connection() as connection:
            connection.execute(QUERY)

    return handle


def many_small_places():
    import requests

    def handle(_):
        requests.get(SERVER)
        requests.get(SERVER)
        requests.get(SERVER)
        requests.get(SERVER)
        requests.get(SERVER)
        requests.get(SERVER)
        requests.get(SERVER)
        requests.get(SERVER)
        requests.get(SERVER)
        requests.get(SERVER)

    return handle


def duplicates_after_a_restart():
    import requests

    calls = count()

    def handle(_):
        if next(calls) >= 40:
            requests.get(SERVER)

    return handle


def compute_in_background():
    """Use all of the CPU that Python code can have, on any machine."""

    def compute():
        while True:
            sum(range(1_000))

    threading.Thread(target=compute, daemon=True).start()


def refused_without_spare_cpu():
    import requests

    compute_in_background()
    calls = count()

    def handle(_):
        path = "/refuse" if next(calls) % 3 else "/"
        requests.get(SERVER + path).raise_for_status()

    return handle


def retrying_without_spare_cpu():
    import tenacity

    compute_in_background()

    @tenacity.retry(retry=tenacity.retry_if_result(bool), wait=tenacity.wait_fixed(1))
    def handle(record):
        is_first_attempt = record.offset not in seen
        seen.add(record.offset)
        return is_first_attempt or None

    seen = set()
    return handle


def report(consumer):
    while True:
        time.sleep(1)
        statistics = consumer.stats()
        print(json.dumps([statistics.bottleneck, statistics.bottleneck_detail]), flush=True)


async def run_on_asyncio(service):
    async with service() as handle, AsyncConsumer(**load_settings()) as consumer:
        threading.Thread(target=report, args=[consumer], daemon=True).start()
        await consumer.run(handle)


def main(name):
    service = globals()[name]
    if inspect.isasyncgenfunction(inspect.unwrap(service)):
        asyncio.run(run_on_asyncio(service))
        return
    with Consumer(**load_settings()) as consumer:
        threading.Thread(target=report, args=[consumer], daemon=True).start()
        # Under the default budget, a service whose calls mostly fail would wait, and be diagnosed as waiting.
        consumer.run(service(), on_failure=lambda *_: None, max_retries=0, max_failures_per_minute=1_000_000)


if __name__ == "__main__":
    main(sys.argv[1])
