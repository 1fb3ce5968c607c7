"""Output through `logging` and `warnings`."""

import gc
import logging
import os

import pytest
from conftest import MakeConsumer
from cursus_consumer import Consumer
from cursus_consumer.testing import EmbeddedCluster
from support import TIMEOUT, line_of, read_line, run_python, start_python, until


def wait_for_log(caplog: pytest.LogCaptureFixture, logger: str, level: int, text: str) -> None:
    """Wait for a log message, which a background thread delivers."""

    def is_there() -> bool:
        return any(
            (record.name, record.levelno) == (logger, level) and text in record.getMessage()
            for record in list(caplog.records)
        )

    until(is_there, f"{logger} logs {text!r}; got {[record.getMessage() for record in caplog.records]}")


def test_group_and_broker_events_are_logged(
    cluster: EmbeddedCluster, make_consumer: MakeConsumer, group: str, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.INFO, "cursus_consumer")
    consumer = make_consumer()
    consumer.start(timeout=10.0)
    wait_for_log(caplog, "cursus_consumer.group", logging.INFO, "assigned orders-0, orders-1")
    wait_for_log(caplog, "cursus_consumer.group", logging.INFO, f"group={group}")
    for broker in range(3):
        cluster.kill_broker(broker)
    wait_for_log(caplog, "cursus_consumer.brokers", logging.WARNING, "failed")
    assert not [record for record in caplog.records if record.levelno < logging.INFO]


def test_a_close_during_an_outage_logs_no_recovery(cluster, make_consumer, caplog):
    caplog.set_level(logging.INFO, "cursus_consumer")
    cluster.produce("orders", ["a"], partition=0)
    consumer = make_consumer()
    assert consumer.poll(timeout=TIMEOUT)
    for broker in range(3):
        cluster.kill_broker(broker)
    wait_for_log(caplog, "cursus_consumer.brokers", logging.WARNING, "metadata request failed")
    consumer.close(timeout=1.0)
    wait_for_log(caplog, "cursus_consumer.brokers", logging.INFO, "metadata request is no longer retried")
    assert "works again" not in caplog.text


def test_the_logging_thread_keeps_its_thread_state(cluster: EmbeddedCluster) -> None:
    # Thread-local values live in the thread state, so they show whether it is kept.
    program = """
        import itertools, logging, queue, threading
        local, counts = threading.local(), queue.SimpleQueue()

        class Handler(logging.Handler):
            def emit(self, record):
                counts.put(next(vars(local).setdefault("count", itertools.count())))

        logging.basicConfig(level=logging.INFO, handlers=[Handler()])
        for _ in range(2):
            with Consumer(brokers=sys.argv[1].split(","), **SETTINGS) as consumer:
                consumer.start(timeout=10)
        print(counts.get(), counts.get())
    """
    assert run_python(program, ",".join(cluster.brokers)) == "0 1"


def test_by_default_a_short_failure_prints_nothing() -> None:
    program = """
        import {}
        with Consumer(brokers="127.0.0.1:1", topic="orders") as consumer:
            consumer.assign([0])
            while not consumer.stats().last_error:
                consumer.poll(timeout=0.01)
    """
    assert run_python(program.format("logging")) == run_python(program.format("sys")) == ""


def test_percent_signs_and_failing_handlers_are_harmless() -> None:
    messages = run_python(
        """
        import logging, queue, threading
        from cursus_consumer.testing import EmbeddedCluster

        events = queue.Queue()
        sys.unraisablehook = lambda unraisable: events.put(repr(unraisable.exc_value))

        class Broken(logging.Handler):
            def handle(self, record):
                raise KeyError(record.getMessage())

        logging.getLogger("cursus_consumer").addHandler(Broken())
        logging.getLogger("cursus_consumer").setLevel("INFO")
        with EmbeddedCluster(brokers=1) as cluster:
            cluster.create_topic("orders", 1)
            with Consumer(brokers=cluster.brokers, topic="orders", group_id="100%s") as consumer:
                consumer.start(timeout=10.0)
                print(events.get(timeout=10.0))
        """
    )
    assert messages.startswith("KeyError(") and "group=100%s" in messages


@pytest.mark.skipif(not hasattr(os, "fork"), reason="requires fork")
def test_forked_child_has_its_own_logging(cluster: EmbeddedCluster) -> None:
    messages = run_python(
        """
        import logging
        logging.basicConfig(level="INFO", stream=sys.stdout, format=f"%(process)d %(message)s")

        def read(group):
            with Consumer(brokers=sys.argv[1].split(","), **SETTINGS | {"group_id": group}) as consumer:
                consumer.start(timeout=10.0)

        read("first")
        child = os.fork()
        if child == 0:
            read("second")
            sys.exit(0)
        assert os.waitpid(child, 0)[1] == 0
        print("of the child:", child)
        """,
        ",".join(cluster.brokers),
    )
    *lines, last = messages.splitlines()
    child = last.rpartition(" ")[2]
    assert any(line.startswith(child) and "assigned orders" in line and "group=second" in line for line in lines), (
        messages
    )


def test_unclosed_consumer_emits_a_resource_warning(cluster: EmbeddedCluster, group: str) -> None:
    consumer = Consumer(brokers=cluster.brokers, topic="orders", group_id=group)
    consumer.start(timeout=10.0)
    with pytest.warns(ResourceWarning, match=f"unclosed consumer of orders in group {group}, running: call close"):
        del consumer
        gc.collect()
    unused = Consumer(brokers=cluster.brokers, topic="orders")
    closed = Consumer(brokers=cluster.brokers, topic="orders", group_id=group)
    closed.start(timeout=10.0)
    closed.close()
    del unused, closed
    gc.collect()


def test_an_outage_is_reported_once_without_configuration(cluster: EmbeddedCluster) -> None:
    program = """
        {}
        from cursus_consumer.testing import EmbeddedCluster

        with EmbeddedCluster(brokers=1) as dead, Consumer(brokers=sys.argv[1], **SETTINGS) as healthy:
            healthy.start()
            dead.kill_broker(0)
            with Consumer(brokers=dead.brokers, topic="unreachable", group_id="g"):
                sys.stdin.read()
    """
    configure = "import logging; logging.basicConfig(stream=sys.stdout)"
    with (
        start_python(program.format(""), cluster.brokers[0]) as default,
        start_python(program.format(configure), cluster.brokers[0]) as configured,
    ):
        assert default.stderr is not None
        warning = read_line(default.stderr)
        assert "refused" in warning and "topic=unreachable" in warning
        assert default.communicate(timeout=TIMEOUT) == ("", "")
        while not line_of(configured).startswith("WARNING:cursus_consumer.outage:"):
            pass
        assert configured.communicate(timeout=TIMEOUT)[1] == ""
