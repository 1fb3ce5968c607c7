"""Reduces a call's stack to its place: the application's line, and the library function in which it waits.

A place has only names of files and functions, and never source text or a value.
"""

import os
import sys
from collections.abc import Sequence
from functools import partial
from types import FunctionType, MethodType
from typing import NamedTuple

from cursus_consumer._diagnosis.waits import ALL_WAITS, Waits, wait_in

# `pathlib` would add to the import time of every program.
_PACKAGE = os.path.dirname(os.path.dirname(__file__)) + os.sep  # noqa: PTH120
_STANDARD_LIBRARY = os.path.dirname(getattr(os, "__file__", _PACKAGE)) + os.sep  # noqa: PTH120
_INSTALL_FOLDERS = (f"{os.sep}site-packages{os.sep}", f"{os.sep}dist-packages{os.sep}")
_FROZEN = "<frozen "

_MAX_WRAPPERS = 20
_MAX_STACK_CHARACTERS = 3_500
"""The engine logs the first 4,000 bytes of a stack, which would omit the innermost frames."""


class Frame(NamedTuple):
    """A function, and the line at which it is."""

    file: str
    line: int
    function: str


class Place(NamedTuple):
    """Where a call is."""

    location: str
    """For example, `billing.py:49 in save, in sqlalchemy.util.queue.get`."""
    callers: list[str]
    """The application's other frames, innermost first."""
    stack: str
    """All frames from the application's first one on, in the form of a traceback."""
    wait: str
    """The kind of wait: `queue`, `retry`, or an empty string if the kind is unknown."""


class Application:
    """Tells the application's frames from those of libraries.

    Code that is not installed is the application's. So is the package of `file`, which may well be installed.
    """

    def __init__(self, file: str, decorated: dict[str, str] | None = None) -> None:
        self._file = file
        self._package = _package_of(_installed_module(file))
        self._decorated = decorated or {}
        """The handler's first line, by the file of each decorator that wraps it."""

    @classmethod
    def of_function(cls, function: object) -> Application:
        """Return the application that a handler belongs to, whichever library's decorators wrap it."""
        try:
            wrappers: list[str] = []
            while len(wrappers) < _MAX_WRAPPERS and (inner := _wrapped_by(function)) is not None:
                wrappers.append(_file_of(function))
                function = inner
            if type(function) is not FunctionType:
                return cls(_file_of(function))
            code = function.__code__
            first_line = _describe(Frame(code.co_filename, code.co_firstlineno, code.co_name))
            return cls(code.co_filename, dict.fromkeys(wrappers, first_line))
        except Exception:
            # A mock or a proxy may claim to be a function or a method, and lack their attributes.
            return cls("")

    def place_of(self, frames: Sequence[Frame], waits: Waits = ALL_WAITS) -> Place | None:
        """Return the place of a stack, whose outermost frame is first. It has none outside the application's calls."""
        own = [index for index, frame in enumerate(frames) if self._owns(frame.file)]
        if not own:
            return self._place_outside(frames, waits)

        *callers, innermost = (frames[index] for index in own)
        called = frames[own[-1] + 1 :]
        libraries, wait = _library_functions(called, waits, is_from_lambda=innermost.function == "<lambda>")
        location = ", in ".join([_describe(innermost), *libraries])
        described = [_describe(frame) for frame in reversed(callers) if frame.function != "<module>"]
        return Place(location, described, _format_stack(frames[own[0] :]), wait)

    def _owns(self, file: str) -> bool:
        if file.startswith(_PACKAGE) or _standard_module(file):
            return False
        if module := _installed_module(file):
            return _package_of(module) == self._package
        # Libraries generate code with names such as `<string>`, which the program of `python -c` has too.
        return file == self._file or not file.startswith("<")

    def _place_outside(self, frames: Sequence[Frame], waits: Waits) -> Place | None:
        """Return the place of a call that has no frame of the application, as in a decorator that commits or sleeps."""
        ours = [index for index, frame in enumerate(frames) if frame.file.startswith(_PACKAGE)]
        called = frames[ours[-1] + 1 :] if ours else []
        if not any(_installed_module(frame.file) for frame in called):
            return None
        names, wait = _library_functions(called, waits, is_from_lambda=False)
        if handler := self._decorated.get(called[0].file):
            names.insert(0, handler)
        return Place(", in ".join(names), [], _format_stack(called), wait)


def _wrapped_by(function: object) -> object | None:
    if isinstance(function, MethodType):
        return function.__func__
    if isinstance(function, partial):
        return function.func
    # `getattr` could run the application's code.
    try:
        attributes = object.__getattribute__(function, "__dict__")
    except AttributeError:
        return None
    wrapped: object = attributes.get("__wrapped__")
    return wrapped


def _file_of(function: object) -> str:
    if type(function) is FunctionType:
        return function.__code__.co_filename
    module = sys.modules.get(type(function).__module__)
    return getattr(module, "__file__", None) or ""


def _library_functions(frames: Sequence[Frame], waits: Waits, *, is_from_lambda: bool) -> tuple[list[str], str]:
    """Name the functions that say most about the frames that the application has called, and the kind of their wait.

    Those are the innermost one of each installed library, such as an exporter's and then its HTTP client's. In the
    standard library it is the outermost one, because nearly every wait ends in `threading` or `socket`.
    """
    if not frames or frames[0].file.startswith(_PACKAGE):
        return [], ""
    foreign = [frame for frame in frames if not frame.file.startswith(_PACKAGE)]
    installed = [f"{module}.{frame.function}" for frame in foreign if (module := _installed_module(frame.file))]
    standard = [f"{module}.{frame.function}" for frame in foreign if (module := _standard_module(frame.file))]

    names = standard[:1] if not installed else []
    for name in installed:
        names = [outer for outer in names if _package_of(outer) != _package_of(name)]
        names.append(name)
    if not names:
        return [], ""
    # A lambda's line says little, and the function that it calls may be the real handler, in an installed package.
    if is_from_lambda and installed and installed[0] not in names:
        names.insert(0, installed[0])
    # A library may leave its waiting to a lock or a queue of the standard library.
    innermost = f"{_standard_module(foreign[-1].file)}.{foreign[-1].function}"
    if wait_in(innermost, waits) and not wait_in(names[-1], waits):
        names.append(innermost)
    return names, wait_in(names[-1], waits)


def _package_of(name: str) -> str:
    return name.partition(".")[0]


def _installed_module(file: str) -> str:
    """Return the name of an installed module, or nothing for any other file."""
    for folder in _INSTALL_FOLDERS:
        if folder in file:
            return _module_name(file.rpartition(folder)[2])
    return ""


def _standard_module(file: str) -> str:
    """Return the name of a module of the standard library, or nothing for any other file."""
    if file.startswith(_FROZEN):
        return file[len(_FROZEN) : -1]
    if not file.startswith(_STANDARD_LIBRARY) or _installed_module(file):
        return ""
    return _module_name(file[len(_STANDARD_LIBRARY) :])


def _module_name(relative_path: str) -> str:
    name = relative_path.removesuffix(".py").replace(os.sep, ".")
    return name.removesuffix(".__init__")


def _describe(frame: Frame) -> str:
    return f"{frame.file.rpartition(os.sep)[2]}:{frame.line} in {frame.function}"


def _format_stack(frames: Sequence[Frame]) -> str:
    """Format the frames that are outside this package. If they are too many, those in the middle are left out."""
    shown = [frame for frame in frames if not frame.file.startswith(_PACKAGE)]
    lines = [f'File "{frame.file}", line {frame.line}, in {frame.function}\n' for frame in shown]
    size = sum(map(len, lines))
    omitted = 0
    while size > _MAX_STACK_CHARACTERS:
        size -= len(lines.pop(len(lines) // 2))
        omitted += 1
    if omitted:
        lines.insert((len(lines) + 1) // 2, f"[{omitted} more frames]\n")
    return "".join(lines)
