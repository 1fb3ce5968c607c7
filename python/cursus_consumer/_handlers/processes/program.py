"""The application's code that a worker needs, and the errors for code that cannot get there."""

import pickle
from collections.abc import Callable
from typing import Any, NamedTuple

from cursus_consumer._handlers.failures import Classifier, headline
from cursus_consumer._handlers.processes.sent_errors import try_pickle

_DESCRIPTIONS = {
    "handler": "the handler",
    "initializer": "the initializer",
    "key_deserializer": "key_deserializer",
    "value_deserializer": "value_deserializer",
    "classifier": "a type or predicate in unavailable_on or permanent_on",
}


class Program(NamedTuple):
    """It is one pickle, so that a handler and an initializer that are methods of one object still share it."""

    handler: Callable[[Any], object]
    initializer: Callable[[], object] | None
    key_deserializer: Callable[[bytes], object] | None
    value_deserializer: Callable[[bytes], object] | None
    classifier: Classifier
    is_batched: bool
    search_width: int


def pickle_program(program: Program) -> bytes:
    """Return the program's pickle, or raise a `TypeError` that names the part without one."""
    try:
        return pickle.dumps(program)
    except Exception as error:
        culprits = (text for name, text in _DESCRIPTIONS.items() if try_pickle(getattr(program, name)) is None)
        culprit = next(culprits, "the handler")
        raise TypeError(
            f"{culprit} cannot be pickled for a worker process ({headline(error)}): define it with def at the top "
            "level of a module, not as a lambda or inside a function, and open connections in the initializer"
        ) from error


def unpickle_program(pickled: bytes) -> Program:
    """Load the program in a worker, or raise a `TypeError` that says where functions must be defined."""
    try:
        program: Program = pickle.loads(pickled)
    except Exception as error:
        raise TypeError(
            f"a worker process cannot import the handler or another function of the run ({headline(error)}): define it "
            "at the top level of a module's file, not in a notebook, an interactive session, a package's __main__.py "
            'or under `if __name__ == "__main__":`'
        ) from error
    return program
