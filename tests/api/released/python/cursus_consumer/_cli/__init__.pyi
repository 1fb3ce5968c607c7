...
import os
import signal
import sys
from io import TextIOWrapper
from cursus_consumer import CursusError, TimedOutError
from cursus_consumer._cli import check, consume, lag, listing, replay
from cursus_consumer._cli.arguments import Arguments, parse
from cursus_consumer._cli.output import CommandError, report
def run(args: Arguments) -> None:
    ...
def describe(error: Exception, topic: str) -> str:
    ...
def main() -> int:
    ...
