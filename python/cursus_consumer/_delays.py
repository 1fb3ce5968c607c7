"""Reads the delay that a handler asks for. It often comes from a server, so no value may raise an error."""

from contextlib import suppress
from datetime import UTC, datetime, timedelta
from math import inf
from typing import Any

# This import takes longer than that of this package.
lazy from email.utils import parsedate_to_datetime


def delay_seconds(delay: object) -> float | None:
    """Convert seconds, a `timedelta` or a `Retry-After` header. Return None, for the backoff, if it is unusable."""
    if delay is None or isinstance(delay, bool):
        return None
    try:
        seconds = _convert(delay)
    # The import of the date parser raises OSError if the process is out of descriptors.
    except TypeError, ValueError, OverflowError, OSError:
        return None
    return seconds if 0 <= seconds < inf else None


def _convert(delay: Any) -> float:
    if isinstance(delay, timedelta):
        return delay.total_seconds()
    with suppress(ValueError):
        return float(delay)
    date = parsedate_to_datetime(str(delay))
    return (date.replace(tzinfo=date.tzinfo or UTC) - datetime.now(UTC)).total_seconds()
