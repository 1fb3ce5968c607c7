#!/usr/bin/env python3
"""Measure the latency of `/livez` in a Python service whose handlers compute.

The service has two servers: `serve_monitoring`, and a threaded `http.server` as an application would write it.
Another process probes them in turn.
"""

import argparse
import json
import sys
import time
from contextlib import closing
from difflib import SequenceMatcher
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from statistics import median
from threading import Thread

from cursus_consumer import Consumer, Record, serve_monitoring
from measuring import TOPIC, filled_cluster, process

WARM_UP = 3.0


def compare_text(record: Record) -> None:
    """Compute for a few milliseconds while holding the GIL."""
    SequenceMatcher(None, record.value, record.value[::-1], autojunk=False).ratio()


def serve(brokers: str, concurrency: int) -> None:
    """Print the addresses of both servers, and handle records until SIGTERM."""
    consumer = Consumer(brokers=brokers, topic=TOPIC, group_id=f"probes-{concurrency}")

    class Probe(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response_only(200 if consumer.health().live else 503)
            self.end_headers()

    with consumer:
        consumer.stop_on_signals()
        ours = serve_monitoring(consumer, "127.0.0.1:0")
        threaded = ThreadingHTTPServer(("127.0.0.1", 0), Probe)
        Thread(target=threaded.serve_forever, daemon=True).start()
        print(json.dumps({"servers": [ours.address, f"127.0.0.1:{threaded.server_port}"]}), flush=True)
        consumer.run(compare_text, ordering="key", concurrency=concurrency)


def probe(address: str) -> float:
    """Return the time of one probe on a new connection, in milliseconds."""
    began = time.perf_counter()
    with closing(HTTPConnection(address, timeout=60)) as connection:
        connection.request("GET", "/livez")
        status = connection.getresponse().status
    if status != 200:
        raise SystemExit(f"{address} answered with status {status}")
    return (time.perf_counter() - began) * 1000


def compare(brokers_option: str, concurrency: int, probes: int) -> None:
    """Print each server's median and longest time, and the ratio of the medians."""
    with process([sys.executable, __file__, brokers_option, f"--concurrency={concurrency}"]) as ready:
        time.sleep(WARM_UP)
        rounds = [[probe(address) for address in ready["servers"]] for _ in range(probes)]
    ours, threaded = zip(*rounds, strict=True)
    print(f"concurrency {concurrency}: 1/{median(threaded) / median(ours):.0f} of the time")
    for name, times in (("serve_monitoring", ours), ("http.server", threaded)):
        print(f"  {name:<18}median {median(times):>8.1f} ms, longest {max(times):>8.1f} ms")


def main() -> None:
    """Compare the servers, or be the service if the brokers are given."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--probes", type=int, default=30, help="the number of probes of each server")
    parser.add_argument("--brokers", help=argparse.SUPPRESS)
    parser.add_argument("--concurrency", type=int, help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    if arguments.brokers:
        serve(arguments.brokers, arguments.concurrency)
        return
    with filled_cluster(1, 4, 200_000, 300, 2) as (brokers_option, *_):
        for concurrency in (16, 64):
            compare(brokers_option, concurrency, arguments.probes)


if __name__ == "__main__":
    main()
