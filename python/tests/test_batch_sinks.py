"""The Parquet and PostgreSQL sinks neither lose nor repeat a row."""

import os
import re
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path
from threading import Event

import psycopg
import pyarrow.parquet
import pytest
from cursus_consumer import Batch, Record
from servers import postgresql_server
from support import TIMEOUT, Background, until
from test_readme_programs import ADDRESS, ROOT, command
from test_sinks import replaced

pytestmark = [pytest.mark.second_tier, pytest.mark.skipif(sys.platform == "win32", reason="needs POSIX")]

PARQUET, PSYCOPG, PG = "examples/parquet_sink.py", "examples/database_sink.py", "node/examples/database_sink.mjs"


class Sink:
    """Runs members of an example with small batches, and writes numbered orders for them."""

    def __init__(self, path, cluster, folder, programs):
        self.cluster, self.folder, self.programs = cluster, folder, programs
        self.language = "js" if path == PG else "python"
        source = (ROOT / path).read_text("utf-8")
        self.group = re.search(r"\w+-sink", source)[0]
        source = replaced(source, r"(max_records=|maxRecords: )[\d_]+", r"\g<1>37")
        self.source = replaced(source, r"(max_wait=|maxWaitMs: )[\d.]+", r"\g<1>0")
        self.database = None
        self.count = 0
        if path != PARQUET:
            self.database = programs.enter_context(postgresql_server())
            for statement in re.findall("CREATE TABLE .*", source):
                self.execute(statement)

    def execute(self, statement):
        with psycopg.connect(self.database.url) as connection:
            cursor = connection.execute(statement)
            return [value for (value,) in cursor] if cursor.description else []

    def start(self, *, commits=True):
        """Start a member. Unless it `commits`, it does so only when it stops, so its successor repeats everything."""
        settings = {"heartbeat_interval_ms": 50, "auto_commit_interval_ms": 50 if commits else 600_000}
        call = "Consumer({" if self.language == "js" else "Consumer("
        text = "".join(f"{name}={value}, " for name, value in settings.items())
        if self.language == "js":
            text = re.sub("_(.)", lambda match: match[1].upper(), text).replace("=", ": ")
        source = self.source.replace(ADDRESS, self.cluster.brokers[0]).replace(call, call + text)
        with (self.folder / "log").open("a") as log:
            program = subprocess.Popen(
                command(self.language, source, self.folder),
                cwd=ROOT / "node" if self.language == "js" else self.folder,
                env=os.environ | ({"DATABASE_URL": self.database.url} if self.database else {}),
                stderr=log,
            )
        self.programs.callback(self.programs.enter_context(program).kill)
        return program

    def log(self):
        return (self.folder / "log").read_text()

    def rows(self):
        if self.database:
            return sorted(map(int, self.execute("SELECT value FROM orders")))
        return sorted(value for values in files(self.folder).values() for value in values)

    def produce(self, count=400):
        self.cluster.produce("orders", [(str(n), str(n)) for n in range(self.count, self.count + count)])
        self.count += count

    def get_busy(self):
        """Write orders, and return once the sink has stored some of them."""
        before = self.count
        self.produce()
        until(lambda: max(self.rows(), default=-1) >= before, f"the sink stores new rows: {self.log()}")

    def assert_complete(self):
        ends = self.cluster.end_offsets("orders")
        until(lambda: self.cluster.committed(self.group, "orders") == ends, f"all is committed: {self.log()}")
        assert self.rows() == list(range(self.count))


@pytest.fixture
def sink(request, cluster, tmp_path):
    with ExitStack() as programs:
        yield Sink(request.param, cluster, tmp_path, programs)


def files(folder):
    """Return the numbers in each Parquet file, by its name."""
    paths = sorted(folder.glob("data/*/*.parquet"))
    tables = {f"{path.parent.name}/{int(path.stem)}": pyarrow.parquet.ParquetFile(path).read() for path in paths}
    return {name: [int(value) for value in table["value"].to_pylist()] for name, table in tables.items()}


@pytest.mark.parametrize("sink", [PARQUET, PSYCOPG, PG], indirect=True)
def test_a_sink_stores_each_record_once_through_a_kill_a_rebalance_and_a_stop(cluster, sink):
    killed = sink.start(commits=False)
    sink.get_busy()
    killed.kill()
    killed.wait()
    cluster.expire_member(sink.group, *cluster.group(sink.group).members)
    assert cluster.committed(sink.group, "orders") == {}

    sink.source = replaced(sink.source, r"\b37\b", "23")
    first = sink.start()
    sink.get_busy()
    second = sink.start()
    while len(cluster.group(sink.group).members) < 2:
        assert second.poll() is None, sink.log()
        sink.produce(20)
        until(lambda: sink.count - 1 in sink.rows(), "the sink keeps up")
    sink.get_busy()
    first.terminate()
    assert first.wait(TIMEOUT) == 0, sink.log()
    sink.assert_complete()
    second.terminate()
    assert second.wait(TIMEOUT) == 0, sink.log()
    assert not cluster.group(sink.group).members


@pytest.mark.parametrize("sink", [PSYCOPG, PG], indirect=True)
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


@pytest.mark.parametrize("sink", [PSYCOPG, PG], indirect=True)
def test_a_database_sink_waits_for_a_stale_member_and_skips_its_rows(cluster, sink):
    cluster.produce("orders", [str(n) for n in range(10)], partition=0)
    sink.execute("INSERT INTO offsets VALUES ('orders', 0, 0)")
    with psycopg.connect(sink.database.url) as stale:
        stale.execute("UPDATE offsets SET next = 4")
        stale.execute("INSERT INTO orders (value) VALUES ('0'), ('1'), ('2'), ('3')")
        sink.start()
        until(lambda: sink.execute("SELECT pid FROM pg_locks WHERE NOT granted"), "the sink waits for the lock")
    until(lambda: cluster.committed(sink.group, "orders") == {0: 10}, "the records are committed")
    assert sink.rows() == list(range(10))


@pytest.mark.parametrize("sink", [PSYCOPG, PG], indirect=True)
def test_a_database_sink_stores_and_commits_nothing_of_a_failed_batch(cluster, sink):
    sink.execute("ALTER TABLE offsets ADD CHECK (next = 0)")
    sink.produce(10)
    assert sink.start().wait(TIMEOUT) == 1
    assert (sink.rows(), cluster.committed(sink.group, "orders")) == ([], {})


@pytest.mark.parametrize("sink", [PARQUET], indirect=True)
def test_the_parquet_sink_waits_while_it_cannot_write(cluster, sink):
    obstacle = sink.folder / "data"
    obstacle.touch()
    sink.produce(10)
    sink.start()
    until(lambda: "NotADirectoryError" in sink.log(), "the sink reports the failure")
    assert cluster.committed(sink.group, "orders") == {}
    obstacle.unlink()
    sink.assert_complete()


@pytest.fixture
def parquet(tmp_path, monkeypatch):
    """The Parquet sink's functions, without its consumer."""
    monkeypatch.chdir(tmp_path)
    names = {}
    exec((ROOT / PARQUET).read_text("utf-8").partition("with Consumer(")[0], names)
    return names


def batch(*offsets):
    return Batch([Record(topic="orders", partition=0, offset=offset, value=str(offset).encode()) for offset in offsets])


def test_parquet_replays_may_start_and_end_anywhere(parquet):
    for offsets in [(0, 1, 2, 3), (0, 1), (2, 3, 4, 5), (0, 1, 2, 3, 4, 5), (5, 8, 9), (10,)]:
        parquet["write"](batch(*offsets))
    expected = {"orders-0/0": [0, 1, 2, 3], "orders-0/4": [4, 5], "orders-0/6": [8, 9], "orders-0/10": [10]}
    assert files(Path()) == expected


@pytest.mark.parametrize("stale_end", [2, 9])
def test_a_stale_parquet_writer_replaces_and_overlaps_nothing(parquet, stale_end):
    has_chosen_its_name, may_go_on = Event(), Event()
    sync = parquet["sync"]

    def stall_once(path):
        if not has_chosen_its_name.is_set():
            has_chosen_its_name.set()
            may_go_on.wait(TIMEOUT)
        sync(path)

    parquet["sync"] = stall_once
    stale = Background(lambda: parquet["write"](batch(*range(stale_end))))
    assert has_chosen_its_name.wait(TIMEOUT)
    parquet["write"](batch(0, 1, 2, 3))
    parquet["write"](batch(4, 5))
    may_go_on.set()
    with pytest.raises(FileExistsError):
        stale.result()
    parquet["write"](batch(*range(stale_end)))
    assert [value for values in files(Path()).values() for value in values] == list(range(max(6, stale_end)))
