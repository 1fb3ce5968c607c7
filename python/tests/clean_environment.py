"""A pytest plugin that keeps the developer's variables from the tests and the programs that they start."""

import os
import re

import pytest

REMOVED = re.compile(
    r"CURSUS_CONSUMER_.*|OTEL_.*|PG[A-Z_]+|UVICORN_.*|WEB_CONCURRENCY"
    r"|FORCE_COLOR|NO_COLOR|CLICOLOR_FORCE|PY_COLORS|PYTHON_COLORS|COLUMNS"
    r"|PYTHON(ASYNCIODEBUG|DEVMODE|OPTIMIZE|SAFEPATH|UNBUFFERED|WARNINGS)"
    r"|NODE_(DEBUG|DISABLE_COLORS|ENV|NO_WARNINGS|OPTIONS|USE_ENV_PROXY)|PIP_(PREFIX|TARGET|USER)"
)


@pytest.hookimpl(tryfirst=True)
def pytest_configure() -> None:
    for name in filter(REMOVED.fullmatch, list(os.environ)):
        del os.environ[name]
    # The installation tests download packages, so the proxy stays for other hosts.
    direct = os.environ.get("no_proxy") or os.environ.get("NO_PROXY", "")
    if direct != "*":
        os.environ.update(dict.fromkeys(("no_proxy", "NO_PROXY"), f"127.0.0.1,localhost,{direct}".rstrip(",")))
