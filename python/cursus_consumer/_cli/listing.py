"""Lists topics, partitions and groups."""

from cursus_consumer._cli.arguments import Arguments
from cursus_consumer._cli.clients import open_admin
from cursus_consumer._cli.output import CommandError, table


def topics(args: Arguments) -> None:
    """Print all topics, or the partitions of the given one."""
    admin = open_admin(args)
    if not args.topic:
        table(("topic", "partitions"), admin.topics().items(), args.format)
        return
    partitions, problem = admin.partitions(args.topic)
    rows = [(args.topic, number, *details) for number, details in enumerate(partitions)]
    table(("topic", "partition", "leader", "earliest", "latest"), rows, args.format)
    if problem:
        raise CommandError(f"some offsets are missing: {problem}")


def groups(args: Arguments) -> None:
    """Print all groups, or those that read the given topic."""
    found, problems = open_admin(args).groups()
    rows = [(group, topics, members) for group, topics, members in found if not args.topic or args.topic in topics]
    table(("group", "topics", "members"), rows, args.format)
    if problems:
        raise CommandError(f"the list may be incomplete: {'; '.join(sorted(problems))}")
