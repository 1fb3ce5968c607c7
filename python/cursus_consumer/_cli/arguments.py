"""Defines and validates the options. Actions are options rather than subcommands, so no topic name is reserved."""

import re
import sys
from argparse import SUPPRESS, Action, ArgumentParser, ArgumentTypeError, Namespace, RawDescriptionHelpFormatter
from collections.abc import Sequence
from itertools import pairwise

from cursus_consumer import __version__
from cursus_consumer._cli.output import report
from cursus_consumer._settings import RUN_SETTINGS, ConsumerSettings

EXAMPLES = """
examples:
  cursus-consumer -b localhost:9000 orders
  cursus-consumer orders -p 0,2 --from -10 --follow    the last 10 records of two partitions, then new ones
  cursus-consumer orders -J | jq .value
  cursus-consumer orders -g billing --follow           join the group and commit the printed records
  cursus-consumer -g billing --lag --watch             a live lag table, without joining
  cursus-consumer orders -g billing --check            find the connection step that fails
  cursus-consumer orders.failed --dead-letters         count the letters by group and cause
  cursus-consumer orders --replay billing-2 --from earliest --dry-run
  cursus-consumer orders -g billing --skip 2:17        move the stopped group past one record

Settings are also read from environment variables such as CURSUS_CONSUMER_BROKERS, and from the --settings file.
"""

MAX_SECONDS = 86_400

# `brokers` is a list too, but adding to it could mix the brokers of two clusters.
ADDITIVE_SETTINGS = ("address_map", "required_features")


class Arguments(Namespace):
    """The validated options. `topic`, `group` and `start` are empty if they were not given."""

    topic: str
    group: str
    empty_group_option: str | None
    """The option that was given an empty group name, as by an unset shell variable."""
    brokers: str | None
    settings: str | None
    overrides: dict[str, str]
    """The last value of each setting in `--set`."""
    set: list[tuple[str, str]]
    timeout: float
    partitions: list[range]
    start: str
    offsets: dict[int, int]
    """The start offsets by partition number, from `--from PARTITION:OFFSET,…`."""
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
    """The partition and offset of `--skip`. There is at most one entry."""
    skip_earlier: bool


class StoreLast(Action):
    """Keeps the last value of an option that a user might expect to add up, and warns if that replaces another."""

    def __call__(
        self, parser: ArgumentParser, namespace: Namespace, values: object, option_string: str | None = None
    ) -> None:
        if getattr(namespace, self.dest) not in (self.default, values):
            report(f"warning: {option_string} is given more than once, and only the last applies")
        setattr(namespace, self.dest, values)


def normalize(text: str) -> str:
    """Lower the case of a keyword or a list of numbers, and remove the spaces at its ends and around its separators."""
    return re.sub(r"\s*([,:-])\s*", r"\1", text.strip().lower())


def partition_ranges(text: str) -> list[range]:
    """Parse a list such as `0,2,4-7`."""
    ranges = []
    for entry in normalize(text).split(","):
        match = re.fullmatch(r"(\d+)(?:-(\d+))?", entry)
        if not match or not (numbers := range(int(match[1]), int(match[2] or match[1]) + 1)):
            raise ArgumentTypeError(f"{text!r} is invalid: use numbers and ascending ranges, such as 0,2,4-7")
        ranges.append(numbers)
    return ranges


def record_position(text: str) -> tuple[int, int]:
    """Parse `PARTITION:OFFSET`."""
    if not (match := re.fullmatch(r"(\d+):(\d+)", normalize(text))):
        raise ArgumentTypeError(f"{text!r} is invalid: use PARTITION:OFFSET, such as 2:17")
    return int(match[1]), int(match[2])


def seconds(text: str) -> float:
    """Parse a positive number of seconds."""
    if not 0 < float(text) <= MAX_SECONDS:
        raise ArgumentTypeError(f"{text} is out of range: use more than 0 and at most {MAX_SECONDS} seconds")
    return float(text)


def setting(text: str) -> tuple[str, str]:
    """Parse `NAME=VALUE`. The error message omits the text, which may contain an authentication token."""
    name, separator, value = text.partition("=")
    name = name.strip()
    if not separator or not re.fullmatch(r"[\w.-]+", name):
        raise ArgumentTypeError("an argument of --set is malformed: use NAME=VALUE as one word, or NAME= to unset")
    return name, value


def build_parser() -> ArgumentParser:
    """Define the options. The short options match those of the Kafka tools kcat and rpk."""
    parser = ArgumentParser(
        prog="cursus-consumer",
        usage="%(prog)s [TOPIC] [OPTIONS]",
        description="Print the records of a Cursus topic, inspect a cluster, or create a group for a replay.",
        epilog=EXAMPLES,
        formatter_class=RawDescriptionHelpFormatter,
    )
    add = parser.add_argument
    add("topic", nargs="?", default="", metavar="TOPIC", help="required for printing records, --replay and --skip")
    add(
        "-t", "--topic", action=StoreLast, dest="topic_option", metavar="TOPIC", help="the same as the positional TOPIC"
    )
    add(
        "-g",
        "-G",
        "--group",
        action=StoreLast,
        dest="group_option",
        metavar="GROUP",
        help="the consumer group; when printing records, join it and commit them",
    )
    add(
        "-p",
        "--partition",
        dest="partitions",
        type=partition_ranges,
        action="extend",
        default=[],
        metavar="LIST",
        help="only these partitions, such as 0,2,4-7; repeatable",
    )
    add(
        "-o",
        "--from",
        "--offset",
        action=StoreLast,
        type=normalize,
        dest="start",
        metavar="POSITION",
        help="earliest (or beginning), latest (or end), an offset, -N for the last N records of each partition, or "
        "PARTITION:OFFSET,... (default: the auto_offset_reset setting, or earliest)",
    )
    add("--follow", action="store_true", help="keep printing new records until Ctrl-C")
    add(
        "-w",
        "--watch",
        action="store_true",
        help="with --lag, refresh the table until Ctrl-C; without --lag, the same as --follow",
    )
    add("-c", "-n", "--count", type=int, metavar="N", help="exit after N records, or N lag tables")
    add(
        "-f",
        "--format",
        type=normalize,
        choices=["text", "json", "hex"],
        default="text",
        help="text prints only values; json and hex (for binary data) add partition, offset and key (default: text)",
    )
    add("-J", dest="format", action="store_const", const="json", help="the same as --format json")
    add("--interval", type=seconds, metavar="SECONDS", help="the time between tables of --lag --watch (default: 2)")
    add("--dry-run", action="store_true", help="with --replay or --skip, print the start offsets but change nothing")
    add("--skip-earlier", action="store_true", help="with --skip, also skip the uncommitted records before that one")
    add("-V", "--version", action="version", version=__version__)

    action = parser.add_argument_group("actions (default: print records)").add_mutually_exclusive_group().add_argument
    action("-L", "--list-topics", action="store_true", help="list the topics, or TOPIC's partitions")
    action("--list-groups", action="store_true", help="list the groups, or those that read TOPIC")
    action("--lag", action="store_true", help="print the lag of --group per partition, without joining the group")
    action("--dead-letters", action="store_true", help="count TOPIC's dead letters, or those of --group, by cause")
    action("--check", action="store_true", help="test each step of connecting to the brokers, without joining a group")
    action(
        "--replay",
        type=str.strip,
        metavar="NEW_GROUP",
        help="create the consumer group NEW_GROUP, with its offsets set to --from or copied from --group",
    )
    action(
        "--skip",
        type=record_position,
        action="append",
        default=[],
        metavar="PARTITION:OFFSET",
        help="move --group, which must be stopped, past this record; this cannot be undone",
    )

    # For backward compatibility, accept these abbreviations of --dry-run, --count and --lag. argparse would reject them
    # as ambiguous, because they also match --dead-letters, --check and --list-topics.
    add("--d", dest="dry_run", action="store_true", help=SUPPRESS)
    add("--c", dest="count", type=int, help=SUPPRESS)
    action("--l", dest="lag", action="store_true", help=SUPPRESS)

    add = parser.add_argument_group("connection").add_argument
    add("-b", "--brokers", action=StoreLast, metavar="HOST:PORT,...", help="the bootstrap brokers")
    add(
        "-F",
        "--settings",
        action=StoreLast,
        metavar="FILE",
        help="read settings from this TOML file's [cursus_consumer] table",
    )
    add(
        "-X",
        "--set",
        type=setting,
        action="append",
        default=[],
        metavar="NAME=VALUE",
        help=f"set a consumer setting by name; repeatable, and the entries of {' and '.join(ADDITIVE_SETTINGS)} add up",
    )
    add(
        "--timeout",
        type=seconds,
        default=10.0,
        metavar="SECONDS",
        help="how long to retry a broker request, such as an offset lookup (default: 10)",
    )
    return parser


def parse(argv: Sequence[str] | None = None) -> Arguments:
    """Parse the command line, or exit with status 2."""
    parser = build_parser()
    words = sys.argv[1:] if argv is None else argv
    args, unknown = parser.parse_known_args(words, Arguments())
    args.follow |= args.watch
    try:
        check_stray_words(args, words, unknown)
        read_names(args)
        read_start(args)
        check_combination(args)
    except ValueError as error:
        parser.error(str(error))
    if args.lag:
        warn_about_lag_options(args)
    return args


def check_stray_words(args: Arguments, words: Sequence[str], unknown: list[str]) -> None:
    """Reject unrecognized arguments, such as the value of a mistyped `--set`.

    Such an argument may be an authentication token, so the error messages show only the names of long options.
    """
    empty_token = re.compile(r"auth_token(=|\s+=\s*)$")
    if any(empty_token.search(word) and not after.startswith("-") for word, after in pairwise(words)):
        raise ValueError(
            "auth_token= is followed by a separate value: remove the space or, if the value is the topic, put it first"
        )
    if unknown:
        options = [match[1] for word in unknown if (match := re.match(r"(--[a-z][a-z_-]*)(=|$)", word))]
        count = f"{len(unknown)} unrecognized argument{'s' if len(unknown) > 1 else ''}"
        names = f" ({', '.join(options)})" if options else ""
        raise ValueError(f"{count}{names}: give one topic, and each setting as --set NAME=VALUE. See --help")
    if is_like_a_setting(args, words):
        raise ValueError("the topic looks like a setting: give each setting its own --set, or the topic as --topic")


def is_like_a_setting(args: Arguments, words: Sequence[str]) -> bool:
    """Return True if the positional topic may be a setting that lacks its `--set`, and not a name like `env=prod`."""
    name, has_value, _ = args.topic.partition("=")
    if not has_value:
        return False
    name = name.strip().lower().replace("-", "_")
    may_follow_set = bool(args.set) and words[0] != args.topic
    return may_follow_set or "token" in name or name in ConsumerSettings.__annotations__


def read_names(args: Arguments) -> None:
    """Merge the different ways to name the topic and the group."""
    if args.topic and args.topic_option:
        raise ValueError(f"topic is given twice: as {args.topic} and as {args.topic_option}")
    args.topic = args.topic_option or args.topic
    args.group = args.group_option or ""
    args.overrides = dict(args.set)
    for name, explicit in (("topic", args.topic), ("brokers", args.brokers), ("group_id", args.group)):
        if explicit and name in args.overrides:
            raise ValueError(f"{name} is given twice: by --set, and as {explicit}")
        if len({value for given, value in args.set if given == name}) > 1:
            report(f"warning: --set {name} is given more than once, and only the last applies")
    if args.overrides.get("commit_mode", "").strip().lower() not in ("", "manual"):
        raise ValueError(
            "commit_mode can only be manual: with --group, this command commits each batch after printing it"
        )
    if "stop_at_end" in args.overrides:
        raise ValueError("stop_at_end cannot be set: this command stops at the end unless you pass --follow")
    if unused := [name for name in args.overrides if name in RUN_SETTINGS]:
        raise ValueError(f"{unused[0]} applies only to handlers, and this command runs none: remove it from --set")
    args.topic = args.overrides.pop("topic", args.topic).strip()
    option = "--set group_id" if "group_id" in args.overrides else "--group"
    is_given = "group_id" in args.overrides or args.group_option is not None
    args.group = args.overrides.pop("group_id", args.group).strip()
    args.empty_group_option = option if is_given and not args.group else None


def read_start(args: Arguments) -> None:
    """Normalize `--from`. A `PARTITION:OFFSET,…` list also selects the partitions that it names."""
    if args.start == "":
        raise ValueError("--from is empty: give a position, or leave the option out")
    if args.start and not re.fullmatch(r"earliest|beginning|latest|end|-?\d+|\d+:\d+(,\d+:\d+)*", args.start):
        raise ValueError(f"--from {args.start} is invalid: use earliest, latest, a number or PARTITION:OFFSET,...")
    args.start = {"beginning": "earliest", "end": "latest"}.get(args.start, args.start or "")
    pairs = re.findall(r"(\d+):(\d+)", args.start)
    args.offsets = {int(partition): int(offset) for partition, offset in pairs}
    if len(args.offsets) < len(pairs):
        raise ValueError(f"--from {args.start} names a partition twice: give one offset for each")
    if args.offsets and args.partitions:
        raise ValueError(f"--from {args.start} already selects partitions: leave out --partition")
    args.partitions = args.partitions or [range(partition, partition + 1) for partition in args.offsets]


def check_combination(args: Arguments) -> None:
    """Reject a command line that lacks a required option, or has one that the selected action would ignore."""
    inspects = args.check or args.list_topics or args.list_groups
    replays = args.replay is not None
    consumes = not (inspects or replays or args.lag or args.skip or args.dead_letters)
    joins = consumes and args.group
    needs_group = args.lag or args.skip or (replays and not args.start)
    rules: list[tuple[object, str]] = [
        (needs_group and args.empty_group_option, f"{args.empty_group_option} is empty: give the group's name"),
        (
            (joins or replays or args.skip) and args.brokers == "",
            "--brokers is empty, and this command commits offsets: name the brokers, or leave the option out to use "
            "the configured ones",
        ),
        (args.settings == "", "--settings is empty: name a file, or leave the option out"),
        (
            (consumes or replays or args.skip or args.dead_letters) and not args.topic,
            "a topic is required: pass it as an argument; --list-topics shows the existing ones",
        ),
        (args.lag and not args.group, "--lag requires --group"),
        (
            args.lag and args.start not in ("", "earliest", "latest"),
            f"--from {args.start} does not apply to --lag: leave it out, or select partitions with --partition",
        ),
        (args.count is not None and args.count < 1, "--count must be 1 or more"),
        (
            joins and args.start not in ("", "earliest", "latest"),
            "with --group, --from must be earliest or latest: it applies only to partitions without a committed "
            "offset. To start at another offset, create a group there with --replay NEW_GROUP --from POSITION, "
            "then read with --group NEW_GROUP",
        ),
        (joins and args.partitions, "a group assigns its own partitions: leave out --partition or --group"),
        (args.replay == "", "--replay requires a name for the new group"),
        (replays and not (args.start or args.group), "--replay requires --from, or a --group whose offsets to copy"),
        (replays and args.partitions and not args.start, "with --replay, --partition requires --from"),
        (args.dry_run and not (replays or args.skip), "--dry-run requires --replay or --skip"),
        (args.skip and not args.group, "--skip requires --group"),
        (len(args.skip) > 1, "--skip takes one record: run the command once for each"),
        (args.skip_earlier and not args.skip, "--skip-earlier requires --skip"),
        (
            args.skip and (args.start or args.partitions or args.follow or args.count),
            "--from, --partition, --follow, --watch and --count do not apply to --skip",
        ),
        (
            args.dead_letters and (args.follow or args.count or args.format == "hex"),
            "--follow, --watch, --count and --format hex do not apply to --dead-letters",
        ),
        (args.interval and not (args.lag and args.watch), "--interval requires --lag --watch"),
        (
            (inspects or replays) and (args.follow or args.count),
            "--follow, --watch and --count apply only to printing records and to --lag",
        ),
        (inspects and (args.start or args.partitions), "--from and --partition do not apply to --check or listings"),
        (inspects and args.group and not args.check, "--group does not apply to listings: use --lag to show a group"),
    ]
    for is_broken, message in rules:
        if is_broken:
            raise ValueError(message)


def warn_about_lag_options(args: Arguments) -> None:
    """Report options that `--lag` ignores. They are warnings instead of errors, for backward compatibility."""
    rules: list[tuple[object, str]] = [
        (args.start, f"--from {args.start} has no effect on --lag, which uses the committed offsets: leave it out"),
        (args.count and not args.watch, f"--count {args.count} has no effect on a single lag table: add --watch"),
        (args.follow and not args.watch, "--follow has no effect on --lag: use --watch"),
        (args.format == "hex", "--format hex has no effect on --lag: use text or json"),
    ]
    for is_ignored, message in rules:
        if is_ignored:
            report(f"warning: {message}")
