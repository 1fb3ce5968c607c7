"""Whole programs with `run(processes=…)`: their main module, output, signals and exit."""

import json
import os
import signal
import subprocess
import sys
import textwrap
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path

import psutil
import pytest
from cursus_consumer.testing import EmbeddedCluster
from support import STRICT_WARNINGS, TIMEOUT, until
from worker_handlers import Journal

pytestmark = [pytest.mark.second_tier, pytest.mark.skipif(sys.platform == "win32", reason="needs process groups")]

Start = Callable[..., "subprocess.Popen[str]"]

PRELUDE = """\
import logging, os, signal, subprocess, sys, threading
from pathlib import Path
from cursus_consumer import Consumer
from worker_handlers import Journal, Service

journal = Journal(Path(sys.argv[2]))
service = Service(journal)

def connect(**settings):
    signal.signal(signal.SIGINT, signal.default_int_handler)
    return Consumer(brokers=sys.argv[1], topic="orders", group_id="g", fetch_wait_ms=100, **settings)
"""

SERVICE = """
if __name__ == "__main__":
    with connect() as consumer:
        consumer.stop_on_signals()
        consumer.run(service, processes=2, ordering="none")
"""


@pytest.fixture
def journal(tmp_path: Path) -> Journal:
    return Journal(tmp_path)


def members_of(program: subprocess.Popen[str]) -> list[int]:
    """The running processes of a program's session, even if the program itself has ended."""
    members = []
    for process in psutil.process_iter():
        with suppress(psutil.Error, OSError):
            if os.getsid(process.pid) == program.pid and process.status() != psutil.STATUS_ZOMBIE:
                members.append(process.pid)
    return members


@pytest.fixture
def start(cluster: EmbeddedCluster, tmp_path: Path) -> Iterator[Start]:
    """Start programs in sessions of their own, and check that they leave no process behind."""
    programs: list[subprocess.Popen[str]] = []

    def start(code: str, *values: str, has_file: bool = True) -> subprocess.Popen[str]:
        cluster.produce("orders", values, 0)
        source = PRELUDE + textwrap.dedent(code)
        script = tmp_path / "program.py"
        script.write_text(source)
        words = [str(script)] if has_file else ["-c", source]
        command = [sys.executable, *STRICT_WARNINGS, *words, ",".join(cluster.brokers), str(tmp_path)]
        env = os.environ | {"PYTHONPATH": str(Path(__file__).parent), "PYTHONUNBUFFERED": ""}
        pipe = subprocess.PIPE
        programs.append(subprocess.Popen(command, env=env, stdout=pipe, stderr=pipe, text=True, start_new_session=True))
        return programs[-1]

    yield start
    for program in programs:
        with program:
            try:
                until(lambda: not members_of(program), "every process has ended")  # noqa: B023
            finally:
                if members_of(program):
                    os.killpg(program.pid, signal.SIGKILL)


def result_of(program: subprocess.Popen[str]) -> tuple[int, str, str]:
    output, errors = program.communicate(timeout=TIMEOUT)
    return program.returncode, output, errors


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_a_signal_for_every_process_lets_the_calls_finish(
    start: Start, journal: Journal, cluster: EmbeddedCluster, number: int
) -> None:
    program = start(SERVICE, "hold", "hold")
    until(lambda: len(journal.read("call")) == 2, "both calls run")
    os.killpg(program.pid, number)
    journal.set("go")
    assert result_of(program) == (0, "", "")
    assert len(journal.read("call")) == 2
    assert cluster.committed("g", "orders")[0] == 2


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_a_signal_while_workers_start_is_an_ordinary_stop(start: Start, journal: Journal, number: int) -> None:
    slow_import = 'if __name__ != "__main__":\n    journal.write("import")\n    journal.wait_for("go")\n'
    program = start(slow_import + SERVICE, "good")
    until(lambda: len(journal.read("import")) == 2, "the workers import the main module")
    os.killpg(program.pid, number)
    assert result_of(program) == (0, "", "")
    assert journal.read("call") == []


def test_an_initializer_that_the_signal_breaks_does_not_fail_the_stop(start: Start, journal: Journal) -> None:
    download = """
def download():
    with subprocess.Popen([sys.executable, "-c", "import time; time.sleep(60)"]) as child:
        journal.write("download")
    assert child.returncode == 0
"""
    program = start(download + SERVICE.replace("processes=2", "processes=1, initializer=download"), "good")
    until(lambda: journal.read("download"), "the initializer runs")
    os.killpg(program.pid, signal.SIGTERM)
    assert result_of(program) == (0, "", "")


def test_a_call_that_the_signal_breaks_is_not_given_up(
    start: Start, journal: Journal, cluster: EmbeddedCluster
) -> None:
    convert = """
def service(record):
    with subprocess.Popen([sys.executable, "-c", "import time; time.sleep(60)"]) as child:
        journal.write("convert")
    assert child.returncode == 0

logging.disable()
"""
    program = start(convert + SERVICE.replace("processes=2", "processes=1, on_failure=print"), "good")
    until(lambda: journal.read("convert"), "the call runs")
    os.killpg(program.pid, signal.SIGTERM)
    assert result_of(program) == (0, "", "")
    assert not any(cluster.committed("g", "orders").values())


def test_ctrl_c_without_a_graceful_stop_kills_the_calls(start: Start, journal: Journal) -> None:
    program = start(SERVICE.replace("consumer.stop_on_signals()", "pass"), "keep_the_gil")
    until(lambda: journal.read("call"), "the call runs")
    os.killpg(program.pid, signal.SIGINT)
    status, _, errors = result_of(program)
    assert (status, errors.count("Traceback")) == (-signal.SIGINT, 1), errors


def test_workers_end_with_their_parent_even_if_they_keep_the_gil(start: Start, journal: Journal) -> None:
    program = start(SERVICE, "keep_the_gil")
    until(lambda: journal.read("call"), "the call runs")
    program.kill()
    assert result_of(program) == (-signal.SIGKILL, "", "")


@pytest.mark.parametrize(
    ("number", "send"), [(signal.SIGINT, os.killpg), (signal.SIGTERM, os.killpg), (signal.SIGKILL, os.kill)]
)
def test_a_signal_leaves_no_program_of_a_handler_behind(
    start: Start, journal: Journal, number: int, send: Callable[[int, int], None]
) -> None:
    program = start(SERVICE.replace("processes=2", "processes=1"), "convert")
    until(lambda: journal.read("program"), "the handler's program runs")
    send(program.pid, number)
    result_of(program)
    until(lambda: not members_of(program), "every process has ended")


def test_a_worker_stays_in_the_job_of_its_terminal(start: Start, journal: Journal) -> None:
    """Otherwise Ctrl-Z would miss it, and a debugger could not read from the terminal."""
    program = start(SERVICE, "convert")
    until(lambda: journal.read("program"), "the handler's program runs")
    processes = [int(journal.read("call")[0][-1]), int(journal.read("program")[0][0])]
    assert [os.getpgid(process) for process in processes] == [program.pid] * 2
    program.kill()


@pytest.mark.parametrize(
    "work",
    [
        "pool = ProcessPoolExecutor(1, multiprocessing.get_context('spawn')); pool.submit(int).result()",
        "import joblib; joblib.Parallel(2)(joblib.delayed(int)() for _ in range(2))",
    ],
    ids=["executor", "joblib"],
)
def test_a_worker_with_a_pool_exits_normally(start: Start, journal: Journal, work: str) -> None:
    code = f"""
        import multiprocessing
        from concurrent.futures import ProcessPoolExecutor

        def handle(record):
            global pool
            {work}

        if __name__ == "__main__":
            with connect(stop_at_end=True) as consumer:
                consumer.run(handle, processes=1, initializer=service.load)
    """
    assert result_of(start(code, "any")) == (0, "", "")
    assert journal.read("exit") == journal.read("load")


ORDERED_START = """
    def set_up():
        os.environ["IS_SET_UP"] = "yes"
        print("initializer")

    if __name__ == "__main__":
        os.environ["IS_SET_UP"] = "yes"
        import billing
        del os.environ["IS_SET_UP"]
        sys.stdout.flush()
        with connect(stop_at_end=True) as consumer:
            consumer.run(billing.handle, processes=1, initializer=set_up, max_calls_per_process=1)
"""


@pytest.mark.parametrize(
    ("statement", "steps"),
    [("pass", ["import", "initializer", "call"]), ("os.environ['IS_SET_UP']", ["initializer", "import", "call"])],
    ids=["plain module", "module that needs the initializer"],
)
def test_the_initializer_runs_after_the_handlers_import_unless_that_needs_it(
    start: Start, tmp_path: Path, statement: str, steps: list[str]
) -> None:
    module = f"import os\n{statement}\nprint('import')\ndef handle(record): print('call')\n"
    (tmp_path / "billing.py").write_text(module)
    status, output, errors = result_of(start(ORDERED_START, "one", "two"))
    # The parent imports the module too, and a third worker may have begun to start.
    assert (status, output.split()[:7], errors) == (0, ["import", *steps, *steps], "")


@pytest.mark.parametrize("argument", ["initializer=database.connect", "permanent_on=database.Conflict"])
def test_a_worker_imports_the_handlers_module_before_the_others(start: Start, tmp_path: Path, argument: str) -> None:
    settings = "url = 'default'\n"
    database = "from settings import url\nclass Conflict(Exception): pass\ndef connect(): pass\n"
    billing = "import settings\nsettings.url = 'production'\nimport database\ndef handle(_): print(database.url)\n"
    for name, source in {"settings": settings, "database": database, "billing": billing}.items():
        (tmp_path / f"{name}.py").write_text(source)
    code = f"""
        if __name__ == "__main__":
            import billing, database
            with connect(stop_at_end=True) as consumer:
                consumer.run(billing.handle, processes=1, {argument})
    """
    assert result_of(start(code, "one")) == (0, "production\n", "")


def test_a_replacement_waits_out_an_outage_that_both_its_import_and_its_initializer_meet(
    start: Start, tmp_path: Path
) -> None:
    database = """
        from pathlib import Path

        outage = Path(__file__).with_name("outage")

        def connect():
            if outage.exists():
                raise ConnectionRefusedError
    """
    billing = """
        import database

        database.connect()

        def handle(record):
            print(record.value.decode())
            if record.offset == 0:
                database.outage.touch()
    """
    for name, source in {"database": database, "billing": billing}.items():
        (tmp_path / f"{name}.py").write_text(textwrap.dedent(source))
    code = """
        class EndOutage(logging.Handler):
            def emit(self, record):
                if "could not start (ConnectionRefusedError" in record.getMessage():
                    database.outage.unlink()

        if __name__ == "__main__":
            import billing, database
            logging.root.addHandler(EndOutage())
            with connect(stop_at_end=True) as consumer:
                options = {"initializer": database.connect, "unavailable_on": ConnectionError}
                consumer.run(billing.handle, processes=1, max_calls_per_process=1, **options)
    """
    assert result_of(start(code, "one", "two")) == (0, "one\ntwo\n", "")


FLAKY_IMPORT = """
    import os
    from pathlib import Path

    url = os.environ.get("DATABASE_URL", "before-initializer")
    fault = Path(__file__).with_name("fault")
    if fault.exists() and {fails}:
        raise OSError("the import has failed")

    def handle(record):
        print(url)
        if record.offset == 0:
            fault.touch()
"""

REPLACED_WORKERS = """
    def set_up():
        os.environ["DATABASE_URL"] = "after-initializer"

    if __name__ == "__main__":
        import billing
        with connect(stop_at_end=True) as consumer:
            consumer.run(billing.handle, processes=1, initializer=set_up, max_calls_per_process=1)
"""


def test_one_failed_import_does_not_change_the_order_of_later_workers(start: Start, tmp_path: Path) -> None:
    (tmp_path / "billing.py").write_text(textwrap.dedent(FLAKY_IMPORT.format(fails="not fault.unlink()")))
    assert result_of(start(REPLACED_WORKERS, "one", "two", "three")) == (0, "before-initializer\n" * 3, "")


def test_a_replacement_that_can_import_only_in_the_other_order_ends_the_run(start: Start, tmp_path: Path) -> None:
    (tmp_path / "billing.py").write_text(textwrap.dedent(FLAKY_IMPORT.format(fails="url == 'before-initializer'")))
    status, output, errors = result_of(start(REPLACED_WORKERS, "one", "two"))
    assert (status, output) == (1, "before-initializer\n")
    assert "cannot import the handler or another function of the run (OSError: the import has failed)" in errors


@pytest.mark.parametrize(
    ("statement", "copies"), [("pass", 2), ("os.environ['IS_SET_UP']", 1)], ids=["handler first", "initializer first"]
)
def test_the_parent_keeps_only_the_pickles_that_a_later_worker_may_need(
    start: Start, tmp_path: Path, statement: str, copies: int
) -> None:
    (tmp_path / "billing.py").write_text(f"import os\n{statement}\ndef handle(record): raise ValueError\n")
    code = """
        import tracemalloc
        from functools import partial

        def load(model):
            os.environ["IS_SET_UP"] = "yes"

        def count_copies(record, cause):
            traces = tracemalloc.take_snapshot().traces
            print(sum(trace.size >= len(model) for trace in traces))

        if __name__ == "__main__":
            load(None)
            import billing
            del os.environ["IS_SET_UP"]
            logging.disable()
            model = bytes(10_000_000)
            tracemalloc.start()
            with connect(stop_at_end=True) as consumer:
                options = {"initializer": partial(load, model), "on_failure": count_copies, "max_retries": 0}
                consumer.run(billing.handle, processes=2, **options)
    """
    assert result_of(start(code, "one")) == (0, f"{copies}\n", "")


def test_a_worker_that_needs_its_initializer_first_gets_the_handler_as_it_was_at_the_start(
    start: Start, tmp_path: Path
) -> None:
    module = "import os\nos.environ['IS_SET_UP']\nclass Service:\n    def handle(self, record): print(vars(self))\n"
    (tmp_path / "billing.py").write_text(module)
    code = """
        import threading

        def load():
            os.environ["IS_SET_UP"] = "yes"

        if __name__ == "__main__":
            load()
            import billing
            del os.environ["IS_SET_UP"]
            service = billing.Service()
            with connect(stop_at_end=True) as consumer:
                consumer.on_assigned(lambda *_: setattr(service, "lock", threading.Lock()))
                consumer.run(service.handle, processes=1, initializer=load)
    """
    assert result_of(start(code, "one")) == (0, "{}\n", "")


def test_a_module_that_fails_in_both_orders_ends_the_run(start: Start, tmp_path: Path) -> None:
    module = "import multiprocessing\nassert not multiprocessing.parent_process()\ndef handle(record): pass\n"
    (tmp_path / "billing.py").write_text(module)
    status, output, errors = result_of(start(ORDERED_START, "one"))
    assert (status, output) == (1, "initializer\n")
    assert "TypeError: a worker process cannot import the handler or a deserializer (AssertionError" in errors


def test_a_handler_sees_only_its_own_threads(start: Start) -> None:
    code = """
        import threading

        def handle(record):
            print(threading.active_count())

        if __name__ == "__main__":
            with connect(stop_at_end=True) as consumer:
                consumer.run(handle, processes=1)
    """
    status, output, _ = result_of(start(code, "any"))
    assert (status, output) == (0, "1\n")


@pytest.mark.parametrize(
    ("in_worker", "in_parent", "output"),
    [("NullHandler()", None, ""), ("StreamHandler(sys.stdout)", "StreamHandler()", "late\n")],
)
def test_a_handler_of_the_worker_with_another_destination_hides_no_line(
    start: Start, in_worker: str, in_parent: str | None, output: str
) -> None:
    code = f"""
        import logging

        def set_up():
            logging.getLogger("orders").addHandler(logging.{in_worker})

        def handle(record):
            logging.getLogger("orders").warning("late")

        if __name__ == "__main__":
            {f'logging.getLogger("orders").addHandler(logging.{in_parent})' if in_parent else "pass"}
            with connect(stop_at_end=True) as consumer:
                consumer.run(handle, processes=1, initializer=set_up)
    """
    assert result_of(start(code, "any")) == (0, output, "late\n")


@pytest.mark.parametrize(
    ("handler", "count"),
    [
        ("Counter()", "handler.count"),
        ("logging.handlers.QueueHandler(queue.Queue())", "handler.queue.qsize()"),
        ("logging.StreamHandler(io.StringIO())", "handler.stream.getvalue().count('late')"),
    ],
    ids=["counter", "queue", "buffer"],
)
def test_a_handler_that_keeps_lines_in_the_parent_gets_them_although_the_worker_has_one_too(
    start: Start, handler: str, count: str
) -> None:
    code = f"""
        import io, logging.handlers, queue

        class Counter(logging.Handler):
            count = 0

            def emit(self, record):
                self.count += 1

        def set_up():
            handler = {handler}
            logging.getLogger("orders").addHandler(handler)
            return handler

        def handle(record):
            logging.getLogger("orders").error("late")

        if __name__ == "__main__":
            handler = set_up()
            with connect(stop_at_end=True) as consumer:
                consumer.run(handle, processes=1, initializer=set_up)
            print({count})
    """
    assert result_of(start(code, "one", "two")) == (0, "2\n", "")


@pytest.mark.parametrize("where", ["import", "initializer"])
def test_the_application_keeps_its_faulthandler_and_its_signals(start: Start, where: str) -> None:
    code = f"""
        import faulthandler

        def set_up():
            assert not faulthandler.is_enabled()
            faulthandler.enable()
            signal.signal(signal.SIGUSR1, lambda *_: print("signal"))

        def handle(record):
            signal.raise_signal(signal.SIGUSR1)
            sys.stdout.flush()
            service(record)

        if __name__ == "__main__":
            with connect(stop_at_end=True) as consumer:
                initializer = set_up if {where == "initializer"} else None
                consumer.run(handle, processes=1, initializer=initializer, max_retries=0, on_failure=lambda *_: None)
        elif {where == "import"}:
            set_up()
    """
    status, output, errors = result_of(start(code, "segfault"))
    assert (status, output, errors.count("Fatal Python error: Segmentation fault")) == (0, "signal\n" * 2, 2), errors
    assert "of orders-0, at worker_handlers.py:" in errors


@pytest.mark.parametrize("is_parent_configured", [True, False])
def test_a_line_appears_once_if_the_initializer_configures_logging(
    start: Start, journal: Journal, is_parent_configured: bool
) -> None:
    code = f"""
        import logging.config

        def configure(*names):
            handlers = {{"console": {{"class": "logging.StreamHandler"}}}}
            for name in names:
                handlers[name] = {{"class": "logging.FileHandler", "filename": journal.folder / name, "delay": True}}
            loggers = {{"orders": {{"handlers": list(handlers)}}}}
            logging.config.dictConfig(
                {{"version": 1, "disable_existing_loggers": False, "handlers": handlers, "loggers": loggers}}
            )

        def set_up():
            configure("worker.log")

        def handle(record):
            logging.getLogger("orders").warning("late")

        if __name__ == "__main__":
            if {is_parent_configured}:
                configure("parent.log")
            with connect(stop_at_end=True) as consumer:
                consumer.run(handle, processes=1, initializer=set_up)
            logging.getLogger("orders").warning("end")
    """
    assert result_of(start(code, "any")) == (0, "", "late\nend\n")
    assert (journal.folder / "worker.log").read_text() == "late\n"
    if is_parent_configured:
        assert (journal.folder / "parent.log").read_text() == "late\nend\n"


@pytest.mark.parametrize(
    ("in_parent", "in_worker"),
    [
        ("pass", "add_console(logging.Filter('audit'))"),
        ("add_console()", "add_console(logging.Filter('audit'))"),
        ("add_console()", "add_console(lambda record: record.levelno < logging.WARNING)"),
        ("add_console(logging.Filter('orders'))", "add_console(logging.Filter('audit'))"),
        ("add_console(logging.Filter('orders'))", "add_console(logging.Filter('orders'))"),
        ("add_console(logging.Filter('orders'))", "add_console()"),
    ],
)
def test_a_line_appears_once_if_log_handlers_have_filters(start: Start, in_parent: str, in_worker: str) -> None:
    code = f"""
        def add_console(*filters):
            handler = logging.StreamHandler()
            handler.filters.extend(filters)
            logging.root.addHandler(handler)

        def set_up():
            {in_worker}

        def handle(record):
            logging.getLogger("orders").warning("late")

        if __name__ == "__main__":
            {in_parent}
            with connect(stop_at_end=True) as consumer:
                consumer.run(handle, processes=1, initializer=set_up)
    """
    assert result_of(start(code, "one", "two")) == (0, "", "late\nlate\n")


def test_the_parent_decides_about_a_logger_that_the_module_of_the_handler_configures(
    start: Start, tmp_path: Path
) -> None:
    module = """
        import logging

        logger = logging.getLogger("orders")
        logger.setLevel(logging.ERROR)
        logger.addHandler(logging.StreamHandler())
        logger.propagate = False

        def handle(record):
            logger.info("handled")
    """
    (tmp_path / "orders.py").write_text(textwrap.dedent(module))
    code = """
        if __name__ == "__main__":
            import orders

            orders.logger.setLevel(logging.INFO)
            orders.logger.handlers[0].setStream(sys.stdout)
            with connect(stop_at_end=True) as consumer:
                consumer.run(orders.handle, processes=1)
    """
    assert result_of(start(code, "any")) == (0, "handled\n", "")


def test_structlog_keeps_its_traceback_and_a_line_with_any_value(start: Start) -> None:
    code = """
        import structlog

        formatter = structlog.stdlib.ProcessorFormatter
        structlog.configure([formatter.wrap_for_formatter], logger_factory=structlog.stdlib.LoggerFactory())

        def handle(record):
            log = structlog.get_logger("orders")
            log.warning("locked", lock=threading.Lock(), tags=["new"])
            try:
                service.bad_order(record)
            except Exception:
                log.exception("failed")
                log.error("failed again", exc_info=True)

        if __name__ == "__main__":
            handler = logging.StreamHandler(sys.stdout)
            steps = [formatter.remove_processors_meta, structlog.processors.format_exc_info]
            handler.setFormatter(formatter(processors=[*steps, structlog.processors.JSONRenderer()]))
            logging.root.addHandler(handler)
            with connect(stop_at_end=True) as consumer:
                consumer.run(handle, processes=1)
    """
    status, output, errors = result_of(start(code, "any"))
    assert (status, errors) == (0, "")
    locked, failed, failed_again = map(json.loads, output.splitlines())
    assert (locked["event"], locked["tags"]) == ("locked", ["new"]) and "lock" in locked["lock"]
    assert 'raise OrderError("7")' in failed["exception"] and failed_again["exception"] == failed["exception"]


def test_loguru_is_set_up_in_the_initializer(start: Start) -> None:
    code = """
        from loguru import logger

        def set_up():
            logger.remove()
            logger.add(sys.stdout, format="{level} {message}")

        def handle(record):
            logger.info("offset {}", record.offset)

        if __name__ == "__main__":
            with connect(stop_at_end=True) as consumer:
                consumer.run(handle, processes=1, initializer=set_up)
    """
    assert result_of(start(code, "any")) == (0, "INFO offset 0\n", "")


def test_a_proxy_of_a_manager_is_shared(start: Start) -> None:
    code = """
        import functools, multiprocessing

        def handle(offsets, record):
            offsets.append(record.offset)

        if __name__ == "__main__":
            with multiprocessing.Manager() as manager, connect(stop_at_end=True) as consumer:
                offsets = manager.list()
                consumer.run(functools.partial(handle, offsets), processes=1)
                print(offsets)
    """
    assert result_of(start(code, "any", "any")) == (0, "[0, 1]\n", "")


def test_a_run_on_a_daemon_thread_does_not_keep_the_program_from_exiting(start: Start, journal: Journal) -> None:
    code = """
        if __name__ == "__main__":
            consumer = connect()
            threading.Thread(target=lambda: consumer.run(service, processes=2), daemon=True).start()
            journal.wait_for("end")
    """
    program = start(code, "keep_the_gil")
    until(lambda: journal.read("call"), "the call runs")
    journal.set("end")
    assert result_of(program) == (0, "", "")


def test_the_output_of_a_finished_call_survives_a_later_crash(start: Start) -> None:
    code = """
        if __name__ == "__main__":
            with connect(stop_at_end=True) as consumer:
                consumer.run(service, processes=1)
    """
    status, output, errors = result_of(start(code, "speak", "crash_once"))
    assert (status, output) == (0, "handled 0\n"), errors


def test_the_main_module_keeps_its_logger_and_its_errors(start: Start) -> None:
    code = """
        logging.basicConfig(format="%(name)s: %(message)s")
        logger = logging.getLogger(__name__)

        class BadOrder(Exception):
            pass

        def handle(record):
            logger.info("offset %d", record.offset)
            raise BadOrder

        if __name__ == "__main__":
            logger.setLevel(logging.INFO)
            logging.getLogger("cursus_consumer").setLevel(logging.CRITICAL)
            with connect(stop_at_end=True) as consumer:
                on_failure = lambda _, cause: print(type(cause) is BadOrder)
                consumer.run(handle, processes=1, max_retries=0, on_failure=on_failure)
    """
    assert result_of(start(code, "any")) == (0, "True\n", "__main__: offset 0\n")


def test_a_missing_guard_is_named(start: Start, journal: Journal) -> None:
    code = """
        with connect() as consumer:
            consumer.run(service, processes=2)
    """
    status, _, errors = result_of(start(code, "good"))
    assert (status, errors.count("Traceback")) == (1, 1), errors
    assert 'called run again there: keep everything but imports and definitions under `if __name__ == "__' in errors
    assert journal.read("call") == []


def test_a_main_module_that_cannot_be_imported_twice_is_named(start: Start) -> None:
    status, _, errors = result_of(start('assert journal.set("port"), "address in use"' + SERVICE, "good"))
    assert status == 1
    assert "address in use" in errors and "exited with status 1 while it imported the main module" in errors


def test_a_function_of_a_notebook_is_named(start: Start, cluster: EmbeddedCluster) -> None:
    code = """
        def handle(record):
            pass

        with connect() as consumer:
            consumer.run(handle, processes=1, on_failure=print)
    """
    status, output, errors = result_of(start(code, "good", has_file=False))
    assert (status, output) == (1, "")
    assert "TypeError: a worker process cannot import the handler" in errors and "not in a notebook" in errors
    assert not any(cluster.committed("g", "orders").values())
