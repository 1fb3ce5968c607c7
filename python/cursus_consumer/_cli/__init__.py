"""The `cursus-consumer` command: selects the action, and turns errors and signals into exit statuses."""

import os
import signal
import sys
from io import TextIOWrapper

from cursus_consumer import CursusError, TimedOutError
from cursus_consumer._cli import check, console, consume, dead_letters, lag, listing, replay, skip
from cursus_consumer._cli.arguments import Arguments, parse
from cursus_consumer._cli.output import CommandError, report

SIGPIPE = 13
"""The number of the Unix signal, which the `signal` module lacks on Windows."""


def run(args: Arguments) -> None:
    """Run the selected action."""
    if args.check:
        check.run(args)
    elif args.list_topics:
        listing.topics(args)
    elif args.list_groups:
        listing.groups(args)
    elif args.dead_letters:
        dead_letters.run(args)
    elif args.lag:
        lag.run(args)
    elif args.replay is not None:
        replay.run(args, args.replay)
    elif args.skip:
        skip.run(args, *args.skip[0])
    else:
        consume.run(args)


def describe(error: Exception, topic: str) -> str:
    """Format an error as one line."""
    if isinstance(error, CommandError):
        return str(error)
    if topic and isinstance(error, CursusError) and error.broker and error.broker.code == "topic_not_found":
        return f"there is no topic {topic}"
    remedy = " (--check tests each connection step)" if isinstance(error, TimedOutError) else ""
    return f"{type(error).__name__}: {error}{remedy}"


def main() -> int:
    """Run the command and return its exit status."""
    args = parse()
    if sys.stdout is None:
        # Standard output is closed, so discard the output.
        sys.stdout = open(os.devnull, "w")  # noqa: PTH123, SIM115
    if isinstance(sys.stdout, TextIOWrapper):
        # Escape characters that the terminal's encoding cannot represent.
        sys.stdout.reconfigure(errors="backslashreplace")
    console.prepare()
    # Turn SIGTERM into SystemExit, so that the consumer closes normally and the printed records are committed.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))
    try:
        run(args)
        # Flush here, so that a broken pipe is caught below.
        sys.stdout.flush()
    except KeyboardInterrupt:
        return 128 + signal.SIGINT
    except (CommandError, CursusError, OSError) as error:
        if not console.is_broken_pipe(error):
            report(describe(error, args.topic))
            return 1
        # The reader, such as `head`, has exited. Send stdout to /dev/null, or Python's flush at exit would fail too.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        # For --check, status 0 means that the check passed, so do not return it if the output was cut off.
        return 128 + SIGPIPE if args.check else 0
    return 0
