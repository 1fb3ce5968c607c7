"""The rules of `stop_on_signals`, each in a process of its own."""

import signal
import subprocess
import sys
import textwrap
from pathlib import Path

import pytest
from cursus_consumer import InvalidArgumentError, InvalidStateError
from support import TIMEOUT, Background, line_of, run_python, start_python, until

PRELUDE = """
import asyncio, logging, threading, types, weakref
from signal import SIGINT, SIGTERM, raise_signal
from cursus_consumer import _signals

logging.disable()
# The tests decide when a second has passed.
clock = [0.0]
_signals.time = types.SimpleNamespace(monotonic=lambda: clock[0])

def pass_time(seconds):
    clock[0] += seconds

def make(kind=Consumer, timeout=600):
    consumer = kind(brokers=sys.argv[1], **SETTINGS)
    consumer.stop_on_signals(timeout)
    return consumer

def busy(timeout=600):
    # A stop waits for the next poll.
    consumer = make(timeout=timeout)
    consumer.poll()
    return consumer

def wait_until_closed(consumer):
    while consumer.state != "closed":
        time.sleep(0.005)

def on_thread(function):
    thread = threading.Thread(target=function)
    thread.start()
    thread.join()

def handlers():
    return signal.getsignal(SIGINT), signal.getsignal(SIGTERM)

def own_handler(number, _):
    print(signal.Signals(number).name)

original = handlers()
"""

ASYNC = """
async def main():
    async with make(AsyncConsumer) as consumer:
        {}
asyncio.run(main())
"""
WAYS = {
    "loop": "with make() as consumer:\n    for record in consumer: handle(record); consumer.ack(record)",
    "run": "with make() as consumer: consumer.run(handle)",
    "async loop": ASYNC.format("async for record in consumer: handle(record); consumer.ack(record)"),
    "async run": ASYNC.format("await consumer.run(handle)"),
}
UVLOOP = "import uvloop" + WAYS["async run"].replace("asyncio.run", "uvloop.run")


@pytest.fixture
def broker(cluster):
    cluster.produce("orders", ["x"] * 3, partition=0)
    return cluster.brokers[0]


def words_of(program, broker):
    return run_python(PRELUDE + textwrap.dedent(program), broker).split()


def ending_of(program, broker, number=None):
    """Return a program's status and output. Send it the signal `number` after its first line."""
    with start_python(PRELUDE + textwrap.dedent(program), broker) as process:
        try:
            if number is not None:
                line_of(process)
                process.send_signal(number)
            output, errors = process.communicate(timeout=TIMEOUT)
        finally:
            process.kill()
    return process.returncode, output + errors


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
@pytest.mark.parametrize(
    "way", [*WAYS.values(), pytest.param(UVLOOP, marks=pytest.mark.second_tier)], ids=[*WAYS, "uvloop"]
)
def test_a_signal_commits_and_leaves_the_group(cluster, broker, way, number):
    program = "def handle(record):\n    if record.offset == 2: print('last')\n" + way
    assert ending_of(program, broker, number) == (0, "")
    assert cluster.committed("children", "orders") == {0: 3}
    assert not cluster.group("children").members


@pytest.mark.skipif(sys.platform == "win32", reason="needs signals for one thread")
@pytest.mark.parametrize("way", WAYS)
def test_a_signal_that_goes_to_another_thread_stops_an_idle_program(cluster, broker, way):
    # Linux may choose any thread, for example for `kill %1` after Ctrl-Z.
    program = """
def take_signal():
    # Once everything is committed, nothing else wakes the main thread.
    sys.stdin.readline()
    signal.pthread_kill(threading.get_ident(), SIGTERM)

def handle(_):
    pass

SETTINGS["auto_commit_interval_ms"] = 50
threading.Thread(target=take_signal).start()
"""
    with start_python(PRELUDE + program + WAYS[way], broker) as process:
        try:
            until(lambda: cluster.committed("children", "orders") == {0: 3}, "the records are committed")
            output, errors = process.communicate("\n", timeout=TIMEOUT)
        finally:
            process.kill()
    assert (process.returncode, output + errors) == (0, "")
    assert not cluster.group("children").members


@pytest.mark.parametrize("kind", ["Consumer", "AsyncConsumer"])
def test_shared_cases_of_several_consumers(broker, kind):
    command = [sys.executable, Path(__file__).with_name("signal_cases.py"), broker, kind]
    ended = subprocess.run(command, capture_output=True, text=True, timeout=2 * TIMEOUT, check=False)
    assert ended.returncode == 0, ended.stdout + ended.stderr


def test_a_signal_calls_the_stop_of_a_subclass(broker):
    program = """
        class Worker(AsyncConsumer):
            def stop(self, timeout):
                print("own")
                super().stop(timeout)

        consumer = make(Worker)
        raise_signal(SIGTERM)
        wait_until_closed(consumer)
        print(consumer.stop_signal.name)
        """
    assert words_of(program, broker) == ["own", "SIGTERM"]


def test_a_signal_stops_only_the_consumers_that_made_the_call(broker):
    program = """
        closed, first, second = make(), make(), make(AsyncConsumer)
        other = Consumer(brokers=sys.argv[1], **SETTINGS)
        closed.close()
        raise_signal(SIGTERM)
        wait_until_closed(first)
        wait_until_closed(second)
        print(len(other.poll()) > 0)
        """
    assert words_of(program, broker) == ["True"]


FAILURES = {
    # The signal does not wake the main thread.
    "delivered to the handler's thread": "raise_signal(SIGTERM); raise ValueError",
    # No thread takes the signal, as if the one that must were waiting for a CPU.
    "pending": "signal.pthread_sigmask(signal.SIG_BLOCK, [SIGTERM]); raise_signal(SIGTERM); raise ValueError",
}
GIVING_UP = "max_retries=0, on_failure=lambda *_: print('given up')"
RUNS = {
    "threads": f"with make() as consumer: consumer.run(handle, {GIVING_UP})",
    "asyncio": ASYNC.format(f"await consumer.run(lambda record: to_thread(handle, record), {GIVING_UP})"),
    "asyncio on a thread": f"""
consumer = make(AsyncConsumer)
on_thread(lambda: asyncio.run(consumer.run(handle, {GIVING_UP})))
""",
}


@pytest.mark.parametrize(
    ("run", "failure"),
    [
        *(("threads", failure) for failure in FAILURES),
        ("asyncio", "delivered to the handler's thread"),
        ("asyncio on a thread", "delivered to the handler's thread"),
    ],
)
def test_a_call_that_the_signal_breaks_is_not_given_up(cluster, broker, run, failure):
    program = f"""
def handle(record):
    if record.offset == 1:
        {FAILURES[failure]}
"""
    assert ending_of(program + RUNS[run], broker) == (0, "")
    assert cluster.committed("children", "orders") == {0: 1}


@pytest.mark.parametrize("run", ["threads", "asyncio"])
def test_a_signal_for_the_process_group_costs_no_record_with_the_default_retries(cluster, broker, run):
    program = """
import subprocess
os.setsid()
commands = ["true", "kill -TERM 0"]

def handle(record):
    subprocess.run(["sh", "-c", commands.pop(0) if commands else "true"], check=True)
    print(record.offset)
"""
    status, output = ending_of(program + RUNS[run].replace("max_retries=0, ", ""), broker)
    # The call is retried if it fails just before the signal's handler starts.
    handled = cluster.committed("children", "orders")[0]
    assert (status, output.split()) == (0, [str(offset) for offset in range(handled)])


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux tells the masks of other threads")
def test_a_signal_that_the_program_blocks_does_not_stop_it_at_a_failure(broker):
    program = f"""
        signal.pthread_sigmask(signal.SIG_BLOCK, [SIGTERM])
        SETTINGS["stop_at_end"] = True
        with make() as consumer:
            os.kill(os.getpid(), SIGTERM)
            consumer.run(lambda _: 1 / 0, {GIVING_UP})
        print(consumer.stop_signal, SIGTERM in signal.sigpending())
        """
    assert words_of(program, broker) == ["given", "up"] * 3 + ["None", "True"]


def test_a_handled_signal_does_not_stop_a_later_consumer_at_its_first_failure(broker):
    program = f"""
        with make():
            raise_signal(SIGTERM)
        SETTINGS["stop_at_end"] = True
        with make() as consumer:
            consumer.run(lambda _: 1 / 0, {GIVING_UP})
        print(consumer.stop_signal)
        """
    assert words_of(program, broker) == ["given", "up"] * 3 + ["None"]


def test_signals_within_a_second_are_one_even_after_close(broker):
    program = """
        with busy():
            raise_signal(SIGINT)
            pass_time(0.9)
            raise_signal(SIGINT)
        raise_signal(SIGINT)
        raise_signal(SIGTERM)
        print("alive")
        pass_time(0.2)
        raise_signal(SIGTERM)
        """
    assert ending_of(program, broker) == (-signal.SIGTERM, "alive\n")


HUNG = {
    "loop": WAYS["loop"],
    "run": WAYS["run"],
    "async run": ASYNC.format("await consumer.run(lambda _: (pressing.start(), asyncio.sleep(600))[1])"),
    "blocked async loop": WAYS["async loop"],
    "blocked async run": WAYS["async run"],
}


@pytest.mark.parametrize("way", HUNG)
def test_a_second_ctrl_c_ends_a_hung_program(cluster, broker, way):
    program = """
def press_twice():
    os.kill(os.getpid(), SIGINT)
    # The handler notes the time before it marks the consumer, and no second passes in between.
    while not any(consumer.stop_signal for consumer in _signals._registry.open_consumers()):
        time.sleep(0.005)
    pass_time(1.1)
    os.kill(os.getpid(), SIGINT)

def handle(_):
    pressing.start()
    while True:
        time.sleep(0.01)

pressing = threading.Thread(target=press_twice)
"""
    status, output = ending_of(program + HUNG[way], broker)
    assert (status, output.split()[-1]) == (-signal.SIGINT, "KeyboardInterrupt")
    assert not cluster.committed("children", "orders").get(0)


def test_a_second_ctrl_c_cancels_the_main_task_if_the_event_loop_is_not_blocked(broker):
    program = """
async def main():
    consumer = make(AsyncConsumer)
    raise_signal(SIGINT)
    await consumer.close()
    await asyncio.sleep(0)
    pass_time(1.1)
    try:
        raise_signal(SIGINT)
        await asyncio.sleep(600)
    except asyncio.CancelledError:
        print("cleaned up")

asyncio.run(main())
"""
    assert ending_of(program, broker) == (0, "cleaned up\n")


PREVIOUS = {
    "own_handler": (0, "stopping\nSIGINT\n"),
    "signal.SIG_IGN": (0, "stopping\n"),
    "signal.SIG_DFL": (-signal.SIGINT, "stopping\n"),
}


@pytest.mark.parametrize("previous", PREVIOUS)
def test_during_a_stop_only_a_later_sigint_does_what_it_did_before(broker, previous):
    program = f"""
        signal.signal(SIGINT, {previous})
        signal.signal(SIGTERM, {previous})
        consumer = busy()
        raise_signal(SIGINT)
        pass_time(1.1)
        raise_signal(SIGTERM)
        assert consumer.state != "closed" and not consumer.health().ready
        print("stopping")
        raise_signal(SIGINT)
        """
    assert ending_of(program, broker) == PREVIOUS[previous]


ENDINGS = {
    "close": "consumer = make(); consumer.stop_on_signals(); consumer.close()",
    "async close": ASYNC.format("pass"),
    "run": "consumer = make(); consumer.run(lambda _: consumer.stop())",
    "dropped": "assert weakref.ref(make())() is None",
    "call after close": "consumer = make(); consumer.close(); consumer.stop_on_signals()",
}


@pytest.mark.parametrize("ending", ENDINGS)
def test_the_previous_handlers_return(broker, ending):
    assert words_of(ENDINGS[ending] + "\nprint(handlers() == original)", broker) == ["True"]


def test_sigterm_kills_after_a_close_on_another_thread(broker):
    program = "consumer = make(); on_thread(consumer.close); raise_signal(SIGTERM)"
    assert ending_of(program, broker) == (-signal.SIGTERM, "")


def test_a_later_handler_stays_and_may_call_ours(broker):
    program = """
        consumer = make()
        ours = signal.signal(SIGTERM, lambda *details: (ours(*details), own_handler(*details)))
        raise_signal(SIGTERM)
        wait_until_closed(consumer)
        pass_time(1.1)
        consumer.close()
        raise_signal(SIGTERM)
        make().close()
        raise_signal(SIGTERM)
        """
    assert words_of(program, broker) == ["SIGTERM"] * 3


def test_a_new_consumer_runs_until_the_next_signal(broker):
    program = """
        for seconds in (0, 0.1, 5):
            pass_time(seconds)
            with busy() as consumer:
                raise_signal(SIGINT)
                print(consumer.health().ready)
        """
    assert words_of(program, broker) == ["False"] * 3


def test_the_last_timeout_also_limits_a_stop_that_has_begun(broker):
    program = """
        consumer = busy(timeout=None)
        consumer.stop_on_signals(0.1)
        consumer.stop(600)
        raise_signal(SIGINT)
        wait_until_closed(consumer)
        """
    assert ending_of(program, broker) == (0, "")


@pytest.mark.parametrize("call", ["terminate_children()", "on_thread(terminate_children)"])
def test_a_forked_child_dies_of_sigterm_however_soon_it_comes(broker, call):
    program = f"""
        import multiprocessing

        def terminate_children():
            for _ in range(5):
                child = multiprocessing.get_context("fork").Process(target=time.sleep, args=[5])
                child.start()
                child.terminate()
                child.join()
                print(child.exitcode)

        consumer = busy()
        {call}
        print(consumer.health().ready)
        raise_signal(SIGTERM)
        print(consumer.health().ready)
        """
    assert words_of(program, broker) == [*["-15"] * 5, "True", "False"]


def test_a_forked_child_has_the_previous_handlers_until_its_own_call(broker):
    program = """
        consumer = busy()
        raise_signal(SIGTERM)
        if os.fork() == 0:
            print(handlers() == original)
            own = make()
            raise_signal(SIGTERM)
            wait_until_closed(own)
            os._exit(0)
        print(os.wait()[1])
        """
    assert words_of(program, broker) == ["True", "0"]


def test_a_refused_call_installs_nothing(consumer):
    before = signal.getsignal(signal.SIGTERM)
    with pytest.raises(InvalidStateError, match="call it on the main thread"):
        Background(consumer.stop_on_signals).result()
    with pytest.raises(InvalidArgumentError):
        consumer.stop_on_signals(-1)
    assert signal.getsignal(signal.SIGTERM) is before
