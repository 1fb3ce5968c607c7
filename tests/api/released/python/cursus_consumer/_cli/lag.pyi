...
import sys
import time
from dataclasses import dataclass
from cursus_consumer import PartitionDescription, TimedOutError, TopicPartition
from cursus_consumer._cli.arguments import Arguments
from cursus_consumer._cli.clients import group_topics, open_admin
from cursus_consumer._cli.output import table
from cursus_consumer._cli.positions import select
from cursus_consumer._cli.status import Outage
from cursus_consumer._native import Admin
DEFAULT_INTERVAL = 2.0
CLEAR_SCREEN = '\x1b[H\x1b[J'
@dataclass(frozen=True)
class Snapshot:
    ...
    partitions: dict[TopicPartition, PartitionDescription]
    members: int
    taken: float
    @property
    def total(self) -> int:
        ...
def run(args: Arguments) -> None:
    ...
def measure(admin: Admin, args: Arguments) -> Snapshot:
    ...
def show(current: Snapshot, previous: Snapshot | None, args: Arguments) -> None:
    ...
