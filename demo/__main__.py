"""``make demo``: a consumer group survives rebalances and broker failures without losing records.

By default it runs an in-process cluster of three brokers. With ``--brokers`` and ``--topic`` it reads from a real
cluster instead, and with ``--group`` it joins that group after asking for confirmation.
"""

import argparse
import sys

# These imports are slow. They happen in `main`, so Ctrl-C during them is caught below, without a traceback.
lazy import real
lazy import scenario


def main() -> int:
    parser = argparse.ArgumentParser(prog="make demo")
    parser.add_argument("--brokers", help="host:port[,host:port]: read from a real cluster")
    parser.add_argument("--topic", help="the topic to read from the real cluster")
    parser.add_argument("--group", help="join this group and commit offsets, after confirmation")
    parser.add_argument("--commit", action="store_true", help="with --group, do not ask for confirmation")
    parser.add_argument("--records", type=int, default=200_000, help="the number of records in the embedded topic")
    options = parser.parse_args()
    if options.brokers and options.topic:
        return real.run(options.brokers, options.topic, options.group, options.commit)
    if options.brokers or options.topic or options.group:
        parser.error("a real cluster needs BROKERS=host:port and TOPIC=name; add GROUP=name to join a group")
    return scenario.run(options.records)


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)
