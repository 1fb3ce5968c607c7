"""The manual's poll programs survive outages. Only their addresses are replaced, or their records made slow."""

import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from cursus_consumer.testing import EmbeddedCluster
from support import TIMEOUT, line_of, until
from test_readme_programs import ADDRESS, POLL_PAGE, ROOT, command, first_program, members

Program = subprocess.Popen[str]

pytestmark = pytest.mark.skipif(sys.platform == "win32", reason="needs SIGTERM")


@pytest.fixture(params=["python", "js", "c"])
def committing(request: pytest.FixtureRequest, cluster: EmbeddedCluster, tmp_path: Path) -> Iterator[Program]:
    """A program that has printed a value that is not UTF-8, and waits for a commit whose replies are all lost."""
    cluster.produce("orders", [b"\xff first"], 0)
    cluster.lose_reply("BATCH_COMMIT", 1_000_000)
    source = first_program(POLL_PAGE, request.param).replace(ADDRESS, cluster.brokers[0])
    arguments, pipe = command(request.param, source, tmp_path), subprocess.PIPE
    with subprocess.Popen(arguments, cwd=ROOT / "node", errors="replace", stdout=pipe, stderr=pipe) as program:
        try:
            assert "first" in line_of(program)
            until(lambda: cluster.committed("billing", "orders") == {0: 1}, "the commit is stored")
            yield program
        finally:
            program.kill()


def terminate(program: Program) -> None:
    program.terminate()
    _, errors = program.communicate(timeout=TIMEOUT)
    assert program.returncode == 0, errors


@pytest.mark.parametrize("wire_version", [1, 2])
def test_it_continues_after_a_lost_commit_reply_and_a_rebalance(cluster: EmbeddedCluster, committing: Program) -> None:
    cluster.expire_member("billing", *members(cluster, "billing"))
    assert line_of(committing).startswith("continuing: ")
    assert line_of(committing).startswith("the group rebalanced: ")
    cluster.clear_faults()
    cluster.produce("orders", ["second"], 0)
    assert "second" in line_of(committing)
    terminate(committing)
    assert (cluster.committed("billing", "orders"), members(cluster, "billing")) == ({0: 2}, [])


def test_it_exits_cleanly_on_a_signal_during_an_outage(cluster: EmbeddedCluster, committing: Program) -> None:
    for broker in range(3):
        cluster.kill_broker(broker)
    terminate(committing)


# Eight records take longer than the poll interval, and four do not.
SLOW_RECORDS = {
    "python": {
        '"billing"': '"billing", max_poll_interval_ms=1000, max_poll_records=8',
        "from cursus_consumer": "import time\nfrom cursus_consumer",
        "print(consumer.state": "time.sleep(0.2); print(consumer.state",
    },
    "js": {
        "'billing'": "'billing', maxPollIntervalMs: 1000, maxPollRecords: 8",
        "await write(": "await new Promise((resolve) => setTimeout(resolve, 200)), await write(",
    },
    "c": {
        '"billing");': '"billing"); cursus_settings_set_max_poll_interval_ms(settings, 1000);',
        '"orders");': '"orders"); cursus_settings_set_max_poll_records(settings, 8);',
        "#include <stdio.h>": "#include <stdio.h>\n#include <unistd.h>",
        "const char *state": "usleep(200000); const char *state",
    },
}


@pytest.mark.parametrize("language", SLOW_RECORDS)
def test_it_gets_through_records_that_are_too_slow(cluster: EmbeddedCluster, tmp_path: Path, language: str) -> None:
    cluster.produce("orders", ["slow"] * 8, 0)
    source = first_program(POLL_PAGE, language).replace(ADDRESS, cluster.brokers[0])
    for old, new in SLOW_RECORDS[language].items():
        assert old in source
        source = source.replace(old, new)
    arguments, pipe = command(language, source, tmp_path), subprocess.PIPE
    with subprocess.Popen(arguments, cwd=ROOT / "node", text=True, stdout=pipe, stderr=pipe) as program:
        try:
            until(lambda: cluster.committed("billing", "orders") == {0: 8}, "all records are committed")
        finally:
            program.kill()
        assert "now return at most 4 records" in program.communicate(timeout=TIMEOUT)[1]
