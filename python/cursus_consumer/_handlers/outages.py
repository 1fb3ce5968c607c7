"""Recognises the errors that a run with a destination for failed records waits out by default."""

import errno
import re
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from cursus_consumer._delays import delay_seconds
from cursus_consumer._error_codes import POSTGRESQL_FULL_DISK
from cursus_consumer._network_errors import is_network_outage, with_causes
from cursus_consumer._network_errors.family import classes_of
from cursus_consumer._network_errors.postgresql import sql_state

_FULL_ERRNOS = (errno.ENOSPC, errno.EDQUOT)
# ERROR_HANDLE_DISK_FULL, ERROR_DISK_FULL and ERROR_DISK_QUOTA_EXCEEDED. Python gives only one of them such an errno.
_FULL_WINDOWS_ERRORS = (39, 112, 1295)
# SQLITE_BUSY, whose message is "database is locked", and SQLITE_FULL.
_SQLITE_OUTAGES = (5, 13)
_BUSY_STATUSES = (429, 502, 503, 504, 529)
_LAST_STATUS = re.compile(r"too many (\d+) error responses")


def likely_outages(error: BaseException, is_ruled_out: Callable[[BaseException, int], bool]) -> list[BaseException]:
    """Return the network errors, full disks, locked databases and busy HTTP servers among an error and its causes.

    An error that `is_ruled_out` accepts does not count, and neither do its causes.
    """
    outages: list[BaseException] = []
    # The search for causes reads attributes too.
    with suppress(Exception):
        for link in with_causes(error, is_ruled_out):
            if _is_outage(link):
                outages.append(link)
    return outages


def retry_after(error: BaseException) -> float | None:
    """Return the seconds that the `Retry-After` header of an error's reply asks for, if it has a usable one."""
    # Any attribute may be a property that raises.
    with suppress(Exception):
        for name, value in _http_headers(error).items():
            if name.lower() == "retry-after":
                return delay_seconds(value)
    return None


def _is_outage(error: BaseException) -> bool:
    # Any attribute may be a property that raises.
    with suppress(Exception):
        if is_network_outage(error) or _is_full(error) or _is_sqlite_outage(error):
            return True
        return _http_status(error) in _BUSY_STATUSES
    return False


def _is_full(error: BaseException) -> bool:
    if isinstance(error, OSError):
        return error.errno in _FULL_ERRNOS or getattr(error, "winerror", None) in _FULL_WINDOWS_ERRORS
    return sql_state(error) in POSTGRESQL_FULL_DISK


def _is_sqlite_outage(error: BaseException) -> bool:
    if ("sqlite3", "OperationalError") not in classes_of(error):
        return False
    # An extended code, such as SQLITE_BUSY_SNAPSHOT, has the primary one in its lowest byte.
    return getattr(error, "sqlite_errorcode", 0) & 0xFF in _SQLITE_OUTAGES


def _http_status(error: BaseException) -> int | None:
    """Return the status of an error that is recognisably HTTP. SMTP and applications use the same numbers."""
    classes = classes_of(error)
    if ("urllib3", "ResponseError") in classes:
        # Once its `Retry` is used up, urllib3 keeps the status only in this text.
        found = _LAST_STATUS.search(str(error))
        return int(found[1]) if found else None

    response = getattr(error, "response", None)
    if isinstance(response, dict):
        # The clients of AWS keep the parsed reply.
        return _number(response.get("ResponseMetadata", {}).get("HTTPStatusCode"))
    if status := _first_number(response, "status_code", "status"):
        return status

    is_http = any("http" in name.lower() for _, name in classes)
    if is_http or hasattr(error, "headers") or hasattr(getattr(error, "meta", None), "headers"):
        # `code` comes last, because aiohttp warns of it.
        return _first_number(error, "status_code", "http_status", "status", "code")
    return None


def _http_headers(error: BaseException) -> Any:
    response = getattr(error, "response", None)
    if isinstance(response, dict):
        return response.get("ResponseMetadata", {}).get("HTTPHeaders", {})
    for holder in (response, error, getattr(error, "meta", None)):
        if headers := getattr(holder, "headers", None):
            return headers
    # Google's API client keeps httplib2's response, which is a dictionary of the headers.
    return getattr(error, "resp", {})


def _first_number(holder: object, *names: str) -> int | None:
    numbers = (_number(getattr(holder, name, None)) for name in names)
    return next((number for number in numbers if number is not None), None)


def _number(value: object) -> int | None:
    return value if isinstance(value, int) else None
