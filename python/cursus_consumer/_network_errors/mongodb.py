"""The errors of pymongo."""

from cursus_consumer._error_codes import MONGODB_OUTAGES
from cursus_consumer._network_errors.family import Classes, Family, named


def _is_state_change(error: BaseException, classes: Classes) -> bool | None:
    """Recognise the codes of a shutdown, a step-down or a network failure. Most outages are a `ConnectionFailure`.

    The list lacks code 133, with which mongos reports an unreachable shard.
    """
    if ("pymongo", "OperationFailure") not in classes:
        return None
    details: dict[str, list[dict[str, object]]] = getattr(error, "details", None) or {}
    parts = [*(details.get("writeErrors") or ()), *(details.get("writeConcernErrors") or ())]
    codes = [getattr(error, "code", None), *(part.get("code") for part in parts)]
    return any(code in MONGODB_OUTAGES for code in codes)


FAMILY = Family(named("pymongo", "ConnectionFailure"), is_outage=_is_state_change)
