"""Recognises the errors with which common libraries report an outage. It imports none of those libraries.

This module walks over an error's causes. Each family of libraries has its rules in a module of its own.
"""

from collections.abc import Callable, Iterator

from cursus_consumer._network_errors.families import FAMILIES
from cursus_consumer._network_errors.family import classes_of

_MAX_DEPTH = 1_000


def is_network_error(error: BaseException) -> bool:
    """Return True if the error or one of its causes is a failed connection or a timeout.

    A run with `dead_letter_topic` or `on_failure` waits these errors out. Any other run needs it as `unavailable_on`.

    It knows the standard library, httpx, httpx2, requests, urllib3, aiohttp, botocore, gRPC, redis, pymongo, psycopg,
    asyncpg, mysqlclient, PyMySQL, SQLAlchemy, Elasticsearch and smtplib. It looks inside exception groups, wrappers
    such as tenacity's, and the fields of an error that has no explicit cause and does not report bad data.

    These are network errors:

    - A connection that is refused, reset or closed, also in the middle of a response.
    - A timeout, also that of a connection pool.
    - A failed DNS lookup, an unreachable host, or an expired or untrusted certificate.
    - A database that restarts or has reached a connection limit or quota, and MongoDB's change of primary.
    - A mail server's reply 421, with which it closes the connection.

    These are not:

    - Any HTTP status, and any gRPC status but `UNAVAILABLE`.
    - A malformed URL or header, a constraint violation or a statement timeout.
    - A write to a former primary that is now read-only: MySQL's 1290 and PostgreSQL's 25006.
    - A missing file, as asyncpg reports for a Unix socket.
    - Any other SMTP reply. If an error shows that the server has refused the message with a 5xx reply, it is no
      network error, even if the server then closed the connection.
    """
    return any(map(is_network_outage, with_causes(error)))


def with_causes(
    error: BaseException, is_ruled_out: Callable[[BaseException, int], bool] = lambda _link, _depth: False
) -> Iterator[BaseException]:
    """Yield an error, and then each error that may have caused it. Skip those ruled out, and their causes.

    `is_ruled_out` also gets the number of errors that wrap its argument.
    """
    pending, seen = [(error, 0)], set()
    while pending:
        current, depth = pending.pop()
        if id(current) in seen or is_ruled_out(current, depth):
            continue
        seen.add(id(current))
        yield current
        if depth < _MAX_DEPTH:
            pending += [(cause, depth + 1) for cause in _causes(current)]


def is_network_outage(error: BaseException) -> bool:
    """Like `is_network_error`, but ignore the error's causes."""
    classes = classes_of(error)
    if any(family.blames_record(error, classes) for family in FAMILIES):
        return False
    if any(classes & family.network_classes for family in FAMILIES):
        return True
    for family in FAMILIES:
        verdict = family.is_outage(error, classes)
        if verdict is not None:
            return verdict
    return False


def _causes(error: BaseException) -> list[BaseException]:
    classes = classes_of(error)
    for family in FAMILIES:
        known = family.only_causes(error, classes)
        if known is not None:
            return known

    causes = [error.__cause__, *error.args]
    if any(name == "BaseExceptionGroup" for _, name in classes):
        causes += getattr(error, "exceptions", ())
    # Many wrappers are raised without `from`, and some keep the error in a field. The walk takes the last cause first.
    is_from_none = error.__suppress_context__ and error.__cause__ is None
    if not (is_from_none or any(family.is_own_failure(error, classes) for family in FAMILIES)):
        # Beside an explicit cause, a field may hold the error of an earlier attempt, such as one on another server.
        if not _has_explicit_cause(error):
            causes = _held_errors(error) + causes
        if error.__context__ is not None and not error.__suppress_context__:
            causes.append(error.__context__)
    return [cause for cause in causes if isinstance(cause, BaseException)]


def _has_explicit_cause(error: BaseException) -> bool:
    """Return whether the error was raised `from` another. A process pool replaces that with the text of a traceback."""
    cause = error.__cause__
    return cause is not None and not type(cause).__name__.endswith("RemoteTraceback")


def _held_errors(error: BaseException) -> list[BaseException]:
    """Return the errors in an error's own fields. `isinstance` would make a lazy proxy among them load its target."""
    fields = list(vars(error).values())
    return [field for field in fields if issubclass(type(field), BaseException)]
