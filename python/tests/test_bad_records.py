"""A row of bad records stalls neither the example services, nor the redrives, nor the tutorial's service."""

import json
import os
import re
import subprocess
import sys

import pytest
from cursus_consumer import Consumer, load_settings
from cursus_consumer.testing import EmbeddedCluster
from support import TIMEOUT, Background, until
from test_readme_programs import ROOT, command
from test_tutorial import Reader, billed, finish

pytestmark = [pytest.mark.second_tier, pytest.mark.skipif(sys.platform == "win32", reason="compiles with cc")]

# Each program, and the edit that makes an empty record fail with an error that nobody has classified.
IN_C = ('cursus_call_fail_permanently(call, "', 'cursus_call_fail(call, "')
IN_CPP = ("cursus::permanent_error", "std::runtime_error")
SERVICES = {
    "python": ("examples/service.py", "cursus.PermanentError", "ValueError"),
    "js": ("node/examples/service.mjs", "new PermanentError", "new Error"),
    "c": ("c/examples/worker.c", *IN_C),
    "cpp": ("c/examples/service.cpp", *IN_CPP),
}
REDRIVES = {
    "python": ("examples/redrive.py", "print(record.partition,", "print(record.value[0],"),
    "js": ("node/examples/redrive.mjs", "${value}", "${value.readUInt8()}"),
    "c": ("c/examples/redrive.c", *IN_C),
    "cpp": ("c/examples/redrive.cpp", *IN_CPP),
}
# The C tests compile and run the C++ programs unedited.
LANGUAGES = ["python", "js", "c", pytest.param("cpp", marks=pytest.mark.deep)]


def edited(language, path, old, new, folder):
    source = (ROOT / path).read_text("utf-8")
    assert source.count(old) == 1
    return command(language, source.replace(old, new), folder)


def run(arguments, cluster, **settings):
    settings |= {"brokers": cluster.brokers[0], "handler_retry_backoff_ms": "1"}
    variables = {f"CURSUS_CONSUMER_{name.upper()}": value for name, value in settings.items()}
    environment = os.environ | variables | {"MONITORING_ADDRESS": "127.0.0.1:0"}
    done = subprocess.run(
        arguments, cwd=ROOT / "node", env=environment, capture_output=True, text=True, timeout=TIMEOUT, check=False
    )
    assert done.returncode == 0, done.stderr
    assert "has no effect" not in done.stdout + done.stderr


@pytest.fixture(autouse=True)
def topics(cluster):
    for topic in ("orders.failed", "orders.failed-again"):
        cluster.create_topic(topic, 1)


@pytest.mark.parametrize("language", LANGUAGES)
def test_a_service_gets_through_nine_bad_records_in_a_row(cluster, language, tmp_path):
    cluster.produce("orders", ["good", *[""] * 9, "good"], partition=0)
    run(edited(language, *SERVICES[language], tmp_path), cluster, stop_at_end="true")
    assert (cluster.committed("billing", "orders")[0], cluster.end_offsets("orders.failed")) == (11, {0: 9})


@pytest.mark.parametrize("language", LANGUAGES)
def test_a_redrive_gets_through_eight_bad_letters_although_its_service_assumes_outages(
    cluster, make_consumer, language, tmp_path
):
    cluster.produce("orders", [*[""] * 8, "good"], partition=0)
    make_consumer(group_id="billing", stop_at_end=True).run(lambda _: 1 / 0, dead_letter_topic="orders.failed")
    arguments = edited(language, *REDRIVES[language], tmp_path)
    if language in ("c", "cpp"):
        arguments += ["orders.failed", "billing", "orders.failed-again"]
    run(arguments, cluster, max_retries="3", max_failure_ratio="0.02", assume_outage_for_ms="300000")
    assert cluster.committed("billing-redrive", "orders.failed") == {0: 9}
    assert cluster.end_offsets("orders.failed-again") == {0: 8}


@pytest.mark.parametrize(("in_file", "variable", "argument"), [(0, "", 300), (300_000, "0", 300), (1, "300000", 0)])
def test_zero_turns_assumed_outages_off_from_any_place(
    cluster, tmp_path, monkeypatch, caplog, in_file, variable, argument
):
    cluster.produce("orders", ["bad"] * 9, partition=0)
    file = tmp_path / "service.toml"
    file.write_text(f"[cursus_consumer]\nassume_outage_for_ms = {in_file}\n", "utf-8")
    monkeypatch.setenv("CURSUS_CONSUMER_ASSUME_OUTAGE_FOR_MS", variable)
    settings = load_settings(file, brokers=cluster.brokers, topic="orders", group_id="billing", stop_at_end=True)
    with Consumer(**settings) as job:
        Background(
            lambda: job.run(lambda _: 1 / 0, dead_letter_topic="orders.failed", assume_outage_for=argument)
        ).result()
    assert cluster.end_offsets("orders.failed") == {0: 9}
    assert "has no effect" not in caplog.text


def test_an_assumed_outage_gives_the_remedy_for_an_outage_and_that_for_bad_records(cluster, make_consumer):
    cluster.produce("orders", ["bad"] * 9, partition=0)
    consumer = make_consumer()
    running = Background(
        lambda: consumer.run(lambda _: 1 / 0, dead_letter_topic="orders.failed", assume_outage_for=300)
    )
    until(lambda: "assumes an outage" in (consumer.health().reason or ""), "the run assumes an outage")
    reason = consumer.health().reason
    consumer.stop()
    running.result()
    assert "the service needs no change" in reason and "restart with assume_outage_for_ms=0" in reason


@pytest.mark.parametrize(("suffix", "setting"), [("py", "stop_at_end=True"), ("mjs", "stopAtEnd: true")])
def test_the_tutorials_service_finishes_600_orders_as_a_job(tmp_path, suffix, setting):
    with EmbeddedCluster(cooperative_groups=True) as cluster:
        for topic in ("orders", "orders.failed"):
            cluster.create_topic(topic, 6)
        for number in range(1, 601):
            order = {"id": number, "total" if number % 20 == 0 else "amount": 12.5}
            cluster.produce("orders", [(f"customer-{number % 50}", json.dumps(order))])
        reader = Reader(tmp_path, suffix, address=cluster.brokers[0])
        reader.save("handler")
        interpreter, service = reader.save("service")
        service.write_text(re.sub(r"""(["']billing["'])""", rf"\1, {setting}", service.read_text("utf-8")), "utf-8")
        with reader.programs:
            output = finish(reader.start(interpreter, service))
        assert billed(output) == {number for number in range(1, 601) if number % 20}
        assert sum(cluster.end_offsets("orders.failed").values()) == 30


@pytest.mark.parametrize(("language", "readmes"), [("python", [".", "python"]), ("js", ["node"])])
def test_the_readmes_the_tutorial_and_the_page_on_failures_show_one_set_of_options(language, readmes):
    def options(page):
        blocks = re.findall(rf"```{language}\b.*?```", (ROOT / page).read_text("utf-8"), re.DOTALL)
        calls = [call for block in blocks for call in re.findall(r"consumer\.run\((.*?)\)", block, re.DOTALL)]
        first = next(call for call in calls if re.search("dead_letter_topic|deadLetterTopic", call))
        return re.findall(r"\w+(?:=|: )[^,\s]+", first)

    recommended = options("docs/failures.md")
    assert len(recommended) == 2
    for folder in readmes:
        assert options(f"{folder}/README.md") == recommended
    assert options("docs/getting-started.md") == recommended
