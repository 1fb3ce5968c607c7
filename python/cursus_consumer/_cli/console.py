"""Hides the differences between Unix terminals and the Windows console."""

import errno
import os
import signal
import stat
import sys

if sys.platform == "win32":
    import ctypes
    import msvcrt

    _ENABLE_VIRTUAL_TERMINAL_PROCESSING = 4

    def prepare() -> None:
        """Make Ctrl-Break act like Ctrl-C, and make the console interpret escape sequences."""
        signal.signal(signal.SIGBREAK, signal.default_int_handler)
        kernel = ctypes.windll.kernel32
        for stream in (sys.stdout, sys.stderr):
            if stream is not None and stream.isatty():
                handle, mode = ctypes.c_void_p(msvcrt.get_osfhandle(stream.fileno())), ctypes.c_ulong()
                if kernel.GetConsoleMode(handle, ctypes.byref(mode)):
                    kernel.SetConsoleMode(handle, mode.value | _ENABLE_VIRTUAL_TERMINAL_PROCESSING)

else:

    def prepare() -> None:
        """Do nothing, because a terminal needs no preparation."""


def is_broken_pipe(error: Exception) -> bool:
    """Return whether the error means that the reader of the output has exited."""
    if sys.platform == "win32" and isinstance(error, OSError) and error.errno == errno.EINVAL:
        # An invalid file name and a failed write to a file or device have the same code.
        return error.filename is None and stat.S_ISFIFO(os.fstat(sys.stdout.fileno()).st_mode)
    return isinstance(error, BrokenPipeError)
