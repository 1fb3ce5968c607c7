"""A service that handles records concurrently, in order per key, with retries and a dead-letter topic.

    pip install prometheus-client
    python examples/service.py BROKERS TOPIC GROUP DEAD_LETTER_TOPIC HTTP_PORT

It serves `/metrics`, `/livez` and `/readyz` on the address in the variable HTTP_HOST, or else on 127.0.0.1.
On SIGTERM or Ctrl-C it finishes the running handlers and commits.
"""

import logging
import os
import signal
import sys
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingTCPServer
from threading import Thread

from cursus_consumer import Consumer, PermanentError, Record, UnavailableError, is_network_error, load_settings
from cursus_consumer.prometheus import register_metrics
from prometheus_client import CONTENT_TYPE_LATEST, generate_latest

logger = logging.getLogger("orders")


def process(record: Record) -> None:
    """Process an order. Any other exception is retried."""
    if not record.value:
        raise PermanentError("the order is empty")
    try:
        print(f"processed {record.topic_partition}@{record.offset}\n", end="", flush=True)
    except OSError as error:
        # Standard output stands in for a database. The run waits for it, and gives up on no record.
        raise UnavailableError("cannot write to standard output") from error


class Server(ThreadingTCPServer):
    """Unlike `ThreadingHTTPServer`, this does not look up its host name, which can take 30 s on macOS."""

    allow_reuse_address = daemon_threads = True


def serve(consumer: Consumer, port: int) -> Server:
    """Serve health checks and metrics on a thread. A real service would add these routes to its web framework."""

    class Routes(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            health, path = consumer.health(), self.path.partition("?")[0]
            probes = {"/livez": health.live, "/readyz": health.ready}
            if path == "/metrics":
                self.reply(200, generate_latest(), CONTENT_TYPE_LATEST)
            elif path not in probes:
                self.reply(404, b"use /metrics, /livez or /readyz")
            elif probes[path]:
                self.reply(200, b"ok")
            else:
                self.reply(503, str(health.reason).encode())

        def reply(self, status: int, body: bytes, content_type: str = "text/plain; charset=utf-8") -> None:
            self.send_response(status)
            self.send_header("Content-Type", content_type)
            self.end_headers()
            self.wfile.write(body)

        def log_request(self, code: int | str = "-", size: int | str = "-") -> None:
            """Keep probes and scrapes out of the log."""

    register_metrics(consumer)
    server = Server((os.environ.get("HTTP_HOST") or "127.0.0.1", port), Routes)
    Thread(target=server.serve_forever, daemon=True).start()
    logger.info("listening on http://%s:%d", *server.server_address)
    return server


def main(brokers: str, topic: str, group: str, dead_letter_topic: str, port: str) -> None:
    """Process records until SIGTERM or Ctrl-C."""
    with Consumer(**load_settings(brokers=brokers, topic=topic, group_id=group)) as consumer:
        for number in (signal.SIGTERM, signal.SIGINT):
            signal.signal(number, lambda _number, _frame: consumer.stop())
        server = serve(consumer, int(port))
        try:
            consumer.run(
                process,
                ordering="key",
                max_retries=3,
                handler_timeout=30,
                dead_letter_topic=dead_letter_topic,
                max_failure_ratio=0.02,
                unavailable_on=is_network_error,
            )
        finally:
            # Only now is it safe to close what the handler uses, such as a database pool.
            server.shutdown()
            server.server_close()


if __name__ == "__main__":
    if len(sys.argv) != 6:
        sys.exit("usage: service.py BROKERS TOPIC GROUP DEAD_LETTER_TOPIC HTTP_PORT")
    logging.basicConfig(level=logging.INFO, stream=sys.stdout)
    main(*sys.argv[1:])
