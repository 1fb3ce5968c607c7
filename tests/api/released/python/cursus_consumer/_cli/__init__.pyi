...
import os
import signal
import sys
from io import TextIOWrapper
from cursus_consumer import CursusError, TimedOutError
from cursus_consumer._cli import check, console, consume, dead_letters, lag, listing, replay, skip
from cursus_consumer._cli.arguments import Arguments, parse
from cursus_consumer._cli.output import CommandError, report
SIGPIPE = 13
...
def run(args: Arguments) -> None:
    ...
def describe(error: Exception, topic: str) -> str:
    ...
def main() -> int:
    ...
