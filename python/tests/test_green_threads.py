"""Under the patches of gevent and eventlet, a run either works or says how to make it work."""

from importlib.util import find_spec

import pytest
from support import TIMEOUT, start_python

pytestmark = [
    pytest.mark.second_tier,
    pytest.mark.skipif(not (find_spec("gevent") and find_spec("eventlet")), reason="needs gevent and eventlet"),
]

IMPORTS = {"gevent": "from gevent import monkey", "eventlet": "import eventlet"}
PATCHES = {"gevent": "monkey.patch_all()", "eventlet": "eventlet.monkey_patch()"}
REMEDIES = {
    "gevent": "monkey.patch_all(thread=False, queue=False, socket=False, ssl=False)",
    "eventlet": "eventlet.monkey_patch(thread=False, socket=False)",
}

PROGRAM = """
import warnings
warnings.filterwarnings("ignore", "(?s).*Eventlet is deprecated")
warnings.filterwarnings("ignore", "The global interpreter lock .* to load module '(gevent|greenlet)")
{imports}
{patch}
import asyncio, socket, threading

settings = dict(brokers=sys.argv[1], topic="orders", group_id="g", stop_at_end=True)

def on_threads():
    with Consumer(**settings) as consumer:
        try:
            consumer.run(lambda _: time.sleep(0.001))
        except InvalidStateError as error:
            print(error, len([consumer.ack(record) for record in consumer]))

def with_shared_connection():
    client, server = socket.socketpair()

    def request(_):
        threading.Timer(0.005, server.send, [b"x"]).start()
        assert client.recv(1) == b"x"

    with client, server, Consumer(**settings) as consumer:
        request(None)
        consumer.run(request)

async def on_tasks():
    async def handle(_):
        await asyncio.sleep(0)

    async with AsyncConsumer(**settings) as consumer:
        await consumer.run(handle)

{call}
"""


def output_of(cluster, library, patch, call):
    cluster.fill("orders", 20, 10)
    with start_python(PROGRAM.format(imports=IMPORTS[library], patch=patch, call=call), cluster.brokers[0]) as program:
        try:
            output, errors = program.communicate(timeout=TIMEOUT)
        finally:
            program.kill()
    assert program.returncode == 0, errors
    assert cluster.committed("g", "orders") == cluster.end_offsets("orders")
    return output


@pytest.mark.parametrize("library", IMPORTS)
def test_a_run_refuses_patched_threads_and_a_loop_still_works(cluster, library):
    output = output_of(cluster, library, PATCHES[library], "on_threads()")
    assert f"{library} has patched" in output and output.endswith(f"{REMEDIES[library]} instead 20\n")


@pytest.mark.parametrize("library", IMPORTS)
def test_handlers_can_share_a_connection_after_the_remedy(cluster, library):
    assert output_of(cluster, library, REMEDIES[library], "with_shared_connection()") == ""


@pytest.mark.parametrize(
    ("library", "patch", "call"),
    [
        ("gevent", "monkey.patch_all(thread=False, queue=False)", "on_threads()"),
        ("gevent", "monkey.patch_all(thread=False)", "on_threads()"),
        ("eventlet", "", "on_threads()"),
        *((library, patch, "asyncio.run(on_tasks())") for library, patch in PATCHES.items()),
    ],
)
def test_a_run_works_on_native_threads_and_on_tasks(cluster, library, patch, call):
    assert output_of(cluster, library, patch, call) == ""
