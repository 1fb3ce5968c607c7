...
import re
from dataclasses import dataclass
from datetime import datetime
from cursus_consumer import Record
from cursus_consumer._cli.arguments import Arguments
from cursus_consumer._cli.clients import open_consumer, settings
from cursus_consumer._cli.output import report, table
from cursus_consumer._cli.positions import start_offsets
from cursus_consumer._cli.reading import read_to_end
COLUMNS = ('group', 'topic', 'letters', 'first', 'last', 'example', 'location', 'cause')
IDENTIFIER = re.compile('\\b[\\da-f]{8}(?:-[\\da-f]{4}){3}-[\\da-f]{12}\\b|\\b[\\da-f]{16,}\\b|\\d+', re.IGNORECASE)
...
@dataclass
class Row:
    ...
    group: str | None
    topic: str
    location: str | None
    cause: str
    example: str
    ...
    letters: int = 0
    first: datetime | None = None
    last: datetime | None = None
    def cells(self) -> tuple[object, ...]:
        ...
class Summary:
    ...
    def __init__(self, group: str) -> None:
        self.group = ...
        self.rows = ...
        self.other_records = ...
    def add(self, record: Record) -> None:
        ...
def run(args: Arguments) -> None:
    ...
