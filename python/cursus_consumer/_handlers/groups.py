"""Exception groups, which Python 3.10 lacks."""

import builtins
from collections.abc import Sequence
from typing import Any


class ErrorGroup(Exception):
    """Stands in for `ExceptionGroup` when a handler returns several errors."""

    def __init__(self, message: str, exceptions: Sequence[Exception]) -> None:
        super().__init__(message, exceptions)
        self.exceptions = tuple(exceptions)

    def __str__(self) -> str:
        return f"{self.args[0]} ({len(self.exceptions)} sub-exceptions)"


Group: Any = getattr(builtins, "ExceptionGroup", ErrorGroup)
