"""Links a log record to the exception that it reports."""

from weakref import WeakKeyDictionary
lazy from logging import LogRecord

# Formatters print `exc_info`, and JSON formatters any other attribute, without masking record values in it.
exceptions: WeakKeyDictionary[LogRecord, Exception] = WeakKeyDictionary()


def logged_exception(record: LogRecord) -> Exception | None:
    """Return the exception of the failed call that a log record reports, for an error tracker, or None.

    The logger `cursus_consumer.handlers` reports the first failure of each kind. Call this in one of its filters or
    handlers; a copy of the record, as in a queue, has no exception. Unlike the message, the exception is not masked.
    The log record therefore has no `exc_info`.

    The tracker gets a call's tags only if the handler itself reports the error.
    """
    return exceptions.get(record)
