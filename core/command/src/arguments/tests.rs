//! Options as people type them. `python/tests/test_command_line*.py` run the whole command.

use super::*;

fn parse_line(line: &str) -> Result<Request, String> {
    let words: Vec<_> = shlex::split(line).unwrap().into_iter().map(OsString::from).collect();
    parse(&words)
}

pub(crate) fn parsed(line: &str) -> Arguments {
    match parse_line(line) {
        Ok(Request::Run(arguments)) => *arguments,
        other => panic!("{line}: {other:?}"),
    }
}

#[test]
fn spelling_and_order_do_not_change_the_meaning() {
    for (typed, plain) in [
        ("t --from Earliest", "t --from earliest"),
        ("t --from ' END '", "t --from latest"),
        ("t --from ' -5'", "t --from -5"),
        ("t --from '10 : 30'", "t --from 10:30"),
        ("t --from '0:2, 1:3'", "t --from 0:2,1:3"),
        ("t --from '0 : 2 ,1: 3'", "t --from 0:2,1:3"),
        ("t -p '0, 4 - 7'", "t -p 0,4-7"),
        ("t -gg --skip ' 2: 17'", "t -gg --skip 2:17"),
        ("t -f JSON", "t -J"),
        ("t -f Hex", "t -f hex"),
        ("-X 'topic = t' -X 'group_id = g'", "t -gg"),
        ("'t ' -g ' g' --replay 'new '", "t -gg --replay new"),
        ("-gg env=prod", "-gg -t env=prod"),
        ("env=prod -X mode=polling", "-X mode=polling -t env=prod"),
        ("t -o '- 5 '", "t --offset=-5"),
        ("t -n 1 -c '  20'", "t --count 20"),
        ("t -J -fhex", "t -fhex"),
        ("t -fhex -JJ", "t -fjson"),
        ("-wJGg -- t", "t -w -J -g g"),
    ] {
        assert_eq!(parsed(typed), parsed(plain), "{typed}");
    }
    assert_eq!(parsed("t -g ' '").group, None);
}

#[test]
fn the_text_of_a_setting_reaches_the_library_unchanged() {
    let expected = [("auth_token".to_owned(), " A  b, c = d ".to_owned()), ("tls".to_owned(), String::new())];
    assert_eq!(parsed("t -X 'auth_token = A  b, c = d ' -Xtls=").overrides, expected);
}

#[test]
fn a_mistake_is_explained_without_echoing_a_token() {
    for (line, expected) in [
        ("t --from '1 0'", "--from 1 0 is invalid"),
        ("t --from 10:00", "brokers have no lookup by time"),
        ("t --from 09:30", "looks like a time"),
        ("t --from 10:30:15", "looks like a time"),
        ("t --from 2026-03-02T10:30Z", "looks like a time"),
        ("t --from '0:2 1:3'", "is invalid"),
        ("t --from '0:2, '", "is invalid"),
        ("t -p '1 0'", "is invalid"),
        ("t -p '0, '", "is invalid"),
        ("t -gg --skip '2:1 7'", "is invalid"),
        ("t -f SECRET", "needs one of these values: text, json, hex"),
        ("t -n 0", "use a whole number of 1 or more"),
        ("t -n -1", "use a whole number of 1 or more"),
        ("t -X 'commit_mode = ack'", "commit_mode can only be manual"),
        ("-X 'auth_token =' SECRET", "remove the space"),
        ("-X 'auth_token = ' SECRET", "remove the space"),
        ("t --from ''", "--from is empty"),
        ("t --settings ''", "--settings is empty"),
        ("t --replay ' ' --from 0", "--replay requires a name"),
        ("t --replay new -g ''", "--group is empty"),
        ("t --skip 0:2 -g ''", "--group is empty"),
        ("t --lag -X group_id=", "--set group_id is empty"),
        ("t -g '' --commit", "--group is empty"),
        ("t --commit", "--commit requires --group"),
        ("t -gg --commit --lag", "--commit applies only to printing"),
        ("t -gg --from earliest", "leave one out, or add --commit"),
        ("t -b '' -gg --commit", "--brokers is empty"),
        ("t -b '' -gg --skip 0:2", "--brokers is empty"),
        ("t -b '' --replay new --from 0 --dry-run", "--brokers is empty"),
        ("-X auth_token SECRET", "use NAME=VALUE"),
        ("orders -X auth_token SECRET", "--set NAME=VALUE"),
        ("orders --set auth_token = SECRET", "--set NAME=VALUE"),
        ("orders -X SECRET", "use NAME=VALUE"),
        ("orders -X tls", "use NAME=VALUE"),
        ("-X auth_token= SECRET", "remove the space"),
        ("-X principal=me auth_token=SECRET", "its own --set"),
        ("-t orders -X principal=me auth_token=SECRET", "its own --set"),
        ("-X principal=me password=SECRET", "its own --set"),
        ("auth-token=SECRET", "its own --set"),
        ("principal=SECRET", "its own --set"),
        ("orders -X principal=me auth_token=SECRET", "unrecognized argument"),
        ("orders --auth-token SECRET", "(--auth-token)"),
        ("orders --auth-token=SECRET", "(--auth-token)"),
        ("t --se=auth_token=SECRET", "(--se)"),
        ("t --follow=SECRET", "takes no value"),
        ("t --from -Xauth_token=SECRET", "position is missing"),
        ("t -SECRET", "unrecognized"),
        ("t --SECRET", "unrecognized"),
        ("-C -t t -e", "-C is not an option: leave it out, because printing records is the default; -e is not"),
        ("t --folow", "(--folow): did you mean --follow?"),
        ("t --broker h:1", "(--broker): did you mean --brokers?"),
        ("t --group-id=SECRET", "(--group-id): give each setting as --set"),
        ("t -q", "-q is not an option: leave it out"),
        ("t -Ju", "-u is not an option"),
        ("t -Je", "unless you pass --follow"),
        ("t --from-beginning", "--from-beginning is not an option: use --from earliest"),
        ("t -gg --execute --reset-offsets=SECRET", "--replay NEW_GROUP"),
        ("lag SECRET", "did you mean --lag"),
        ("-t t SECRET", "given twice"),
        ("-gg --watch --topic=", "add --lag"),
        ("--dead-letters", "a topic is required"),
        ("--dead-letters t --follow", "apply only to"),
        ("--dead-letters t -c1", "apply only to"),
        ("--dead-letters t -fhex", "does not apply"),
        ("--dead-letters t --dry-run", "--dry-run requires"),
    ] {
        let message = parse_line(line).unwrap_err();
        assert!(message.contains(expected) && !message.contains("SECRET"), "{line}: {message}");
    }
}
