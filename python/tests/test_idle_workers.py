"""A run whose threads are idle. They start the jobs, and wake the thread that called `run` only if it is needed."""

import re
import sys
import threading
import time
from contextlib import closing
from pathlib import Path

import pytest
from cursus_consumer import HandlerFailedError, handler_context
from cursus_consumer._handlers.thread_pool import ThreadPool
from support import SHORT_TIMEOUT, SHORT_TIMEOUT_MS, TIMEOUT, Background, run_python, until

WORKERS = 4


class Service:
    """A run on another thread, with a worker for each partition. The workers are idle when this returns."""

    def __init__(self, cluster, consumer, handler=lambda _: None, **options):
        self.cluster, self.consumer = cluster, consumer
        self.workers, self.calls = set(), []
        together = threading.Barrier(WORKERS)

        def handle(record):
            if record.offset == 0:
                self.workers.add(threading.current_thread())
                together.wait(TIMEOUT)
            else:
                self.calls.append(threading.current_thread())
                handler(record)

        for partition in range(WORKERS):
            cluster.produce("orders", ["first"], partition=partition)
        self.run = Background(lambda: consumer.run(handle, **{"concurrency": WORKERS, **options}))
        until(lambda: len(self.workers) == WORKERS and self.is_idle(), "the workers are idle")

    def is_idle(self):
        return self.consumer.stats().handlers_in_flight == 0

    def handle_one_at_a_time(self, records):
        for number in range(records):
            expected = len(self.calls) + 1
            self.cluster.produce("orders", ["x"], partition=number % WORKERS)
            until(lambda: len(self.calls) == expected and self.is_idle(), "the record is handled")  # noqa: B023

    def stop(self):
        self.consumer.stop()
        self.run.result()
        self.wait_for_the_workers()

    def wait_for_the_workers(self):
        until(lambda: not any(worker.is_alive() for worker in self.workers), "the workers have ended")


def test_the_worker_that_worked_last_gets_the_next_record(cluster, make_consumer):
    service = Service(cluster, make_consumer())
    service.handle_one_at_a_time(40)
    service.stop()
    # A worker can lose the GIL just before it becomes idle, and another then takes over.
    changes = sum(this is not last for this, last in zip(service.calls[1:], service.calls, strict=False))
    assert changes < 10
    assert set(service.calls) <= service.workers


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux counts the waits of a single thread")
def test_records_do_not_wake_the_thread_that_called_run(cluster, make_consumer):
    service = Service(cluster, make_consumer())
    status = Path(f"/proc/self/task/{service.run.thread.native_id}/status")

    def waits():
        return int(re.search(r"^voluntary_ctxt_switches:\s*(\d+)", status.read_text(), re.MULTILINE)[1])

    before = waits()
    service.handle_one_at_a_time(100)
    assert waits() - before < 25
    service.stop()


def test_a_thread_starts_when_the_idle_ones_are_taken(cluster, make_consumer):
    together = threading.Barrier(2 * WORKERS + 1)
    service = Service(cluster, make_consumer(), lambda _: together.wait(TIMEOUT), ordering="none", concurrency=8)
    cluster.produce("orders", ["x"] * 2 * WORKERS, partition=0)
    together.wait(TIMEOUT)
    service.stop()
    assert len(set(service.calls) - service.workers) == WORKERS


def test_abandoned_calls_do_not_use_up_the_workers(cluster, make_consumer, group):
    released, failed = threading.Event(), []
    options = {
        "handler_timeout": SHORT_TIMEOUT,
        "max_retries": 0,
        "on_failure": lambda record, _: failed.append(record),
    }
    service = Service(cluster, make_consumer(), lambda record: record.offset == 1 and released.wait(TIMEOUT), **options)
    for partition in range(WORKERS):
        cluster.produce("orders", ["stuck", "x"], partition=partition)
    until(lambda: len(service.calls) == 2 * WORKERS and service.is_idle(), "the later records are handled")
    released.set()
    service.stop()
    assert [record.offset for record in failed] == [1] * WORKERS
    assert cluster.committed(group, "orders") == cluster.end_offsets("orders")


def test_callbacks_stay_on_the_thread_that_called_run(cluster, make_consumer, group):
    consumer, callbacks = make_consumer(), []
    for name in ("on_assigned", "on_revoked", "on_lost"):
        getattr(consumer, name)(lambda *_, name=name: callbacks.append((name, threading.current_thread())))
    service = Service(cluster, consumer)
    until(lambda: cluster.committed(group, "orders") == cluster.end_offsets("orders"), "the records are committed")
    cluster.expire_member(group, consumer.stats().member)
    until(lambda: len(callbacks) == 3, "the partitions are assigned again")
    service.handle_one_at_a_time(1)
    service.stop()
    assert [name for name, _ in callbacks[:3]] == ["on_assigned", "on_lost", "on_assigned"]
    assert [thread for _, thread in callbacks] == [service.run.thread] * 4


@pytest.mark.parametrize(("raised", "expected"), [(ValueError, HandlerFailedError), (SystemExit, SystemExit)])
def test_an_error_reaches_the_caller_and_ends_the_workers(cluster, make_consumer, raised, expected):
    def fail(_):
        raise raised

    service = Service(cluster, make_consumer(), fail, max_retries=0)
    cluster.produce("orders", ["x"], partition=0)
    with pytest.raises(expected):
        service.run.result()
    service.wait_for_the_workers()


@pytest.mark.parametrize("ending", ["stop", "close"])
def test_a_handler_can_end_the_run(cluster, make_consumer, ending):
    consumer = make_consumer()
    service = Service(cluster, consumer, lambda _: getattr(consumer, ending)())
    cluster.produce("orders", ["x"], partition=0)
    service.run.result()
    service.wait_for_the_workers()
    assert consumer.state == "closed"


def test_waiting_for_records_does_not_count_towards_the_poll_interval(cluster, make_consumer):
    consumer, lost = make_consumer(max_poll_interval_ms=SHORT_TIMEOUT_MS), threading.Event()
    consumer.on_lost(lambda *_: lost.set())
    service = Service(cluster, consumer)
    service.handle_one_at_a_time(1)
    assert not lost.wait(SHORT_TIMEOUT * 1.5)
    service.stop()


PROGRAM = """
import threading
from cursus_consumer.testing import EmbeddedCluster

cluster = EmbeddedCluster()
cluster.create_topic("orders", 4)
consumer = Consumer(brokers=cluster.brokers, **SETTINGS)
together, handled = threading.Barrier(5), threading.Event()

def handle(record):
    if record.offset == 0:
        together.wait()
    else:
        handled.set()

def publish():
    cluster.produce("orders", ["x"], partition=0)

def when_idle(function):
    def wait_and_call():
        for partition in range(4):
            cluster.produce("orders", ["first"], partition=partition)
        together.wait()
        while consumer.stats().handlers_in_flight:
            time.sleep(0.005)
        function()

    thread = threading.Thread(target=wait_and_call, daemon=True)
    thread.start()
    return thread

def run():
    consumer.run(handle, concurrency=4)

def on_signal(function):
    signal.signal(signal.SIGTERM, lambda *_: function())
    when_idle(lambda: os.kill(os.getpid(), signal.SIGTERM))
"""


def test_a_concurrency_of_one_uses_one_thread():
    # A handler may keep an object that belongs to its thread, such as a connection of sqlite3.
    program = """
def lose_the_gil(frame, event, function):
    # Only calls between jobs publish, or the first job would never end.
    if event == "c_return" and frame.f_code.co_name == "run" and "_handlers" in frame.f_code.co_filename:
        publish()
        time.sleep(0.02)

def handle(record):
    threads.append(threading.current_thread())

def publish_until_handled():
    for count in range(1, 6):
        publish()
        while len(threads) < count:
            time.sleep(0.005)
    consumer.stop()

threads = []
threading.Thread(target=publish_until_handled).start()
threading.setprofile(lose_the_gil)
consumer.run(handle, concurrency=1)
print(len(set(threads)))
"""
    assert run_python(PROGRAM + program) == "1"


@pytest.mark.parametrize("concurrency", [1, 3])
def test_failed_calls_start_no_thread_beyond_the_concurrency(cluster, make_consumer, concurrency):
    cluster.produce("orders", ["x"] * 6, partition=0)
    consumer, threads = make_consumer(stop_at_end=True), set()

    def delay_between_jobs(frame, event, _):
        if event == "return" and frame.f_code.co_name == "work":
            time.sleep(0.02)

    def handle(_):
        threads.add(threading.current_thread())
        # The retry becomes due while this thread has no slot, and is not idle yet.
        sys.setprofile(delay_between_jobs)
        if handler_context().attempt < 3:
            raise ValueError

    consumer.run(handle, concurrency=concurrency, ordering="none", max_retries=2, retry_backoff=0.005)
    assert consumer.reached_end
    assert len(threads) <= concurrency


INTERRUPTS = ["os.kill(os.getpid(), signal.SIGINT)", "signal.raise_signal(signal.SIGINT)", "_thread.interrupt_main()"]


@pytest.mark.parametrize("interrupt", INTERRUPTS)
def test_ctrl_c_ends_the_run_and_its_workers(interrupt):
    program = f"""
import _thread
when_idle(lambda: {interrupt})
try:
    run()
except KeyboardInterrupt:
    print([thread for thread in threading.enumerate() if thread.name.startswith("cursus-handler")])
publish()
print(next(iter(consumer)).offset)
"""
    assert run_python(PROGRAM + program).split() == ["[]", "1"]


def test_no_job_starts_during_a_signal_handler():
    program = """
def wait_in_vain():
    publish()
    print(handled.wait(0.5))

on_signal(wait_in_vain)
threading.Thread(target=lambda: handled.wait() and consumer.stop()).start()
run()
print(handled.is_set())
"""
    assert run_python(PROGRAM + program).split() == ["False", "True"]


def test_close_in_a_signal_handler_runs_the_last_callback():
    program = """
def close():
    consumer.close()
    print("closed")

consumer.on_revoked(lambda *_: print(threading.current_thread().name))
on_signal(close)
run()
"""
    assert run_python(PROGRAM + program).split() == ["MainThread", "closed"]


FORKS = {
    "a signal handler": "on_signal(fork)",
    "another thread": "when_idle(fork)",
    "a handler": "handle = lambda record, other=handle: fork() if record.offset == 1 else other(record)\n"
    "when_idle(publish)",
}


@pytest.mark.parametrize("forking", FORKS.values(), ids=FORKS)
def test_a_forked_child_ends_and_the_parent_continues(forking):
    program = f"""
def fork():
    if child := os.fork():
        print(os.waitpid(child, 0)[1])
        publish()

{forking}
threading.Thread(target=lambda: handled.wait() and consumer.stop()).start()
try:
    run()
except ForkedError:
    os._exit(0)
print(cluster.committed("children", "orders") == cluster.end_offsets("orders"))
"""
    assert run_python(PROGRAM + program).split() == ["0", "True"]


EXITS = {
    "while nothing happens": "",
    "while records arrive": "threading.Thread(target=keep_publishing, daemon=True).start(); handled.wait()",
    "while the run ends": "consumer.close(0)",
    "with a record during finalisation": "class Late:\n"
    "    def __del__(self, produce=cluster.produce, sleep=time.sleep):\n"
    "        produce('orders', ['x'], partition=0)\n"
    "        sleep(0.2)\n"
    "sys.modules['late'] = Late()",
}


@pytest.mark.parametrize("ending", EXITS.values(), ids=EXITS)
def test_idle_workers_do_not_disturb_the_interpreters_exit(ending):
    program = f"""
import logging
logging.getLogger("cursus_consumer.stalled").disabled = True

def keep_publishing():
    while True:
        publish()
        time.sleep(0.001)

threading.Thread(target=run, daemon=True).start()
when_idle(lambda: None).join()
{ending}
print("exiting")
"""
    assert run_python(PROGRAM + program) == "exiting"


def test_a_thread_of_to_thread_is_idle_once_its_result_is_known():
    def slow_to_return():
        sys.setprofile(lambda *_: time.sleep(0.001))
        return threading.current_thread()

    with closing(ThreadPool("pool")) as pool:
        threads = {pool.submit(slow_to_return).result(TIMEOUT) for _ in range(3)}
    assert len(threads) == 1
