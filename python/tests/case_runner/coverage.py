"""Lists the binding features that a shared case uses, so that a test can check that the sample covers them all."""

from collections.abc import Iterator
from typing import Any

# The keys of these arguments are names, such as those of run options, and not partitions or offsets.
NAMED = {"error", "fields", "is", "on_revoked", "options", "what"}


def steps(listed: list[Any], caller: str = "") -> Iterator[tuple[str, str, dict[str, Any]]]:
    """Yield the caller, kind and arguments of each step, including those in callbacks and in the background."""
    for step in listed:
        [(kind, arguments)] = step.items()
        yield caller, kind, arguments
        if kind == "begin":
            yield from steps([arguments["step"]], kind)
        elif kind == "listen":
            yield from steps(arguments.get("during", []), "on_assigned")
            yield from steps(arguments.get("on_revoked", {}).get("steps", []), "on_revoked")
        elif kind == "run":
            for nested in arguments.get("during", {}).values():
                yield from steps(nested, kind)


def consumer_calls(case: dict[str, Any]) -> set[str]:
    """Name the kinds of steps that use a consumer, and the callbacks from which they do."""
    return {f"{caller} {kind}".strip() for caller, kind, arguments in steps(case["steps"]) if "consumer" in arguments}


def features(case: dict[str, Any]) -> set[str]:
    """Name the kinds of steps, their arguments, the errors and the fetch mode of a case."""
    found = consumer_calls(case) | {case.get("modes", ["auto"])[0]}
    for _, kind, arguments in steps(case["steps"]):
        found.add(kind)
        for name, value in arguments.items():
            # The runner applies this limit, and not the binding.
            if name == "within_ms":
                continue
            found.add(f"{kind}.{name}")
            if name in NAMED and isinstance(value, dict):
                found.update(f"{kind}.{name}.{key}" for key in value if not key.isdigit())
        if "error" in arguments and kind != "fail_next":
            found.add(arguments["error"]["code"])
    return found
