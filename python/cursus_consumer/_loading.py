"""Settings from files and from the environment."""

import codecs
import os
import sys
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, cast

from cursus_consumer._native import _read_setting, _read_variable
from cursus_consumer._settings import ConsumerSettings, OptionalSettings
from cursus_consumer.errors import InvalidSettingError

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
    settings = [] if file is None else list(_read_file(os.fspath(file), table).items())
    for variable, text in (os.environ if environment is None else environment).items():
        if name := _read_variable(variable, text):
            settings.append((name, _read_setting(name, text)))
    settings += [(name, _read_setting(name, value)) for name, value in {"brokers": brokers, **over}.items()]
    return cast("ConsumerSettings", {name: value for name, value in settings if value is not None})


def _read_file(file: str, table: str) -> dict[str, Any]:
    if sys.version_info >= (3, 11):
        import tomllib
    else:
        import tomli as tomllib

    with open(file, "rb") as opened:  # noqa: PTH123, since pathlib takes a while to load
        content = opened.read()
    # Windows editors write a byte order mark, and PowerShell writes UTF-16.
    encoding = "utf-16" if content.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)) else "utf-8-sig"
    try:
        found: Any = tomllib.loads(content.decode(encoding))
    except (tomllib.TOMLDecodeError, UnicodeDecodeError) as error:
        is_misencoded = isinstance(error, UnicodeDecodeError) or (encoding != "utf-16" and 0 in content)
        remedy = ". Save the file as UTF-8" if is_misencoded else ""
        raise InvalidSettingError(f"{file} is not valid TOML: {error}{remedy}") from None
    for name in table.split("."):
        if not isinstance(found, dict) or not isinstance(found.get(name), dict):
            keys = ", ".join(found) if isinstance(found, dict) and found else "nothing"
            raise InvalidSettingError(f"{file} has no table [{table}]: expected {name!r}, found {keys}")
        found = found[name]
    return {name: _validate(f"{name} in {file}", name, value) for name, value in found.items()}


def _validate(source: str, name: str, value: Any) -> Any:
    try:
        return _read_setting(name, value)
    except InvalidSettingError as error:
        raise InvalidSettingError(f"{source}: {error}") from None
