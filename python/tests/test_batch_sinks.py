"""The example sinks neither lose nor repeat a row."""

import gzip
import json
import re
import signal
import subprocess
import sys
from collections import Counter
from contextlib import ExitStack
from types import SimpleNamespace

import psycopg
import pyarrow.parquet
import pytest
from cursus_consumer import Consumer
from sink_programs import COUNTS, PARQUET, PG, PSYCOPG, UPSERT, order, sink_class
from support import TIMEOUT
from test_documentation import example_with, run_example
from test_readme_programs import ROOT
from test_sinks import replaced

pytestmark = [pytest.mark.second_tier, pytest.mark.skipif(sys.platform == "win32", reason="needs POSIX")]

WITH_CHECKPOINTS = [PARQUET, COUNTS, PSYCOPG, PG]
# For the scenes in which the engine decides, and each sink only stores and loads its checkpoints.
ONE_PER_LANGUAGE = [COUNTS, PG, *(pytest.param(path, marks=pytest.mark.deep) for path in (PARQUET, PSYCOPG))]


def sinks(*paths):
    return pytest.mark.parametrize("sink", paths, indirect=True)


@pytest.fixture
def cluster(make_cluster):
    cluster = make_cluster(brokers=1, cooperative_groups=True)
    cluster.create_topic("orders", 4)
    return cluster


@pytest.fixture
def sink(request, cluster, tmp_path):
    with ExitStack() as programs:
        yield sink_class(request.param)(request.param, cluster, tmp_path, programs)


def recreate_topic(cluster):
    cluster.delete_topic("orders")
    cluster.create_topic("orders", 4)


@pytest.mark.parametrize(
    ("sink", "protocol"),
    [
        *((path, "classic") for path in (UPSERT, *WITH_CHECKPOINTS)),
        (COUNTS, "cooperative"),
        *(pytest.param(path, "cooperative", marks=pytest.mark.deep) for path in (UPSERT, PARQUET, PSYCOPG, PG)),
    ],
    indirect=["sink"],
)
def test_a_sink_stores_each_record_once_through_a_kill_a_rebalance_a_restart_and_a_stop(cluster, sink, protocol):
    sink.settings["group_protocol"] = protocol
    killed = sink.start(auto_commit_interval_ms=600_000)
    sink.get_busy()
    sink.kill(killed)
    assert cluster.committed(sink.group, "orders") == {}

    sink.source = replaced(sink.source, r"\b37\b", "23")
    first = sink.start()
    for partition in range(4):
        cluster.append_aborted("orders", [order(-1)], partition)
    sink.get_busy()
    second = sink.start()
    while len(sink.members()) < 2:
        assert second.poll() is None, sink.log()
        sink.produce(20)
        sink.until(lambda: sink.rows().total() >= sink.count, "the sink keeps up")

    sink.get_busy()
    cluster.kill_broker(0)
    cluster.restart_broker(0)
    sink.get_busy()
    sink.stop(first)
    sink.assert_complete()
    sink.stop(second)
    assert not sink.members()
    sink.assert_exact()


@sinks(*WITH_CHECKPOINTS)
def test_a_sink_repeats_no_row_after_a_lost_reply_or_for_a_stalled_owner(sink):
    old = sink.start()
    sink.inject("raise")
    sink.assert_complete()

    sink.freeze(old)
    new = sink.start()
    sink.assert_complete()
    old.send_signal(signal.SIGCONT)
    sink.until(lambda: len(sink.members()) == 2, "the old owner rejoins")
    sink.get_busy()
    sink.stop(old)
    sink.assert_complete()
    sink.stop(new)


@sinks(*ONE_PER_LANGUAGE)
def test_a_sink_refills_a_restored_destination_also_across_a_rebalance(sink):
    first = sink.start()
    sink.produce(2)
    sink.until(lambda: sink.rows().total() == 2, "two rows are stored")
    # Some partitions have no checkpoint yet.
    sink.back_up()
    sink.produce()
    sink.assert_complete()

    sink.restore()
    assert sink.rows().total() == 2
    sink.produce()
    sink.assert_complete()
    sink.stop(first)

    sink.restore()
    (sink.folder / "pause").touch()
    second = sink.start()
    sink.until(lambda: not (sink.folder / "pause").exists(), "the refill begins")
    third = sink.start()
    sink.until(lambda: len(sink.members()) == 2, "the group rebalances")
    (sink.folder / "resume").touch()
    sink.assert_complete()
    sink.stop(second)
    sink.stop(third)
    sink.assert_exact()


@sinks(*ONE_PER_LANGUAGE)
def test_a_sink_ends_before_it_writes_from_a_truncated_or_recreated_log(cluster, sink):
    sink.produce()
    assert sink.start(stop_at_end=True).wait(TIMEOUT) == 0, sink.log()
    new_orders = [order(number) for number in range(1000, 1600)]
    for partition in range(4):
        cluster.lose_tail("orders", partition, 10)
    cluster.produce("orders", new_orders)
    assert sink.start().wait(TIMEOUT) == 1

    recreate_topic(cluster)
    cluster.produce("orders", new_orders)
    assert sink.start().wait(TIMEOUT) == 1
    assert len(re.findall(r"OffsetGapError.*: cannot continue orders-\d at its checkpoint", sink.log())) == 2
    sink.assert_exact()


@sinks(UPSERT)
def test_the_upsert_stores_the_new_orders_of_a_recreated_topic(cluster, sink):
    sink.produce()
    assert sink.start(stop_at_end=True).wait(TIMEOUT) == 0, sink.log()
    recreate_topic(cluster)
    cluster.produce("orders", [order(0), order(1)])
    sink.produce(60)
    assert sink.start(stop_at_end=True).wait(TIMEOUT) == 0, sink.log()
    sink.assert_exact()


@sinks(UPSERT, PSYCOPG, PG)
def test_a_database_sink_outlasts_a_restart_and_a_crash(sink):
    program = sink.start()
    for crash in (False, True):
        sink.get_busy()
        sink.database.stop(crash=crash)
        sink.produce()
        # A stopped server refuses the sink's next connections.
        with pytest.raises(subprocess.TimeoutExpired):
            program.wait(1)
        sink.database.start()
        sink.assert_complete()
    assert program.poll() is None


@sinks(PSYCOPG, PG)
def test_a_database_sink_takes_over_plain_offsets_and_waits_for_a_stale_members_transaction(cluster, sink):
    cluster.produce("orders", map(order, range(10)), partition=0)
    sink.execute("CREATE TABLE offsets AS SELECT 'orders' AS topic, 0 AS partition, 2::bigint AS next")
    sink.execute("INSERT INTO checkpoints SELECT * FROM offsets")
    with psycopg.connect(sink.database.url) as stale:
        stale.execute("UPDATE checkpoints SET checkpoint = '4'")
        sink.start()
        sink.until(lambda: sink.execute("SELECT pid FROM pg_locks WHERE NOT granted"), "the sink waits for the lock")
    sink.until(lambda: cluster.committed(sink.group, "orders") == {0: 10}, "the records are committed")
    assert sink.rows() == Counter(range(4, 10))


@sinks(PSYCOPG, PG)
def test_a_database_sink_stores_and_commits_nothing_of_a_failed_batch(cluster, sink):
    sink.execute("ALTER TABLE orders ADD CHECK (value IS NULL)")
    sink.produce(10)
    assert sink.start().wait(TIMEOUT) == 1
    assert (sink.execute("SELECT checkpoint FROM checkpoints"), cluster.committed(sink.group, "orders")) == ([], {})


@sinks(PARQUET)
def test_the_parquet_sink_waits_while_it_cannot_write(cluster, sink):
    obstacle = sink.folder / "data"
    obstacle.touch()
    sink.produce(10)
    sink.start()
    sink.until(lambda: "NotADirectoryError" in sink.log(), "the sink reports the failure")
    assert cluster.committed(sink.group, "orders") == {}
    obstacle.unlink()
    sink.assert_complete()


@sinks(PARQUET)
def test_the_parquet_sink_continues_after_a_merge_and_at_a_plain_offset(cluster, sink):
    cluster.produce("orders", map(order, range(100)), partition=0)
    sink.count = 100
    assert sink.start(stop_at_end=True).wait(TIMEOUT) == 0, sink.log()

    *older, newest = sink.files()
    merged = pyarrow.concat_tables([pyarrow.parquet.ParquetFile(path).read() for path in older])
    pyarrow.parquet.write_table(merged, newest.with_name("merged.parquet"))
    for path in older:
        path.unlink()
    newest.rename(newest.with_name(f"until-{100:020}.parquet"))
    sink.produce()
    assert sink.start(stop_at_end=True).wait(TIMEOUT) == 0, sink.log()
    sink.assert_exact()


@sinks(PARQUET)
def test_the_manuals_changes_make_the_parquet_sink_write_gzip(sink):
    [line] = re.findall(r"`(draft\.write_bytes.*?)`", (ROOT / "docs/sinks.md").read_text("utf-8"))
    source = replaced(sink.source, r"pyarrow\.parquet\.write_table.*", lambda _: line)
    sink.source = "import gzip\n" + replaced(source, r'SUFFIX = ".parquet"', 'SUFFIX = ".gz"')
    for _ in range(2):
        sink.produce()
        assert sink.start(stop_at_end=True).wait(TIMEOUT) == 0, sink.log()
    text = gzip.decompress(b"".join(path.read_bytes() for path in sink.folder.glob("data/*/*.gz")))
    assert sorted(json.loads(line)["id"] for line in text.splitlines()) == list(range(sink.count))


@sinks(COUNTS)
def test_the_counts_set_bad_records_aside(cluster, sink):
    bad = [b"\xff", b"[]", b"{}", b'{"time": 5}', b'{"time": "noon"}']
    cluster.produce("orders", bad, partition=0)
    sink.produce()
    assert sink.start(stop_at_end=True).wait(TIMEOUT) == 0, sink.log()
    sink.assert_exact()
    assert sink.execute("SELECT value FROM rejected") == [(value,) for value in bad]


def test_the_manuals_first_checkpoint_example_continues_where_it_stopped(cluster):
    def replace_checkpoint(partition, previous, checkpoint):
        assert checkpoints.get(partition) == previous
        checkpoints[partition] = checkpoint

    checkpoints, rows = {}, []
    database = SimpleNamespace(
        checkpoint_of=checkpoints.get, transaction=ExitStack, replace_checkpoint=replace_checkpoint, insert=rows.extend
    )
    for group in ("first", "second"):
        cluster.fill("orders", 20, 10)
        with Consumer(brokers=cluster.brokers, topic="orders", group_id=group, stop_at_end=True) as consumer:
            run_example(example_with("replace_checkpoint"), consumer=consumer, database=database)
    assert len({(record.partition, record.offset) for record in rows}) == len(rows) == 40
