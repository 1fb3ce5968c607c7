"""The JSON form of statistics and group descriptions."""

from enum import Enum
from typing import Any

from cursus_consumer._native import TopicPartition


class JsonForm:
    """The base class of dataclasses that have a `to_dict` method for JSON output."""

    def to_dict(self) -> dict[str, Any]:
        """Return the fields as plain data for `json.dumps`. Partitions become names such as `orders-3`."""
        return {name: _plain(value) for name, value in vars(self).items() if not name.startswith("_")}


def _plain(value: object) -> object:
    if isinstance(value, JsonForm):
        return value.to_dict()
    if isinstance(value, dict):
        return {str(key): _plain(item) for key, item in value.items()}
    if isinstance(value, (list, tuple)):
        return [_plain(item) for item in value]
    return str(value) if isinstance(value, (TopicPartition, Enum)) else value
