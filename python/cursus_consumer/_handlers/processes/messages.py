"""The messages that a parent and its worker send through their call pipe.

The worker sends `BOOTED`, receives a `Load`, and answers `DONE` or a `Failed`. It then answers each call in the
same way, or with the call's outputs if it has any. Every message other than these constants is a pickle.
"""

from typing import NamedTuple

from cursus_consumer._handlers.failures import Failure
from cursus_consumer._handlers.processes.logs import Levels
from cursus_consumer._handlers.processes.program import Pickles
from cursus_consumer._handlers.processes.sent_errors import SentError

BOOTED = b"booted"
"""The worker has imported the main module."""

DONE = b"done"

CANCEL = b"cancel"
"""The only message that can arrive during a call. It has no answer."""

EXIT = b"exit"

UNGUARDED_STATUS = 78
"""The exit status of a worker whose import of the main module has called `run`."""


class Load(NamedTuple):
    """The pickled program, and how to load it."""

    pickles: Pickles
    levels: Levels


class Failed(NamedTuple):
    """The answer to a call or a program that has raised an exception."""

    error: SentError
    failure: Failure | None
    """None if the error must end the run, as `SystemExit` and `WrongResult` do."""
    is_import: bool = False
    """The worker could not import the program."""
