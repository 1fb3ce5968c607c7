"""A run with `output_topic` checks the results of threads, coroutines and processes. The engine tests the writes."""

import asyncio
import copy
import pickle
import re
from contextlib import suppress
from functools import partial

import pytest
from cursus_consumer import (
    AsyncConsumer,
    Consumer,
    HandlerFailedError,
    InvalidArgumentError,
    Output,
    PermanentError,
    handler_context,
    to_thread,
)
from output_handlers import late_at_first, local_text, result_of, results_of
from support import SHORT_TIMEOUT, TIMEOUT, poll_records

pytestmark = pytest.mark.usefixtures("spawning")

WAYS = ["threads", "coroutines", "plain functions", "to_thread", "processes"]
TRACED = [
    pytest.param(f"traced {way}", marks=pytest.mark.second_tier) for way in ("threads", "coroutines", "processes")
]
each_way = pytest.mark.parametrize("way", WAYS + TRACED)


async def after_yielding(handler, item):
    await asyncio.sleep(0)
    return handler(item)


@pytest.fixture
def way():
    return "threads"


@pytest.fixture
def stage(cluster, group, way):
    """Write values with the key `k` to one partition, and run a handler until its end. Returns the statistics."""
    for topic in ("out", "audit", "failed"):
        cluster.create_topic(topic, 1)
    kind = way.removeprefix("traced ")

    def make(consumer_class, settings):
        defaults = {"brokers": cluster.brokers, "topic": "orders", "group_id": group, "stop_at_end": True}
        consumer = consumer_class(**defaults, **settings)
        if kind != way:
            from cursus_consumer.opentelemetry import instrument

            instrument(consumer)
        return consumer

    async def run_on_loop(method, handler, settings, options):
        wrapper = {"coroutines": after_yielding, "to_thread": to_thread}.get(kind)
        async with make(AsyncConsumer, settings) as consumer:
            await getattr(consumer, method)(partial(wrapper, handler) if wrapper else handler, **options)
            return consumer.stats()

    def stage(*values, handler=result_of, method="run", settings=(), **options):
        cluster.produce("orders", [("k", value) for value in values], 0)
        options = {"output_topic": "out"} | options
        if kind not in ("threads", "processes"):
            return asyncio.run(asyncio.wait_for(run_on_loop(method, handler, dict(settings), options), TIMEOUT))
        with make(Consumer, dict(settings)) as consumer:
            getattr(consumer, method)(handler, processes=1 if kind == "processes" else None, **options)
            return consumer.stats()

    return stage


@pytest.fixture
def read(cluster, make_consumer):
    def read(topic="out"):
        reader = make_consumer(topic=topic, group_id=f"reader-{topic}", commit_mode="manual")
        return poll_records(reader, cluster.end_offsets(topic)[0])

    return read


def values(records):
    return [record.value for record in records]


@each_way
def test_each_form_of_result_is_written_in_order_with_its_records_key(cluster, group, stage, read):
    forms = ["none", "same", "text", "empty", "bytearray", "memoryview", "subclass", "output", "list"]
    statistics = stage(*forms, "no items")
    written = read()
    expected = ["same", "é", "", "array", "view", "red", "out", "one", "two", "three"]
    assert [(record.key, record.value.decode()) for record in written] == [(b"k", value) for value in expected]
    assert statistics.outputs == len(expected)
    assert cluster.committed(group, "orders")[0] == len(forms) + 1


@each_way
def test_an_output_sets_its_key_topic_and_details(stage, read):
    stage("new key", "no key", "routed", output_topic=["out", "audit"])
    assert [(record.key, record.value) for record in read()] == [(b"new", b"a"), (b"", b"b"), (b"k", b"d")]
    [routed] = read("audit")
    details = routed.details()
    assert (routed.key, routed.value, details.event_type, details.metadata) == (b"k", b"c", "seen", b"{}")


@each_way
def test_a_batchs_outputs_have_no_default_key(stage, read):
    stage("same", "none", "new key", "text", handler=results_of, method="run_batches")
    assert [(record.key, record.value.decode()) for record in read()] == [(b"", "same"), (b"new", "a"), (b"", "é")]


WRONG = {
    "dict": ("a dict", "json.dumps"),
    "int": ("an int", "json.dumps"),
    "nested": ("a list that contains a list", "one flat list"),
    "pair": ("a tuple", "Output(value, key=key)"),
    "bool": ("a bool", "None to drop it"),
    "named tuple": ("an Order", "json.dumps"),
    "generator": ("a generator", "list(...)"),
    "coroutines": ("a list that contains a coroutine", "await it"),
    "futures": ("a list that contains a Future", "result()"),
    "function": ("a function", "return bytes"),
    "record": ("a Record", "value_bytes"),
}


def assert_ends_the_run(cluster, group, stage, name):
    found, remedy = WRONG[name]
    message = f"the handler returned {found} at offset 0 of orders-0, .*{re.escape(remedy)}"
    with pytest.raises(InvalidArgumentError, match=message) as raised:
        stage(name, dead_letter_topic="failed")
    assert "hunter2" not in str(raised.value)
    assert cluster.end_offsets("out") == cluster.end_offsets("failed") == {0: 0}
    assert not any(cluster.committed(group, "orders").values())


@pytest.mark.parametrize("name", WRONG)
def test_a_wrong_result_ends_the_run_with_its_remedy(cluster, group, stage, name):
    assert_ends_the_run(cluster, group, stage, name)


@each_way
@pytest.mark.parametrize("name", ["dict", "generator"])
def test_a_wrong_or_unpicklable_result_has_the_same_remedy_in_each_way(cluster, group, stage, name):
    assert_ends_the_run(cluster, group, stage, name)


@pytest.mark.parametrize("way", ["coroutines"])
def test_a_result_that_returns_itself_when_awaited_is_not_dropped(stage):
    class Cursor:
        def __await__(self):
            yield from ()
            return self

    with pytest.raises(InvalidArgumentError, match="the handler returned a Cursor"):
        stage("x", handler=lambda _: Cursor())


def test_an_unlisted_topic_ends_the_run(stage):
    with pytest.raises(InvalidArgumentError, match="typo"):
        stage("unknown topic", dead_letter_topic="failed")


@each_way
def test_a_bad_output_fails_only_its_own_record_without_a_retry(stage, read):
    causes = []

    def on_failure(_, cause):
        causes.append(cause)
        return Output("ignored")

    stage("bad text", "binary", "error", "same", dead_letter_topic="failed", on_failure=on_failure)
    assert values(read()) == [b"same"]
    assert [type(cause) for cause in causes] == [PermanentError, InvalidArgumentError, PermanentError]
    letters = [record.dead_letter() for record in read("failed")]
    for letter, word in zip(letters, ["lone surrogate", "base64", "returned"], strict=True):
        assert word in letter.cause and letter.attempts == 1


@each_way
def test_a_refused_output_is_the_cause_of_the_runs_error(stage):
    with pytest.raises(HandlerFailedError) as raised:
        stage("binary")
    assert raised.value.record.value == b"binary"
    assert isinstance(raised.value.__cause__, InvalidArgumentError) and "base64" in str(raised.value.__cause__)


def test_the_replication_check_can_be_turned_off(cluster, stage):
    stage("binary", output_replication_check=False)
    assert cluster.end_offsets("out") == {0: 2}


@pytest.mark.parametrize("way", ["threads", "processes"])
def test_a_timed_out_or_failed_attempt_writes_nothing(stage, read):
    stage("x", handler=late_at_first, handler_timeout=SHORT_TIMEOUT, max_retries=2)
    assert values(read()) == [b"attempt 3"]


@pytest.mark.parametrize("way", ["plain functions"])
def test_a_coroutine_that_ignores_its_timeout_writes_nothing(stage, read):
    async def handler(_):
        if handler_context().attempt == 1:
            with suppress(asyncio.CancelledError):
                await asyncio.Event().wait()
        return f"attempt {handler_context().attempt}"

    stage("x", handler=handler, handler_timeout=SHORT_TIMEOUT, max_retries=1)
    assert values(read()) == [b"attempt 2"]


def test_a_handler_may_reuse_its_buffer(stage, read):
    buffer = bytearray()

    def handler(record):
        # Resizing would fail while the package still had a view of it.
        buffer[:] = record.value
        return buffer

    stage("a", "bb", "ccc", handler=handler)
    assert values(read()) == [b"a", b"bb", b"ccc"]


@each_way
def test_without_an_output_topic_plain_results_are_ignored(cluster, group, stage):
    stage("same", "dict", "list", "bad text", "function", output_topic=None)
    assert (cluster.end_offsets("out"), cluster.committed(group, "orders")[0]) == ({0: 0}, 5)


@each_way
@pytest.mark.parametrize("name", ["output", "outputs"])
def test_without_an_output_topic_an_output_ends_the_run(cluster, group, stage, name):
    # So many records make the run use a lease, whose calls do not pass the scheduler.
    with pytest.raises(InvalidArgumentError, match="output_topic"):
        stage(*["none"] * 200, name, *["none"] * 200, output_topic=None)
    assert cluster.committed(group, "orders").get(0, 0) <= 200


@pytest.mark.parametrize("way", ["threads", "processes"])
@pytest.mark.parametrize("topics", ["out,audit", ["out", "audit"]])
def test_the_output_topics_can_be_a_setting(stage, read, topics):
    stage("same", "routed", output_topic=None, settings={"output_topic": topics})
    assert (values(read()), values(read("audit"))) == ([b"same", b"d"], [b"c"])


@pytest.mark.parametrize(
    ("topics", "error"),
    [({"out"}, TypeError), (b"out", TypeError), (["out", 1], TypeError), ([], ValueError), ("", ValueError)],
)
def test_output_topics_are_one_name_or_a_sequence(stage, topics, error):
    with pytest.raises(error, match="output_topic"):
        stage("same", output_topic=topics)


def test_dead_letters_need_another_topic_than_the_outputs(stage):
    with pytest.raises(InvalidArgumentError, match='dead_letter_topic and output_topic both name "out"'):
        stage("same", dead_letter_topic="out")


@pytest.mark.parametrize(("first", "warnings"), [("none", 1), ("same", 0)])
def test_a_stage_that_has_never_returned_an_output_warns_once(stage, caplog, first, warnings):
    stage(first, *["none"] * 250)
    assert sum("calls have returned nothing" in message for message in caplog.messages) == warnings


def test_an_output_of_a_coroutine_says_to_await_it():
    coroutine = asyncio.sleep(0)
    with pytest.raises(TypeError, match="not coroutine: await it"):
        Output(coroutine)
    coroutine.close()


def test_an_output_is_an_immutable_value():
    buffer = bytearray(b"k")
    output = Output("é", key=buffer, topic="t", event_type=local_text(), metadata=memoryview(b"m"))
    buffer[0] = 0
    assert repr(output) == r"Output(b'\xc3\xa9', key=b'k', topic='t', event_type='red', metadata=b'm')"
    fields = (output.value, output.key, output.topic, output.event_type, output.metadata)
    assert fields == ("é".encode(), b"k", "t", "red", b"m")
    assert {pickle.loads(pickle.dumps(output, protocol)) for protocol in (0, 5)} == {copy.deepcopy(output)} == {output}
    assert Output("x") == Output(b"x", key=None) != Output("x", key=b"")
    assert Output("x") != b"x"
    with pytest.raises(AttributeError):
        output.key = b"other"


@pytest.mark.parametrize("name", ["value", "key", "topic", "event_type", "metadata"])
def test_an_output_checks_its_arguments(name):
    with pytest.raises(TypeError, match=f"an output's {name} must be .*, not int"):
        Output(**{"value": "x", name: 5})
    with pytest.raises(PermanentError, match=f"an output's {name} has a lone surrogate"):
        Output(**{"value": "x", name: "\ud800"})
