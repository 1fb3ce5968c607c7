"""Finds the outputs in what a handler returns, and checks that it is neither work that has yet to run nor an error."""

import itertools
from collections import deque
from collections.abc import Awaitable, Callable
from concurrent.futures import Future
from itertools import islice
from types import AsyncGeneratorType, CoroutineType, GeneratorType, MappingProxyType
from typing import Any, NoReturn

from cursus_consumer._native import Batch, Output, Record

# The iterators that do their work only when consumed, so that a handler must not return one. Other iterators are
# allowed: `lambda record: cursor.execute(…)` returns one after doing its work.
_LAZY_ITERATORS = (map, filter, zip, enumerate, *(it for it in vars(itertools).values() if hasattr(it, "__next__")))
_LAZY: dict[type, str] = {
    GeneratorType: "inside the handler or on_failure, use a for loop instead of yield or a generator expression",
    AsyncGeneratorType: "inside the handler or on_failure, use a loop instead of yield or a generator expression",
    **dict.fromkeys(
        _LAZY_ITERATORS,
        "inside the handler or on_failure, use a for loop instead of map, filter or another lazy iterator",
    ),
}
_DEFERRED: dict[type, str] = {
    **_LAZY,
    Future: "make the handler or on_failure wait for the future: call its result() before returning",
    Awaitable: "await it inside an async def handler or on_failure, and use AsyncConsumer to run that function",
}
_DEFERRED_TYPES = tuple(_DEFERRED)
_DEFERRED_ITEMS = (*_LAZY, CoroutineType)
# `frozendict` is no subclass of `dict`.
_MAPPINGS: tuple[type[Any], ...] = (dict, MappingProxyType, frozendict)
_VIEWS: tuple[type[Any], ...] = (type({}.values()), type({}.items()))
_COLLECTIONS: tuple[type[Any], ...] = (list, tuple, set, frozenset, deque, *_MAPPINGS, *_VIEWS)
_SEQUENCES = (list, tuple)
_SCALARS = frozenset({type(None), bool, int, float, str, bytes})
_VALUES = (bytes, str, bytearray, memoryview)
_OUTPUTS = frozenset({bytes, Output})

NEVER_AWAITABLE = _SCALARS | {Output, list, tuple, dict}
"""The common types of results. `isawaitable` takes longer than the rest of a result's check."""

Outputs = list[bytes | Output]
"""A call's outputs, in a list that the handler does not have. They are immutable, and can always be pickled."""

ResultCheck = Callable[[Any, int], Outputs | None]
"""Takes a result and a search width, and raises unless the call has succeeded. It accepts its own result too."""


class DeferredWork(BaseException):
    """A handler or `on_failure` returned before doing its work, for example by returning an unawaited coroutine.

    This is not an `Exception`, so it ends the run instead of reaching `on_failure`, which could skip the record.
    """


class WrongResult(BaseException):
    """A handler returned something that is no output. Its arguments are those of `Job.reject_result`."""


def _is_future(item: object) -> bool:
    return hasattr(type(item), "add_done_callback")


def _find_work(result: Any, width: int | None) -> list[Any]:
    """Return the futures, coroutines and lazy iterators in a result and in the built-in collections within it.

    With a `width`, visit only that many items of each collection, and a few times as many in total.
    """
    found, items, seen = [], [result], set()
    # This loop also visits the items that it appends.
    for item in items:
        if type(item) in _SCALARS or id(item) in seen:
            continue
        seen.add(id(item))
        if isinstance(item, _COLLECTIONS):
            if width is None or len(items) < 4 * width:
                items.extend(islice(item, width))
                if isinstance(item, _MAPPINGS):
                    items.extend(islice(item.values(), width))
        elif isinstance(item, _DEFERRED_ITEMS) or _is_future(item):
            found.append(item)
    return found


def _check_work(work: list[Any], width: int) -> None:
    if unfinished := [item for item in work if isinstance(item, _DEFERRED_ITEMS) or not item.done()]:
        for item in unfinished:
            if isinstance(item, CoroutineType):
                item.close()
        name = type(unfinished[0]).__name__
        raise DeferredWork(
            f"the handler or on_failure returned an unfinished {name}: wait for it, or loop over it, before returning"
        )
    # If an executor ran an `async def` function, the future's result is a coroutine that was never awaited.
    for future in work:
        if isinstance(future, Future) and not future.cancelled() and future.exception() is None:
            _check_contents(future.result(), width)
    for future in work:
        # `result()` would raise CancelledError, which would look like a cancellation of the handler call itself.
        if future.cancelled():
            raise RuntimeError(
                "the handler or on_failure returned a cancelled future, so its work may not be done: do not cancel it"
            )
        _raise_returned_errors(future.result())


def _returned_errors(result: Any) -> list[BaseException]:
    """Return the exceptions that a result is or lists. Lists nest if `gather` awaits the results of other `gather`s."""
    if not isinstance(result, _SEQUENCES):
        return [result] if issubclass(type(result), BaseException) else []
    errors: list[BaseException] = []
    lists, seen = [result], {id(result)}
    # This loop also visits the lists that it appends.
    for items in lists:
        # An error can be anywhere in a long list. Collecting the types runs no Python code for each item.
        kinds = set(map(type, items))
        if any(issubclass(kind, BaseException) for kind in kinds):
            errors += (item for item in items if issubclass(type(item), BaseException))
        if list in kinds:
            inner = {id(item): item for item in items if type(item) is list and id(item) not in seen}
            seen.update(inner)
            lists += inner.values()
    return errors


def _raise_returned_errors(result: Any) -> None:
    errors = [_as_failure(error) for error in _returned_errors(result)]
    if len(errors) == 1:
        raise errors[0]
    if errors:
        # Raising only the first could give up a record whose other errors report an outage.
        raise ExceptionGroup("the handler or on_failure returned errors", errors)


def _as_failure(error: BaseException) -> Exception:
    if isinstance(error, Exception):
        return error
    # `gather` lists a CancelledError for a cancelled task, which would look like a cancellation of the call itself.
    failure = RuntimeError(f"the handler or on_failure returned {type(error).__name__}, so its work may not be done")
    failure.__cause__ = error
    return failure


def _check_contents(result: Any, width: int) -> None:
    # Plain data can be of any size, so search all of a result only if its start has work.
    if _find_work(result, width):
        _check_work(_find_work(result, None), width)


def reject_deferred(result: Any, width: int) -> None:
    """Raise `DeferredWork` if a handler's result is or contains unfinished work, such as a coroutine or a generator.

    If it is or contains a future that has failed, raise that future's error. A collection whose first `width` items
    have no work counts as plain data. If the result is an exception, or a list or tuple with some, raise those.
    """
    if type(result) in _SCALARS:
        return
    is_finished = _is_future(result) and result.done()
    if not is_finished and isinstance(result, _DEFERRED_TYPES):
        remedy = next(remedy for kind, remedy in _DEFERRED.items() if isinstance(result, kind))
        # Close the coroutine, or Python would also warn that it was never awaited.
        if isinstance(result, CoroutineType):
            result.close()
        raise DeferredWork(f"the handler or on_failure returned an unfinished {type(result).__name__}: {remedy}")
    _check_contents(result, width)
    _raise_returned_errors(result)


def stray_outputs(result: Any, width: int) -> Outputs | None:
    """Check a handler's result in a run without `output_topic`, which ignores plain data.

    Returns an `Output` that the result is or starts with. The engine then ends the run, instead of losing it silently.
    """
    kind = type(result)
    if kind in _SCALARS:
        return None
    reject_deferred(result, width)
    first = result[0] if kind in _SEQUENCES and result else result
    return [first] if type(first) is Output else None


def outputs_of(result: Any, width: int) -> Outputs:
    """Check a handler's result in a run with `output_topic`, and return its outputs.

    Raises `WrongResult` for anything else, except that returned errors are raised as in any run.
    """
    kind = type(result)
    if kind in _OUTPUTS:
        return [result]
    if kind is str:
        return [_as_bytes(result)]
    # A tuple is one structured value, such as a key and a value, whose fields must not become separate records.
    items = list(result) if issubclass(kind, list) else [result]
    if _OUTPUTS.issuperset(map(type, items)):
        return items

    present = [item for item in items if item is not None]
    for item in present:
        if type(item) is not Output and not issubclass(type(item), _VALUES):
            _reject_result(result, item, width)
    return [item if type(item) in _OUTPUTS else _as_bytes(item) for item in present]


def _as_bytes(value: bytes | str | bytearray | memoryview) -> bytes:
    # Text is the usual result, and needs no `Output` unless that must raise the error for a lone surrogate.
    if type(value) is str:
        try:
            return value.encode()
        except UnicodeEncodeError:
            pass
    return Output(value).value


def _reject_result(result: object, culprit: object, width: int) -> NoReturn:
    work = _find_work(result, None) if _find_work(result, width) else []
    for item in work:
        # Python would also warn that it was never awaited.
        if isinstance(item, CoroutineType):
            item.close()
    if not work:
        _raise_returned_errors(result)
    found = _type_with_article(result)
    if culprit is not result:
        found += f" that contains {_type_with_article(culprit)}"
    raise WrongResult(found, _remedy_for(culprit))


def _type_with_article(value: object) -> str:
    name = type(value).__name__
    return f"an {name}" if name.lower().startswith(tuple("aeiou")) else f"a {name}"


def _remedy_for(culprit: object) -> str:
    if isinstance(culprit, Future):
        return "wait for it, and return its result()"
    if isinstance(culprit, CoroutineType) or _is_future(culprit):
        return "await it inside an async def handler, and use AsyncConsumer to run that handler"
    if isinstance(culprit, AsyncGeneratorType):
        return "collect its outputs with [output async for output in ...]"
    if isinstance(culprit, tuple(_LAZY)):
        return "collect its outputs with list(...)"
    if isinstance(culprit, Record | Batch):
        return "to copy a record, return its value_bytes"
    if isinstance(culprit, bool):
        return "a filter returns the value to keep it, and None to drop it"
    if hasattr(type(culprit), "model_dump_json"):
        return "encode it with its model_dump_json()"
    if type(culprit) is tuple:
        return "return Output(value, key=key) to set a key, or a list for several outputs"
    if type(culprit) is list:
        return "return one flat list of outputs, or encode each value, as with json.dumps"
    return "encode it, as with json.dumps, and return bytes, a str, an Output, a list of those or None"
