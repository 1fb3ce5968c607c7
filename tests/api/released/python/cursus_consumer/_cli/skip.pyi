...
from contextlib import closing
from cursus_consumer import TopicPartition
from cursus_consumer._cli.arguments import Arguments
from cursus_consumer._cli.clients import group_topics, open_admin, open_consumer, settings
from cursus_consumer._cli.output import CommandError, report, table
from cursus_consumer._cli.positions import select
from cursus_consumer._cli.reading import read_to_end
from cursus_consumer._native import Admin
def run(args: Arguments, number: int, offset: int) -> None:
    ...
def count_earlier(args: Arguments, partition: TopicPartition, start: int, offset: int) -> int:
    ...
def commit(args: Arguments, admin: Admin, partition: TopicPartition, offset: int) -> None:
    ...
