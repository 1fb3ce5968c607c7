"""Passes one group's dead letters to the service's handler, and exits after the last one.

    CURSUS_CONSUMER_BROKERS=127.0.0.1:9000 python examples/redrive.py

Create orders.failed-again first. docs/dead-letters.md explains the settings, and how to keep each key's order.
"""

from cursus_consumer import Consumer, Record, load_settings

group = "billing"  # the service's group_id
seen: list[str | None] = []


def process(record: Record) -> str | None:
    """Replace this with the service's handler."""
    print(record.partition, record.offset, record.value, flush=True)
    return None


def redrive(record: Record) -> str | None:
    """Process the original of a letter that the service's group wrote, and skip any other record."""
    letter = record.dead_letter()
    seen.append(letter.group if letter else None)
    result = process(letter.original) if letter and letter.group == group else None
    if isinstance(result, str | bytes | list) and not settings.get("output_topic"):
        raise SystemExit("the handler's result would be lost: add the service's output_topic, or return nothing")
    return result


settings = load_settings(
    topic="orders.failed",
    group_id=f"{group}-redrive",
    dead_letter_topic="orders.failed-again",
    auto_offset_reset="earliest",
    stop_at_end=True,
    max_retries=0,
    max_failures_per_minute=1_000_000,
    assume_outage_for_ms=0,
)
with Consumer(**settings) as letters:
    letters.stop_on_signals()
    letters.run(redrive)  # add the service's unavailable_on, if it has one
    print(f"skipped: {len(seen) - seen.count(group)}, failed again: {letters.stats().dead_letters}")
if not letters.reached_end:
    raise SystemExit("stopped before the end")
if seen and group not in seen:
    raise SystemExit(f"every letter was skipped: check that {group} is the service's group")
