...
import itertools
from collections import deque
from collections.abc import Awaitable
from concurrent.futures import Future
from itertools import islice
from types import AsyncGeneratorType, CoroutineType, GeneratorType
from typing import Any
_LAZY_ITERATORS = (map, filter, zip, enumerate, *(it for it in vars(itertools).values() if hasattr(it, '__next__')))
_LAZY: dict[type, str] = {GeneratorType: 'inside the handler or on_failure, use a for loop instead of yield or a generator expression', AsyncGeneratorType: 'inside the handler or on_failure, use a loop instead of yield or a generator expression', **dict.fromkeys(_LAZY_ITERATORS, 'inside the handler or on_failure, use a for loop instead of map, filter or another lazy iterator')}
_DEFERRED: dict[type, str] = {**_LAZY, Future: 'make the handler or on_failure wait for the future: call its result() before returning', Awaitable: 'await it inside an async def handler or on_failure, and use AsyncConsumer to run that function'}
_DEFERRED_TYPES = tuple(_DEFERRED)
_DEFERRED_ITEMS = (*_LAZY, CoroutineType)
_COLLECTIONS: tuple[type[Any], ...] = (list, tuple, set, frozenset, deque, dict, type({}.values()), type({}.items()))
_SCALARS = frozenset({type(None), bool, int, float, str, bytes})
class DeferredWork(BaseException):
    ...
def _is_future(item: object) -> bool:
    ...
def _find_work(result: Any, width: int | None) -> list[Any]:
    ...
def _check_work(work: list[Any], width: int) -> None:
    ...
def _check_contents(result: Any, width: int) -> None:
    ...
def reject_deferred(result: Any, width: int) -> None:
    ...
