"""Identifies the kind of a failure, by which the engine tells a bad record from a pool that has closed at a stop."""

import builtins
import sys
from collections.abc import Iterator
from functools import lru_cache
from itertools import islice
from types import CodeType
from typing import Any

from cursus_consumer._handlers.tracebacks import MAX_FRAMES, PACKAGE

# Python 3.10 has no exception groups.
_GROUP: Any = getattr(builtins, "BaseExceptionGroup", ())
_MAX_ERRORS = 100


def signature_of(error: BaseException) -> str:
    """Hash the types and locations of an error and of all that it wraps. The result is empty if there are too many."""
    pending = [error]
    kinds: dict[int, object] = {}
    while pending:
        current = pending.pop()
        if id(current) in kinds:
            continue
        if len(kinds) == _MAX_ERRORS:
            return ""
        places = frozenset(islice(_places(current), MAX_FRAMES))
        kinds[id(current)] = type(current).__module__, type(current).__qualname__, places
        pending += _wrapped(current)
    return str(hash(frozenset(kinds.values())))


def _wrapped(error: Any) -> list[BaseException]:
    """Return the errors inside this one, including a context that `from None` hides."""
    found = [error.__cause__, error.__context__]
    if isinstance(error.args, tuple):
        found += error.args
    if isinstance(error, _GROUP):
        found += error.exceptions
    return [inner for inner in found if isinstance(inner, BaseException)]


def _places(error: BaseException) -> Iterator[object]:
    entry = error.__traceback__
    while entry is not None:
        code = entry.tb_frame.f_code
        if not code.co_filename.startswith(PACKAGE):
            yield code.co_filename, entry.tb_lineno, _position(code, entry.tb_lasti)
        entry = entry.tb_next


@lru_cache(maxsize=1024)
def _position(code: CodeType, instruction: int) -> object:
    """Locate an instruction in its line. Both calls of `file.write(b"%d" % int(value))` can raise `ValueError`."""
    if sys.version_info >= (3, 11):
        # Once the interpreter has optimised a call, another instruction may raise its errors.
        return next(islice(code.co_positions(), max(instruction, 0) // 2, None), None)
    return instruction
