"""The library functions in which a call waits for something that more calls at once would make worse."""

from collections.abc import Mapping

Waits = Mapping[str, str]
"""The kinds of wait by function, or by package for all of its functions."""

BLOCKING_WAITS: Waits = {
    # A free connection, a lock or a thread.
    "httpcore._synchronization.wait": "queue",
    "logging.acquire": "queue",
    "logging.handle": "queue",
    "psycopg_pool": "queue",
    "queue.get": "queue",
    "redis.connection.get_connection": "queue",
    "sqlalchemy.util.queue.get": "queue",
    "threading.acquire": "queue",
    "urllib3.connectionpool._get_conn": "queue",
    # The delay before the library's own retry.
    "backoff": "retry",
    "botocore.endpoint._needs_retry": "retry",
    "tenacity": "retry",
    "urllib3.util.retry._sleep_backoff": "retry",
    "urllib3.util.retry.sleep_for_retry": "retry",
}
"""Those that can block a thread. An event loop's thread that is in any of the others is working, and not waiting."""

ALL_WAITS: Waits = {
    **BLOCKING_WAITS,
    "aiohttp.connector._wait_for_available_connection": "queue",
    "asgiref.sync.__call__": "queue",
    "asyncio.locks.acquire": "queue",
    "asyncio.queues.get": "queue",
    "asyncio.threads.to_thread": "queue",
    "asyncpg.pool._acquire_impl": "queue",
}
"""Also the coroutines, which wait by suspending their task."""


def wait_in(function: str, waits: Waits) -> str:
    """Return `queue`, `retry` or nothing for a function, which is named with its module."""
    return waits.get(function) or waits.get(function.partition(".")[0], "")
