"""A web service that runs a consumer in the lifespan of a FastAPI application.

    pip install fastapi uvicorn prometheus-client
    export CURSUS_CONSUMER_BROKERS=127.0.0.1:9000 CURSUS_CONSUMER_TOPIC=orders CURSUS_CONSUMER_GROUP_ID=totals
    export CURSUS_CONSUMER_DEAD_LETTER_TOPIC=orders.failed
    uvicorn fastapi_worker:app --app-dir examples

- The consumer shares the server's event loop, so it needs no thread and does not block requests.
- On shutdown, the worker finishes and commits the current records, then leaves the group.
- `/livez` fails if the service needs a restart. `/readyz` also fails during a broker outage, and while records wait for
  a dependency. Without the dead-letter topic, the first failure ends the worker.
- `/metrics` serves Prometheus, and `/health` summarises a live worker.
- Only the log says why a probe fails, because a handler's error may contain a secret.
"""

import asyncio
import logging
from collections import Counter
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager

from cursus_consumer import AsyncConsumer, Record, load_settings
from cursus_consumer.prometheus import register_metrics
from fastapi import FastAPI, HTTPException, Response
from prometheus_client import CONTENT_TYPE_LATEST, generate_latest

logger = logging.getLogger("worker")


class Worker:
    """Counts the records of each key."""

    def __init__(self, consumer: AsyncConsumer) -> None:
        self.consumer = consumer
        self.totals = Counter[str]()

    async def process(self, record: Record) -> None:
        """Process a record. This may await a database or another service."""
        self.totals[record.key.decode()] += 1


def log_failure(running: asyncio.Task[None]) -> None:
    """Log why the run has failed. Nothing awaits its task until the server shuts down."""
    if not running.cancelled() and (error := running.exception()) is not None:
        logger.error("the worker has ended: %r", error)


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncGenerator[None]:
    """Run the worker for as long as the server runs."""
    async with AsyncConsumer(**load_settings()) as consumer:
        register_metrics(consumer)
        app.state.worker = worker = Worker(consumer)
        run = consumer.run(worker.process, ordering="key", handler_timeout=30)
        app.state.running = running = asyncio.create_task(run)
        running.add_done_callback(log_failure)
        yield
        consumer.stop()
        await running


app = FastAPI(lifespan=lifespan)


@app.get("/totals")
async def totals() -> dict[str, int]:
    """Return the number of records per key."""
    return dict(app.state.worker.totals)


@app.get("/metrics")
def metrics() -> Response:
    """Return the metrics of the consumer and the process."""
    return Response(generate_latest(), media_type=CONTENT_TYPE_LATEST)


@app.get("/livez")
async def livez() -> str:
    """Fail if the run has ended, or the consumer has failed or is stuck."""
    if app.state.running.done():
        raise HTTPException(503, "the worker has ended")
    status = app.state.worker.consumer.health()
    if not status.live:
        logger.warning("the consumer is not live: %s", status.reason)
        raise HTTPException(503, "the consumer is not live")
    return "ok"


@app.get("/readyz")
async def readyz() -> str:
    """Fail unless the consumer can fetch and commit."""
    await livez()
    status = app.state.worker.consumer.health()
    if not status.ready:
        logger.warning("the consumer is not ready: %s", status.reason)
        raise HTTPException(503, "the consumer is not ready")
    return "ok"


@app.get("/health")
async def health() -> dict[str, object]:
    """Report the worker's state and its number of partitions."""
    await livez()
    stats = app.state.worker.consumer.stats()
    return {"state": stats.state, "partitions": len(stats.partitions)}
