...
import logging
import shlex
import sys
from contextlib import suppress
from cursus_consumer import BrokerResponseError, ClosedError, Consumer, PendingCommit, RebalancingError
from cursus_consumer._cli.arguments import Arguments
from cursus_consumer._cli.clients import open_admin, open_consumer, settings
from cursus_consumer._cli.output import report, write
from cursus_consumer._cli.positions import start_offsets
from cursus_consumer._cli.reading import POLL_SECONDS, check_reachable
from cursus_consumer._cli.status import Progress, report_log
def run(args: Arguments) -> None:
    ...
def explain_ignored_start(args: Arguments) -> None:
    ...
def read(consumer: Consumer, args: Arguments, position: str) -> None:
    ...
