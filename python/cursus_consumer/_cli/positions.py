"""Resolves `--partition` and `--from` to offsets."""

from collections import deque
from collections.abc import Collection

from cursus_consumer import Consumer, TopicPartition
from cursus_consumer._cli.arguments import Arguments
from cursus_consumer._cli.output import CommandError
from cursus_consumer._cli.reading import read_to_end

Offsets = dict[TopicPartition, int]


def select(partitions: Collection[TopicPartition], ranges: list[range]) -> list[TopicPartition]:
    """Return the partitions whose numbers are in `ranges`, or all partitions if `ranges` is empty."""
    for numbers in ranges:
        if numbers[-1] >= len(partitions):
            raise CommandError(
                f"there is no partition {numbers[-1]}: the topic has partitions 0 to {len(partitions) - 1}"
            )
    return sorted(each for each in partitions if not ranges or any(each.partition in numbers for numbers in ranges))


def start_offsets(consumer: Consumer, args: Arguments, position: str) -> Offsets:
    """Return the offset at which to start reading each selected partition. `position` is a `--from` value."""
    partitions = select(consumer.partitions_for(args.topic, args.timeout), args.partitions)
    begins = consumer.begin_offsets(partitions, args.timeout)
    if position == "earliest":
        return begins
    ends = consumer.end_offsets(begins, args.timeout)
    if position == "latest":
        return ends
    if position.startswith("-"):
        return tail_offsets(args, begins, ends, -int(position))
    if not args.offsets:
        return {partition: min(max(begins[partition], int(position)), end) for partition, end in ends.items()}
    starts = {partition: args.offsets[partition.partition] for partition in ends}
    for partition, offset in starts.items():
        if not begins[partition] <= offset <= ends[partition]:
            raise CommandError(
                f"offset {offset} is outside the log of {partition}: use {begins[partition]} to {ends[partition]}"
            )
    return starts


def tail_offsets(args: Arguments, begins: Offsets, ends: Offsets, count: int) -> Offsets:
    """Return the offset at which the last `count` records of each partition start.

    Transaction markers, aborted records and compaction leave gaps between offsets, so `end - count` may be too high.
    This function reads ever larger ranges at the end of each log until it has found `count` records or reached
    the start of the log.
    """
    starts = dict(ends)
    searching = dict(ends) if count else {}
    window = 2 * count
    while searching:
        lows = {partition: max(begins[partition], end - window) for partition, end in searching.items()}
        seen = {partition: deque[int](maxlen=min(count, end)) for partition, end in searching.items()}
        for batch in read_to_end(args, lows):
            for partition, records in batch.by_partition().items():
                seen[partition].extend(offset for offset in records.offsets if offset < ends[partition])
        for partition, offsets in seen.items():
            if len(offsets) == count or lows[partition] == begins[partition]:
                starts[partition] = offsets[0] if offsets else ends[partition]
                del searching[partition]
        window *= 8
    return starts
