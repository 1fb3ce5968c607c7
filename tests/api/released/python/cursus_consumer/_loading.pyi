...
import os
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, cast
from cursus_consumer._native import _read_file, _read_setting, _read_variable
from cursus_consumer._settings import ConsumerSettings, OptionalSettings
from typing_extensions import Unpack
def load_settings(file: str | os.PathLike[str] | None=None, *, table: str='cursus_consumer', environment: Mapping[str, str] | None=None, brokers: Sequence[str] | str | None=None, **over: 'Unpack[OptionalSettings]') -> ConsumerSettings:
    ...
def _load_file(file: str, table: str) -> list[tuple[str, Any]]:
    ...
