"""Programs that call the command's `main` after changing their own streams or signal handlers."""

import signal
import sys

import pytest
from support import TIMEOUT, line_of, start_python

PROGRAM = """
import io, signal, sys
from cursus_consumer.__main__ import main

class Adapter:
    def write(self, text):
        pass

{setup}
sys.argv[1:] = ["orders", "--brokers", sys.argv[1], "--follow"]
sys.exit(main())
"""

pytestmark = pytest.mark.skipif(sys.platform == "win32", reason="Windows cannot send SIGTERM")


@pytest.mark.parametrize(
    ("setup", "last_words"),
    [
        ("sys.stderr = Adapter()", ""),
        ("sys.stderr.close()", ""),
        ("sys.stdout = io.TextIOWrapper(sys.stdout.buffer, encoding='utf8')", ""),
        ("signal.signal(signal.SIGTERM, lambda *_: print('own handler', flush=True))", "own handler"),
    ],
)
def test_main_prints_records_until_sigterm(cluster, setup, last_words):
    cluster.produce("orders", ["first"], 0)
    with start_python(PROGRAM.format(setup=setup), cluster.brokers[0]) as process:
        assert "first" in line_of(process)
        process.send_signal(signal.SIGTERM)
        output, _ = process.communicate(timeout=TIMEOUT)
    assert output.strip() == last_words
    # Python exits with 120 if it cannot flush the adapter.
    assert process.returncode == (120 if "Adapter" in setup else 143)
