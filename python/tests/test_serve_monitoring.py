"""`serve_monitoring`: its routes, its arguments, and what it does not keep alive."""

import errno
import gc
import json
import re
import socket
import sys
import warnings
import weakref
from contextlib import closing
from http.client import HTTPConnection
from types import SimpleNamespace

import pytest
from cursus_consumer import AsyncConsumer, Consumer, HandlerFailedError, InvalidArgumentError, errors, serve_monitoring
from support import SETTINGS, TIMEOUT, line_of, poll_records, run_python, start_python, until

ANY_PORT = "127.0.0.1:0"


def get(address, path, method="GET", **headers):
    with closing(HTTPConnection(address, timeout=TIMEOUT)) as connection:
        connection.request(method, path, headers=headers)
        with connection.getresponse() as response:
            return response.status, response.read().decode()


def test_each_route(cluster, consumer, group):
    cluster.produce("orders", ["x"] * 3, partition=0)
    poll_records(consumer, 3)
    with serve_monitoring(consumer, ANY_PORT) as server:
        address = server.address
        assert get(address, "/livez") == get(address, "/readyz?verbose") == (200, "ok")
        assert re.search(r"cursus_consumer_messages_received_total\{.*\} 3\n", get(address, "/metrics")[1])
        assert group in str(json.loads(get(address, "/stats")[1]))
        assert "<title>" in get(address, "/")[1]
        assert get(address, "/livez", "HEAD") == (200, "")
        assert get(address, "/livez", "POST")[0] == 405
        assert get(address, "/other")[0] == 404


def test_a_server_on_loopback_refuses_a_foreign_host(consumer):
    with serve_monitoring(consumer, ANY_PORT) as server:
        assert get(server.address, "/stats", Host="localhost:8000")[0] == 200
        status, text = get(server.address, "/stats", Host="site.test")
        assert status == 403 and "use localhost or an IP address" in text


def test_the_probes_cover_every_consumer_while_the_event_loop_is_blocked(cluster, consumer, run):
    consumer.start(TIMEOUT)
    other = AsyncConsumer(brokers=cluster.brokers, **SETTINGS)

    async def main():
        with serve_monitoring([consumer, other], ANY_PORT) as server:
            status, reasons = get(server.address, "/readyz")
            assert status == 503 and other.health().reason in reasons
            await other.start()
            assert get(server.address, "/readyz") == (200, "ok")
            await other.close()
            assert get(server.address, "/livez")[0] == 503

    run(main())


@pytest.mark.parametrize(("is_job", "status"), [(True, 200), (False, 503)])
def test_only_a_finished_job_fails_no_probe_while_another_consumer_is_open(cluster, consumer, is_job, status):
    consumer.start(TIMEOUT)
    other = Consumer(brokers=cluster.brokers, stop_at_end=is_job, **SETTINGS)
    with serve_monitoring([consumer, other], ANY_PORT) as server:
        with other:
            if is_job:
                other.run(lambda _: None)
            else:
                # As in a `finally` block after an error.
                other.stop()
        assert get(server.address, "/livez")[0] == get(server.address, "/readyz")[0] == status
        consumer.close()
        assert get(server.address, "/livez")[0] == 503


@pytest.mark.parametrize("failing", ["callback", "handler"])
def test_a_job_that_has_failed_fails_the_probes_while_another_consumer_is_open(cluster, consumer, failing):
    def fail(*_):
        raise OSError

    def run_job():
        with job:
            try:
                job.run(fail if failing == "handler" else lambda _: None)
            finally:
                job.stop()

    cluster.produce("orders", ["x"])
    consumer.start(TIMEOUT)
    job = Consumer(brokers=cluster.brokers, stop_at_end=True, **SETTINGS | {"group_id": "job"})
    if failing == "callback":
        job.on_revoked(fail)
    with serve_monitoring([consumer, job], ANY_PORT) as server:
        with pytest.raises((OSError, HandlerFailedError)):
            run_job()
        assert get(server.address, "/livez")[0] == get(server.address, "/readyz")[0] == 503


def test_a_job_whose_closed_error_leaves_its_block_has_finished(cluster, consumer):
    def poll_job():
        with job:
            while True:
                job.commit(job.poll(TIMEOUT))

    cluster.produce("orders", ["x"])
    consumer.start(TIMEOUT)
    job = Consumer(brokers=cluster.brokers, stop_at_end=True, **SETTINGS | {"group_id": "job"})
    with serve_monitoring([consumer, job], ANY_PORT) as server:
        with pytest.raises(errors.ClosedError):
            poll_job()
        assert (job.reached_end, get(server.address, "/livez")[0]) == (True, 200)


class ApiError(Exception):
    response = SimpleNamespace(status_code=503)


class SocketClosedError(Exception):
    @property
    def code(self):
        warnings.warn("code is deprecated", DeprecationWarning, stacklevel=2)
        return 1006

    status = status_code = code


class MongoError(Exception):
    __module__ = "pymongo.errors"
    code = property(lambda _: 11000)


class ElasticsearchError(Exception):
    __module__ = "elasticsearch"
    status_code = property(lambda _: 429)


@pytest.mark.parametrize(
    ("cause", "code"),
    [
        (OSError(errno.ECONNREFUSED, "hunter2"), " (ECONNREFUSED)"),
        (ApiError("hunter2"), " (503)"),
        (MongoError("hunter2"), " (11000)"),
        (ElasticsearchError("hunter2"), " (429)"),
        (SocketClosedError("hunter2"), ""),
        (None, ""),
    ],
)
def test_the_routes_name_a_handlers_error_without_its_message(cluster, consumer, cause, code, recwarn):
    def process(record):
        raise RuntimeError("cannot log in with hunter2") from cause

    cluster.produce("orders", ["x"], partition=0)
    with serve_monitoring(consumer, ANY_PORT) as server:
        with pytest.raises(HandlerFailedError):
            consumer.run(process)
        assert "hunter2" in consumer.health().reason
        for path in ("/readyz", "/stats"):
            body = get(server.address, path)[1]
            assert f"RuntimeError{code} at test_serve_monitoring.py:" in body and "hunter2" not in body
    assert not any("code is deprecated" in str(warning.message) for warning in recwarn)


def test_a_dropped_consumer_counts_as_closed(cluster):
    consumer = Consumer(brokers=cluster.brokers, **SETTINGS)
    consumer.start(TIMEOUT)
    reference = weakref.ref(consumer)
    with serve_monitoring(consumer, ANY_PORT) as server:
        assert get(server.address, "/livez")[0] == 200
        with pytest.warns(ResourceWarning):
            del consumer
            gc.collect()
        assert reference() is None
        until(lambda: get(server.address, "/livez")[0] == 503, "the consumer is not live")
        until(lambda: not cluster.group("children").members, "the consumer has left its group")


def test_a_port_is_taken_until_its_server_closes(consumer):
    with serve_monitoring(consumer, ANY_PORT) as server, pytest.raises(InvalidArgumentError, match=server.address):
        serve_monitoring(consumer, server.address)
    with serve_monitoring(consumer, server.address) as second:
        server.close()
        assert get(second.address, "/livez") == (200, "ok")


def test_a_new_server_takes_the_address_once_every_consumer_of_the_old_one_has_closed(cluster, consumer):
    first, second = (Consumer(brokers=cluster.brokers, **SETTINGS) for _ in range(2))
    with serve_monitoring([first, second], ANY_PORT) as old:
        first.close()
        with pytest.raises(InvalidArgumentError, match="already in use"):
            serve_monitoring(consumer, old.address)
        second.close()
        serve_monitoring(consumer, ANY_PORT).close()
        assert get(old.address, "/livez")[0] == 503
        with serve_monitoring(consumer, old.address.replace("127.0.0.1", "localhost")):
            old.close()
            assert get(old.address, "/livez") == (200, "ok")


def test_bad_arguments_fail_at_the_call(consumer):
    with pytest.raises(InvalidArgumentError, match="99999"):
        serve_monitoring(consumer, "127.0.0.1:99999")
    with pytest.raises(InvalidArgumentError, match="consumer"):
        serve_monitoring([], ANY_PORT)
    with pytest.raises(TypeError, match=r"address must be a str such as .*, not int"):
        serve_monitoring(consumer, 0)
    for consumers in (None, [consumer, None]):
        with pytest.raises(TypeError, match="a list of consumers, not NoneType"):
            serve_monitoring(consumers, ANY_PORT)


def test_a_discarded_server_answers_without_the_gil_and_lets_the_process_exit(cluster):
    program = """
        import ctypes, gc
        consumer = Consumer(brokers=sys.argv[1], **SETTINGS)
        line = serve_monitoring(consumer, "127.0.0.1:0").address.encode() + b"\\n"
        gc.collect()
        holding_the_gil = ctypes.PyDLL(None)
        holding_the_gil.write(1, line, len(line))
        holding_the_gil.getchar()
        """
    with start_python(program, cluster.brokers[0]) as process:
        try:
            address = line_of(process)
            assert [get(address, path)[0] for path in ("/livez", "/metrics", "/stats", "/")] == [200] * 4
            assert (process.communicate(timeout=TIMEOUT), process.returncode) == (("", ""), 0)
        finally:
            process.kill()


def test_one_free_descriptor_is_enough_for_probes(cluster):
    program = """
        import contextlib, resource
        consumer = Consumer(brokers=sys.argv[1], **SETTINGS)
        server = serve_monitoring(consumer, "127.0.0.1:0")
        resource.setrlimit(resource.RLIMIT_NOFILE, (64, 64))
        taken = []
        with contextlib.suppress(OSError):
            while True:
                taken.append(os.dup(0))
        os.close(taken.pop())
        print(server.address, flush=True)
        sys.stdin.read()
        """
    with start_python(program, cluster.brokers[0]) as process:
        try:
            address = line_of(process)
            assert [get(address, path)[0] for path in ("/livez", "/metrics", "/livez")] == [200] * 3
            # macOS drops a connection that it has no descriptor for.
            if sys.platform == "linux":
                with socket.create_connection(address.split(":"), TIMEOUT) as idle:
                    assert get(address, "/livez") == (200, "ok")
                    assert idle.recv(1) == b""
        finally:
            process.kill()


@pytest.mark.parametrize("in_child", ["pass", "server.close()"])
def test_a_forked_child_neither_keeps_the_port_nor_stops_the_server(cluster, in_child):
    program = f"""
        import socket
        from urllib.request import urlopen
        consumer = Consumer(brokers=sys.argv[1], **SETTINGS)
        server = serve_monitoring(consumer, "127.0.0.1:0")
        parent, child = socket.socketpair()
        if os.fork() == 0:
            parent.close()
            {in_child}
            try:
                serve_monitoring(consumer, "127.0.0.1:0")
            except ForkedError:
                child.send(b"x")
                child.recv(1)
            os._exit(0)

        child.close()
        assert parent.recv(1)
        print(urlopen("http://" + server.address + "/livez").read().decode())
        server.close()
        serve_monitoring(consumer, server.address).close()
        parent.close()
        print(os.wait()[1])
        """
    assert run_python(program, cluster.brokers[0]).split() == ["ok", "0"]
