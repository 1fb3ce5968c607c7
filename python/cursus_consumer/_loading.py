"""Settings from files and from the environment."""

import os
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, cast

from cursus_consumer._native import _read_file, _read_setting, _read_variable
from cursus_consumer._settings import ConsumerSettings, OptionalSettings

if TYPE_CHECKING:
    from typing_extensions import Unpack


def load_settings(
    file: str | os.PathLike[str] | None = None,
    *,
    table: str = "cursus_consumer",
    environment: Mapping[str, str] | None = None,
    brokers: Sequence[str] | str | None = None,
    **over: "Unpack[OptionalSettings]",
) -> ConsumerSettings:
    """Load settings from a TOML file and the environment, for `Consumer(**load_settings())`.

    The file's table is `[cursus_consumer]`, unless you pass another, such as `table="tool.billing.consumer"`.
    Environment variables override the file: `CURSUS_CONSUMER_GROUP_ID` sets `group_id`, and lists are comma-separated.
    Pass `environment={}` to ignore them. Keyword arguments override both, as in `load_settings(topic="orders")`. An
    empty value or None counts as not set, and overrides nothing.

    The run options are settings too: `CURSUS_CONSUMER_DEAD_LETTER_TOPIC` or `handler_timeout_ms` applies to each `run`
    of the consumer that does not pass that option itself.

    An invalid value raises an `InvalidSettingError` that names its source. Missing and conflicting settings are
    detected only when the consumer is created. Relative paths, including those in the file, are relative to the working
    directory.
    """
    settings = [] if file is None else _load_file(os.fsdecode(file), table)
    for variable, text in (os.environ if environment is None else environment).items():
        if name := _read_variable(variable, text):
            settings.append((name, _read_setting(name, text)))
    settings += [(name, _read_setting(name, value)) for name, value in {"brokers": brokers, **over}.items()]
    return cast("ConsumerSettings", {name: value for name, value in settings if value is not None})


def _load_file(file: str, table: str) -> list[tuple[str, Any]]:
    # Python opens the file, so that a failure is the usual subclass of OSError.
    with open(file, "rb") as opened:  # noqa: PTH123, since pathlib takes a while to load
        found = _read_file(file, opened, table)
    return [(name, _read_setting(name, value)) for name, value in found.items()]
