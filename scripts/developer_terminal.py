#!/usr/bin/env python3
"""Run a command in a terminal, with variables that developers export and that must not affect our builds and tests."""

import os
import pty
import sys
from socketserver import BaseRequestHandler, TCPServer
from threading import Thread


def main(*command: str) -> int:
    """Return 1 if the command fails, or connects to the server that stands for the developer's brokers and proxy."""
    requests: list[bytes] = []

    class Connection(BaseRequestHandler):
        def handle(self) -> None:
            requests.append(b"")
            self.request.settimeout(1)
            requests[-1] = self.request.recv(60)

    with TCPServer(("127.0.0.1", 0), Connection) as server:
        Thread(target=server.serve_forever, daemon=True).start()
        address = f"127.0.0.1:{server.server_address[1]}"
        os.environ.update(
            CURSUS_CONSUMER_BROKERS=address,
            CURSUS_CONSUMER_TLS="true",
            FORCE_COLOR="1",
            NODE_ENV="production",
            PIP_USER="1",
            TERM="xterm-256color",
        )
        # Downloads may need a real proxy. Otherwise they ignore this one, because they use HTTPS.
        os.environ.setdefault("http_proxy", f"http://{address}")
        status = pty.spawn(command)
        server.shutdown()
    for request in dict.fromkeys(requests):
        print(f"The command used CURSUS_CONSUMER_BROKERS or http_proxy, and sent {request!r}", file=sys.stderr)
    return int(status != 0 or bool(requests))


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
