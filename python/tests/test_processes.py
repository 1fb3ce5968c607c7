"""Forks, and interpreter exits while a consumer is active."""

import multiprocessing
import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from cursus_consumer.testing import EmbeddedCluster
from support import IS_FULL, STRICT_WARNINGS, TIMEOUT, line_of, run_python, start_python

forks = pytest.mark.skipif(not hasattr(os, "fork"), reason="requires fork")

CHILD = """
def in_child(run):
    sys.stdout.flush()
    child = os.fork()
    if child == 0:
        try:
            run()
            sys.stdout.flush()
            os._exit(0)
        except BaseException as error:
            print("in the child:", repr(error), flush=True)
            os._exit(1)
    status = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
    assert status == 0, "the child hung" if status == -signal.SIGALRM else f"the child ended with {status}"

def ends(run):
    # An inherited lock would hang the child, so set an alarm.
    def run_in_time():
        signal.signal(signal.SIGALRM, signal.SIG_DFL)  # A Python handler could not run during the hang.
        signal.alarm(20)
        run()
    in_child(run_in_time)

def refused(call):
    try:
        call()
    except ForkedError as error:
        assert "create a new one in the child" in str(error), error
    else:
        raise AssertionError("the call should have failed")
"""


@forks
def test_child_cannot_use_inherited_objects_or_harm_the_parent(cluster: EmbeddedCluster) -> None:
    cluster.fill("orders", 40, 10)
    output = run_python(
        CHILD
        + """
import gc
consumer = Consumer(brokers=sys.argv[1].split(","), **SETTINGS, max_poll_records=5, commit_mode="ack")
batch = consumer.poll(timeout=10)
records, batches = iter(consumer), consumer.batches()
pending = consumer.commit_async({0: 0})
consumer.on_assigned(print)

def child():
    global consumer, records, batches, pending, inherited
    for call in (
        consumer.poll, consumer.start, consumer.commit, consumer.close, consumer.stats, consumer.assignment,
        consumer.batches, consumer.__enter__, batch.owned, lambda: consumer.state, lambda: consumer.fatal_error,
        lambda: consumer.commit(batch), lambda: consumer.committed(0), lambda: consumer.position(0),
        lambda: consumer.owned(batch), lambda: iter(consumer), lambda: next(records), lambda: next(batches),
        consumer.commit_async, lambda: consumer.ack(batch[0]), lambda: consumer.seek(0, 0),
        lambda: consumer.pause(0), lambda: consumer.resume(0), consumer.paused, lambda: consumer.assign([0]),
        consumer.begin_offsets, consumer.end_offsets, consumer.lag, consumer.subscription, consumer.group_metadata,
        consumer.describe_group, lambda: consumer.on_assigned(print), lambda: consumer.on_revoked(print),
        pending.done, pending.result,
    ):
        refused(call)
    for inherited in (consumer, pending):
        assert repr(inherited).endswith("of another process>"), repr(inherited)
    assert all(record.value for record in batch), "records stay readable"
    del consumer, records, batches, pending, inherited
    gc.collect()

in_child(child)
pending.result(timeout=10)
seen = {(record.partition, record.offset) for record in batch}
while len(seen) < 40:
    seen.update((record.partition, record.offset) for record in consumer.poll(timeout=10))
assert consumer.stats().reconnects == 0, consumer.stats()
consumer.close()
print("well")
""",
        ",".join(cluster.brokers),
    )
    assert output == "well"


@forks
def test_child_cannot_acknowledge_the_record_of_an_inherited_loop(cluster: EmbeddedCluster) -> None:
    cluster.produce("orders", ["x"] * 10, partition=0)
    program = """
with Consumer(brokers=sys.argv[1].split(","), **SETTINGS, stop_at_end=True) as consumer:
    for record in consumer:
        ends(lambda: refused(lambda: consumer.ack(record)))
        consumer.ack(record)
"""
    run_python(CHILD + program, ",".join(cluster.brokers))
    assert cluster.committed("children", "orders") == {0: 10}


@forks
def test_child_can_exit_an_inherited_with_block(cluster: EmbeddedCluster) -> None:
    output = run_python(
        """
from cursus_consumer.testing import EmbeddedCluster
consumer = Consumer(brokers=sys.argv[1].split(","), **SETTINGS)
with EmbeddedCluster(brokers=1) as cluster, cluster.hold("LIST"), consumer:
    child = os.fork()
    if child == 0:
        sys.exit(7)
    print(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]))
""",
        ",".join(cluster.brokers),
    )
    assert output == "7"


@forks
def test_a_child_can_create_new_consumers(cluster: EmbeddedCluster) -> None:
    cluster.fill("orders", 40, 10)
    output = run_python(
        CHILD
        + """
brokers = sys.argv[1].split(",")

def read(group):
    seen = set()
    with Consumer(brokers=brokers, **{**SETTINGS, "group_id": group}) as consumer:
        while len(seen) < 40:
            batch = consumer.poll(timeout=10)
            seen.update((record.partition, record.offset) for record in batch)
            consumer.ack(batch)

def child():
    read("child")
    in_child(lambda: read("grandchild"))

consumer = Consumer(brokers=brokers, **SETTINGS)
consumer.start(timeout=10)
in_child(child)
read("parent")
consumer.close()
print("well")
""",
        ",".join(cluster.brokers),
    )
    assert output == "well"


@forks
def test_fork_while_consumers_are_busy(cluster: EmbeddedCluster) -> None:
    cluster.fill("orders", 20_000, 10)
    output = run_python(
        CHILD
        + """
import threading
consumer = Consumer(brokers=sys.argv[1].split(","), **SETTINGS, max_poll_records=10)
seen = set()

def read():
    while len(seen) < 20_000:
        batch = consumer.poll(timeout=10)
        seen.update((record.partition, record.offset) for record in batch)
        consumer.ack(batch)

reading = threading.Thread(target=read)
reading.start()
for _ in range(20):
    in_child(lambda: refused(consumer.poll))
reading.join()
consumer.close()
print("well")
""",
        ",".join(cluster.brokers),
    )
    assert output == "well"


@pytest.mark.second_tier
@forks
def test_child_can_use_and_drop_large_batches_while_parent_threads_read(
    cluster: EmbeddedCluster,
) -> None:
    # Only frames of 64 KiB or more use the buffer pool.
    cluster.produce("orders", [bytes(200_000)] * 200)
    output = run_python(
        CHILD
        + """
import gc, logging, threading
from collections import deque
# Reading the same records again and again causes a warning.
logging.disable(logging.WARNING)
consumer = Consumer(brokers=sys.argv[1].split(","), **SETTINGS, enable_auto_commit=False, max_poll_records=4)
held, stop, turns = deque(maxlen=8), threading.Event(), 0

def read():
    global turns
    while not stop.is_set():
        held.append(consumer.poll(timeout=10))
        turns += 1
        if turns % 20 == 0:
            for partition in consumer.assignment():
                consumer.seek(partition, 0)

def child():
    assert all(len(record.value) == 200_000 for batch in list(held)[-1:] for record in batch)
    held.clear()
    gc.collect()

# Otherwise each child's collection would copy the whole heap.
gc.freeze()
reading = threading.Thread(target=read, daemon=True)
reading.start()
for _ in range(100):
    ends(child)
stop.set()
reading.join()
assert turns > 20, f"the parent read only {turns} batches meanwhile"
consumer.close()
print("well")
""",
        ",".join(cluster.brokers),
    )
    assert output == "well"


@forks
def test_a_child_reads_records_that_a_thread_of_the_parent_was_reading(cluster: EmbeddedCluster) -> None:
    output = run_python(
        CHILD
        + """
import threading
from cursus_consumer import Record
records, stop = [], threading.Event()

def read():
    global records
    while not stop.is_set():
        records = [Record(topic="orders", partition=0, offset=i, key=b"key", value=b"value") for i in range(1000)]
        for record in records:
            assert (record.key, record.value) == (b"key", b"value")

reading = threading.Thread(target=read, daemon=True)
reading.start()
for _ in range(50):
    ends(lambda: [(record.key, record.value) for record in records])
stop.set()
reading.join()
print("well")
"""
    )
    assert output == "well"


@forks
def test_fork_during_a_wait_keeps_the_parent_connected(cluster: EmbeddedCluster) -> None:
    hold = cluster.hold("INIT_PRODUCER_ID")
    process = start_python(
        CHILD
        + """
from cursus_consumer.testing import TransactionalWriter
writer = TransactionalWriter(sys.argv[1].split(","), "orders-1")
children = []
signal.signal(signal.SIGUSR1, lambda *_: children.append(os.fork()))
print("ready", flush=True)
try:
    writer.begin()
except ForkedError:
    print("in the child", flush=True)
    os._exit(0)
print(os.waitstatus_to_exitcode(os.waitpid(children[0], 0)[1]))
""",
        ",".join(cluster.brokers),
    )
    with hold:
        assert line_of(process) == "ready"
        cluster.wait_for(hold.is_reached, timeout=TIMEOUT)
        process.send_signal(signal.SIGUSR1)
        assert line_of(process) == "in the child"
    output, errors = process.communicate(timeout=TIMEOUT)
    assert (output, errors, process.returncode) == ("0\n", "", 0)
    asked = [request.text for request in cluster.requests() if request.command == "INIT_PRODUCER_ID"]
    assert len(asked) == 1, f"the parent missed the response and retried: {asked}"


@forks
def test_normal_child_exit_is_silent_and_keeps_the_parent_in_the_group(
    cluster: EmbeddedCluster,
) -> None:
    cluster.fill("orders", 40, 10)
    output = run_python(
        CHILD
        + """
consumer = Consumer(brokers=sys.argv[1].split(","), **SETTINGS, max_poll_records=5)
batch = consumer.poll(timeout=10)
member = consumer.stats().member
sys.stdout.flush()
child = os.fork()
if child == 0:
    sys.exit(0)
assert os.waitpid(child, 0)[1] == 0
time.sleep(0.2)
consumer.commit(batch, timeout=10)
assert consumer.stats().member == member and consumer.stats().rebalances == 0
consumer.close()
print("well")
""",
        ",".join(cluster.brokers),
    )
    assert output == "well"


@forks
def test_a_child_cannot_use_a_cluster(cluster: EmbeddedCluster) -> None:
    output = run_python(
        CHILD
        + """
from cursus_consumer.testing import EmbeddedCluster
cluster = EmbeddedCluster()
hold = cluster.hold("CONSUME")

def child():
    for call in (lambda: cluster.brokers, cluster.stop, cluster.__enter__, hold.release):
        refused(call)
    assert repr(cluster) == "<EmbeddedCluster of another process>"
    with EmbeddedCluster() as own:
        own.create_topic("orders", 1)
        own.produce("orders", ["x"])
        with Consumer(brokers=own.brokers, **SETTINGS) as consumer:
            [record] = consumer.poll(timeout=10)
            consumer.ack(record)

in_child(child)
cluster.create_topic("orders", 1)
cluster.produce("orders", ["x"])
with Consumer(brokers=cluster.brokers, **SETTINGS) as consumer:
    hold.release()
    [record] = consumer.poll(timeout=10)
    consumer.ack(record)
cluster.stop()
print("well")
"""
    )
    assert output == "well"


MULTIPROCESSING = """
import multiprocessing, sys
from cursus_consumer import Consumer

def read(brokers, group):
    seen = set()
    with Consumer(brokers=brokers, topic="orders", group_id=group) as consumer:
        while len(seen) < 40:
            batch = consumer.poll(timeout=10)
            seen.update((record.partition, record.offset) for record in batch)
            consumer.ack(batch)
    return len(seen)

if __name__ == "__main__":
    brokers = sys.argv[1].split(",")
    read(brokers, "parent")
    with multiprocessing.get_context(sys.argv[2]).Pool(2) as pool:
        print(pool.starmap(read, [(brokers, f"worker-{i}") for i in range(4)]))
"""


@pytest.mark.parametrize("method", ["fork", "spawn", "forkserver"])
def test_workers_of_a_pool(cluster: EmbeddedCluster, tmp_path: Path, method: str) -> None:
    if method not in multiprocessing.get_all_start_methods():
        pytest.skip(f"the start method {method} is unavailable")
    cluster.fill("orders", 40, 10)
    program = tmp_path / "program.py"
    program.write_text(MULTIPROCESSING)
    command = [sys.executable, *STRICT_WARNINGS, str(program), ",".join(cluster.brokers), method]
    ended = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT * 2, check=False)
    assert (ended.stderr, ended.returncode, ended.stdout.strip()) == ("", 0, "[40, 40, 40, 40]")


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux can shut down a listening socket")
def test_killed_broker_is_down_even_if_a_child_inherited_its_sockets() -> None:
    run_python(
        CHILD
        + """
import socket
from cursus_consumer.testing import EmbeddedCluster
with EmbeddedCluster() as cluster:
    host, port = cluster.brokers[1].split(":")
    talking = socket.create_connection((host, int(port)), 10)
    cluster.wait_for(lambda: cluster.connections(1) == 1)
    reader, writer = os.pipe()
    child = os.fork()
    if child == 0:
        os.close(writer)
        os.read(reader, 1)  # Until the parent is done.
        os._exit(0)
    cluster.kill_broker(1)
    assert talking.recv(1) == b""
    talking.close()
    try:
        socket.create_connection((host, int(port)), 10)
    except ConnectionRefusedError:
        pass
    else:
        raise AssertionError("it accepts connections")
    cluster.restart_broker(1)
    socket.create_connection((host, int(port)), 10).close()
    os.close(writer)
    os.waitpid(child, 0)
"""
    )


WORKERS = """
import multiprocessing, sys
from concurrent.futures import ProcessPoolExecutor
from cursus_consumer import Batch, Consumer, InvalidArgumentError, RebalancingError, Record
from cursus_consumer.testing import EmbeddedCluster
SETTINGS = {"topic": "orders", "enable_auto_commit": False, "heartbeat_interval_ms": 50, "fetch_wait_ms": 100}

def work(record):
    assert record.value.decode() == f"value {record.offset}"
    return record

def refused(error, commit):
    try:
        commit()
    except error as raised:
        return raised
    raise AssertionError("the call should have failed")

if __name__ == "__main__":
    context = multiprocessing.get_context(sys.argv[1])
    with EmbeddedCluster() as cluster, ProcessPoolExecutor(2, mp_context=context) as workers:
        cluster.create_topic("orders", 1)
        cluster.produce("orders", [f"value {i}" for i in range(10)])
        with Consumer(brokers=cluster.brokers, group_id="pool", max_poll_records=5, **SETTINGS) as consumer:
            done = list(workers.map(work, consumer.poll(timeout=10)))
            consumer.commit(done[0])
            assert cluster.committed("pool", "orders") == {0: 1}
            consumer.commit(Batch(done))
            committed = cluster.committed("pool", "orders")
            assert committed == {0: len(done)}

            handed = [workers.submit(work, record) for record in consumer.poll(timeout=10)]
            cluster.expire_member("pool", consumer.stats().member)
            refused(RebalancingError, lambda: [consumer.poll(timeout=10) for _ in range(100)])
            consumer.start(timeout=10)
            done = [each.result() for each in handed]
            assert done[0].offset == committed[0]
            for late in (done[0], Batch(done)):
                error = refused(RebalancingError, lambda: consumer.commit(late))
                assert [partition.partition for partition in error.stale] == [0]
            assert cluster.committed("pool", "orders") == committed, "nothing of it was committed"

            again = consumer.poll(timeout=10)
            assert again[0] == done[0] and again[0].offset == done[0].offset
            consumer.commit(workers.submit(work, again[0]).result())
            assert cluster.committed("pool", "orders") == {0: committed[0] + 1}
            with Consumer(brokers=cluster.brokers, group_id="other", **SETTINGS) as other:
                other.start(timeout=10)
                refused(InvalidArgumentError, lambda: other.commit(done[0]))
    print("well")
"""


@pytest.mark.parametrize("method", ["fork", "spawn", "forkserver"])
def test_records_returned_from_a_pool_are_committable_until_a_rebalance(tmp_path: Path, method: str) -> None:
    if method not in multiprocessing.get_all_start_methods():
        pytest.skip(f"the start method {method} is unavailable")
    program = tmp_path / "program.py"
    program.write_text(WORKERS)
    command = [sys.executable, *STRICT_WARNINGS, str(program), method]
    ended = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT * 2, check=False)
    assert (ended.stderr, ended.returncode, ended.stdout.strip()) == ("", 0, "well")


EXITS = {
    "new": "",
    "started": "consumer.start(timeout=10)",
    "joining": "consumer.poll(timeout=0)",
    "reading": "consumer.poll(timeout=10)",
    "in an iteration": "next(records := iter(consumer))",
    "closing": "consumer.start(timeout=10); consumer.close(timeout=0)",
    "raising": "consumer.poll(timeout=10); sys.exit(0)",
    "polled by a daemon": """
import threading
def read():
    while True:
        consumer.ack(consumer.poll(timeout=0.01))
threading.Thread(target=read, daemon=True).start()
consumer.start(timeout=10)
time.sleep(0.1)
""",
    "iterated by daemons": """
import threading
consumers = [Consumer(brokers=sys.argv[1].split(","), **SETTINGS) for _ in range(2)]
def read(consumer):
    for record in consumer: consumer.ack(record)
for each in consumers: threading.Thread(target=read, args=(each,), daemon=True).start()
consumer.start(timeout=10)
""",
    "in a callback of a daemon": """
import threading
begun = threading.Event()
@consumer.on_assigned
def assigned(consumer, partitions):
    begun.set()
    while True: pass
threading.Thread(target=consumer.poll, daemon=True).start()
begun.wait()
""",
    "in a predicate of a daemon": """
import threading
begun = threading.Event()
consumer.on_assigned(lambda *_: 1 / 0)
def is_outage(error):
    begun.set()
    while True: pass
threading.Thread(target=lambda: consumer.run(print, unavailable_on=is_outage), daemon=True).start()
begun.wait()
""",
    "in a cycle": """
consumer.poll(timeout=10)
class Cycle: pass
cycle = Cycle()
cycle.own = (cycle, consumer)
""",
    "closed at exit": "import atexit; consumer.start(timeout=10); atexit.register(consumer.close)",
    "polled at exit": "import atexit; consumer.start(timeout=10); atexit.register(consumer.poll, 0)",
    "with a cluster": "from cursus_consumer.testing import EmbeddedCluster; cluster = EmbeddedCluster()",
}


@pytest.mark.parametrize("what", EXITS.values(), ids=EXITS)
def test_an_exit_without_close_is_silent(cluster: EmbeddedCluster, what: str) -> None:
    cluster.fill("orders", 1000, 100)
    run_python(f'consumer = Consumer(brokers=sys.argv[1].split(","), **SETTINGS)\n{what}', ",".join(cluster.brokers))


@pytest.mark.parametrize("what", ["consumer.poll(timeout=0.2)", "consumer.poll(timeout=0)", ""])
def test_an_exit_with_the_cluster_down_is_silent(what: str) -> None:
    run_python(f'consumer = Consumer(brokers="127.0.0.1:1", **SETTINGS)\n{what}')


def test_exit_handler_can_wait_for_a_thread_that_runs_callbacks() -> None:
    """The handler is registered before the import, so it runs after the package's own exit handlers."""
    program = """
import atexit, sys, threading, time
stop = threading.Event()
def end():
    stop.set()
    reading.join(10)
    print("alive" if reading.is_alive() else "joined")
atexit.register(end)
from cursus_consumer import Batch, Record
seven = {"topic": "t", "partition": 0, "value": b"7", "value_deserializer": lambda it: int(it)}
batch = Batch([Record(offset=i, **seven) for i in range(9)])
def read():
    while not stop.is_set(): batch.values()
reading = threading.Thread(target=read, daemon=True)
reading.start()
time.sleep(0.05)
"""
    ended = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True, timeout=TIMEOUT, check=False
    )
    assert (ended.returncode, ended.stdout, ended.stderr) == (0, "joined\n", "")


READING = {
    "in a thread": "threading.Thread(target=lambda: [consumer.ack(each) for each in consumer], daemon=True).start()",
    "with logging on": """
import logging
logging.basicConfig(level="DEBUG", stream=open(os.devnull, "w", buffering=1))
def read():
    for record in consumer:
        logging.getLogger("service").debug("%s", record)
        consumer.ack(record)
threading.Thread(target=read, daemon=True).start()
""",
    "on an event loop": """
import asyncio
async def read():
    own = AsyncConsumer(brokers=sys.argv[1].split(","), **SETTINGS)
    async for record in own:
        own.ack(record)
threading.Thread(target=lambda: asyncio.run(read()), daemon=True).start()
""",
    "with a deserializer": """
import json
SETTINGS["value_deserializer"] = lambda value: json.loads(b"[7]")
def read():
    own = Consumer(brokers=sys.argv[1].split(","), **SETTINGS)
    for record in own:
        record.value
        own.ack(record)
threading.Thread(target=read, daemon=True).start()
""",
    "and asked for statistics": """
def ask():
    while True: consumer.stats()
for _ in range(3): threading.Thread(target=ask, daemon=True).start()
""",
    "and polled at exit": """
import atexit
threading.Thread(target=lambda: [consumer.ack(each) for each in consumer.batches()], daemon=True).start()
atexit.register(lambda: Consumer(brokers=sys.argv[1].split(","), **SETTINGS).poll(timeout=0))
""",
}
TIMES = int(os.environ.get("CURSUS_TEST_EXITS", "3" if IS_FULL else "1"))
"""How often each of them ends, every time at another moment."""


@pytest.mark.second_tier
@pytest.mark.timeout(150 + TIMES)
@pytest.mark.parametrize("what", READING.values(), ids=READING)
def test_exits_in_the_middle_of_reading_are_silent(cluster: EmbeddedCluster, what: str) -> None:
    cluster.fill("orders", 200_000, 100)
    for turn in range(TIMES):
        run_python(
            f"""
import threading
consumer = Consumer(brokers=sys.argv[1].split(","), **SETTINGS)
{what}
consumer.start(timeout=10)
time.sleep({turn % 10} / 200)
""",
            ",".join(cluster.brokers),
        )
