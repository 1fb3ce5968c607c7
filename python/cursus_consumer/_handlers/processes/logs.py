"""Passes a worker's log records to the handlers of its parent."""

import logging
import pickle
from collections.abc import Callable
from contextlib import suppress
from typing import Any, NamedTuple

from cursus_consumer._handlers.processes.sent_errors import SentError, try_pickle, try_unpickle

_WORKER_MAIN = "__mp_main__"
"""The `__name__` of the main module in a worker."""

_SCALARS = frozenset({type(None), bool, int, float, str})


class Levels(NamedTuple):
    """The parent's levels, with which a worker drops the records that the parent would not handle."""

    by_logger: dict[str, int]
    disabled_up_to: int


class _SentRecord(NamedTuple):
    scalars: dict[str, object]
    objects: dict[str, tuple[bytes | None, str]]
    """The pickle of each other attribute, and the text that replaces it if that cannot be loaded."""
    error: SentError | None


def current_levels() -> Levels:
    """Return the levels of this process's loggers."""
    manager = logging.root.manager
    loggers = manager.loggerDict.copy()
    by_logger = {name: logger.level for name, logger in loggers.items() if isinstance(logger, logging.Logger)}
    by_logger[""] = logging.root.level
    by_logger[_WORKER_MAIN] = by_logger.get("__main__", logging.NOTSET)
    return Levels(by_logger, manager.disable)


class Forwarder(logging.Handler):
    """A worker's only handler."""

    def __init__(self, send: Callable[[bytes], None]) -> None:
        super().__init__()
        self._send = send

    def install(self, levels: Levels) -> None:
        """Replace the handlers that imports have added. The parent has them too, so each line would appear twice."""
        logging.disable(levels.disabled_up_to)
        for name, level in levels.by_logger.items():
            logger = logging.getLogger(name)
            logger.setLevel(level)
            logger.handlers.clear()
            logger.propagate = True
        logging.root.addHandler(self)

    def emit(self, record: logging.LogRecord) -> None:
        try:
            message = pickle.dumps(_describe(record))
        except Exception:
            self.handleError(record)
            return
        # The pipe breaks only once the parent has ended.
        with suppress(OSError):
            self._send(message)


def _describe(record: logging.LogRecord) -> _SentRecord:
    attributes: dict[str, Any] = vars(record) | {"exc_info": None}
    # Structured loggers pass a dict as the message, for their formatter to read.
    if record.args or not isinstance(record.msg, dict):
        attributes.update(msg=record.getMessage(), args=())
    scalars = {name: value for name, value in attributes.items() if type(value) in _SCALARS}
    objects = {name: (try_pickle(value), str(value)) for name, value in attributes.items() if name not in scalars}
    error = record.exc_info[1] if record.exc_info else None
    return _SentRecord(scalars, objects, None if error is None else SentError(error))


def handle_record(message: bytes) -> None:
    """Pass what a `Forwarder` has sent to this process's logger of the same name."""
    sent: _SentRecord = pickle.loads(message)
    objects = {name: try_unpickle(pickled, text) for name, (pickled, text) in sent.objects.items()}
    record = logging.makeLogRecord(sent.scalars | objects)
    if record.name == _WORKER_MAIN:
        record.name = "__main__"
    if sent.error is not None:
        error = sent.error.restore()
        record.exc_info = (type(error), error, error.__traceback__)

    logger = logging.getLogger(record.name)
    if logger.isEnabledFor(record.levelno):
        logger.handle(record)
