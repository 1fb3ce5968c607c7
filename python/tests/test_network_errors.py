"""`is_network_error`, with the errors that real libraries raise. Each is imported on use, to keep collection fast."""

import asyncio
import errno
import json
import pickle
import smtplib
import socket
from concurrent.futures.process import _ExceptionWithTraceback
from contextlib import closing, suppress
from itertools import pairwise
from multiprocessing.pool import ExceptionWithTraceback
from types import SimpleNamespace
from urllib.error import HTTPError
from urllib.request import ProxyHandler, build_opener

import pytest
from cursus_consumer import caused_by, is_network_error
from servers import http_reply, running_postgresql, scripted_server
from support import TIMEOUT, Background

pytestmark = pytest.mark.xdist_group("client libraries")

FAULTS = {name: name for name in ("refuse", "reset", "close", "hang")}
HTTP_FAULTS = FAULTS | {
    "short body": http_reply(200, length=10),
    "short chunk": b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n9\r\nab",
}


def error_of(function, *arguments):
    try:
        if asyncio.iscoroutine(result := function(*arguments)):
            asyncio.run(result)
    except Exception as error:
        return error
    pytest.fail("the call succeeded")


def with_urllib(url, timeout):
    try:
        with build_opener(ProxyHandler({})).open(url, timeout=timeout) as response:
            response.read()
    except HTTPError as error:
        error.close()
        raise


def with_urllib3(url, timeout):
    import urllib3

    with urllib3.PoolManager(retries=urllib3.Retry(1, status_forcelist=range(400, 600))) as pool:
        pool.request("GET", url, timeout=timeout)


def with_requests(url, timeout):
    import requests

    with requests.Session() as session:
        session.trust_env = False
        session.get(url, timeout=timeout).raise_for_status()


def with_httpx(url, timeout):
    import httpx

    httpx.get(url, timeout=timeout, trust_env=False).raise_for_status()


def with_httpx2(url, timeout):
    httpx2 = pytest.importorskip("httpx2")
    httpx2.get(url, timeout=timeout, trust_env=False).raise_for_status()


async def with_async_httpx(url, timeout):
    import httpx

    async with httpx.AsyncClient(timeout=timeout, trust_env=False) as client:
        (await client.get(url)).raise_for_status()


async def with_aiohttp(url, timeout):
    import aiohttp

    async with aiohttp.request("GET", url, timeout=aiohttp.ClientTimeout(timeout), raise_for_status=True) as response:
        await response.read()


def with_tenacity(url, timeout):
    import tenacity

    tenacity.Retrying(stop=tenacity.stop_after_attempt(2))(with_requests, url, timeout)


http_clients = pytest.mark.parametrize(
    "get",
    [with_urllib, with_urllib3, with_requests, with_httpx, with_httpx2, with_async_httpx, with_aiohttp, with_tenacity],
)


@pytest.mark.second_tier
@http_clients
@pytest.mark.parametrize(("scheme", "fault"), [*(("http", it) for it in HTTP_FAULTS), ("https", "close")])
def test_http_outage(get, scheme, fault):
    with scripted_server(HTTP_FAULTS[fault]) as port:
        assert is_network_error(error_of(get, f"{scheme}://127.0.0.1:{port}", 0.1 if fault == "hang" else TIMEOUT))


@pytest.mark.second_tier
@http_clients
def test_a_status_or_a_malformed_url_is_no_outage(get):
    with scripted_server(http_reply(500), http_reply(404)) as port:
        urls = [f"http://127.0.0.1:{port}"] * 2 + ["", "http://", "http://127.0.0.1:x", f"htp://127.0.0.1:{port}"]
        assert [url for url in urls if is_network_error(error_of(get, url, TIMEOUT))] == []


@pytest.mark.second_tier
@http_clients
def test_a_run_with_a_destination_waits_only_for_a_busy_server(get, cluster, make_consumer):
    statuses = [400, 404, 429, 500, 501, 502, 503, 504, 529]
    errors = {}
    for status in statuses:
        with scripted_server(http_reply(status)) as port:
            errors[status] = error_of(get, f"http://127.0.0.1:{port}", TIMEOUT)
    cluster.produce("orders", map(str, statuses), 0)
    given_up = []

    def fail_once(record):
        if error := errors.pop(record.value, None):
            raise error

    consumer = make_consumer(stop_at_end=True, value_deserializer=int)
    consumer.run(fail_once, max_retries=0, retry_backoff=0.001, on_failure=lambda it, _: given_up.append(it.value))
    assert (given_up, errors) == ([400, 404, 500, 501], {})


@pytest.mark.second_tier
@pytest.mark.parametrize("fault", FAULTS)
def test_redis_outage(fault):
    import redis

    timeout = 0.1 if fault == "hang" else TIMEOUT
    with scripted_server(fault) as port, redis.Redis("127.0.0.1", port, socket_timeout=timeout, retry=None) as client:
        assert is_network_error(error_of(client.get, "key"))


@pytest.mark.second_tier
@pytest.mark.parametrize("server", [b"Redis", b"Valkey"])
def test_redis_is_starting(server):
    import redis

    reply = b"-LOADING %b is loading the dataset in memory\r\n" % server
    with scripted_server(reply) as port, redis.Redis("127.0.0.1", port, retry=None) as client:
        error = error_of(client.get, "key")
    assert "loading" in str(error) and is_network_error(error)


def connect_timeout(url):
    """Only the scripted servers hang. The real one listens on a Unix socket."""
    return 2 if "127.0.0.1" in url else int(TIMEOUT)


def with_psycopg(url, statement, parameters=None):
    psycopg = pytest.importorskip("psycopg")
    with psycopg.connect(url, connect_timeout=connect_timeout(url)) as connection:
        connection.execute(statement, parameters)


def with_psycopg2(url, statement):
    psycopg2 = pytest.importorskip("psycopg2")
    with closing(psycopg2.connect(url, connect_timeout=connect_timeout(url))) as connection, connection:
        connection.cursor().execute(statement)


async def with_asyncpg(url, statement):
    import asyncpg

    connection = await asyncpg.connect(url, timeout=connect_timeout(url))
    try:
        async with connection.transaction():
            await connection.execute(statement)
    finally:
        await connection.close()


def with_sqlalchemy(url, statement):
    from sqlalchemy import NullPool, create_engine

    pytest.importorskip("psycopg")
    engine = create_engine(
        url.replace(":", "+psycopg:", 1), poolclass=NullPool, connect_args={"connect_timeout": connect_timeout(url)}
    )
    with engine.begin() as connection:
        connection.exec_driver_sql(statement)


sql_clients = pytest.mark.parametrize("execute", [with_psycopg, with_psycopg2, with_asyncpg, with_sqlalchemy])


@pytest.fixture(scope="module")
def database():
    with running_postgresql() as url:
        yield url


@pytest.mark.second_tier
@sql_clients
@pytest.mark.parametrize("fault", FAULTS)
def test_database_outage(execute, fault):
    with scripted_server(fault) as port:
        assert is_network_error(error_of(execute, f"postgresql://test@127.0.0.1:{port}/test", "SELECT 1"))


@pytest.mark.second_tier
@sql_clients
@pytest.mark.parametrize("phase", ["starting up", "shutting down"])
def test_a_database_that_refuses_sessions_during_a_restart(execute, phase, monkeypatch):
    for name in ("PGSSLMODE", "PGGSSENCMODE"):
        monkeypatch.setenv(name, "disable")
    fields = f"SFATAL\0C57P03\0Mthe database system is {phase}\0\0".encode()
    with scripted_server(b"E" + (len(fields) + 4).to_bytes(4, "big") + fields) as port:
        error = error_of(execute, f"postgresql://test@127.0.0.1:{port}/test", "SELECT 1")
    assert phase in str(error) and is_network_error(error)


@pytest.mark.second_tier
@sql_clients
def test_a_terminated_session_is_an_outage_and_a_rejected_statement_is_not(execute, database):
    assert is_network_error(error_of(execute, database, "SELECT pg_terminate_backend(pg_backend_pid())"))
    for statement, message in {
        "CREATE TABLE t (id int UNIQUE); INSERT INTO t VALUES (1), (1)": "duplicate key",
        "SELEC 1": "syntax error",
        "SELECT 'connection refused'::int": "invalid input",
        "SELECT repeat('ab', 2000000000)": "too large",
        "SET statement_timeout = 1; SELECT pg_sleep(10)": "statement timeout",
    }.items():
        error = error_of(execute, database, statement)
        assert message in str(error) and not is_network_error(error)


@pytest.mark.second_tier
def test_a_host_whose_two_addresses_refuse_connections(monkeypatch):
    with scripted_server("refuse") as first, scripted_server("refuse") as second:
        addresses = [(socket.AF_INET, socket.SOCK_STREAM, 0, "", ("127.0.0.1", port)) for port in (first, second)]
        monkeypatch.setattr(socket, "getaddrinfo", lambda *_: addresses)
        url = f"postgresql://test@localhost:{first}/test"
        for error in (error_of(asyncio.open_connection, "localhost", first), error_of(with_asyncpg, url, "SELECT 1")):
            assert "Multiple exceptions" in str(error) and is_network_error(error)
            assert not any(map(is_network_error, [ValueError(str(error)), OSError(f"cannot parse {error}")]))


@pytest.mark.parametrize("module", ["MySQLdb", "pymysql.err", "application"])
def test_imitated_mysql_errors(module):
    outages = [
        (0, ""),
        (1040, "Too many connections"),
        (1053, "Server shutdown in progress"),
        (1203, "User app already has more than 'max_user_connections' active connections"),
        (1226, "User 'app' has exceeded the 'max_user_connections' resource (current value: 1)"),
        (1927, "Connection was killed"),
        (2002, "Can't connect to local server through socket"),
        (2003, "Can't connect to MySQL server"),
        (2005, "Unknown server host 'db' (-2)"),
        (2006, "Server has gone away"),
        (2013, "Lost connection to server during query"),
    ]
    others = [
        (),
        ("not enough arguments for format string",),
        (1054, "Unknown column 'x' in 'SELECT'"),
        (1062, "Duplicate entry '2013' for key 'PRIMARY'"),
        (1064, "You have an error in your SQL syntax"),
        (1153, "Got a packet bigger than 'max_allowed_packet' bytes"),
    ]
    error_type = type("Error", (Exception,), {"__module__": module})
    recognised = [arguments for arguments in outages + others if is_network_error(error_type(*arguments))]
    assert recognised == ([] if module == "application" else outages)


@pytest.mark.parametrize("module", ["pymysql.err", "mysql.connector.errors", "_mysql_connector"])
@pytest.mark.parametrize(
    ("code", "state", "expected"),
    [
        (1040, "08004", True),  # Too many connections.
        (1053, "08S01", True),  # A shutdown.
        (2055, "HY000", True),  # A lost connection.
        (4031, "HY000", True),  # The server has closed an idle connection.
        (1290, "HY000", False),  # A read-only server.
        (1153, "08S01", False),  # The packet is too large.
        (1062, "23000", False),  # A duplicate key.
        (1064, "42000", False),  # A syntax error.
    ],
)
def test_imitated_mysql_errors_with_an_sql_state(module, code, state, expected):
    error_type = type("Error", (Exception,), {"__module__": module, "sqlstate": state})
    # PyMySQL has the code only in its arguments, and mysql-connector's C extension only in an attribute.
    error = error_type("message") if module == "_mysql_connector" else error_type(code, "message")
    if module != "pymysql.err":
        error.errno = code
    assert is_network_error(error) is expected
    assert is_network_error(RuntimeError(error)) is expected


@pytest.mark.second_tier
@pytest.mark.parametrize("module", ["MySQLdb", "pymysql.err"])
def test_an_oversized_packet_is_no_outage_although_the_rollback_then_fails(module):
    from sqlalchemy.exc import DBAPIError

    mysql_error = type("Error", (Exception,), {"__module__": module})

    def chain(*errors):
        for later, earlier in pairwise(errors):
            later.__context__ = earlier
        return errors[0]

    def failed_rollback(first):
        return chain(mysql_error(2006, "MySQL server has gone away"), BrokenPipeError(), first)

    def in_sqlalchemy(error):
        return chain(DBAPIError(None, None, error, connection_invalidated=True), error)

    for wrap in (RuntimeError, in_sqlalchemy):
        assert not is_network_error(wrap(failed_rollback(mysql_error(1153, "Got a packet bigger than"))))
        assert is_network_error(wrap(failed_rollback(mysql_error(1062, "Duplicate entry '1153'"))))
        assert is_network_error(wrap(failed_rollback(KeyError(1153))))
    # The handler falls back to another store for large records, and that is down.
    assert is_network_error(chain(ConnectionRefusedError(), mysql_error(1153, "Got a packet bigger than")))


@pytest.mark.second_tier
def test_an_idle_asyncpg_connection_that_has_received_the_shutdown_message():
    import asyncpg

    def message(kind, body):
        return kind + (len(body) + 4).to_bytes(4, "big") + body

    async def query():
        sessions = asyncio.Queue()
        async with await asyncio.start_server(lambda _, writer: sessions.put_nowait(writer), "127.0.0.1", 0) as server:
            port = server.sockets[0].getsockname()[1]
            connecting = asyncio.create_task(asyncpg.connect(f"postgresql://test@127.0.0.1:{port}/test", ssl=False))
            with closing(await sessions.get()) as session:
                login = message(b"R", bytes(4)) + message(b"S", b"server_version\x0015.0\0") + message(b"Z", b"I")
                session.write(login + message(b"E", b"SFATAL\0C57P01\0Mterminating connection\0\0"))
                connection = await connecting
                try:
                    await connection.execute("SELECT 1")
                finally:
                    connection.terminate()

    error = error_of(query)
    assert isinstance(error, asyncpg.InternalClientError) and is_network_error(error)
    assert not is_network_error(asyncpg.InternalClientError("no binary format encoder for type"))


@pytest.mark.second_tier
def test_sharing_an_asyncpg_connection_is_no_outage(database):
    import asyncpg

    async def share():
        connection = await asyncpg.connect(database)
        results = await asyncio.gather(*(connection.execute("SELECT 1") for _ in range(2)), return_exceptions=True)
        await connection.close()
        return results[1]

    error = asyncio.run(share())
    assert "another operation is in progress" in str(error) and not is_network_error(error)


@pytest.mark.second_tier
def test_redis_has_too_many_clients():
    import redis

    reply = b"-ERR max number of clients reached\r\n"
    with scripted_server(reply) as port, redis.Redis("127.0.0.1", port, retry=None) as client:
        error = error_of(client.get, "key")
    assert "max number" in str(error) and is_network_error(error)


@pytest.mark.second_tier
def test_too_many_parameters_are_no_outage(database):
    error = error_of(with_psycopg, database, "SELECT 1" + ",%s" * 66_000, [None] * 66_000)
    assert type(error).__name__ == "OperationalError" and not is_network_error(error)


@pytest.mark.second_tier
def test_a_missing_parameter_is_no_outage(database):
    psycopg = pytest.importorskip("psycopg")
    with psycopg.connect(database) as connection:
        error = error_of(psycopg.RawCursor(connection).execute, "SELECT $1::int, $2::int", [1])
    assert error.sqlstate == "08P01" and not is_network_error(error)


@pytest.mark.second_tier
def test_a_connection_that_closes_between_the_statements_of_a_transaction_is_an_outage(database):
    import asyncpg

    async def transact():
        closed = asyncio.Event()
        async with asyncpg.create_pool(database, min_size=1) as pool, pool.acquire() as session, session.transaction():
            session.add_termination_listener(lambda _: closed.set())
            await pool.execute("SELECT pg_terminate_backend($1)", session.get_server_pid())
            await closed.wait()
            await session.execute("SELECT 1")

    error = error_of(transact)
    assert isinstance(error, asyncpg.InterfaceError) and is_network_error(error)


@pytest.mark.parametrize(
    ("module", "name", "fields", "expected"),
    [
        ("grpc", "RpcError", {"code": lambda _: SimpleNamespace(name="UNAVAILABLE")}, True),
        ("grpc", "RpcError", {"code": lambda _: SimpleNamespace(name="INVALID_ARGUMENT")}, False),
        ("grpc", "RpcError", {}, False),
        ("grpc", "FutureTimeoutError", {}, True),
        ("pymongo.errors", "ConnectionFailure", {}, True),
        ("pymongo.errors", "DuplicateKeyError", {}, False),
        ("pymongo.errors", "OperationFailure", {"code": 11600}, True),
        ("pymongo.errors", "OperationFailure", {"code": 65, "details": {"writeConcernErrors": [{"code": 91}]}}, True),
        *(
            ("pymongo.errors", "OperationFailure", {"code": it}, True)
            for it in (189, 10058, 10107, 11602, 13435, 13436)
        ),
        ("pymongo.errors", "OperationFailure", {"code": 65, "details": {"writeConcernErrors": [{"code": 189}]}}, True),
        ("pymongo.errors", "OperationFailure", {"code": 65, "details": {"writeErrors": [{"code": 11602}]}}, True),
        ("pymongo.errors", "OperationFailure", {"code": 65, "details": {"writeErrors": [{"code": 11000}]}}, False),
        ("pymongo.errors", "OperationFailure", {"code": 2, "details": {"writeErrors": None}}, False),
        ("pymongo.errors", "OperationFailure", {"code": 11000, "details": None}, False),
        ("elastic_transport", "ConnectionError", {}, True),
        ("elastic_transport", "ConnectionTimeout", {}, True),
        ("elastic_transport", "SerializationError", {}, False),
        ("botocore.exceptions", "ReadTimeoutError", {}, True),
        ("psycopg.errors", "ProtocolViolation", {"sqlstate": "08P01", "diag": SimpleNamespace(severity="FATAL")}, True),
    ],
)
def test_imitated_errors_of_clients_and_servers_that_are_not_installed(module, name, fields, expected):
    assert is_network_error(type(name, (Exception,), {"__module__": module, **fields})()) is expected


@pytest.mark.second_tier
def test_an_exhausted_pool_is_an_outage_and_a_missing_table_is_not():
    from sqlalchemy import QueuePool, create_engine

    engine = create_engine("sqlite://", poolclass=QueuePool, pool_size=1, max_overflow=0, pool_timeout=0.01)
    with engine.connect() as connection:
        assert is_network_error(error_of(engine.connect))
        assert not is_network_error(error_of(connection.exec_driver_sql, "SELECT * FROM missing"))
    engine.dispose()


def test_a_mail_server_that_closes_the_connection_is_an_outage_and_a_rejected_message_is_not():
    assert is_network_error(smtplib.SMTPServerDisconnected("Connection unexpectedly closed"))
    assert is_network_error(smtplib.SMTPConnectError(421, b"too many connections"))
    assert is_network_error(smtplib.SMTPRecipientsRefused({"a@example.com": (421, b"shutting down")}))
    assert not is_network_error(smtplib.SMTPRecipientsRefused({"a@example.com": (550, b"no such user")}))
    assert not is_network_error(smtplib.SMTPDataError(552, b"too large"))
    for recipients in (["a@example.com"], "refused", {"a@example.com": "no such user"}):
        assert not is_network_error(smtplib.SMTPRecipientsRefused(recipients))


def failed_mail(*replies):
    """Return the error of a mail to a server that gives these replies after its greeting, and then hangs up."""

    def serve():
        with listener.accept()[0] as client, suppress(OSError):
            client.sendall(b"220 ready\r\n250 hello\r\n" + "".join(f"{code} x\r\n" for code in replies).encode())
            client.shutdown(socket.SHUT_WR)
            while client.recv(65536):
                pass

    def send():
        session = smtplib.SMTP(*listener.getsockname(), local_hostname="test", timeout=TIMEOUT)
        try:
            session.sendmail("shop@example.com", ["a@example.com", "b@example.com"], "paid")
        finally:
            session.quit()

    with socket.create_server(("127.0.0.1", 0)) as listener:
        server = Background(serve)
        error = error_of(send)
        server.result()
    return error


@pytest.mark.parametrize(
    ("replies", "expected"),
    [
        ((553,), False),
        ((250, 550, 550), False),
        ((250, 550, 421), False),
        ((250, 250, 250, 354, 554), False),
        ((250, 421), True),
        ((250, 250, 250, 354, 451), True),
        ((250, 250, 250, 354), True),
    ],
)
def test_a_rejected_mail_is_no_outage_although_quit_then_fails(replies, expected):
    error = failed_mail(*replies)
    assert isinstance(error, smtplib.SMTPServerDisconnected)
    assert is_network_error(error) is is_network_error(RuntimeError(error)) is expected


@pytest.mark.parametrize(
    "refusal",
    [
        b"554 no service\r\n",
        b"220 ready\r\n550 who\r\n550 who\r\n",
        b"220 ready\r\n250-hi\r\n250 STARTTLS\r\n554 no\r\n",
    ],
    ids=["greeting", "helo", "starttls"],
)
def test_a_refused_session_does_not_hide_the_outage_of_a_fallback_server(refusal):
    def serve():
        for replies in (refusal, b"421 busy\r\n"):
            with listener.accept()[0] as client, suppress(OSError):
                client.sendall(replies)
                while client.recv(65536):
                    pass

    def connect():
        with closing(smtplib.SMTP(*listener.getsockname(), local_hostname="test", timeout=TIMEOUT)) as session:
            session.starttls()

    def send():
        try:
            connect()
        except smtplib.SMTPException:
            connect()

    with socket.create_server(("127.0.0.1", 0)) as listener:
        server = Background(serve)
        error = error_of(send)
        server.result()
    assert (error.smtp_code, error.__context__.smtp_code // 100) == (421, 5)
    assert is_network_error(error)


def test_a_rejected_mail_hides_only_the_errors_of_its_session():
    def chain(*errors):
        for later, earlier in pairwise(errors):
            later.__context__ = earlier
        return errors[0]

    def rejection():
        return smtplib.SMTPDataError(554, b"spam")

    broken = chain(smtplib.SMTPServerDisconnected(), BrokenPipeError(), rejection())
    assert not is_network_error(broken) and caused_by(smtplib.SMTPDataError)(broken)
    # The handler has reconnected after an idle connection was closed.
    assert not is_network_error(chain(rejection(), smtplib.SMTPServerDisconnected()))
    # The handler notes the rejection in a database, and that is down.
    assert is_network_error(chain(ConnectionRefusedError(), rejection()))


@pytest.mark.second_tier
def test_a_header_that_httpx_refuses_is_no_outage_of_elasticsearch():
    import httpx

    def request(port, path="", header="a"):
        try:
            httpx.get(f"http://127.0.0.1:{port}/{path}", headers={"x-opaque-id": header}, trust_env=False)
        except Exception as cause:
            raise type("ConnectionError", (Exception,), {"__module__": "elastic_transport"}) from cause

    with scripted_server("close") as port:
        assert is_network_error(error_of(request, port))
        assert not is_network_error(error_of(request, port, "", "a\r\nb"))
        assert not is_network_error(error_of(request, port, "a" * 70_000))


def test_system_errors(tmp_path):
    assert is_network_error(socket.gaierror(socket.EAI_AGAIN, "")) and is_network_error(OSError(errno.EHOSTUNREACH, ""))
    assert not any(map(is_network_error, [error_of(open, tmp_path / "missing"), PermissionError(), OSError()]))


@pytest.mark.second_tier
def test_wrappers_are_followed_but_a_fallback_fails_by_itself(tmp_path):
    def after_outage(function, *arguments):
        try:
            raise ConnectionResetError
        except ConnectionError:
            return error_of(function, *arguments)

    def wrap(*cause):
        if cause:
            raise RuntimeError from cause[0]
        raise RuntimeError

    assert is_network_error(after_outage(wrap)) and is_network_error(error_of(wrap, ValueError(TimeoutError())))
    with scripted_server(http_reply(404)) as port:
        lookups = [(get, f"http://127.0.0.1:{port}", TIMEOUT) for get in (with_httpx, with_requests)]
        for fallback in [(wrap, None), (json.loads, "{"), ({}.pop, "id"), (open, tmp_path / "missing"), *lookups]:
            assert not is_network_error(after_outage(*fallback))


def with_azure(url, timeout):
    from azure.core.pipeline.transport import RequestsTransport
    from azure.core.rest import HttpRequest

    with RequestsTransport(use_env_settings=False, read_timeout=timeout) as transport:
        transport.send(HttpRequest("GET", url)).raise_for_status()


@pytest.mark.second_tier
@pytest.mark.parametrize("fault", [*FAULTS, "rejection"])
def test_azure_holds_its_outages_in_a_field(fault):
    with scripted_server(FAULTS.get(fault, http_reply(400))) as port:
        error = error_of(with_azure, f"http://127.0.0.1:{port}", 0.1 if fault == "hang" else TIMEOUT)
    assert is_network_error(error) is (fault in FAULTS)


def test_an_error_in_a_field_is_followed_unless_its_holder_reports_bad_data():
    class LazyObject:
        @property
        def __class__(self):
            pytest.fail("the object was loaded")

    def holding(error):
        error.user = LazyObject()
        error.inner_exception = ConnectionResetError()
        return error

    assert is_network_error(holding(RuntimeError()))
    assert caused_by(ConnectionResetError)(holding(RuntimeError()))
    rejections = [ValueError(), KeyError(), type("HTTPError", (Exception,), {})(), FileNotFoundError()]
    assert not any(is_network_error(holding(error)) for error in rejections)
    with pytest.raises(RuntimeError) as caught:
        raise holding(RuntimeError()) from None
    assert not is_network_error(caught.value)


@pytest.mark.parametrize("fallback_is_down", [False, True])
def test_an_explicit_cause_hides_the_errors_in_fields(fallback_is_down):
    error = RuntimeError("no server took the order")
    error.primary_error = ConnectionRefusedError()
    error.__cause__ = TimeoutError() if fallback_is_down else type("HTTPError", (Exception,), {})(400)
    assert is_network_error(error) is fallback_is_down
    assert not caused_by(ConnectionRefusedError)(error)


@pytest.mark.parametrize("in_transit", [_ExceptionWithTraceback, ExceptionWithTraceback])
def test_the_traceback_that_a_process_pool_attaches_hides_no_field(in_transit):
    error = RuntimeError("the upload failed")
    error.original = ConnectionRefusedError()
    received = pickle.loads(pickle.dumps(in_transit(error, None)))
    assert received.__cause__ is not None
    assert is_network_error(received)


@pytest.mark.second_tier
def test_a_record_waits_for_a_file_lock_that_another_program_holds(tmp_path):
    filelock = pytest.importorskip("filelock")
    with filelock.FileLock(tmp_path / "lock"):
        error = error_of(filelock.FileLock(tmp_path / "lock", timeout=0).acquire)
    assert is_network_error(error) and is_network_error(RuntimeError(error))


def test_groups_and_cycles():
    cycle = RuntimeError()
    cycle.__cause__ = RuntimeError(cycle)
    assert not is_network_error(cycle)
    assert is_network_error(ExceptionGroup("", [cycle, ExceptionGroup("", [TimeoutError()])]))
    assert not is_network_error(ExceptionGroup("", [cycle]))


@pytest.mark.parametrize(("code", "is_outage"), [(535, True), (554, False)])
def test_a_refused_login_does_not_hide_the_outage_of_a_fallback_mail_server(code, is_outage):
    error = smtplib.SMTPServerDisconnected("Connection unexpectedly closed")
    error.__context__ = smtplib.SMTPSenderRefused(code, b"refused", "shop@example.com")
    assert is_network_error(error) is is_outage
