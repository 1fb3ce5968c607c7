"""Settings from files and from the environment."""

import codecs
import os
import re
import sys
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, cast

from cursus_consumer._native import _read_setting
from cursus_consumer._settings import ConsumerSettings, OptionalSettings
from cursus_consumer.errors import InvalidSettingError

if TYPE_CHECKING:
    from typing_extensions import Unpack

PREFIX = "CURSUS_CONSUMER_"
# Kubernetes sets these for every service whose name starts with cursus-consumer.
SERVICE = re.compile(r"(.+_)?(SERVICE_HOST|PORT(_.*)?)")


def load_settings(
    file: str | os.PathLike[str] | None = None,
    *,
    table: str = "cursus_consumer",
    environment: Mapping[str, str] | None = None,
    brokers: Sequence[str] | str | None = None,
    **over: "Unpack[OptionalSettings]",
) -> ConsumerSettings:
    """Return the settings of a TOML file, with those of the environment over them, for `Consumer(**load_settings())`.

    In the file they stand in the table `[cursus_consumer]`, or in another: `table="tool.billing.consumer"`. In the
    environment `CURSUS_CONSUMER_GROUP_ID` is `group_id`, and so on; a list has commas between its entries.
    `environment={}` leaves it out. What is given here goes over both: `load_settings(topic="orders")`. An empty
    value or None counts as not set, and overrides nothing.

    Each is checked here, and what is wrong raises an `InvalidSettingError` that says where it stands. What has to be
    there, and what has to fit together, only the consumer checks, which is given all of it. The path of a file is one
    from where the program runs, also where it stands in a file itself.
    """
    settings = [] if file is None else list(_of_file(os.fspath(file), table).items())
    for variable, text in (os.environ if environment is None else environment).items():
        if variable.startswith(PREFIX) and not SERVICE.fullmatch(variable.removeprefix(PREFIX)):
            name = variable.removeprefix(PREFIX).lower()
            settings.append((name, _checked(f"the environment's {variable}", name, text)))
    settings += [(name, _read_setting(name, value)) for name, value in {"brokers": brokers, **over}.items()]
    return cast("ConsumerSettings", {name: value for name, value in settings if value is not None})


def _of_file(file: str, table: str) -> dict[str, Any]:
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
        raise InvalidSettingError(f"{file} is no TOML: {error}{remedy}") from None
    for name in table.split("."):
        if not isinstance(found, dict) or not isinstance(found.get(name), dict):
            there = ", ".join(found) if isinstance(found, dict) and found else "nothing"
            raise InvalidSettingError(f"{file} has no table [{table}]: where {name!r} should be there is {there}")
        found = found[name]
    return {name: _checked(f"{name} in {file}", name, value) for name, value in found.items()}


def _checked(where: str, name: str, given: Any) -> Any:
    try:
        return _read_setting(name, given)
    except InvalidSettingError as error:
        raise InvalidSettingError(f"{where}: {error}") from None
