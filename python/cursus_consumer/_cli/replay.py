"""Creates a new group at chosen offsets, because brokers cannot rewind an existing one."""

from cursus_consumer._cli.arguments import Arguments
from cursus_consumer._cli.clients import group_topics, open_admin, open_consumer, settings
from cursus_consumer._cli.output import CommandError, report, table
from cursus_consumer._cli.positions import Offsets, start_offsets


def run(args: Arguments, name: str) -> None:
    """Create the group, unless this is a dry run, and print its offsets."""
    protocol = settings(args, name).get("group_protocol")
    if protocol in ("multi_topic", "subscription"):
        raise CommandError(
            f"--replay creates a classic group, which group_protocol={protocol} cannot join: unset group_protocol"
        )
    admin = open_admin(args, name)
    group = admin.configured_group()
    with open_consumer(settings(args, "")) as consumer:
        chosen = start_offsets(consumer, args, args.start) if args.start else {}
        begins = consumer.begin_offsets(consumer.partitions_for(args.topic, args.timeout), args.timeout)
        copied = copy_offsets(args, begins) if args.group else {}
        # Look up the end offsets last. Otherwise a running source group could commit past them in the meantime.
        ends = consumer.end_offsets(begins, args.timeout)
    if args.empty_group_option and len(chosen) < len(ends):
        raise CommandError(
            f"{args.empty_group_option} is empty, so group {group} would skip the records of the other partitions: "
            "name the group whose offsets to copy, or leave the option out to start them at the end"
        )
    wanted = ends | copied | chosen
    starts = {each: min(max(begins[each], wanted[each]), ends[each]) for each in sorted(ends)}
    for each, start in starts.items():
        if start != wanted[each]:
            report(f"offset {wanted[each]} is outside the log of {each}: the new group starts at {start}")
    if args.dry_run:
        admin.check_new_group(group)
    else:
        admin.create_group(group, args.topic, {each.partition: start for each, start in starts.items()})
    rows = [(each.topic, each.partition, begins[each], ends[each], at, ends[each] - at) for each, at in starts.items()]
    table(("topic", "partition", "earliest", "latest", "start", "lag"), rows, args.format)
    report(f"dry run: group {group} was not created" if args.dry_run else f"created group {group}")


def copy_offsets(args: Arguments, begins: Offsets) -> Offsets:
    """Return the committed offsets of `--group`. A partition without one starts at its first record."""
    source = open_admin(args, args.group)
    group_topics(source, args.topic)
    committed = dict(enumerate(source.committed(source.configured_group(), args.topic)))
    return {each: committed.get(each.partition) or begin for each, begin in begins.items()}
