"""Finds the code of a handler's error, which the monitoring server shows instead of the message."""

import errno
from contextlib import suppress

from cursus_consumer._network_errors import with_causes

_ATTRIBUTES = ("sqlstate", "pgcode", "smtp_code", "status_code", "status", "errno", "code")
# These packages give an error's code through a property, which has no side effect.
_PACKAGES_WITH_PROPERTIES = ("elasticsearch", "pymongo")


def error_code(error: BaseException) -> str:
    """Return the first code among an error and its causes, or else an empty text."""
    # Any attribute may be a property that raises.
    with suppress(Exception):
        for link in with_causes(error):
            if code := _own_code(link):
                return code
    return ""


def _own_code(error: BaseException) -> str:
    # The subclasses in other modules, such as `ssl`, have numbers of their own.
    if isinstance(error, OSError) and type(error).__module__ == "builtins" and isinstance(error.errno, int):
        return errno.errorcode.get(error.errno, str(error.errno))
    # httpx and requests keep the status in the response.
    for holder in (error, _attribute(error, "response")):
        for name in _ATTRIBUTES:
            value = _attribute(holder, name)
            if isinstance(value, int) and value:
                return str(int(value))
            # SQLAlchemy's `code` is in lower case. It names a page of its manual, and would hide the driver's code.
            if isinstance(value, str) and value and value == value.upper():
                return value
    return ""


def _attribute(holder: object, name: str) -> object:
    # A property runs code that the program has not asked for. In aiohttp and websockets, `code` is a deprecated one
    # that warns, and no thread can silence only its own warnings.
    member = getattr(type(holder), name, None)
    package = type(holder).__module__.partition(".")[0]
    if isinstance(member, property) and package not in _PACKAGES_WITH_PROPERTIES:
        return None
    return getattr(holder, name, None)
