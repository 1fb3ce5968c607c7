"""Passes a worker's log records to the handlers of its parent."""

import logging
import pickle
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Any, NamedTuple

from cursus_consumer._handlers.processes.sent_errors import (
    WORKER_MAIN,
    SentError,
    name_in_parent,
    try_pickle,
    try_unpickle,
)

_SCALARS = frozenset({type(None), bool, int, float, str})

_CONSOLES = ("<stdout>", "<stderr>")

_HandlerKey = tuple[str, str, str, str | None]
"""The logger, class, name and destination that identify a log handler across processes."""


class Levels(NamedTuple):
    """The parent's levels, with which a worker drops the records that the parent would not handle."""

    by_logger: dict[str, int]
    disabled_up_to: int


class _SentValues(NamedTuple):
    """The values of a dict. Each travels alone, so that one without a pickle does not lose the others."""

    values: dict[str, Any]
    """The scalars, and for each other value the text that replaces it if its pickle cannot be loaded."""
    pickles: dict[str, bytes | None]
    error: SentError | None
    """The exception that `exc_info` stands for."""


class _WorkerHandler(NamedTuple):
    """One of the worker's own log handlers. Filters are compared by name, because running one can change its state."""

    key: _HandlerKey
    filters: frozenset[str]


class _SentRecord(NamedTuple):
    attributes: _SentValues
    event: _SentValues | None
    """Structured loggers pass a dict as the message, for their formatter to read."""
    handled_by: list[_WorkerHandler]
    """The worker's own handlers that have got the record."""


def current_levels() -> Levels:
    """Return the levels of this process's loggers."""
    manager = logging.root.manager
    loggers = manager.loggerDict.copy()
    by_logger = {name: logger.level for name, logger in loggers.items() if isinstance(logger, logging.Logger)}
    by_logger[""] = logging.root.level
    by_logger[WORKER_MAIN] = by_logger.get("__main__", logging.NOTSET)
    return Levels(by_logger, manager.disable)


class Forwarder(logging.Handler):
    """A worker's only handler, apart from those that its initializer adds."""

    def __init__(self, send: Callable[[bytes], None]) -> None:
        super().__init__()
        self._send = send
        self._shared_loggers: list[logging.Logger] = []

    def install(self, levels: Levels) -> None:
        """Replace the handlers that imports have added. The parent has them too, so each line would appear twice."""
        logging.disable(levels.disabled_up_to)
        for name, level in levels.by_logger.items():
            logger = logging.getLogger(name)
            logger.setLevel(level)
            logger.handlers.clear()
            logger.propagate = True
            self._shared_loggers.append(logger)
        logging.root.addHandler(self)

    @contextmanager
    def undoing_imports(self) -> Iterator[None]:
        """Like `install`, undo what the imports in this block do to the loggers that the parent has too."""
        saved = [(logger, logger.level, logger.handlers.copy(), logger.propagate) for logger in self._shared_loggers]
        enabled = [logger for logger in self._shared_loggers if not logger.disabled]
        yield
        for logger, level, handlers, propagates in saved:
            logger.setLevel(level)
            logger.handlers = handlers
            logger.propagate = propagates
        for logger in enabled:
            logger.disabled = False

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
    attributes = vars(record).copy()
    event = None
    if record.args or not isinstance(record.msg, dict):
        attributes.update(msg=record.getMessage(), args=())
    elif type(record.msg) is dict and all(type(name) is str for name in record.msg):
        event = _describe_values(attributes.pop("msg"))

    # Only a known destination shows that the parent's handler would repeat the line. Otherwise it might lose it.
    own = [
        _WorkerHandler(key, _filter_names(handler))
        for key, handler in _handlers_of(logging.getLogger(record.name))
        if record.levelno >= handler.level and _destination(handler) is not None
    ]
    return _SentRecord(_describe_values(attributes), event, own)


def _describe_values(original: dict[str, Any]) -> _SentValues:
    error = _exception_of(original.get("exc_info"))
    values = original.copy() if error is None else original | {"exc_info": None}
    objects = {name: value for name, value in values.items() if type(value) not in _SCALARS}
    pickles = {name: try_pickle(value) for name, value in objects.items()}
    texts = {name: _text_of(value) for name, value in objects.items()}
    return _SentValues(values | texts, pickles, None if error is None else SentError(error))


def _exception_of(exc_info: Any) -> BaseException | None:
    """Accept the forms that `logging` and structlog do."""
    if exc_info is True:
        return sys.exc_info()[1]
    error = exc_info[1] if isinstance(exc_info, tuple) and len(exc_info) == 3 else exc_info
    return error if isinstance(error, BaseException) else None


def _text_of(value: object) -> str:
    with suppress(Exception):
        return str(value)
    return object.__repr__(value)


def _restore_values(sent: _SentValues) -> dict[str, Any]:
    values = sent.values | {name: try_unpickle(pickled, sent.values[name]) for name, pickled in sent.pickles.items()}
    if sent.error is not None:
        error = sent.error.restore()
        values["exc_info"] = (type(error), error, error.__traceback__)
    return values


def _handlers_of(first: logging.Logger) -> Iterator[tuple[_HandlerKey, logging.Handler]]:
    """Yield the handlers that a logger's records reach."""
    logger: logging.Logger | None = first
    while logger is not None:
        for handler in logger.handlers.copy():
            key = (name_in_parent(logger.name), type(handler).__qualname__, str(handler.name), _destination(handler))
            yield key, handler
        logger = logger.parent if logger.propagate else None


def _destination(handler: logging.Handler) -> str | None:
    """Return the file, stream or address to which a handler writes, or None if that may be inside its own process."""
    if isinstance(handler, logging.FileHandler):
        return handler.baseFilename
    if isinstance(handler, logging.StreamHandler):
        name = getattr(handler.stream, "name", None)
        # The number of a descriptor means something else in each process.
        return name if isinstance(name, str) else None
    address = [getattr(handler, name, None) for name in ("address", "host", "url", "mailhost")]
    if any(address):
        return str(address)
    # Django's handler takes its recipients from the settings, which `django.setup` loads in each process.
    classes = [(kind.__module__, kind.__name__) for kind in type(handler).__mro__]
    return "settings.ADMINS" if ("django.utils.log", "AdminEmailHandler") in classes else None


def _filter_names(handler: logging.Handler) -> frozenset[str]:
    names: set[str] = set()
    for log_filter in handler.filters:
        kind = getattr(log_filter, "__qualname__", type(log_filter).__qualname__)
        logger_name = getattr(log_filter, "name", "")
        names.add(f"{kind} {logger_name}")
    return frozenset(names)


class _Twins(threading.local):
    """The handlers that must skip the record which this thread forwards, because the worker has handled it likewise."""

    handlers: tuple[logging.Handler, ...] = ()


_twins = _Twins()


class _TwinFilter(NamedTuple):
    """Filters for the same handler are equal, so a handler gets only one."""

    handler: logging.Handler

    def filter(self, record: logging.LogRecord) -> bool:
        return self.handler not in _twins.handlers


def _find_twins(logger: logging.Logger, handled_by: list[_WorkerHandler]) -> tuple[logging.Handler, ...]:
    if not handled_by:
        return ()
    twins: list[logging.Handler] = []
    for key, handler in _handlers_of(logger):
        filters = _filter_names(handler)
        # A filter that only the worker has may have dropped the record.
        if any(own.key == key and own.filters <= filters for own in handled_by):
            twins.append(handler)
    # A parent without handlers prints warnings, unless the worker has done so.
    destinations = [destination for (*_, destination), filters in handled_by if not filters]
    if logging.lastResort is not None and any(destination in _CONSOLES for destination in destinations):
        twins.append(logging.lastResort)
    return tuple(twins)


def handle_record(message: bytes) -> None:
    """Pass what a `Forwarder` has sent to this process's logger of the same name."""
    sent: _SentRecord = pickle.loads(message)
    record = logging.makeLogRecord(_restore_values(sent.attributes))
    record.name = name_in_parent(record.name)
    if sent.event is not None:
        record.msg = _restore_values(sent.event)

    logger = logging.getLogger(record.name)
    if not logger.isEnabledFor(record.levelno):
        return
    # Calling the other handlers directly would bypass the error trackers, which hook into `Logger.handle`.
    _twins.handlers = _find_twins(logger, sent.handled_by)
    for handler in _twins.handlers:
        handler.addFilter(_TwinFilter(handler))
    try:
        logger.handle(record)
    finally:
        _twins.handlers = ()
