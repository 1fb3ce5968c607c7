...
from typing import TYPE_CHECKING
from weakref import WeakKeyDictionary
from logging import LogRecord
exceptions: 'WeakKeyDictionary[LogRecord, Exception]' = WeakKeyDictionary()
def logged_exception(record: 'LogRecord') -> Exception | None:
    ...
