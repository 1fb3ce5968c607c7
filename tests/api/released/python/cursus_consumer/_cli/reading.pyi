...
from collections.abc import Generator
from contextlib import suppress
from cursus_consumer import Batch, ClosedError, Consumer, TopicPartition
from cursus_consumer._cli.arguments import Arguments
from cursus_consumer._cli.clients import open_consumer, settings
POLL_SECONDS = 0.5
def check_reachable(consumer: Consumer, timeout: float) -> None:
    ...
def read_to_end(args: Arguments, starts: dict[TopicPartition, int]) -> Generator[Batch, None, None]:
    ...
