"""Moves a stopped group past one record."""

from contextlib import closing

from cursus_consumer import TopicPartition
from cursus_consumer._cli.arguments import Arguments
from cursus_consumer._cli.clients import group_topics, open_admin, open_consumer, settings
from cursus_consumer._cli.output import CommandError, report, table
from cursus_consumer._cli.positions import select
from cursus_consumer._cli.reading import read_to_end
from cursus_consumer._native import Admin


def run(args: Arguments, number: int, offset: int) -> None:
    """Commit the offset after the record, unless this is a dry run, and print the change."""
    admin = open_admin(args, args.group)
    group = admin.configured_group()
    group_topics(admin, args.topic)
    description = admin.describe_group(group, args.topic)
    [partition] = select(description.partitions, [range(number, number + 1)])
    if description.members:
        members = ", ".join(each.member for each in description.members)
        raise CommandError(
            f"group {group} has members ({members}): stop them first. "
            "A member that crashed stays until its session expires"
        )
    committed = description.partitions[partition].committed
    if committed is not None and committed > offset:
        raise CommandError(f"group {group} is already past offset {offset}: it resumes {partition} at {committed}")
    earlier = count_earlier(args, partition, committed or 0, offset)
    if earlier and not args.skip_earlier:
        raise CommandError(
            f"group {group} has {earlier} more uncommitted record{'s' if earlier > 1 else ''} of {partition} before "
            f"offset {offset}, which would be skipped too: process and commit up to that offset, or add --skip-earlier"
        )
    if not args.dry_run:
        commit(args, admin, partition, offset + 1)
    row = (partition.topic, number, committed, offset + 1, earlier + 1)
    table(("topic", "partition", "committed", "start", "skipped"), [row], args.format)
    done = f"group {group} resumes {partition} at {offset + 1}"
    report(f"dry run: group {group} was not changed" if args.dry_run else done)


def count_earlier(args: Arguments, partition: TopicPartition, start: int, offset: int) -> int:
    """Check that the record at `offset` exists, and count the records from `start` up to it.

    This reads them, because offsets may also belong to transaction markers, or to aborted or compacted records.
    """
    with open_consumer(settings(args, "")) as consumer:
        begin = consumer.begin_offsets([partition], args.timeout)[partition]
        end = consumer.end_offsets([partition], args.timeout)[partition]
    if not begin <= offset < end:
        extent = f"use {begin} to {end - 1}" if begin < end else "it is empty"
        raise CommandError(f"offset {offset} is outside the log of {partition}: {extent}")
    with closing(read_to_end(args, {partition: max(begin, start)})) as batches:
        for count, found in enumerate(each for batch in batches for each in batch.offsets):
            if found == offset:
                return count
            if found > offset:
                break
    raise CommandError(
        f"{partition} has no record at offset {offset}, which is a transaction marker, or was aborted or compacted: "
        f"--from {partition.partition}:{offset} --count 1 -J shows the next record"
    )


def commit(args: Arguments, admin: Admin, partition: TopicPartition, offset: int) -> None:
    """Join the group, because only a member can commit, then commit and leave."""
    # A service's settings could otherwise convert the group, or commit the end offsets of its other partitions.
    harmless = {"group_protocol": "auto", "topic_glob": None, "auto_offset_reset": "earliest"}
    group, topics = admin.configured_group(), group_topics(admin, "")
    with open_consumer(settings(args, args.group) | harmless) as member:
        if len(topics) > 1:
            member.subscribe(topics)
        member.start(args.timeout)
        if len(admin.describe_group(group, args.topic).members) > 1:
            raise CommandError(f"another member has joined group {group}, so nothing was skipped: stop it first")
        member.seek(partition, offset)
        member.commit({partition: offset}, args.timeout)
