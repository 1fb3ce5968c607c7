"""`Consumer.run` with threads, signals, fork and interpreter exit."""

import threading
from typing import Any

import pytest
from conftest import MakeConsumer
from cursus_consumer import HandlerFailedError, Record
from cursus_consumer.testing import EmbeddedCluster
from support import run_python, until


@pytest.fixture
def brokers(cluster: EmbeddedCluster) -> str:
    cluster.produce("orders", ["x"] * 10, partition=0)
    return ",".join(cluster.brokers)


async def coroutine(*_: object) -> None:
    pass


@pytest.mark.parametrize("function", [coroutine, lambda *_: coroutine()])
def test_coroutine_is_never_a_success(
    cluster: EmbeddedCluster, make_consumer: MakeConsumer, brokers: str, group: str, function: Any
) -> None:
    with make_consumer(brokers=brokers) as consumer:
        with pytest.raises(TypeError, match="use AsyncConsumer"):
            consumer.run(function, on_failure=lambda *_: None)
        with pytest.raises(TypeError, match="use AsyncConsumer"):
            consumer.run(lambda _: 1 / 0, on_failure=function)
    assert not any(cluster.committed(group, "orders").values())


def test_threads_are_reused_and_end_with_the_run(make_consumer: MakeConsumer, brokers: str) -> None:
    threads = set()

    def handle(_: Record) -> None:
        threads.add(threading.current_thread())
        raise StopIteration

    with pytest.raises(HandlerFailedError) as raised:
        make_consumer(brokers=brokers).run(handle, max_retries=50, retry_backoff=0.002, max_retry_backoff=0.002)
    assert raised.value.attempts == 51 and len(threads) < 10
    until(lambda: not any(thread.is_alive() for thread in threads), "the threads have ended")


def test_ctrl_c_cancels_the_running_call(cluster: EmbeddedCluster, brokers: str) -> None:
    program = """
        def handle(record):
            if record.offset == 3:
                os.kill(os.getpid(), signal.SIGINT)
                print(handler_context().wait_cancelled())
        with Consumer(brokers=sys.argv[1], **SETTINGS) as consumer:
            try:
                consumer.run(handle)
            except KeyboardInterrupt:
                print(next(iter(consumer)).offset)
        """
    assert run_python(program, brokers).split() == ["True", "3"]
    assert cluster.committed("children", "orders") == {0: 3}


@pytest.mark.parametrize(
    "loop", ["consumer.run(handle)", "for record in consumer: handle(record); consumer.ack(record)"]
)
def test_stop_in_a_signal_handler_finishes_the_record(cluster: EmbeddedCluster, brokers: str, loop: str) -> None:
    program = f"""
        stopped = []
        def handle(record):
            if record.offset == 3:
                os.kill(os.getpid(), signal.SIGTERM)
                while not stopped: time.sleep(0.005)
        consumer = Consumer(brokers=sys.argv[1], **SETTINGS)
        signal.signal(signal.SIGTERM, lambda *_: stopped.append(consumer.stop()))
        {loop}
        print(consumer.state)
        """
    assert run_python(program, brokers) == "closed"
    assert cluster.committed("children", "orders") == {0: 4}


@pytest.mark.parametrize("stuck", ["time.sleep(600)", "while True: handler_context().wait_cancelled(0.001)"])
@pytest.mark.parametrize("ending", ["pass", "consumer.stop(0.1); thread.join()"])
def test_stuck_handler_does_not_block_exit(brokers: str, stuck: str, ending: str) -> None:
    program = f"""
        import logging, threading
        logging.getLogger("cursus_consumer.stalled").disabled = True
        started = threading.Event()
        def handle(record):
            started.set()
            {stuck}
        consumer = Consumer(brokers=sys.argv[1], **SETTINGS)
        thread = threading.Thread(target=consumer.run, args=[handle], daemon=True)
        thread.start()
        started.wait()
        {ending}
        print("exiting")
        """
    assert run_python(program, brokers) == "exiting"


@pytest.mark.parametrize(
    "loop", ["consumer.run(handle)", "for record in consumer: handle(record); consumer.ack(record)"]
)
def test_forked_child_gets_no_further_records(cluster: EmbeddedCluster, brokers: str, loop: str) -> None:
    program = f"""
        def handle(record):
            print(record.offset)
            if record.offset == 1 and (child := os.fork()):
                assert os.waitpid(child, 0)[1] == 0
            if record.offset == 3:
                consumer.stop()
        consumer = Consumer(brokers=sys.argv[1], **SETTINGS)
        try:
            {loop}
        except ForkedError:
            os._exit(0)
        """
    assert run_python(program, brokers).split() == ["0", "1", "2", "3"]
    assert cluster.committed("children", "orders") == {0: 4}
