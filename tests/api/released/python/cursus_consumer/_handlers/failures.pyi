...
import builtins
from collections import OrderedDict
from collections.abc import Iterator
from enum import IntEnum
from threading import Lock
from typing import Any, Generic, NamedTuple, TypeVar
from cursus_consumer._delays import delay_seconds
from cursus_consumer._handlers.matching import Matcher
from cursus_consumer._handlers.tracebacks import format_location, format_traceback, frames_of
from cursus_consumer._native import Batch
from cursus_consumer._typing import ErrorTypes
from cursus_consumer.errors import PermanentError, RetryAfterError, UnavailableError
_T = TypeVar('_T')
_GROUP: Any = getattr(builtins, 'ExceptionGroup', ())
_MAX_DESCRIBED = 5
_MAX_NOTES = 10000
class _Kind(IntEnum):
    ...
    PERMANENT = 0
    RETRYABLE = 1
    RETRY_AFTER = 2
    UNAVAILABLE = 3
class Failure(NamedTuple):
    ...
    cause: str
    kind: str
    delay: float | None
    location: str
    traceback: str
class CallErrors(NamedTuple):
    ...
    cause: Exception
    handler_error: Exception | None = None
class Classifier:
    ...
    def __init__(self, unavailable_on: ErrorTypes | None, permanent_on: ErrorTypes | None) -> None:
        ...
    def failure(self, error: Exception) -> Failure:
        ...
    def _kind(self, path: tuple[Exception, ...]) -> _Kind:
        ...
    def _is_excepted(self, error: Exception) -> bool:
        ...
def _paths(error: Any) -> Iterator[tuple[Exception, ...]]:
    ...
def _delay(error: Exception) -> float | None:
    ...
def _describe(error: Any) -> str:
    ...
def _headline(error: BaseException) -> str:
    ...
class CallNotes(Generic[_T]):
    ...
    def __init__(self) -> None:
        ...
    def put(self, item: Any, attempt: int, note: _T) -> None:
        ...
    def pop(self, item: Any, attempt: int) -> _T | None:
        ...
def _key(item: Any, attempt: int) -> tuple[object, ...]:
    ...
