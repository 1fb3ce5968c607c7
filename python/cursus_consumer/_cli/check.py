"""Prints the result of the connection check."""

from cursus_consumer._cli.arguments import Arguments
from cursus_consumer._cli.clients import open_admin, settings
from cursus_consumer._cli.output import CommandError, table


def run(args: Arguments) -> None:
    """Run the connection check and print one row per step. Raise an error that names the first failed step."""
    topic = settings(args, args.group).get("topic")
    results = open_admin(args, args.group).check(topic)
    rows: list[tuple[str | None, ...]] = [("ok" if passed else "FAILED", *rest) for passed, *rest in results]
    if not args.group:
        rows.append(("skipped", "coordinator", None, "requires --group"))
    if not topic:
        rows.append(("skipped", "leader", None, "requires a topic"))
    table(("result", "step", "target", "detail"), rows, args.format)
    for passed, step, target, _ in results:
        if not passed:
            raise CommandError(f"the check failed at the {step} step, for {target}")
