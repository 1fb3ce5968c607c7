"""A Python program that calls the command's `main`."""

import signal
import sys

import pytest
from support import TIMEOUT, line_of, run_python, start_python

PRELUDE = """
import contextlib, io
from cursus_consumer.__main__ import main

brokers = sys.argv[1]

def command(*options):
    sys.argv = ["cursus-consumer", "-b", brokers, *options]
    return main()
"""


def test_redirected_streams_get_the_output_and_the_messages_of_every_call(cluster):
    cluster.produce("orders", ["hällo"], partition=0)
    assert run_python(PRELUDE + "print(command('orders', '-gg', '--commit', '-n1'))", cluster.brokers[0]).endswith(
        "llo\n0"
    )
    cluster.create_topic("orders", 5)
    cluster.produce("orders", ["unread"], partition=4)
    program = """
for _ in range(2):
    with contextlib.redirect_stdout(io.StringIO()) as output, contextlib.redirect_stderr(io.StringIO()) as errors:
        assert (command("orders", "-p0"), command("orders", "-gg", "--commit")) == (0, 1)
    assert output.getvalue() == "h\\xe4llo\\n", output.getvalue()
    assert "the job ends without orders-4" in errors.getvalue(), errors.getvalue()
"""
    assert run_python(PRELUDE + program, cluster.brokers[0]) == ""


def test_a_binary_stream_gets_bytes(cluster):
    cluster.produce("orders", ["hello"], partition=0)
    assert run_python(PRELUDE + "sys.stdout = sys.stdout.buffer\ncommand('orders')", cluster.brokers[0]) == "hello"


def test_a_wrapped_binary_stream_gets_bytes(cluster):
    cluster.produce("orders", [b"\xff"], partition=0)
    program = """
import tempfile

with tempfile.NamedTemporaryFile() as file:
    with contextlib.redirect_stdout(file):
        status = command("orders")
    file.seek(0)
    print(status, file.read().strip().hex())
"""
    assert run_python(PRELUDE + program, cluster.brokers[0]) == "0 ff"


@pytest.mark.parametrize("buffer", ["''", "[]", "io.StringIO()"])
def test_an_adapter_with_a_buffer_of_its_own_gets_text(cluster, buffer):
    cluster.produce("orders", ["hello"], partition=0)
    program = f"""
class Adapter:
    buffer = {buffer}

    def write(self, text):
        sys.__stdout__.write(text.upper())

with contextlib.redirect_stdout(Adapter()):
    command("orders")
"""
    assert run_python(PRELUDE + program, cluster.brokers[0]) == "HELLO"


def test_the_output_goes_to_the_descriptor_of_a_detached_stream(cluster):
    cluster.produce("orders", ["hello"], partition=0)
    program = "binary = sys.stdout.detach()\ncommand('orders')\nsys.stdout = binary"
    assert run_python(PRELUDE + program, cluster.brokers[0]) == "hello"


def test_records_that_a_redirected_stream_refuses_are_not_committed(cluster):
    cluster.produce("orders", ["a"], partition=0)
    program = """
class Full(io.StringIO):
    def write(self, text):
        raise OSError("no space")

with contextlib.redirect_stdout(Full()), contextlib.redirect_stderr(io.StringIO()) as errors:
    status = command("orders", "-gg", "--commit")
print(status, errors.getvalue())
"""
    assert run_python(PRELUDE + program, cluster.brokers[0]).startswith("1 cannot write to standard output")
    assert not any(cluster.committed("g", "orders").values())


@pytest.mark.skipif(sys.platform == "win32", reason="requires Unix signals")
@pytest.mark.parametrize("last", [signal.SIGINT, signal.SIGTERM])
def test_signals_end_each_call_and_then_the_program(cluster, last):
    cluster.produce("orders", ["a"], partition=0)
    program = """
for _ in range(2):
    print(command("orders", "--follow"))
while True:
    time.sleep(0.05)
"""
    with start_python(PRELUDE + program, cluster.brokers[0]) as process:
        try:
            for number in (signal.SIGTERM, signal.SIGINT):
                assert line_of(process) == "a"
                process.send_signal(number)
                assert line_of(process) == str(128 + number)
            process.send_signal(last)
            assert process.wait(TIMEOUT) == -last
        finally:
            process.kill()


@pytest.mark.skipif(sys.platform == "win32", reason="requires Unix signals")
def test_in_a_background_job_sigterm_ends_a_call_on_a_thread_and_then_the_program(cluster):
    cluster.produce("orders", ["a"], partition=0)
    program = """
import threading

signal.signal(signal.SIGINT, signal.SIG_IGN)
threading.Thread(target=lambda: print(command("orders", "-gg", "--commit", "--follow"))).start()
while True:
    time.sleep(0.05)
"""
    with start_python(PRELUDE + program, cluster.brokers[0]) as process:
        try:
            assert line_of(process) == "a"
            process.terminate()
            assert line_of(process) == "143"
            assert not (group := cluster.group("g")) or not group.members
            process.terminate()
            assert process.wait(TIMEOUT) == -signal.SIGTERM
        finally:
            process.kill()


@pytest.mark.skipif(sys.platform == "win32", reason="requires Unix signals")
@pytest.mark.parametrize("handler", ["signal.SIG_DFL", "lambda *_: calls.append(1)"])
def test_in_a_background_job_sigterm_ends_the_calls_of_all_threads(cluster, handler):
    cluster.produce("orders", ["a"], partition=0)
    program = f"""
from concurrent.futures import ThreadPoolExecutor

calls = []
signal.signal(signal.SIGINT, signal.SIG_IGN)
signal.signal(signal.SIGTERM, {handler})
with ThreadPoolExecutor() as pool:
    followers = [pool.submit(command, "orders", "--follow") for _ in range(2)]
    input()
    print(pool.submit(command, "orders", "-p1").result())
print(*(follower.result() for follower in followers), len(calls))
"""
    with start_python(PRELUDE + program, cluster.brokers[0]) as process:
        try:
            assert [line_of(process), line_of(process)] == ["a", "a"]
            print(file=process.stdin, flush=True)
            assert line_of(process) == "0"
            process.terminate()
            assert line_of(process) == f"143 143 {handler.count('calls')}"
        finally:
            process.kill()


@pytest.mark.skipif(sys.platform == "win32", reason="requires Unix signals")
def test_in_a_background_job_sigterm_ends_calls_that_alternate_between_threads(cluster):
    cluster.produce("orders", ["a"], partition=0)
    program = """
from concurrent.futures import ThreadPoolExecutor

signal.signal(signal.SIGINT, signal.SIG_IGN)
with ThreadPoolExecutor() as pool:
    for _ in range(2):
        print(command("orders", "--follow"))
        print(pool.submit(command, "orders", "--follow").result())
"""
    with start_python(PRELUDE + program, cluster.brokers[0]) as process:
        try:
            for _ in range(4):
                assert line_of(process) == "a"
                process.terminate()
                assert line_of(process) == "143"
        finally:
            process.kill()
