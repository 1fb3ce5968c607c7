"""Builds clients from the options, the environment and the settings file."""

from contextlib import closing
from math import ceil
from typing import Any

from cursus_consumer import Consumer, load_settings
from cursus_consumer._cli.arguments import ADDITIVE_SETTINGS, Arguments
from cursus_consumer._cli.output import CommandError
from cursus_consumer._native import Admin, _read_setting
from cursus_consumer._settings import RUN_SETTINGS

GROUP_SETTINGS = ("group_id", "group_template", "group_protocol", "require_existing_group", "topic_glob")


def settings(args: Arguments, group: str) -> dict[str, Any]:
    """Merge the settings. The command line overrides the environment, which overrides the file."""
    found: dict[str, Any] = {"auto_offset_reset": "earliest", **load_settings(args.settings)}
    # Turn off automatic commits, because the command itself commits each batch after printing it.
    found |= {"enable_auto_commit": False, "commit_mode": None}
    overrides = {name: override(args, name) for name in args.overrides}
    # A member starts where this setting says, so `--from` replaces it, unless it asks to fail instead of skipping
    # records. Other readers are assigned their start offsets, so for them it only applies outside the log.
    reset = overrides.get("auto_offset_reset")
    gives_way = reset is None or (bool(group) and reset != "error")
    if args.start in ("earliest", "latest") and gives_way:
        overrides["auto_offset_reset"] = args.start
    found |= overrides
    # A service's settings may include run options, but this command runs no handlers.
    found = {name: value for name, value in found.items() if name not in RUN_SETTINGS}
    if not group:
        # Ignore a group that the settings file or the environment names: joining an application's group by accident
        # would take records from it.
        found = {name: value for name, value in found.items() if name not in GROUP_SETTINGS}
    explicit = {"topic": args.topic, "brokers": args.brokers, "group_id": group}
    return found | {name: value for name, value in explicit.items() if value}


def override(args: Arguments, name: str) -> object:
    """Return the value that `--set` gives a setting. An empty value discards the entries before it."""
    if name not in ADDITIVE_SETTINGS:
        return _read_setting(name, args.overrides[name])
    entries: list[str] = []
    for value in (_read_setting(name, text) for given, text in args.set if given == name):
        entries = [] if value is None else [*entries, str(value)]
    return _read_setting(name, entries)


def open_consumer(configured: Any) -> "closing[Consumer]":
    """Create a consumer that `with` closes on exit but, unlike `with Consumer(...)`, does not start on entry."""
    return closing(Consumer(**configured))


def open_admin(args: Arguments, group: str = "") -> Admin:
    """Create a client for administrative requests."""
    configured = settings(args, group)
    configured.pop("topic_glob", None)
    if not group and not configured.get("topic"):
        # Validation requires a topic or a group, so set a placeholder. It is never sent to a broker.
        configured["topic"] = "unused"
    return Admin(configured, ceil(args.timeout * 1000))


def group_topics(admin: Admin, topic: str) -> list[str]:
    """Check that the configured group exists and reads `topic`.

    Return `[topic]`, or all of the group's topics if `topic` is empty.
    """
    group = admin.configured_group()
    topics = admin.group_topics(group)
    if topics is None:
        hint = "" if topic else ". If group_template is set, also pass TOPIC, which is part of the group's name"
        raise CommandError(f"there is no group {group}: --list-groups shows the existing ones{hint}")
    if topic and topics and topic not in topics:
        raise CommandError(f"group {group} reads {', '.join(topics)}, not {topic}: check the topic and --group")
    if not topic and not topics:
        raise CommandError(f"group {group} exists, but the broker lists no topics for it: pass TOPIC as an argument")
    return [topic] if topic else sorted(topics)
