...
import re
import sys
from argparse import SUPPRESS, Action, ArgumentParser, ArgumentTypeError, Namespace, RawDescriptionHelpFormatter
from collections.abc import Sequence
from itertools import pairwise
from cursus_consumer import __version__
from cursus_consumer._cli.output import report
from cursus_consumer._settings import RUN_SETTINGS
EXAMPLES = '\nexamples:\n  cursus-consumer -b localhost:9000 orders\n  cursus-consumer orders -p 0,2 --from -10 --follow    the last 10 records of two partitions, then new ones\n  cursus-consumer orders -J | jq .value\n  cursus-consumer orders -g billing --follow           join the group and commit the printed records\n  cursus-consumer -g billing --lag --watch             a live lag table, without joining\n  cursus-consumer orders -g billing --check            find the connection step that fails\n  cursus-consumer orders.failed --dead-letters         count the letters by group and cause\n  cursus-consumer orders --replay billing-2 --from earliest --dry-run\n  cursus-consumer orders -g billing --skip 2:17        move the stopped group past one record\n\nSettings are also read from environment variables such as CURSUS_CONSUMER_BROKERS, and from the --settings file.\n'
MAX_SECONDS = 86400
ADDITIVE_SETTINGS = ('address_map', 'required_features')
class Arguments(Namespace):
    ...
    topic: str
    group: str
    brokers: str | None
    settings: str | None
    overrides: dict[str, str]
    ...
    set: list[tuple[str, str]]
    timeout: float
    partitions: list[range]
    start: str
    offsets: dict[int, int]
    ...
    follow: bool
    watch: bool
    count: int | None
    format: str
    interval: float | None
    lag: bool
    list_topics: bool
    list_groups: bool
    check: bool
    dead_letters: bool
    replay: str | None
    dry_run: bool
    skip: list[tuple[int, int]]
    ...
    skip_earlier: bool
class StoreLast(Action):
    ...
    def __call__(self, parser: ArgumentParser, namespace: Namespace, values: object, option_string: str | None=None) -> None:
        ...
def partition_ranges(text: str) -> list[range]:
    ...
def record_position(text: str) -> tuple[int, int]:
    ...
def seconds(text: str) -> float:
    ...
def setting(text: str) -> tuple[str, str]:
    ...
def build_parser() -> ArgumentParser:
    ...
def parse(argv: Sequence[str] | None=None) -> Arguments:
    ...
def check_stray_words(args: Arguments, words: Sequence[str], unknown: list[str]) -> None:
    ...
def read_names(args: Arguments) -> None:
    ...
def read_start(args: Arguments) -> None:
    ...
def check_combination(args: Arguments) -> None:
    ...
def warn_about_lag_options(args: Arguments) -> None:
    ...
