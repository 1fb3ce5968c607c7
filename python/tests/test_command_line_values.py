"""Option values as people type them, and the empty value of an unset shell variable."""

import shlex

import pytest
from cursus_consumer._cli.arguments import parse
from cursus_consumer._cli.clients import settings


def meaning(options):
    """Return everything that the actions read from a command line."""
    args = parse(shlex.split(options))
    raw = ("set", "overrides", "topic_option", "brokers")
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
    ],
)
def test_case_and_spacing_do_not_change_the_meaning(typed, plain):
    assert meaning(typed) == meaning(plain)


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
        ("t --replay ' ' --from 0", "--replay requires a name"),
    ],
)
def test_an_ambiguous_or_empty_value_is_refused(capsys, options, expected):
    with pytest.raises(SystemExit, match="2"):
        parse(shlex.split(options))
    errors = capsys.readouterr().err
    assert expected in errors and "SECRET" not in errors
