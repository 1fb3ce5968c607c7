"""The application's code that a worker needs, and the errors for code that cannot get there."""

import pickle
from collections.abc import Callable, Mapping, Sequence
from io import BytesIO
from threading import Lock
from types import FunctionType
from typing import Any, NamedTuple

from cursus_consumer._caused_by import reduce_predicate
from cursus_consumer._handlers.failures import Classifier, headline, masked_headline
from cursus_consumer._handlers.results import ResultCheck
from cursus_consumer._native import BaseConsumer

_DESCRIPTIONS = {
    "handler": "the handler",
    "initializer": "the initializer",
    "key_deserializer": "key_deserializer",
    "value_deserializer": "value_deserializer",
    "classifier": "a type or predicate in unavailable_on or permanent_on",
}
_MISSING_REMEDY = (
    "define it at the top level of a module's file, not in a notebook, an interactive session, a package's __main__.py "
    'or under `if __name__ == "__main__":`'
)
_SETUP_REMEDY = "if its module needs something to be set up first, as by django.setup, do that in the initializer"


class Program(NamedTuple):
    """The application's handler, initializer and deserializers, which are copied to each worker."""

    handler: Callable[[Any], object]
    initializer: Callable[[], object] | None
    key_deserializer: Callable[[bytes], object] | None
    value_deserializer: Callable[[bytes], object] | None
    classifier: Classifier
    is_batched: bool
    check_result: ResultCheck
    search_width: int
    continue_trace: Callable[[Mapping[str, str]], None] | None


class Pickles(NamedTuple):
    """The input of a `ProgramLoader`."""

    data: bytes
    initializes_first: bool
    """Run the initializer before the handler's module is imported, instead of afterwards."""


class PickledProgram:
    """The program as it was when the run began.

    It keeps the pickles of the second order of imports even after a worker has started with the first. If the
    handler's module connects to a server, a later worker needs that order to recognise an outage by its initializer.
    """

    def __init__(self, program: Program) -> None:
        self.has_initializer = program.initializer is not None
        self._first = _pickle_program(program, initializes_first=False)
        self._second = _pickle_program(program, initializes_first=True) if self.has_initializer else self._first
        self._is_settled = False
        self._lock = Lock()

    def pickles(self, *, is_second_try: bool) -> Pickles:
        """Return the pickles of the order that a worker tries first, or else those that run the initializer first."""
        return self._second if is_second_try else self._first

    def settle(self, pickles: Pickles) -> bool:
        """Note that a worker has loaded these pickles, and return whether it may make calls.

        The first such worker decides the order for the run, because another order can give a module other settings.
        """
        with self._lock:
            if not self._is_settled:
                self._is_settled = True
                self._first = pickles
            return pickles is self._first


def _pickle_program(program: Program, *, initializes_first: bool) -> Pickles:
    """Return the program's pickles, or raise a `TypeError` that names the object without one."""
    steps = [program.initializer, program.classifier, program]
    try:
        data = _pickle_in_turn(steps if initializes_first else [program, *steps])
    except Exception as error:
        raise TypeError(_explain_pickle_error(program, error)) from error
    return Pickles(data, initializes_first)


def _pickle_in_turn(parts: Sequence[object]) -> bytes:
    pickles = BytesIO()
    # With one pickler, a handler and an initializer that are methods of one object still share it.
    pickler = _ProgramPickler(pickles)
    for part in parts:
        pickler.dump(part)
    return pickles.getvalue()


class _ProgramPickler(pickle.Pickler):
    """Also pickles the results of `caused_by`."""

    def reducer_override(self, obj: object) -> Any:
        return reduce_predicate(obj) or NotImplemented


class _TracingPickler(_ProgramPickler):
    """Remembers the objects that it meets. After a failure, the last one is the cause."""

    def __init__(self) -> None:
        super().__init__(BytesIO())
        self.met: list[object] = []

    def persistent_id(self, obj: object) -> None:
        self.met.append(obj)


def _explain_pickle_error(program: Program, error: Exception) -> str:
    for name, description in _DESCRIPTIONS.items():
        pickler = _TracingPickler()
        try:
            pickler.dump(getattr(program, name))
        except Exception as own_error:
            *earlier, culprit = pickler.met
            because = f", because it holds {_describe(culprit, earlier)}" if earlier else ""
            problem = f"{description} cannot be pickled for a worker process{because}"
            return f"{problem} ({headline(own_error)}): {_remedy(culprit)}"
    return f"the handler cannot be pickled for a worker process ({headline(error)})"


def _describe(culprit: object, earlier: list[Any]) -> str:
    """Name an object by its type, and by the attribute that holds it."""
    if isinstance(culprit, FunctionType | type):
        return culprit.__qualname__
    text = f"an object of type {type(culprit).__qualname__}"
    states = (state for state in reversed(earlier) if type(state) is dict)
    names = (name for state in states for name, value in state.items() if value is culprit)
    name = next(names, None)
    return f"{text} in `{name}`" if isinstance(name, str) else text


def _remedy(culprit: object) -> str:
    if isinstance(culprit, FunctionType | type):
        return "define it with def or class at the top level of a module, not as a lambda or inside a function"
    if isinstance(culprit, BaseConsumer):
        return "the consumer stays in this process, so use a function, or a method of an object that does not hold it"
    if type(culprit).__module__.startswith("multiprocessing."):
        return "to share it between processes, use a proxy from multiprocessing.Manager(), such as its Value or Queue"
    return "create that object in the initializer, or use a function at the top level of a module, which holds none"


class ProgramLoader:
    """Loads a program in steps, in the order of these methods.

    The initializer must be able to run first, because the other modules may need it, as Django's models do.
    """

    def __init__(self, pickles: bytes) -> None:
        self._unpickler = pickle.Unpickler(BytesIO(pickles))

    def import_all(self) -> None:
        """Import the program's modules, beginning with the handler's. `initializes_first` leaves out this step."""
        self._load("the handler or another function of the run", _SETUP_REMEDY)

    def initializer(self) -> Callable[[], object] | None:
        """Load the initializer."""
        remedy = "define it in a module that can be imported before it has run"
        initializer: Callable[[], object] | None = self._load("the initializer", remedy)
        return initializer

    def classifier(self) -> Classifier:
        """Load `unavailable_on` and `permanent_on`."""
        classifier: Classifier = self._load(_DESCRIPTIONS["classifier"], _SETUP_REMEDY)
        return classifier

    def program(self) -> Program:
        """Load the rest."""
        program: Program = self._load("the handler or a deserializer", _SETUP_REMEDY)
        return program

    def _load(self, part: str, import_remedy: str) -> Any:
        try:
            return self._unpickler.load()
        except Exception as error:
            # An error of the module's own code has passed through that module's frame.
            is_missing = error.__traceback__ is not None and error.__traceback__.tb_next is None
            remedy = _MISSING_REMEDY if is_missing else import_remedy
            raise TypeError(f"a worker process cannot import {part} ({masked_headline(error)}): {remedy}") from error
