"""A web service that runs a consumer in the lifespan of a FastAPI application.

    export CURSUS_CONSUMER_BROKERS=127.0.0.1:9000 CURSUS_CONSUMER_TOPIC=orders CURSUS_CONSUMER_GROUP_ID=totals
    uvicorn fastapi_worker:app --app-dir examples

- The consumer shares the server's event loop, so it needs no thread and does not block requests.
- On shutdown, the worker finishes and commits the current records, then leaves the group.
- `/health` fails if the worker has died, so that a supervisor can restart the service.
"""

import asyncio
from collections import Counter
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager

from cursus_consumer import AsyncConsumer, Record, load_settings
from fastapi import FastAPI, HTTPException


class Worker:
    """Counts the records of each key."""

    def __init__(self, consumer: AsyncConsumer) -> None:
        self.consumer = consumer
        self.totals = Counter[str]()

    async def process(self, record: Record) -> None:
        """Process a record. This may await a database or another service."""
        self.totals[record.key.decode()] += 1


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncGenerator[None]:
    """Run the worker for as long as the server runs."""
    async with AsyncConsumer(**load_settings()) as consumer:
        app.state.worker = worker = Worker(consumer)
        app.state.running = running = asyncio.create_task(consumer.run(worker.process))
        yield
        consumer.stop()
        await running


app = FastAPI(lifespan=lifespan)


@app.get("/totals")
async def totals() -> dict[str, int]:
    """Return the number of records per key."""
    return dict(app.state.worker.totals)


@app.get("/health")
async def health() -> dict[str, object]:
    """Report the worker's health and its last error."""
    if app.state.running.done():
        raise HTTPException(503, f"the worker has ended: {app.state.running.exception()!r}")
    stats = app.state.worker.consumer.stats()
    # Tolerate a short broker outage, but report a long one.
    if (stats.failing_seconds or 0) > 60:
        raise HTTPException(503, stats.last_error)
    return {"state": stats.state, "partitions": len(stats.partitions), "last_error": stats.last_error}
