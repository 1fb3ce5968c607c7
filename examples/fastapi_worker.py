"""A web service that reads a topic while it runs: a consumer in the lifespan of a FastAPI application.

    export CURSUS_CONSUMER_BROKERS=127.0.0.1:9000 CURSUS_CONSUMER_TOPIC=orders CURSUS_CONSUMER_GROUP_ID=totals
    uvicorn fastapi_worker:app --app-dir examples

- The consumer waits on the server's own event loop: requests are answered meanwhile, and no thread is needed.
- When the server stops, the record in hand is finished and acknowledged, and then the group is left.
- A worker that dies must not go unnoticed: `/health` says so, and whoever watches the service starts it again.
"""

import asyncio
from collections import Counter
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager

from cursus_consumer import AsyncConsumer, MaxPollIntervalError, RebalancingError, Record, load_settings
from fastapi import FastAPI, HTTPException


class Worker:
    """Counts the records of each key."""

    def __init__(self, consumer: AsyncConsumer) -> None:
        self.consumer = consumer
        self.totals = Counter[str]()
        self.stopping = False

    async def process(self, record: Record) -> None:
        """Do whatever a record asks for. It may wait for others: a database, another service."""
        self.totals[record.key.decode()] += 1

    async def run(self) -> None:
        """Work until it is told to stop."""
        while not self.stopping:
            try:
                for record in await self.consumer.poll(timeout=0.5):
                    await self.process(record)
                    self.consumer.ack(record)
                    if self.stopping:
                        break
            except (RebalancingError, MaxPollIntervalError):
                # Others go on where it had acknowledged; the next poll has what is this one's now.
                continue


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncGenerator[None]:
    """Work for as long as the server runs."""
    async with AsyncConsumer(**load_settings(commit_mode="ack")) as consumer:
        app.state.worker = worker = Worker(consumer)
        app.state.running = running = asyncio.create_task(worker.run())
        yield
        worker.stopping = True
        await running


app = FastAPI(lifespan=lifespan)


@app.get("/totals")
async def totals() -> dict[str, int]:
    """How many records there were of each key."""
    return dict(app.state.worker.totals)


@app.get("/health")
async def health() -> dict[str, object]:
    """Whether it works, and what keeps it from that."""
    if app.state.running.done():
        raise HTTPException(503, f"the worker has ended: {app.state.running.exception()!r}")
    stats = app.state.worker.consumer.stats()
    # A broker may be away for a while. Longer than that is somebody's to look at.
    if (stats.failing_seconds or 0) > 60:
        raise HTTPException(503, stats.last_error)
    return {"state": stats.state, "partitions": len(stats.partitions), "last_error": stats.last_error}
