"""The command on services with several topics, and the advice that it and the library give for each kind of group."""

import json
import re
import shlex
import subprocess
from contextlib import suppress
from pathlib import Path

import pytest
from command_line import EXECUTABLE, cli, group_changes, started
from cursus_consumer import Consumer, GroupTopicMismatchError, load_settings
from support import TIMEOUT, line_of, until

pytestmark = pytest.mark.second_tier

COPY_OFFSETS = Path(__file__).parents[2] / "examples/copy_offsets.py"
BOTH = ["orders", "refunds"]
TEMPLATE = "{group}.{topic}"
KINDS = {
    "classic": {"topics": ["orders"]},
    "cooperative": {"topics": ["orders"], "group_protocol": "cooperative"},
    "template": {"topics": BOTH, "group_template": TEMPLATE},
    "cooperative-template": {"topics": BOTH, "group_template": TEMPLATE, "group_protocol": "cooperative"},
    "multi-topic": {"topics": BOTH, "group_protocol": "multi_topic"},
    "multi-topic-of-one": {"topics": ["orders"], "group_protocol": "multi_topic"},
}
every_kind = pytest.mark.parametrize("kind", KINDS)


class Service:
    """A service of the group `billing`, and its settings file."""

    def __init__(self, cluster, file, settings):
        self.cluster, self.file, self.topics = cluster, file, settings["topics"]
        self.configure(settings)

    def configure(self, settings):
        quick = {"heartbeat_interval_ms": 50, "metadata_refresh_ms": 100, "fetch_wait_ms": 50}
        settings = {"brokers": self.cluster.brokers, "group_id": "billing", **quick, **settings}
        lines = [f"{name} = {json.dumps(value)}" for name, value in settings.items()]
        self.file.write_text("\n".join(["[cursus_consumer]", *lines]))

    def consumer(self, **settings):
        return Consumer(**load_settings(self.file, environment={}, **settings))

    def serve(self, **settings):
        """Run to the end, and return the processed values."""
        values = []
        with self.consumer(stop_at_end=True, **settings) as job:
            for record in job:
                values.append(record.value.decode())
                job.ack(record)
        return sorted(values)

    def command(self, *options):
        return cli(self.cluster, f"--settings={self.file}", "-gbilling", *options)

    def produce(self, value):
        """Write a record to each topic, and return their values."""
        for topic in self.topics:
            self.cluster.produce(topic, [f"{value} {topic}"], 0)
        return [f"{value} {topic}" for topic in self.topics]

    def follow(self, advice):
        """Take the steps of a message, and return what the service then processes."""
        if "start a consumer of this library" in advice:
            return self.serve(auto_offset_reset="latest")

        if "Moving to a multi-topic group" in advice:
            assert "--replay" not in advice
            self.run_the_manuals_program(advice)
            return self.serve(group_id="billing-2", auto_offset_reset="latest")

        [line] = re.findall(r"cursus-consumer ([^`\n]+)", advice)
        words = shlex.split(line)
        self.run(words)
        if "each other topic" in advice:
            self.run(["refunds", *shlex.split(re.sub(r"--from \S+", "", line))[1:]])
        return self.serve(group_id=words[words.index("--replay") + 1], auto_offset_reset="latest")

    def run(self, words):
        subprocess.run([EXECUTABLE, *words], check=True, timeout=TIMEOUT)

    def run_the_manuals_program(self, advice):
        program = COPY_OFFSETS.read_text().replace("127.0.0.1:9000", self.cluster.brokers[0])
        program = re.sub("old_groups = .*", f"old_groups = {dict.fromkeys(self.topics, 'billing')}", program)
        for line in re.findall("`(starts = .*?)`", advice):
            program = program.replace("starts: dict[str, dict[int, int]] = {}", line)
        exec(program, {})


@pytest.fixture
def cluster(make_cluster):
    cluster = make_cluster(cooperative_groups=True, strict_cooperative_groups=True)
    for topic in BOTH:
        cluster.create_topic(topic, 1)
    return cluster


@pytest.fixture
def service(cluster, tmp_path, kind):
    """The service has committed one record of each topic, and is stopped."""
    service = Service(cluster, tmp_path / "service.toml", KINDS[kind])
    assert service.produce("old") == service.serve()
    return service


def add_a_partition(service):
    """Return the values that the service has not processed."""
    service.cluster.create_topic("orders", 2)
    service.cluster.produce("orders", ["added"], 1)
    return ["added", *service.produce("new")]


def targets(result, step):
    return [row["target"] for row in result.rows if row["step"] == step]


@pytest.mark.parametrize(
    ("kind", "is_listed"), [("template", True), ("template", False), ("multi-topic", True), ("classic", True)]
)
def test_lag_and_check_cover_the_whole_service(service, kind, is_listed):
    service.produce("new")
    assert cli(service.cluster, "orders", "--replay=billing-other.orders", "--from=0").status == 0
    if not is_listed:
        service.configure({"group_template": TEMPLATE})
    service.cluster.clear_requests()

    lag = service.command("--lag")
    assert list(zip(lag.column("topic"), lag.column("lag"), strict=True)) == [(topic, 1) for topic in service.topics]
    check = service.command("--check")
    assert set(check.column("result")) == {"ok"} and targets(check, "topic") == service.topics
    assert targets(check, "group") == (["billing.orders", "billing.refunds"] if kind == "template" else ["billing"])
    assert not group_changes(service.cluster)


@pytest.mark.parametrize("kind", ["template"])
def test_the_argument_overrides_topics_and_topic(service):
    assert service.command("refunds", "--lag").column("topic") == ["refunds"]
    assert service.command("refunds", "--check").status == 0
    assert cli(service.cluster, f"-F{service.file}", "refunds").column("value") == ["old refunds"]
    assert set(cli(service.cluster, f"-F{service.file}", "--list-topics").column("topic")) >= set(BOTH)
    assert targets(cli(service.cluster, f"-F{service.file}", "--check"), "topic") == BOTH

    service.configure({**KINDS["template"], "topic": "orders"})
    assert service.command("refunds", "--lag").column("topic") == ["refunds"]
    assert "are both given" in service.command("--check").errors


@pytest.mark.parametrize("kind", ["classic"])
@pytest.mark.parametrize("settings", [{"topic": "orders"}, {"topics": ["orders"]}])
def test_the_only_configured_topic_needs_no_argument(service, settings):
    service.configure(settings)
    service.produce("new")
    assert service.command().column("value") == ["new orders"]
    assert service.command("--replay=billing-2", "--dry-run").column("topic") == ["orders"]
    assert service.command("--skip=0:1", "--dry-run").column("topic") == ["orders"]
    # An empty argument comes from an unset shell variable.
    for options in (["", "--commit"], ["--dead-letters"]):
        refused = service.command(*options)
        assert refused.status == 2 and "a topic is required" in refused.errors


@pytest.mark.parametrize("kind", ["template"])
def test_several_configured_topics_need_an_argument(service):
    refused = service.command()
    assert refused.status == 2 and "a topic is required" in refused.errors


@pytest.mark.parametrize("kind", ["template"])
@pytest.mark.parametrize("is_listed", [True, False])
def test_an_existing_group_is_shown_by_its_exact_name(service, is_listed):
    if not is_listed:
        service.configure({"group_template": TEMPLATE})
    assert service.command("--lag", "-gbilling.refunds").column("topic") == ["refunds"]
    assert "there is no group biling" in service.command("--lag", "-gbiling").errors
    check = service.command("--check", "-gbilling.refunds")
    assert check.status == 0 and targets(check, "group") == ["billing.refunds"]
    assert service.command("--check", "-gbiling").status == 1


@pytest.mark.parametrize(
    ("kind", "problem"),
    [("template", "there is no group billing.returns"), ("multi-topic", "group billing does not read returns")],
)
def test_lag_shows_the_listed_topics_and_names_the_missing_one(service, problem):
    assert service.command("--lag", "-Xtopics=refunds").column("topic") == ["refunds"]
    lag = service.command("--lag", "-Xtopics=refunds,returns")
    assert [row["topic"] for row in lag.rows] == ["refunds"]
    assert lag.status == 1 and problem in lag.errors


@pytest.mark.parametrize("kind", ["template"])
def test_a_watch_adds_a_group_that_appears(service):
    options = [f"-F{service.file}", "-gbilling", "-Xtopics=orders,returns", "--lag", "--watch", "--interval=0.05"]
    service.cluster.create_topic("returns", 1)
    with started(service.cluster, *options) as process:
        assert "there is no group billing.returns" in line_of(process)
        service.serve(topics=["returns"])
        until(lambda: line_of(process).startswith("returns-0"), "the table has the new group")


@pytest.mark.parametrize("kind", ["classic"])
def test_topics_do_not_hide_the_group_of_another_service(service):
    service.serve(group_id="audit", topics=["refunds"])
    assert service.command("--lag", "-gaudit").column("topic") == ["refunds"]


@pytest.mark.parametrize("kind", ["template"])
def test_lag_names_the_topic_that_lacks_a_partition(service):
    service.cluster.create_topic("orders", 2)
    assert "no partition 1: topic refunds has partitions 0 to 0" in service.command("--lag", "-p1").errors


@pytest.mark.parametrize(
    ("kind", "topics", "problem"),
    [
        ("multi-topic", "orders", "list all of them"),
        ("template", "orders,returns", "no such group"),
        ("classic", "orders,refunds", "several topics need group_template"),
    ],
)
def test_check_fails_if_the_topics_do_not_fit_the_groups(service, topics, problem):
    check = service.command("--check", f"-Xtopics={topics}")
    assert check.status == 1 and any(problem in row["detail"] for row in check.rows)


@pytest.mark.parametrize("kind", ["template"])
def test_check_names_the_missing_template(service):
    service.configure({"topics": BOTH})
    check = service.command("--check")
    assert check.status == 1 and any("several topics need group_template" in row["detail"] for row in check.rows)


def test_the_argument_does_not_register_a_services_group_with_one_of_its_topics(cluster, tmp_path):
    service = Service(cluster, tmp_path / "service.toml", KINDS["multi-topic"])
    values = service.produce("new")
    attempts = [
        service.command("orders", "--commit", *options) for options in ([], ["-Xgroup_protocol=classic"], ["-Xtopics="])
    ]
    attempts.append(
        cli(cluster, "orders", "-gbilling", "--commit", "-Xtopics=orders,refunds", "-Xgroup_protocol=multi_topic")
    )
    for refused in attempts:
        assert refused.status == 1 and "permanently register" in refused.errors
    assert not group_changes(cluster)
    assert service.command("orders", "-gscratch", "--commit").column("value") == ["new orders"]
    assert service.serve() == values


@every_kind
def test_the_advice_of_the_check_reads_an_added_partition(service, kind):
    pending = add_a_partition(service)
    check = service.command("--check")
    [warning] = [row["detail"] for row in check.rows if row["result"] == "warning"]
    assert check.status == 0 and ("permanently disabled" in warning) == ("cooperative" in kind)
    assert service.follow(warning) == pending


@pytest.mark.parametrize("kind", ["cooperative", "cooperative-template", "multi-topic", "multi-topic-of-one"])
def test_the_advice_of_a_running_service_reads_an_added_partition(service, kind, caplog):
    with suppress(GroupTopicMismatchError), service.consumer(commit_mode="manual") as member:
        member.start(TIMEOUT)
        pending = add_a_partition(service)
        until(lambda: "new group" in caplog.text or member.state == "closed", "the service has noticed")
        if "cooperative" in kind:
            with pytest.raises(GroupTopicMismatchError) as raised:
                member.poll(TIMEOUT)
    advice = str(raised.value) if "cooperative" in kind else caplog.messages[-1]
    assert service.follow(advice) == pending


@pytest.mark.parametrize("kind", ["multi-topic-of-one"])
def test_the_advice_of_an_incomplete_read_reaches_an_added_partition(service):
    pending = add_a_partition(service)
    result = service.command("orders", "--commit")
    assert result.status == 1 and "again" not in result.errors
    pending.remove("new orders")
    assert service.follow(result.errors) == pending


@every_kind
def test_the_records_of_a_services_group_are_printed_and_left_to_it(service):
    pending = service.produce("new")
    service.cluster.clear_requests()
    assert service.command("orders").column("value") == ["new orders"]
    assert not group_changes(service.cluster)
    assert service.serve() == pending


@pytest.mark.parametrize("kind", ["template", "multi-topic"])
def test_the_advice_after_lost_records_rereads_the_partition(service, caplog):
    service.cluster.produce("orders", ["early"] * 600 + ["lost"] * 5, 0)
    service.serve()
    service.cluster.lose_tail("orders", 0, 601)
    with service.consumer(commit_mode="auto") as member:
        until(lambda: member.poll(0.05) is not None and "new group" in caplog.text, "the service has noticed")
    [advice] = [message for message in caplog.messages if "new group" in message]
    assert service.follow(advice) == ["early"] * 600 + ["old orders"]


@pytest.mark.parametrize(
    ("kind", "warning"), [("multi-topic", "reads orders, refunds"), ("template", "also reads refunds"), ("classic", "")]
)
def test_replay_warns_if_its_source_has_several_topics(service, warning):
    result = service.command("orders", "--replay=billing-2", "-Xgroup_protocol=", "--dry-run")
    assert result.status == 0 and warning in result.errors
    assert ("warning" in result.errors) == bool(warning)
