"""Says where a handler raised an exception. This runs for every failure, so it reads no source files."""

import os
import sys
from contextlib import suppress
from inspect import CO_ASYNC_GENERATOR, CO_COROUTINE, CO_GENERATOR
from itertools import islice
from pathlib import Path
from traceback import walk_tb
from types import FrameType

Frame = tuple[FrameType, int]
"""A call, and the line at which the exception passed through it."""

_PACKAGE = f"{Path(__file__).parent.parent}{os.sep}"
_STANDARD_LIBRARY = (f"{Path(walk_tb.__code__.co_filename).parent}{os.sep}", "<frozen ")
_NATIVE_SOURCES = (".pyx", ".pxd", ".pxi", ".c")
_MAX_BYTES = 4_000
_MAX_CAUSES = 5
# An exception's traceback grows each time that it is raised again, as a failed future's is.
_MAX_FRAMES = 2_000


def frames_of(error: BaseException) -> list[Frame]:
    """Return the frames of a traceback that are outside this package, innermost last."""
    frames = islice(walk_tb(error.__traceback__), _MAX_FRAMES)
    return [(frame, line) for frame, line in frames if not frame.f_code.co_filename.startswith(_PACKAGE)]


def causes_of(error: BaseException) -> list[BaseException]:
    """Return the errors that Python's own traceback would show, the original one last."""
    chain = {id(error): error}
    while True:
        cause = error.__cause__ if error.__suppress_context__ else error.__context__
        if cause is None or id(cause) in chain:
            return list(chain.values())[1:]
        error = chain[id(cause)] = cause


def release_locals(error: BaseException) -> None:
    """Free the variables that an error's traceback keeps alive, such as a connection that earlier records need."""
    for part in (error, error.__context__, *causes_of(error)):
        for frame, _ in islice(walk_tb(part.__traceback__ if part is not None else None), _MAX_FRAMES):
            # Clearing a suspended coroutine's frame would close it. A running function's frame refuses.
            if not frame.f_code.co_flags & (CO_GENERATOR | CO_COROUTINE | CO_ASYNC_GENERATOR):
                with suppress(RuntimeError):
                    frame.clear()


def format_location(frames: list[Frame]) -> str:
    """Describe the innermost frame, preferring the application's to those of libraries."""
    if not frames:
        return ""
    frame, line = next((entry for entry in reversed(frames) if not _is_library(entry[0])), frames[-1])
    code = frame.f_code
    return f"{code.co_filename.rpartition(os.sep)[2]}:{line} in {code.co_name}"


def format_traceback(frames: list[Frame], error: BaseException) -> str:
    """Describe an error's frames and then those of each cause, within the size that the engine logs.

    The causes' messages are left out, because a wrapper may exist to hide a secret in them.
    """
    causes = causes_of(error)
    del causes[_MAX_CAUSES - 1 : -1]
    share = _MAX_BYTES // (len(causes) + 1)
    text = ""
    for cause in causes:
        heading = f"caused by {type(cause).__name__}:\n"
        text += heading + _format_frames(frames_of(cause), share - _size(heading))
    return _format_frames(frames, _MAX_BYTES - _size(text)) + text


def _size(text: str) -> int:
    return len(text.encode(errors="surrogatepass"))


def _format_frames(frames: list[Frame], max_bytes: int) -> str:
    """Describe as many of the innermost frames as fit."""
    lines: list[str] = []
    size = 0
    for frame, line in reversed(frames):
        code = frame.f_code
        text = f'File "{code.co_filename}", line {line}, in {code.co_name}\n'
        size += _size(text)
        if size > max_bytes:
            break
        lines.append(text)
    return "".join(reversed(lines))


def _is_library(frame: FrameType) -> bool:
    file = frame.f_code.co_filename
    if _is_installed(file):
        return True
    if os.path.isabs(file):  # noqa: PTH117
        return False
    # Cython names a file relative to its build, and generated code has no file. Only the module shows whose it is.
    module = sys.modules.get(str(frame.f_globals.get("__name__")))
    module_file = getattr(module, "__file__", None)
    return _is_installed(module_file) if isinstance(module_file, str) else file.endswith(_NATIVE_SOURCES)


def _is_installed(file: str) -> bool:
    return file.startswith(_STANDARD_LIBRARY) or "site-packages" in file or "dist-packages" in file
