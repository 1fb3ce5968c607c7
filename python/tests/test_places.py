"""The places of calls that time out or are sampled. `tests/monitoring` has the services that really fall behind."""

import asyncio
import queue
import re
import sysconfig
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager
from functools import partial, wraps
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock, create_autospec

import pytest
from cursus_consumer import AsyncConsumer, Consumer, HandlerFailedError, to_thread
from cursus_consumer._diagnosis.places import Application, Frame
from support import SHORT_TIMEOUT, TIMEOUT, poll_records, run_python, until

HAS_GIL = not sysconfig.get_config_var("Py_GIL_DISABLED")
reads_threads = pytest.mark.skipif(not HAS_GIL, reason="free-threaded builds do not read other threads")

INSTALLED = Path("/venv/lib/site-packages")
SECRET = "hunter2"


def line_of(function, offset=1):
    return f"test_places.py:{function.__code__.co_firstlineno + offset} in {function.__name__}"


def sample(consumer, condition):
    """Ask for places as the engine does, until the answers by job satisfy the condition. The loop's job is None."""
    answers = {}
    request = SimpleNamespace(stuck_jobs=[], includes_calls=True, answer=answers.__setitem__)

    seen = []

    def is_satisfied():
        consumer._place_watch.answer(request)
        # An event loop answers later, on its own thread.
        seen.append(dict(answers))
        return condition(seen[-1])

    until(is_satisfied, "the calls were not seen at their places")
    return seen[-1]


def is_at(location, *, job=...):
    def condition(answers):
        places = answers.values() if job is ... else [answers.get(job)]
        return any(place is not None and place.location == location for place in places)

    return condition


@pytest.fixture
def release():
    event = threading.Event()
    yield event
    event.set()


@pytest.fixture
def async_consumer(cluster, group):
    cluster.produce("orders", [SECRET], partition=0)
    return AsyncConsumer(brokers=cluster.brokers, topic="orders", group_id=group)


def test_a_place_is_the_last_line_of_the_application_and_the_library_function():
    frames = [
        Frame(threading.__file__, 1, "run"),
        Frame(str(Path("/app/billing.py")), 20, "handle"),
        Frame(str(INSTALLED / "tenacity/__init__.py"), 5, "wrapped"),
        Frame(str(Path("/app/billing.py")), 49, "save"),
        Frame("<string>", 2, "connect"),
        Frame(str(INSTALLED / "sqlalchemy/engine/base.py"), 7, "connect"),
        Frame(str(INSTALLED / "sqlalchemy/util/queue.py"), 9, "get"),
        Frame(threading.__file__, 3, "wait"),
    ]
    place = Application(frames[1].file).place_of(frames)
    assert place.location == "billing.py:49 in save, in sqlalchemy.util.queue.get"
    assert (place.callers, place.wait) == (["billing.py:20 in handle"], "queue")
    assert place.stack.splitlines() == [f'File "{file}", line {line}, in {name}' for file, line, name in frames[1:]]
    assert Application(frames[1].file).place_of(frames[:1]) is None


def test_an_installed_application_is_no_library_whatever_wraps_its_handler():
    namespace = {}
    exec(compile("def handle(self, record): pass", str(INSTALLED / "shop/handlers.py"), "exec"), namespace)
    service = type("Service", (), {"handle": wraps(namespace["handle"])(lambda *_: None)})()
    frames = [Frame(str(INSTALLED / "shop/db/orders.py"), 3, "save"), Frame(str(INSTALLED / "pg/pool.py"), 9, "get")]
    place = Application.of_function(partial(service.handle)).place_of(frames)
    assert place.location == "orders.py:3 in save, in pg.pool.get"
    assert place.wait == ""


@pytest.mark.second_tier
@reads_threads
def test_a_decorator_that_sleeps_before_its_retry_is_the_place(cluster, consumer, release):
    tenacity = pytest.importorskip("tenacity")

    @tenacity.retry(wait=tenacity.wait_fixed(0.2))
    def handle(_):
        assert release.is_set()

    cluster.produce("orders", ["v"])
    with ThreadPoolExecutor() as executor:
        running = executor.submit(consumer.run, handle)
        try:
            answers = sample(consumer, is_at(f"{line_of(handle.__wrapped__, 0)}, in tenacity.nap.sleep"))
        finally:
            release.set()
            consumer.stop()
        running.result()
    assert [place.wait for place in answers.values()] == ["retry"]


class Billing:
    async def handle(self, record):
        pass

    def save(self, record):
        pass


class Proxy:
    """Like a lazy object whose target cannot be created, except that it can be called."""

    def __init__(self):
        self.call_count = 0

    async def __call__(self, record):
        self.call_count += 1

    @property
    def __dict__(self):
        raise RuntimeError("the settings are not configured")


@pytest.mark.parametrize(
    "make_handler",
    [
        lambda: AsyncMock(spec=Billing.handle),
        lambda: AsyncMock(spec=Billing().handle),
        lambda: create_autospec(Billing, instance=True).handle,
        Proxy,
    ],
    ids=["function", "method", "autospec", "proxy"],
)
def test_a_mock_or_a_proxy_can_be_the_handler(run, cluster, group, make_handler):
    handler = make_handler()
    cluster.produce("orders", ["v"])

    async def main():
        async with AsyncConsumer(brokers=cluster.brokers, topic="orders", group_id=group, stop_at_end=True) as consumer:
            await consumer.run(handler)

    run(main())
    assert handler.call_count == 1


@pytest.mark.parametrize(
    "make_handler",
    [lambda: Mock(spec=Billing.save), lambda: create_autospec(Billing, instance=True).save],
    ids=["function", "autospec"],
)
def test_a_mock_can_be_the_handler_on_threads(cluster, make_consumer, make_handler):
    handler = make_handler()
    cluster.produce("orders", ["v"])
    make_consumer(stop_at_end=True).run(handler)
    assert handler.call_count == 1


def test_a_deep_stack_keeps_both_of_its_ends():
    frames = [Frame(__file__, line, "recurse") for line in range(500)]
    lines = Application(__file__).place_of(frames).stack.splitlines()
    assert ("line 0," in lines[0], "line 499," in lines[-1]) == (True, True)
    assert sum(map(len, lines)) < 4_000


@reads_threads
@pytest.mark.parametrize("way", ["run", "run_batches", "deserializer"])
def test_a_timeout_on_a_thread_has_its_place_in_the_letter_and_its_stack_once_in_the_log(
    cluster, make_consumer, caplog, release, way
):
    def wait(_):
        release.wait(TIMEOUT)

    def handle(item):
        return item.value if way == "deserializer" else wait(item)

    cluster.create_topic("dead", 1)
    for partition in range(2):
        cluster.produce("orders", [SECRET], partition=partition)
    consumer = make_consumer(stop_at_end=True, value_deserializer=wait if way == "deserializer" else None)
    run = consumer.run_batches if way == "run_batches" else consumer.run
    run(handle, handler_timeout=SHORT_TIMEOUT, max_retries=0, dead_letter_topic="dead")

    location = f"{line_of(wait)}, in threading.wait"
    letters = [
        record.dead_letter()
        for record in poll_records(make_consumer(topic="dead", group_id="reader", commit_mode="manual"), 2)
    ]
    assert [letter.location for letter in letters] == [location] * 2
    assert letters[0].cause.endswith(f"It was at {location}, called from {line_of(handle)}")
    until(lambda: location in caplog.text, "the timeout is not logged")
    assert len(re.findall(r'test_places.py", line \d+, in handle', caplog.text)) == 1
    assert SECRET not in caplog.text
    assert "release.wait" not in caplog.text


@reads_threads
def test_two_callers_of_a_helper_are_two_places(cluster, consumer):
    pool = queue.Queue()

    def helper():
        pool.get(timeout=TIMEOUT)

    def prices():
        helper()

    def taxes():
        helper()

    def callers(answers):
        waiting = [place for place in answers.values() if place and place.location.endswith("in queue.get")]
        return {(place.location, place.callers[0]) for place in waiting}

    for partition in range(2):
        cluster.produce("orders", ["v"], partition=partition)
    with ThreadPoolExecutor() as executor:
        running = executor.submit(consumer.run, lambda record: taxes() if record.partition else prices(), concurrency=2)
        try:
            answers = sample(consumer, lambda answers: len(callers(answers)) == 2)
        finally:
            for _ in range(2):
                pool.put(None)
            consumer.stop()
        running.result()
    assert callers(answers) == {(f"{line_of(helper)}, in queue.get", line_of(caller)) for caller in (prices, taxes)}


@reads_threads
def test_a_poll_loop_is_found_on_its_thread(cluster, consumer: Consumer, release):
    def consume():
        for _ in consumer:
            release.wait(TIMEOUT)

    cluster.produce("orders", ["v"])
    with ThreadPoolExecutor() as executor:
        executor.submit(consume)
        try:
            answers = sample(consumer, is_at(f"{line_of(consume, 2)}, in threading.wait", job=None))
        finally:
            release.set()
            consumer.close()
    assert list(answers) == [None]


async def while_sampling(consumer, work, condition, release):
    """Run `work` until a sample from another thread satisfies the condition."""

    def look():
        try:
            return sample(consumer, condition)
        finally:
            release.set()

    async with consumer:
        with ThreadPoolExecutor() as executor:
            looking = asyncio.wrap_future(executor.submit(look))
            task = asyncio.ensure_future(work)
            try:
                return await looking
            finally:
                task.cancel()
                await asyncio.wait([task])


@pytest.mark.parametrize("way", ["poll", "records", "batches"])
def test_an_async_loop_is_found_in_its_task(run, async_consumer, release, way):
    async def save():
        await asyncio.sleep(TIMEOUT)

    async def consume():
        if way == "poll":
            await async_consumer.poll()
            await save()
        async for _ in async_consumer if way == "records" else async_consumer.batches():
            await save()

    location = f"{line_of(save)}, in asyncio.tasks.sleep"
    answers = run(while_sampling(async_consumer, consume(), is_at(location, job=None), release))
    assert answers[None].callers[0].endswith(" in consume")


@reads_threads
def test_a_blocked_event_loop_is_seen_where_it_blocks_and_its_tasks_are_not(run, async_consumer, release):
    async def handle(_):
        release.wait(TIMEOUT)

    condition = is_at(f"{line_of(handle)}, in threading.wait", job=None)
    answers = run(while_sampling(async_consumer, async_consumer.run(handle), condition, release))
    assert answers[None].callers == []


@reads_threads
def test_an_event_loop_that_is_slow_to_submit_a_function_is_in_no_queue(run, async_consumer, release):
    async def handle(_):
        await asyncio.to_thread(int)

    async def work():
        executor = ThreadPoolExecutor()
        # On a busy machine, an executor waits long for its new thread to start.
        executor._adjust_thread_count = partial(release.wait, TIMEOUT)
        asyncio.get_running_loop().set_default_executor(executor)
        await async_consumer.run(handle)

    condition = is_at(f"{line_of(handle)}, in asyncio.threads.to_thread", job=None)
    answers = run(while_sampling(async_consumer, work(), condition, release))
    assert answers[None].wait == ""


def test_an_idle_event_loop_has_no_place_of_its_own(run, async_consumer, release):
    async def handle(_):
        await asyncio.sleep(TIMEOUT)

    def condition(answers):
        return is_at(f"{line_of(handle)}, in asyncio.tasks.sleep")(answers) and answers[None] is None

    answers = run(while_sampling(async_consumer, async_consumer.run(handle), condition, release))
    assert len(answers) == 2


@pytest.mark.parametrize("way", ["enter", "exit", "iterate", "delegate"])
def test_a_task_is_followed_into_generators_and_awaitables(run, async_consumer, release, way):
    async def wait():
        await asyncio.sleep(TIMEOUT)

    async def rows():
        if way != "exit":
            await wait()
        yield
        await wait()

    class Request:
        def __await__(self):
            return wait().__await__()

    async def handle(_):
        if way == "delegate":
            await Request()
        elif way == "iterate":
            async for _ in rows():
                pass
        else:
            async with asynccontextmanager(rows)():
                pass

    def condition(answers):
        # The loop's own thread passes through that place too.
        calls = {job: place for job, place in answers.items() if job is not None}
        return is_at(f"{line_of(wait)}, in asyncio.tasks.sleep")(calls)

    answers = run(while_sampling(async_consumer, async_consumer.run(handle), condition, release))
    assert [place.callers[-1].split()[-1] for job, place in answers.items() if job is not None] == ["handle"]


async def in_group(coroutine):
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(coroutine)


NESTINGS = {
    "await": lambda coroutine: coroutine,
    "task": asyncio.ensure_future,
    "gather": asyncio.gather,
    "wait_for": partial(asyncio.wait_for, timeout=TIMEOUT),
    "group": in_group,
}


@reads_threads
@pytest.mark.parametrize(
    ("offload", "nesting"), [(to_thread, "await"), *((asyncio.to_thread, nesting) for nesting in NESTINGS)]
)
def test_a_task_is_followed_into_the_tasks_and_the_thread_that_it_waits_for(
    run, async_consumer, release, offload, nesting
):
    def query():
        release.wait(TIMEOUT)

    async def handle(_):
        await NESTINGS[nesting](offload(query))

    location = f"{line_of(query)}, in threading.wait"
    answers = run(while_sampling(async_consumer, async_consumer.run(handle), is_at(location), release))
    assert [place.callers[-1] for job, place in answers.items() if job is not None] == [line_of(handle)]


@reads_threads
def test_a_timeout_of_a_task_names_the_function_on_its_thread(run, async_consumer, release):
    def query():
        release.wait(TIMEOUT)

    async def main():
        async with async_consumer:
            try:
                await async_consumer.run(lambda _: asyncio.to_thread(query), handler_timeout=1, max_retries=0)
            finally:
                release.set()

    with pytest.raises(HandlerFailedError) as raised:
        run(main())
    assert f"It was at {line_of(query)}, in threading.wait" in str(raised.value.__cause__)


STRESS = """
import gc, sys, threading, time
from cursus_consumer._native import _thread_stacks

class Garbage:
    is_finalizing = False

    def __init__(self):
        self.cycle = self

    def __del__(self):
        Garbage.is_finalizing = True
        time.sleep(0.0001)
        Garbage.is_finalizing = False

def make_garbage():
    # Otherwise the threads make garbage faster than it is finalized, and each collection is longer than the last.
    if not Garbage.is_finalizing:
        Garbage()

def work(depth=20):
    make_garbage()
    return work(depth - 1) if depth else time.sleep(0.0001)

def start_threads():
    while not done.is_set():
        thread = threading.Thread(target=work)
        thread.start()
        thread.join()

done = threading.Event()
gc.set_threshold(5)
starters = [threading.Thread(target=start_threads) for _ in range(6)]
for starter in starters:
    starter.start()
readings = 0
end = time.monotonic() + float(sys.argv[1])
while readings < 100 or time.monotonic() < end:
    make_garbage()
    _thread_stacks(None, {})
    readings += 1
done.set()
for starter in starters:
    starter.join()
print("survived")
"""


@pytest.mark.second_tier
@reads_threads
def test_readings_survive_finalizers_that_release_the_gil_while_threads_come_and_go():
    assert run_python(STRESS, "2") == "survived"
