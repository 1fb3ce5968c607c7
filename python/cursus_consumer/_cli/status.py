"""Reports progress and outages on stderr."""

import logging
import sys
import time

from cursus_consumer import Consumer
from cursus_consumer._cli.output import ERASE_LINE, report

OUTAGE_SECONDS = 2.0
"""How many seconds a failure must last to be reported as an outage, so that a quick reconnect is not."""


class ReportHandler(logging.Handler):
    """Prints log messages like the command's own."""

    def emit(self, record: logging.LogRecord) -> None:
        report(record.getMessage())


def report_log(name: str) -> None:
    """Print the informational messages of one of the library's loggers."""
    logger = logging.getLogger(name)
    logger.setLevel(logging.INFO)
    logger.addHandler(ReportHandler())


class Outage:
    """Reports the start and the end of each outage once."""

    def __init__(self) -> None:
        self.is_ongoing = False

    def begin(self, cause: object) -> None:
        """Report the start of an outage, unless one is already ongoing."""
        if not self.is_ongoing:
            report(f"{time.strftime('%X')} outage, retrying: {cause}")
        self.is_ongoing = True

    def end(self) -> None:
        """Report the recovery, if an outage was ongoing."""
        if self.is_ongoing:
            report(f"{time.strftime('%X')} recovered")
        self.is_ongoing = False


class Progress:
    """Watches a consumer for outages, and shows a progress line on a terminal."""

    def __init__(self, consumer: Consumer, topic: str) -> None:
        self.consumer = consumer
        self.topic = topic
        self.outage = Outage()
        self.shown = sys.stderr is not None and sys.stderr.isatty()
        self.started = self.last = time.monotonic()

    def update(self, read: int, shows_lag: bool) -> None:
        """Refresh the status, at most five times per second."""
        now = time.monotonic()
        if now - self.last < 0.2:
            return
        self.last = now
        stats = self.consumer.stats()
        if stats.failing_seconds is None or (health := self.consumer.health()).ready:
            self.outage.end()
        elif stats.failing_seconds >= OUTAGE_SECONDS:
            self.outage.begin(health.reason)
        if self.shown:
            line = f"{self.topic}: {read:,} records, {read / (now - self.started):,.0f}/s"
            if shows_lag:
                line += f", {sum(each.lag or 0 for each in stats.partitions.values()):,} remaining"
            line += f", failing for {stats.failing_seconds:.0f} s" if self.outage.is_ongoing else ""
            print(ERASE_LINE + line, end="", file=sys.stderr, flush=True)

    def clear(self) -> None:
        """Erase the progress line, so that other output can follow."""
        if self.shown:
            print(ERASE_LINE, end="", file=sys.stderr, flush=True)
