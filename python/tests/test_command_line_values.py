"""Option values as people type them, and the empty value of an unset shell variable."""

import shlex

import pytest
from command_line import cli, group_changes
from cursus_consumer._cli.arguments import parse
from cursus_consumer._cli.clients import settings


def meaning(options):
    """Return everything that the actions read from a command line."""
    args = parse(shlex.split(options))
    raw = ("set", "overrides", "topic_option", "group_option", "empty_group_option", "brokers")
    return {name: value for name, value in vars(args).items() if name not in raw}, settings(args, args.group)


@pytest.mark.parametrize(
    ("typed", "plain"),
    [
        ("t --from Earliest", "t --from earliest"),
        ("t --from ' END '", "t --from latest"),
        ("t --from ' -5'", "t --from -5"),
        ("t --from '0:2, 1:3'", "t --from 0:2,1:3"),
        ("t --from '0 : 2 ,1: 3'", "t --from 0:2,1:3"),
        ("t -p '0, 4 - 7'", "t -p 0,4-7"),
        ("t -gg --skip ' 2: 17'", "t -gg --skip 2:17"),
        ("t -f JSON", "t -J"),
        ("t -f ' Hex'", "t -f hex"),
        ("t -X 'fetch_wait_ms = 5'", "t -X fetch_wait_ms=5"),
        ("t -X ' mode = Polling'", "t -X mode=polling"),
        ("t -X 'required_features = a, b' -X required_features=c", "t -X required_features=a,b,c"),
        ("-X 'topic = t' -X 'group_id = g'", "t -gg"),
        ("'t ' -g ' g' --replay 'new '", "t -gg --replay new"),
        ("t -g ' '", "t"),
        ("-gg env=prod", "-gg -t env=prod"),
        ("env=prod -X mode=polling", "-X mode=polling -t env=prod"),
        ("t -gg --from latest -X auto_offset_reset=", "t -gg --from latest"),
    ],
)
def test_case_and_spacing_do_not_change_the_meaning(typed, plain):
    assert meaning(typed) == meaning(plain)


@pytest.mark.parametrize("group", [[], ["--group=g"]])
def test_from_leaves_a_reset_policy_that_fails_instead_of_skipping(group):
    args = parse(["t", *group, "--from", "latest", "-X", "auto_offset_reset=Error"])
    assert settings(args, args.group)["auto_offset_reset"] == "error"


@pytest.mark.parametrize("form", ["{}={}", "{} = {}"])
@pytest.mark.parametrize("name", ["auth_token", "tls_ca_file", "group_template"])
def test_the_text_of_a_setting_reaches_the_library_unchanged(form, name):
    word = form.format(name, "A  b, c = d ")
    assert parse(["t", "-X", word]).overrides == {name: word.partition("=")[2]}


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ("t --from '1 0'", "--from 1 0 is invalid"),
        ("t --from '0:2 1:3'", "is invalid"),
        ("t --from '0:2, '", "is invalid"),
        ("t -p '1 0'", "is invalid"),
        ("t -p '0, '", "is invalid"),
        ("t -gg --skip '2:1 7'", "is invalid"),
        ("t -f yaml", "invalid choice: 'yaml'"),
        ("t -X 'commit_mode = ack'", "commit_mode can only be manual"),
        ("-X 'auth_token =' SECRET", "remove the space"),
        ("-X 'auth_token = ' SECRET", "remove the space"),
        ("t --from ''", "--from is empty"),
        ("t --settings ''", "--settings is empty"),
        ("t --replay ' ' --from 0", "--replay requires a name"),
        ("t --replay new -g ''", "--group is empty"),
        ("t --skip 0:2 -g ''", "--group is empty"),
        ("t --lag -X group_id=", "--set group_id is empty"),
        ("t -b '' -gg", "--brokers is empty"),
        ("t -b '' -gg --skip 0:2", "--brokers is empty"),
        ("t -b '' --replay new --from 0 --dry-run", "--brokers is empty"),
    ],
)
def test_an_ambiguous_or_empty_value_is_refused(capsys, options, expected):
    with pytest.raises(SystemExit, match="2"):
        parse(shlex.split(options))
    errors = capsys.readouterr().err
    assert expected in errors and "SECRET" not in errors


@pytest.mark.parametrize(
    ("options", "name"),
    [
        ("--group '' --from 0:2", "--group"),
        ("--group ' ' --from earliest -p 0 --dry-run", "--group"),
        ("-X group_id= --from 0:2", "--set group_id"),
    ],
)
def test_replay_refuses_to_copy_offsets_from_an_empty_group(cluster, options, name):
    cluster.fill("orders", 12, 4)
    result = cli(cluster, "orders", "--replay=new", *shlex.split(options))
    assert (result.status, result.rows, group_changes(cluster)) == (1, [], set())
    assert f"{name} is empty" in result.errors


@pytest.mark.parametrize("start", ["earliest", "0:0,1:0,2:0,3:0"])
def test_replay_of_every_partition_needs_no_group(cluster, start):
    cluster.fill("orders", 12, 4)
    assert cli(cluster, "orders", "--replay=new", "--group=", f"--from={start}").column("lag") == [3] * 4


def test_reading_with_empty_values_uses_the_configured_brokers_and_no_group(cluster, monkeypatch):
    cluster.fill("orders", 12, 4)
    monkeypatch.setenv("CURSUS_CONSUMER_BROKERS", cluster.brokers[0])
    monkeypatch.setenv("CURSUS_CONSUMER_GROUP_ID", "billing")
    assert cli(cluster, "orders", "--brokers=", "--group=", "--from=0:2").column("offset") == [2]
    assert not group_changes(cluster)
