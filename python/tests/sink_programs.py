"""Runs the example sinks as processes, with faults, and reads, copies and restores their destinations."""

import json
import os
import re
import shutil
import signal
import sqlite3
import subprocess
from collections import Counter
from contextlib import ExitStack, closing, suppress
from functools import cache
from io import BytesIO
from pathlib import Path
from typing import Any

import psycopg
import pyarrow.parquet
from cursus_consumer.testing import EmbeddedCluster
from servers import postgresql_server
from support import TIMEOUT, until
from test_readme_programs import ADDRESS, ROOT, command
from test_sinks import replaced

UPSERT = "examples/upsert_sink.py"
PARQUET = "examples/parquet_sink.py"
COUNTS = "examples/window_counts.py"
PSYCOPG = "examples/database_sink.py"
PG = "node/examples/database_sink.mjs"

# These wrap an example's `write`. The call that removes a fault's file from the folder has that fault.
FAULTS = {
    "python": """
import os, signal, time

def takes(fault):
    try:
        os.remove(os.path.join(os.environ["FAULTS"], fault))
    except FileNotFoundError:
        return False
    return True

def faulty(batch):
    if takes("freeze"):
        signal.raise_signal(signal.SIGSTOP)
    write(batch)
    if takes("raise"):
        raise RuntimeError("the reply was lost")
    if takes("pause"):
        while not takes("resume"):
            time.sleep(0.01)
""",
    "js": """
import { rmSync } from 'node:fs'
import { setTimeout } from 'node:timers/promises'

function takes(fault) {
  try {
    rmSync(`${process.env.FAULTS}/${fault}`)
    return true
  } catch {
    return false
  }
}

async function faulty(batch, context) {
  if (takes('freeze')) process.kill(process.pid, 'SIGSTOP')
  await write(batch, context)
  if (takes('raise')) throw new Error('the reply was lost')
  if (takes('pause')) while (!takes('resume')) await setTimeout(10)
}
""",
}


def order(number: int) -> tuple[str, str]:
    """Return the key and the value of a numbered order."""
    return f"key-{number % 23}", json.dumps({"id": number, "time": f"2026-05-04T12:{number // 100 % 60:02}:30Z"})


class Sink:
    """Runs members of an example with small batches, and writes numbered orders for them."""

    def __init__(self, path: str, cluster: EmbeddedCluster, folder: Path, programs: ExitStack) -> None:
        self.cluster, self.folder, self.programs = cluster, folder, programs
        self.language = "js" if path == PG else "python"
        source = (ROOT / path).read_text("utf-8")
        self.group = re.search(r"\w+-sink", source)[0]
        source = replaced(source, r"(max_records=|maxRecords: )[\d_]+", r"\g<1>37")
        source = replaced(source, r"(max_wait=|maxWaitMs: )[\d.]+", r"\g<1>0")
        self.source = FAULTS[self.language] + replaced(source, r"(?<=atches\()write", "faulty")
        self.settings = {"heartbeat_interval_ms": 50, "auto_commit_interval_ms": 50, "retry_backoff_max_ms": 100}
        self.environment = {"FAULTS": str(folder)}
        self.count = 0

    def rows(self) -> Counter[Any]:
        """Return how often the destination has each row."""
        raise NotImplementedError

    def row_of(self, number: int) -> object:
        return number

    def back_up(self) -> None:
        raise NotImplementedError

    def restore(self) -> None:
        raise NotImplementedError

    def start(self, **settings: object) -> subprocess.Popen[bytes]:
        source = self.source.replace(ADDRESS, self.cluster.brokers[0])
        with (self.folder / "log").open("a") as log:
            program = subprocess.Popen(
                command(self.language, with_settings(source, self.language, self.settings | settings), self.folder),
                cwd=ROOT / "node" if self.language == "js" else self.folder,
                env=os.environ | self.environment,
                stderr=log,
            )
        self.programs.callback(self.programs.enter_context(program).kill)
        return program

    def stop(self, program: subprocess.Popen[bytes]) -> None:
        program.terminate()
        assert program.wait(TIMEOUT) == 0, self.log()

    def kill(self, program: subprocess.Popen[bytes]) -> None:
        """Kill the only member, and end its session."""
        program.kill()
        program.wait()
        self.cluster.expire_member(self.group, *self.members())

    def freeze(self, program: subprocess.Popen[bytes]) -> None:
        """Stop the only member's process just before a write, and end its session."""
        self.inject("freeze")
        assert os.WSTOPSIG(os.waitpid(program.pid, os.WUNTRACED)[1]) == signal.SIGSTOP
        self.cluster.expire_member(self.group, *self.members())

    def inject(self, fault: str) -> None:
        """Write orders, and return once a call has taken this fault."""
        (self.folder / fault).touch()
        self.produce()
        self.until(lambda: not (self.folder / fault).exists(), f"a call has the fault {fault}")

    def members(self) -> list[str]:
        group = self.cluster.group(self.group)
        return list(group.members) if group else []

    def log(self) -> str:
        return (self.folder / "log").read_text()

    def until(self, condition: Any, what: str) -> None:
        try:
            until(condition, what)
        except BaseException as error:
            error.add_note(self.log())
            raise

    def produce(self, count: int = 200) -> None:
        self.cluster.produce("orders", map(order, range(self.count, self.count + count)))
        self.count += count

    def get_busy(self) -> None:
        """Write orders, and return once the sink has stored some of them."""
        before = self.count
        self.produce()
        self.until(lambda: self.rows().total() > before, "the sink stores new rows")

    def assert_complete(self) -> None:
        ends = self.cluster.end_offsets("orders")
        self.until(lambda: self.rows().total() >= self.count, "all is stored")
        self.until(lambda: self.cluster.committed(self.group, "orders") == ends, "all is committed")
        self.assert_exact()

    def assert_exact(self) -> None:
        assert self.rows() == Counter(map(self.row_of, range(self.count)))


def with_settings(source: str, language: str, settings: dict[str, object]) -> str:
    """Add settings to an example's consumer."""
    if language == "python":
        return replaced(source, r"Consumer\(", f"Consumer(**{settings}, ")
    camel_case = {re.sub("_(.)", lambda match: match[1].upper(), name): value for name, value in settings.items()}
    return replaced(source, r"Consumer\(\{", f"Consumer({{ ...{json.dumps(camel_case)},")


class PostgresqlSink(Sink):
    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.database = self.programs.enter_context(postgresql_server())
        self.environment["DATABASE_URL"] = self.database.url
        for statement in re.findall("CREATE TABLE .*", self.source):
            self.execute(statement)

    def execute(self, statement: str) -> list[Any]:
        with psycopg.connect(self.database.url) as connection:
            cursor = connection.execute(statement)
            return [value for (value,) in cursor] if cursor.description else []

    def rows(self) -> Counter[Any]:
        return Counter(json.loads(value)["id"] for value in self.execute("SELECT value FROM orders"))

    def back_up(self) -> None:
        self.database.copy_files("data", "backup")

    def restore(self) -> None:
        self.database.copy_files("backup", "data")


@cache
def parquet_numbers(contents: bytes) -> list[int]:
    table = pyarrow.parquet.ParquetFile(BytesIO(contents)).read()
    return [json.loads(value)["id"] for value in table["value"].to_pylist()]


class ParquetSink(Sink):
    def files(self) -> list[Path]:
        return sorted(self.folder.glob("data/*/*.parquet"))

    def rows(self) -> Counter[Any]:
        return Counter(number for path in self.files() for number in parquet_numbers(path.read_bytes()))

    def back_up(self) -> None:
        shutil.copytree(self.folder / "data", self.folder / "backup", ignore=shutil.ignore_patterns(".*"))

    def restore(self) -> None:
        shutil.rmtree(self.folder / "data")
        shutil.copytree(self.folder / "backup", self.folder / "data")


class CountsSink(Sink):
    def execute(self, statement: str) -> list[Any]:
        with closing(sqlite3.connect(self.folder / "counts.db", timeout=TIMEOUT)) as database:
            return database.execute(statement).fetchall()

    def rows(self) -> Counter[Any]:
        # The sink creates the table.
        with suppress(sqlite3.OperationalError):
            return Counter(
                {(key.decode(), minute): count for key, minute, count in self.execute("SELECT * FROM counts")}
            )
        return Counter()

    def row_of(self, number: int) -> object:
        key, value = order(number)
        return key, json.loads(value)["time"].replace(":30Z", "Z")

    def copy(self, source: str, target: str) -> None:
        with (
            closing(sqlite3.connect(self.folder / source)) as old,
            closing(sqlite3.connect(self.folder / target)) as new,
        ):
            old.backup(new)

    def back_up(self) -> None:
        self.copy("counts.db", "backup.db")

    def restore(self) -> None:
        self.copy("backup.db", "counts.db")


def sink_class(path: str) -> type[Sink]:
    return {PARQUET: ParquetSink, COUNTS: CountsSink}.get(path, PostgresqlSink)
