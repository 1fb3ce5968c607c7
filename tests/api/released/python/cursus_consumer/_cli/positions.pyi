...
from collections import deque
from collections.abc import Collection
from cursus_consumer import Consumer, TopicPartition
from cursus_consumer._cli.arguments import Arguments
from cursus_consumer._cli.output import CommandError
from cursus_consumer._cli.reading import read_to_end
Offsets = dict[TopicPartition, int]
def select(partitions: Collection[TopicPartition], ranges: list[range]) -> list[TopicPartition]:
    ...
def start_offsets(consumer: Consumer, args: Arguments, position: str) -> Offsets:
    ...
def tail_offsets(args: Arguments, begins: Offsets, ends: Offsets, count: int) -> Offsets:
    ...
