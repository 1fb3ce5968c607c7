...
import errno
import os
import signal
import stat
import sys
if sys.platform == 'win32':
    import ctypes
    import msvcrt
    _ENABLE_VIRTUAL_TERMINAL_PROCESSING = 4
    def prepare() -> None:
        ...
else:
    def prepare() -> None:
        ...
def is_broken_pipe(error: Exception) -> bool:
    ...
