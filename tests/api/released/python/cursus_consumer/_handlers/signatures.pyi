...
import builtins
import sys
from collections.abc import Iterator
from functools import lru_cache
from itertools import islice
from types import CodeType
from typing import Any
from cursus_consumer._handlers.tracebacks import MAX_FRAMES, PACKAGE
_GROUP: Any = getattr(builtins, 'BaseExceptionGroup', ())
_MAX_ERRORS = 100
def signature_of(error: BaseException) -> str:
    ...
def _wrapped(error: Any) -> list[BaseException]:
    ...
def _places(error: BaseException) -> Iterator[object]:
    ...
@lru_cache(maxsize=1024)
def _position(code: CodeType, instruction: int) -> object:
    ...
