"""Settings from files and from the environment."""

import pickle
import re
from pathlib import Path
from pprint import pformat

import pytest
from cursus_consumer import Consumer, InvalidSettingError, TopicPartition, load_settings
from cursus_consumer.testing import EmbeddedCluster
from support import TIMEOUT

SERVICE = """
[cursus_consumer]
brokers = ["a:1", "b:2"]
topic = "orders"
enable_auto_commit = false
request_timeout_ms = 20000

[tool.billing.consumer]
topic = "bills"
"""


@pytest.fixture
def file(tmp_path: Path) -> Path:
    """A service's configuration."""
    path = tmp_path / "service.toml"
    path.write_text(SERVICE)
    return path


def test_settings_load_from_a_toml_table(file: Path) -> None:
    settings = load_settings(file, environment={})
    assert settings == {
        "brokers": ["a:1", "b:2"],
        "topic": "orders",
        "enable_auto_commit": False,
        "request_timeout_ms": 20000,
    }
    assert repr(Consumer(**settings)) == "<Consumer of orders without a group, new>"
    assert load_settings(str(file), table="tool.billing.consumer", environment={}) == {"topic": "bills"}


def test_environment_overrides_the_file(file: Path) -> None:
    environment = {
        "CURSUS_CONSUMER_TOPIC": "returns",
        "CURSUS_CONSUMER_ENABLE_AUTO_COMMIT": "True",
        "CURSUS_CONSUMER_MAX_POLL_RECORDS": "7",
        "CURSUS_CONSUMER_BROKERS": "c:3,d:4",
        "CURSUS_HOME": "is not ours",
        # Kubernetes sets these for a service named cursus-consumer.
        "CURSUS_CONSUMER_SERVICE_HOST": "10.0.0.1",
        "CURSUS_CONSUMER_SERVICE_PORT_HTTP": "80",
        "CURSUS_CONSUMER_PORT": "tcp://10.0.0.1:80",
        "CURSUS_CONSUMER_PORT_80_TCP_ADDR": "10.0.0.1",
    }
    assert load_settings(file, environment=environment) == {
        "brokers": "c:3,d:4",
        "topic": "returns",
        "enable_auto_commit": True,
        "request_timeout_ms": 20000,
        "max_poll_records": 7,
    }


def test_keywords_override_both_and_are_validated(file: Path) -> None:
    settings = load_settings(file, environment={"CURSUS_CONSUMER_TOPIC": "returns"}, topic="bills", brokers="c:3")
    assert (settings["topic"], settings["brokers"], settings["request_timeout_ms"]) == ("bills", "c:3", 20000)
    with pytest.raises(InvalidSettingError, match="max_poll_records=0 is not accepted"):
        load_settings(environment={}, max_poll_records=0)


def test_none_removes_the_group_and_commits_nothing(cluster: EmbeddedCluster) -> None:
    cluster.produce("orders", ["order"], 0)
    environment = {"CURSUS_CONSUMER_GROUP_ID": "billing", "CURSUS_CONSUMER_TOPIC": "orders"}
    settings = load_settings(environment=environment, brokers=cluster.brokers, group_id=None, stop_at_end=True)
    values: list[bytes] = []
    with Consumer(**settings) as consumer:
        consumer.assign([0])
        consumer.run(lambda record: values.append(record.value))
    assert values == [b"order"]
    assert not {"JOIN_GROUP", "BATCH_COMMIT"} & {request.command for request in cluster.requests()}


@pytest.mark.parametrize("name", ["group_id", "group_template", "dead_letter_topic"])
def test_none_also_overrides_the_applications_defaults(name: str) -> None:
    text = "{group}.{topic}" if name == "group_template" else "billing"
    loaded = load_settings(environment={f"CURSUS_CONSUMER_{name.upper()}": text}, **{name: None})
    assert {name: text} | loaded == {name: None}


def test_none_does_not_turn_off_tls() -> None:
    environment = {"CURSUS_CONSUMER_TLS": "true", "CURSUS_CONSUMER_TLS_CA_FILE": "ca.pem"}
    assert load_settings(environment=environment, tls=None, tls_ca_file=None) == {"tls": True, "tls_ca_file": "ca.pem"}


def test_printed_settings_mask_the_token_that_the_consumer_uses(cluster: EmbeddedCluster) -> None:
    cluster.set_user("billing", "hunter2", "topic.read,group")
    environment = {"CURSUS_CONSUMER_PRINCIPAL": "billing", "CURSUS_CONSUMER_AUTH_TOKEN": "hunter2"}
    settings = load_settings(environment=environment, brokers=cluster.brokers, topic="orders")
    for copy in (settings, {"group_id": "g"} | settings, {**settings}, pickle.loads(pickle.dumps(settings))):
        assert "'auth_token': <secret>" in str(copy)
        assert "hunter2" not in f"{copy} {pformat(copy)} {copy.items()}"
        assert copy["auth_token"] == "hunter2"
    with Consumer(**settings) as consumer:
        assert consumer.end_offsets([0], timeout=TIMEOUT) == {TopicPartition("orders", 0): 0}


@pytest.mark.parametrize("before", ["\ufeff", "\n"])
def test_an_untrimmed_name_counts_unless_the_plain_one_is_set(before: str) -> None:
    marked = {f"{before}CURSUS_CONSUMER_GROUP_ID": "file"}
    assert load_settings(environment=marked) == {"group_id": "file"}
    assert load_settings(environment={"CURSUS_CONSUMER_GROUP_ID": "real"} | marked) == {"group_id": "real"}


def test_process_environment_is_the_default(cluster: EmbeddedCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("CURSUS_CONSUMER_BROKERS", ",".join(cluster.brokers))
    with Consumer(**load_settings(topic="orders")) as consumer:
        assert consumer.end_offsets([0], timeout=10.0) == {TopicPartition("orders", 0): 0}


@pytest.mark.parametrize(
    ("variable", "text", "expected"),
    [
        ("CURSUS_CONSUMER_MAX_POLL_RECORDS", "many", "it must be a whole number from 1"),
        ("CURSUS_CONSUMER_TLS", "perhaps", "it must be true or false"),
        ("CURSUS_CONSUMER_TOPICS", "a,b*", "it is a pattern"),
        ("CURSUS_CONSUMER_GROUP", "billing", "did you mean CURSUS_CONSUMER_GROUP_ID?"),
        ("CURSUS_CONSUMER_COLOUR", "red", "no such setting: the manual lists the settings (docs/settings.md)"),
    ],
)
def test_a_wrong_variable_is_named(variable: str, text: str, expected: str) -> None:
    with pytest.raises(InvalidSettingError, match=variable) as raised:
        load_settings(environment={variable: text})
    assert expected in str(raised.value)


@pytest.mark.parametrize("token", ["hunter 2", "hunter2\udcff"])
def test_a_wrong_variable_with_a_secret_does_not_show_it(token: str) -> None:
    with pytest.raises(InvalidSettingError) as raised:
        load_settings(environment={"CURSUS_CONSUMER_AUTH_TOKEN": token})
    assert "hunter" not in repr(raised.value)
    with pytest.raises(ValueError) as refused:
        Consumer(brokers="a:1", principal="ann", auth_token="x").set_auth_token(token)
    assert "hunter" not in repr(refused.value)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("[cursus_consumer]\ntopic = 7 7", "is not valid TOML"),
        ("[cursus_consumers]\n[billing]", r"has no table \[cursus_consumer\]: .* found cursus_consumers, billing"),
        ("", r"has no table \[cursus_consumer\]: .* found nothing"),
        ("cursus_consumer = 7", "has no table"),
        ("[cursus_consumer]\nmax_poll_records = 0", "max_poll_records in .*service.toml: .* whole number from 1"),
        ("[cursus_consumer]\nmax_poll_records = 1.5", "whole number from 1"),
        ("[cursus_consumer]\ntopic = 7", "topic is not accepted|topic=7 is not accepted"),
        ('[cursus_consumer]\nauth_token = ["x"]', "auth_token=<secret> is not accepted"),
        ("[cursus_consumer]\nbrokers = ['a']", "host:port"),
    ],
)
def test_file_errors_name_their_location(file: Path, text: str, expected: str) -> None:
    file.write_text(text)
    with pytest.raises(InvalidSettingError, match=expected):
        load_settings(file, environment={})
    with pytest.raises(FileNotFoundError):
        load_settings(file.with_name("other.toml"))


SHARED_FILES = Path(__file__).parents[2] / "tests/settings"


@pytest.mark.parametrize("name", ["service", "service-utf-8-bom", "service-utf-16-le", "service-utf-16-be"])
def test_the_shared_files_load_in_each_encoding(name: str) -> None:
    assert load_settings(SHARED_FILES / f"{name}.toml", environment={}) == {
        "brokers": ["127.0.0.1:1", "127.0.0.1:2"],
        "topic": "orders",
        "group_id": "café",
        "stop_at_end": True,
        "concurrency": 24,
        "max_failure_ratio": 0.02,
    }


def test_a_syntax_error_names_its_line_without_quoting_it() -> None:
    with pytest.raises(InvalidSettingError, match=r"^(?!.*hunter2).*unquoted-token.toml .*line 3"):
        load_settings(SHARED_FILES / "unquoted-token.toml")


def test_a_file_that_is_too_large_is_refused(file: Path) -> None:
    file.write_text(SERVICE + "#" * (1 << 20))
    with pytest.raises(InvalidSettingError, match="larger than 1 MiB"):
        load_settings(file)


@pytest.mark.parametrize("encoding", ["cp1252", "utf-16-le"])
def test_an_unmarked_encoding_is_named_as_the_cause(file: Path, encoding: str) -> None:
    file.write_text(SERVICE + "# café", encoding)
    with pytest.raises(InvalidSettingError, match="Save the file as UTF-8"):
        load_settings(file, environment={})


@pytest.mark.parametrize(
    ("name", "typed", "clean"),
    [
        ("tls", "1", True),
        ("tls", " yes\n", True),
        ("tls", "off", False),
        ("auto_offset_reset", "EARLIEST", "earliest"),
        ("max_poll_bytes", " 7\r\n", 7),
        ("group_id", "billing\n", "billing"),
        ("brokers", "tcp://a:1, b:2,", "a:1,b:2"),
        ("brokers", '["a:1", "b:2"]', "a:1,b:2"),
    ],
)
def test_values_are_normalized(name: str, typed: str, clean: object) -> None:
    assert dict(load_settings(environment={f"CURSUS_CONSUMER_{name.upper()}": typed})) == {name: clean}


def test_unset_values_and_kubernetes_services_override_nothing(file: Path) -> None:
    variables = {"TOPIC": "", "BROKERS": " ", "ENABLE_AUTO_COMMIT": "\n"}
    for suffix in ("SERVICE_HOST", "SERVICE_PORT", "SERVICE_PORT_HTTP", "PORT", "PORT_9090_TCP", "PORT_53_UDP_ADDR"):
        variables[f"METRICS_{suffix}"] = "10.0.0.1"
    environment = {f"CURSUS_CONSUMER_{name}": value for name, value in variables.items()}
    assert load_settings(file, environment=environment, request_timeout_ms=None) == load_settings(file, environment={})
    assert "without a group" in repr(Consumer(brokers="a:1", topic="orders", group_id=None, tls=None))


def test_the_hint_for_a_list_of_topics_is_a_complete_remedy(cluster: EmbeddedCluster) -> None:
    topics = ["orders", "refunds"]
    cluster.create_topic("refunds", 1)
    hint = 'set topics instead. Set group_id too, and set group_template to "(.*?)"'
    with pytest.raises(InvalidSettingError, match=hint) as raised:
        Consumer(brokers=cluster.brokers, topic=topics)  # type: ignore[arg-type]
    [template] = re.findall(hint, str(raised.value))
    with Consumer(brokers=cluster.brokers, topics=topics, group_id="billing", group_template=template) as consumer:
        consumer.start(timeout=TIMEOUT)
        assert {partition.topic for partition in consumer.assignment()} == set(topics)


@pytest.mark.parametrize("variable", ["", "refunds, returns"])
def test_topics_come_from_a_file_or_a_variable(cluster: EmbeddedCluster, variable: str) -> None:
    for topic in ("orders", "refunds", "returns"):
        cluster.create_topic(topic, 4)
        cluster.produce(topic, ["x"], 0)
    file = Path(__file__).parents[2] / "tests/settings/topics.toml"
    environment = {"CURSUS_CONSUMER_TOPICS": variable}
    with Consumer(**load_settings(file, environment=environment, brokers=cluster.brokers, stop_at_end=True)) as job:
        topics = []
        for record in job:
            topics.append(record.topic)
            job.ack(record)
    assert sorted(topics) == (["refunds", "returns"] if variable else ["orders", "refunds"])
    assert cluster.committed("billing.refunds", "refunds") == {0: 1}
    with pytest.raises(InvalidSettingError, match=r"topic=orders and topics=.* are both given"):
        Consumer(**load_settings(file, environment=environment, brokers=cluster.brokers, topic="orders"))


@pytest.mark.parametrize("topics", [{"b", "a"}, frozenset("ab"), {"a": 1, "b": 2}.keys()])
def test_topics_may_be_a_set_or_the_keys_of_a_dictionary(topics):
    assert load_settings(environment={}, topics=topics) == {"topics": ["a", "b"]}


@pytest.mark.parametrize("text", ["- a\n- b", "a,b # both", "{a,b}"])
def test_a_list_of_topics_in_another_syntax_is_rejected_with_the_accepted_forms(text):
    with pytest.raises(InvalidSettingError, match=r'CURSUS_CONSUMER_TOPICS.*orders,refunds.*\["orders", "refunds"\]'):
        load_settings(environment={"CURSUS_CONSUMER_TOPICS": text})
