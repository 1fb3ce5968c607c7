"""The helpers that read a program's output lose none of it."""

import pytest
from support import TIMEOUT, line_of, read_line, start_python

pytestmark = pytest.mark.second_tier


def test_communicate_continues_after_the_lines_that_were_read():
    program = """
        for stream in (sys.stdout, sys.stderr):
            print("first", file=stream)
            print("second", file=stream)
    """
    with start_python(program) as process:
        assert process.wait(TIMEOUT) == 0
        assert line_of(process) == "first"
        assert read_line(process.stderr).strip() == "first"
        assert process.communicate(timeout=TIMEOUT) == ("second\n", "second\n")
