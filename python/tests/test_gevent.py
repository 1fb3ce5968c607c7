"""Under gevent's patches, a run either works or says how to make it work."""

from importlib.util import find_spec

import pytest
from support import TIMEOUT, start_python

pytestmark = pytest.mark.skipif(find_spec("gevent") is None, reason="needs gevent")

PROGRAM = """
from gevent import monkey
monkey.patch_all({patches})
import asyncio

settings = dict(brokers=sys.argv[1], topic="orders", group_id="g", stop_at_end=True)

def on_threads():
    with Consumer(**settings) as consumer:
        try:
            consumer.run(lambda _: time.sleep(0.001))
        except InvalidStateError as error:
            print(error, len(list(consumer)))

async def on_tasks():
    async def handle(_):
        await asyncio.sleep(0)

    async with AsyncConsumer(**settings) as consumer:
        await consumer.run(handle)

{call}
"""


def output_of(cluster, patches, call):
    cluster.fill("orders", 20, 10)
    with start_python(PROGRAM.format(patches=patches, call=call), cluster.brokers[0]) as program:
        try:
            output, errors = program.communicate(timeout=TIMEOUT)
        finally:
            program.kill()
    assert program.returncode == 0, errors
    assert cluster.committed("g", "orders") == cluster.end_offsets("orders")
    return output


def test_a_run_refuses_patched_threads_and_a_loop_still_works(cluster):
    assert output_of(cluster, "", "on_threads()").endswith("patch_all(thread=False, queue=False) instead 20\n")


@pytest.mark.parametrize(
    ("patches", "call"),
    [("thread=False, queue=False", "on_threads()"), ("thread=False", "on_threads()"), ("", "asyncio.run(on_tasks())")],
)
def test_a_run_works_on_native_threads_and_on_tasks(cluster, patches, call):
    assert output_of(cluster, patches, call) == ""
