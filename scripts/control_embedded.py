#!/usr/bin/env python3
"""Kill, start, pause or resume a broker of a running `cursus-embedded`, as the real-broker tests' CURSUS_BROKER_CTL."""

import argparse
import json
import socket
import sys

COMMANDS = {"kill": "kill_broker", "start": "restart_broker", "pause": "pause_broker", "resume": "resume_broker"}


def main() -> int:
    """Send one control command. Return 1 if the cluster refuses it."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("port", type=int, help="the control port on 127.0.0.1")
    parser.add_argument("action", choices=COMMANDS)
    parser.add_argument("broker", type=int, help="the broker's number, from 1")
    arguments = parser.parse_args()
    request = {"do": COMMANDS[arguments.action], "broker": arguments.broker - 1}
    with socket.create_connection(("127.0.0.1", arguments.port), timeout=30) as connection:
        connection.sendall(f"{json.dumps(request)}\n".encode())
        response = json.loads(connection.makefile().readline())
    if "error" in response:
        print(response["error"]["message"], file=sys.stderr)
    return int("error" in response)


if __name__ == "__main__":
    sys.exit(main())
