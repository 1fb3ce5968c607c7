"""Starts the `cursus-consumer` command, which is part of the extension."""

import os
import signal
import sys

from cursus_consumer._native import _run_command


def main() -> int:
    """Run the command and return its exit status. It takes over SIGINT and SIGTERM for the rest of the process."""
    # A socket must not take the descriptor of a closed standard stream, to which the command would then write.
    for stream in (sys.__stdin__, sys.__stdout__, sys.__stderr__):
        if stream is None:
            os.open(os.devnull, os.O_RDWR)
    # A script's background jobs ignore SIGINT.
    ignores_interrupts = signal.getsignal(signal.SIGINT) == signal.SIG_IGN
    if not ignores_interrupts:
        # Python's own handler would raise KeyboardInterrupt after the command has dealt with the signal.
        signal.signal(signal.SIGINT, signal.SIG_DFL)
    return _run_command(sys.argv[1:], is_stdout_closed=sys.stdout is None, ignores_interrupts=ignores_interrupts)


if __name__ == "__main__":
    sys.exit(main())
