"""Settings from files and from the environment."""

import os
from collections.abc import Mapping, Sequence
from typing import Any, Unpack, cast

from cursus_consumer._native import _is_secret, _read_file, _read_setting, _read_variable
from cursus_consumer._settings import ConsumerSettings, OptionalSettings

# Ignoring None for these would commit or write against the caller's will. For any other setting, None is usually an
# omitted command-line option, which must not turn off the environment's TLS, for example.
_REMOVED_BY_NONE = ("group_id", "group_template", "dead_letter_topic")


class _Secret(str):
    """Masks itself in any container that is printed, including a copy or a merge of the settings."""

    __slots__ = ()

    def __repr__(self) -> str:
        return "<secret>"


def load_settings(
    file: str | os.PathLike[str] | None = None,
    *,
    table: str = "cursus_consumer",
    environment: Mapping[str, str] | None = None,
    brokers: Sequence[str] | str | None = None,
    **over: Unpack[OptionalSettings],
) -> ConsumerSettings:
    """Load settings from a TOML file and the environment, for `Consumer(**load_settings())`.

    The file's table is `[cursus_consumer]`, unless you pass another, such as `table="tool.billing.consumer"`.
    Environment variables override the file: `CURSUS_CONSUMER_GROUP_ID` sets `group_id`, and lists are comma-separated.
    Pass `environment={}` to ignore them. Keyword arguments override both, as in `load_settings(topic="orders")`. None
    removes `group_id`, `group_template` or `dead_letter_topic`. Any other None, and an empty value, overrides nothing.
    Printing the result shows `<secret>` in place of `auth_token`.

    The run options are settings too: `CURSUS_CONSUMER_DEAD_LETTER_TOPIC` or `handler_timeout_ms` applies to each `run`
    of the consumer that does not pass that option itself.

    An invalid value raises an `InvalidSettingError` that names its source. Missing and conflicting settings are
    detected only when the consumer is created. Relative paths, including those in the file, are relative to the working
    directory.
    """
    settings = [] if file is None else _load_file(os.fsdecode(file), table)
    variables = (os.environ if environment is None else environment).items()
    # A loader of `.env` files lets the real environment win, but cannot match a name that it has not trimmed.
    for variable, text in sorted(variables, key=lambda item: item[0].startswith("CURSUS_CONSUMER_")):
        if name := _read_variable(variable, text):
            settings.append((name, _read_setting(name, text)))
    settings += [(name, _read_setting(name, value)) for name, value in {"brokers": brokers, **over}.items()]
    loaded = {name: _Secret(value) if _is_secret(name) else value for name, value in settings if value is not None}
    # The None stays, so that it also overrides the application's defaults in `defaults | load_settings(…)`.
    loaded |= {name: None for name, value in over.items() if value is None and name in _REMOVED_BY_NONE}
    return cast("ConsumerSettings", loaded)


def _load_file(file: str, table: str) -> list[tuple[str, Any]]:
    # Python opens the file, so that a failure is the usual subclass of OSError.
    with open(file, "rb") as opened:  # noqa: PTH123, since pathlib takes a while to load
        found = _read_file(file, opened, table)
    return [(name, _read_setting(name, value)) for name, value in found.items()]
