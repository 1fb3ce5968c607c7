"""Ctrl-C interrupts every wait promptly and loses no records."""

import os
import signal
import subprocess
import sys
import time

import pytest
from cursus_consumer import Consumer
from cursus_consumer.testing import EmbeddedCluster
from support import SLACK, TIMEOUT, Background, line_of, start_python

pytestmark = pytest.mark.skipif(sys.platform == "win32", reason="requires Unix signals")


def interrupt(process: subprocess.Popen[str]) -> None:
    """Wait until the program is ready and in its wait, then press Ctrl-C."""
    assert line_of(process) == "ready"
    time.sleep(0.1)
    process.send_signal(signal.SIGINT)


WAITS = {
    "poll": "consumer.poll(timeout=None)",
    "poll with a timeout": "consumer.poll(timeout=60)",
    "iteration": "for record in consumer: pass",
    "batches": "for batch in consumer.batches(): pass",
    "commit": "consumer.commit({0: 1})",
    "committed": "consumer.committed(0)",
    "pending commit": "consumer.commit_async({0: 1}).result()",
    "end_offsets": "consumer.end_offsets([0])",
    "lag": "consumer.lag()",
    "describe_group": "consumer.describe_group()",
}


@pytest.mark.parametrize("wait", WAITS.values(), ids=WAITS)
def test_ctrl_c_ends_every_wait(cluster: EmbeddedCluster, wait: str) -> None:
    cluster.produce("orders", ["x"], partition=0)
    process = start_python(
        f"""
        consumer = Consumer(brokers=sys.argv[1].split(","), **SETTINGS, enable_auto_commit=False)
        while not consumer.poll(timeout=10): pass
        print("hold", flush=True)
        sys.stdin.readline()
        try:
            print("ready", flush=True)
            {wait}
        except KeyboardInterrupt:
            print("interrupted", time.time())
        consumer.close(timeout=0)
        """,
        ",".join(cluster.brokers),
    )
    assert line_of(process) == "hold"
    with cluster.hold("BATCH_COMMIT"), cluster.hold("FETCH_OFFSET"), cluster.hold("METADATA"):
        assert process.stdin is not None
        process.stdin.write("\n")
        process.stdin.flush()
        interrupt(process)
        sent = time.time()
        words = line_of(process).split()
        output = process.communicate(timeout=TIMEOUT)
    assert words[0] == "interrupted"
    assert float(words[1]) - sent < 0.3 + SLACK
    assert (output, process.returncode) == (("", ""), 0)


@pytest.mark.parametrize("wait", ["consumer.start()", "consumer.poll()"])
def test_ctrl_c_ends_a_wait_for_a_cluster_that_is_gone(wait: str) -> None:
    process = start_python(
        f"""
        consumer = Consumer(brokers="127.0.0.1:1", **SETTINGS)
        print("ready", flush=True)
        {wait}
        """
    )
    interrupt(process)
    sent = time.time()
    _, errors = process.communicate(timeout=TIMEOUT)
    assert time.time() - sent < 0.3 + SLACK
    assert errors.strip().endswith("KeyboardInterrupt") and "Traceback" in errors
    assert process.returncode in (130, -signal.SIGINT)


def test_interrupted_close_continues_in_the_background(cluster: EmbeddedCluster) -> None:
    leaving = cluster.hold("LEAVE_GROUP")
    process = start_python(
        """
        consumer = Consumer(brokers=sys.argv[1].split(","), **SETTINGS)
        consumer.start(timeout=10)
        try:
            consumer.close()
        except KeyboardInterrupt:
            print(consumer.state, flush=True)
        sys.stdin.readline()
        consumer.close()
        print(consumer.state)
        """,
        ",".join(cluster.brokers),
    )
    with leaving:
        cluster.wait_for(leaving.is_reached, timeout=TIMEOUT)
        process.send_signal(signal.SIGINT)
        assert line_of(process) == "closing"
    cluster.wait_for(lambda: (found := cluster.group("children")) is not None and not found.members)
    output, errors = process.communicate("\n", timeout=TIMEOUT)
    assert (output.strip(), errors, process.returncode) == ("closed", "", 0)


def test_ctrl_c_loses_no_record(cluster: EmbeddedCluster) -> None:
    process = start_python(
        """
        from functools import partial
        from itertools import starmap
        consumer = Consumer(brokers=sys.argv[1].split(","), **SETTINGS, max_poll_records=1)
        poll = partial(consumer.poll, timeout=10)
        batches, interrupts, polling = [], 0, False
        def interrupt(*_):
            # Only the first signal during each poll raises.
            global polling
            if polling:
                polling = False
                raise KeyboardInterrupt
        signal.signal(signal.SIGINT, interrupt)
        print("ready", flush=True)
        while sum(map(len, batches)) < 400:
            try:
                if batches:
                    consumer.ack(batches[-1])
                polling = True
                # Poll and store in one bytecode, because a signal could interrupt `batch = poll()` before the `=`.
                batches.extend(starmap(poll, [()]))
                polling = False
            except KeyboardInterrupt:
                interrupts += 1
        print(len({(record.partition, record.offset) for batch in batches for record in batch}), interrupts > 0)
        consumer.close()
        """,
        ",".join(cluster.brokers),
    )
    assert line_of(process) == "ready"
    for _ in range(40):
        time.sleep(0.01)
        process.send_signal(signal.SIGINT)
        cluster.fill("orders", 10, 10)
    output, errors = process.communicate(timeout=TIMEOUT)
    assert (output.strip(), errors, process.returncode) == ("400 True", "", 0)


def test_a_signal_handler_may_close(cluster: EmbeddedCluster) -> None:
    process = start_python(
        """
        consumer = Consumer(brokers=sys.argv[1].split(","), **SETTINGS)
        signal.signal(signal.SIGTERM, lambda *_: consumer.close())
        consumer.start(timeout=10)
        print("ready", flush=True)
        try:
            consumer.poll()
        except ClosedError:
            print("closed")
        """,
        ",".join(cluster.brokers),
    )
    assert line_of(process) == "ready"
    time.sleep(0.1)
    process.send_signal(signal.SIGTERM)
    output, errors = process.communicate(timeout=TIMEOUT)
    assert (output.strip(), errors, process.returncode) == ("closed", "", 0)


def test_ctrl_c_in_a_callback_propagates_from_poll(cluster: EmbeddedCluster) -> None:
    process = start_python(
        """
        consumer = Consumer(brokers=sys.argv[1].split(","), **SETTINGS)

        @consumer.on_assigned
        def assigned(consumer, partitions):
            print("ready", flush=True)
            time.sleep(60)

        consumer.on_revoked(lambda _, partitions: print("revoked", len(partitions)))
        try:
            consumer.poll()
        except KeyboardInterrupt:
            print("interrupted")
        consumer.close()
        """,
        ",".join(cluster.brokers),
    )
    interrupt(process)
    output, errors = process.communicate(timeout=TIMEOUT)
    assert (output.split("\n"), errors) == (["interrupted", "revoked 4", ""], "")


def test_ignored_sigint_does_not_affect_waits(cluster: EmbeddedCluster) -> None:
    process = start_python(
        """
        consumer = Consumer(brokers=sys.argv[1].split(","), **SETTINGS)
        batch = consumer.poll(timeout=20)
        print(len(batch), flush=True)
        consumer.ack(batch)
        print(len(consumer.poll(timeout=0.3)), flush=True)
        for record in consumer:
            print(record.value.decode(), flush=True)
            break
        consumer.close()
        """,
        ",".join(cluster.brokers),
        ctrl_c=False,
    )
    # A fetch request shows that the program is inside poll.
    cluster.wait_for(lambda: any(request.command == "CONSUME" for request in cluster.requests()), timeout=TIMEOUT)
    process.send_signal(signal.SIGINT)
    cluster.produce("orders", ["one"], partition=0)
    assert line_of(process) == "1"
    process.send_signal(signal.SIGINT)
    assert line_of(process) == "0"
    process.send_signal(signal.SIGINT)
    with cluster.hold("LEAVE_GROUP") as leaving:
        cluster.produce("orders", ["two"], partition=0)
        assert line_of(process) == "two"
        cluster.wait_for(leaving.is_reached, timeout=TIMEOUT)
        process.send_signal(signal.SIGINT)
    output, errors = process.communicate(timeout=TIMEOUT)
    assert (output, errors, process.returncode) == ("", "", 0)


def test_ctrl_c_ends_a_wait_in_the_child_of_a_thread_that_was_not_the_main_one(cluster: EmbeddedCluster) -> None:
    if not hasattr(os, "fork"):
        pytest.skip("requires fork")
    process = start_python(
        """
        import threading
        brokers = sys.argv[1].split(",")
        def fork():
            Consumer(brokers=brokers, **SETTINGS).start(timeout=10)
            child = os.fork()
            if child:
                os.waitpid(child, 0)
                return
            signal.alarm(10)
            # In the same group, the parent's consumer would cause a rebalance if it left late.
            consumer = Consumer(brokers=brokers, **SETTINGS | {"group_id": "forked"})
            consumer.poll(timeout=0.01)
            try:
                print(os.getpid(), flush=True)
                consumer.poll()
            except KeyboardInterrupt:
                print("interrupted", time.time(), flush=True)
            os._exit(0)
        thread = threading.Thread(target=fork)
        thread.start()
        thread.join()
        print("ended")
        """,
        ",".join(cluster.brokers),
    )
    child = int(line_of(process))
    time.sleep(0.1)
    os.kill(child, signal.SIGINT)
    sent = time.time()
    words = line_of(process).split()
    assert words[0] == "interrupted", f"Ctrl-C didn't end the wait: the next word was {words}"
    assert float(words[1]) - sent < 0.3 + SLACK
    output, errors = process.communicate(timeout=TIMEOUT)
    assert (output.strip(), errors, process.returncode) == ("ended", "", 0)


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux counts the waits of a single thread")
def test_background_threads_are_not_woken_to_check_signals(consumer: Consumer) -> None:
    import resource

    consumer.start(timeout=TIMEOUT)

    def waits() -> int:
        before = resource.getrusage(resource.RUSAGE_THREAD).ru_nvcsw
        assert not consumer.poll(timeout=2.0)
        return resource.getrusage(resource.RUSAGE_THREAD).ru_nvcsw - before

    # The main thread is blocked in Thread.join meanwhile.
    elsewhere, here = Background(waits).result(), waits()
    assert elsewhere < 6, f"a thread that sees no signals was woken {elsewhere} times in a poll of 2 s"
    assert here < 20, f"the main thread was woken {here} times in a poll of 2 s"


def test_waiting_releases_the_gil(consumer: Consumer) -> None:
    consumer.start(timeout=10.0)
    poll = Background(lambda: consumer.poll(timeout=0.5))
    turns = 0
    while poll.thread.is_alive():
        turns += 1
    assert turns > 1000, "the GIL was not released"


@pytest.mark.second_tier
def test_commit_in_a_signal_handler_excludes_undelivered_records(cluster: EmbeddedCluster) -> None:
    cluster.fill("orders", 20_000, 10)
    process = start_python(
        """
        import random
        from cursus_consumer.testing import EmbeddedCluster
        class Stop(Exception): pass
        def stop(*_):
            consumer.commit(timeout=5)
            raise Stop
        signal.signal(signal.SIGALRM, stop)
        for run in range(60):
            settings = {**SETTINGS, "group_id": f"last-{run}", "commit_mode": "auto", "max_poll_records": 10}
            consumer = Consumer(brokers=sys.argv[1].split(","), **settings)
            poll_records = consumer.poll if run % 2 else lambda records=iter(consumer): next(records)
            try:
                # A commit logs a warning until a poll has finished a record.
                for _ in range(2): poll_records()
                signal.setitimer(signal.ITIMER_REAL, random.uniform(0.002, 0.01))
                while True: poll_records()
            except Stop:
                pass
            for partition in consumer.assignment():
                position, committed = consumer.position(partition), consumer.committed(partition) or 0
                assert committed <= position, (run, partition, committed, position)
            consumer.close()
        print("well")
        """,
        ",".join(cluster.brokers),
    )
    output, errors = process.communicate(timeout=TIMEOUT * 2)
    assert (output.strip(), errors) == ("well", "")
