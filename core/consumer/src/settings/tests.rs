//! Tests of setting validation and its error messages.

use super::*;

fn with(more: &[(&str, Value)]) -> Result<Settings> {
    let base = [("brokers", Value::from("127.0.0.1:9000")), ("topic", "orders".into()), ("group_id", "billing".into())];
    let base = base.into_iter().filter(|(name, _)| !more.iter().any(|(other, _)| other == name));
    Settings::from_values(base.chain(more.iter().cloned()))
}

fn refused(more: &[(&str, Value)]) -> String {
    let error = with(more).expect_err("the settings should be rejected");
    assert_eq!(error.kind(), ErrorKind::InvalidSetting);
    error.to_string()
}

#[test]
fn setters_take_durations_sizes_and_paths() {
    let (file, records) = (std::path::PathBuf::from("token.txt"), [0; 7]);
    let builder = Settings::builder().brokers("127.0.0.1:9000").topic("orders");
    let builder = builder.request_timeout_ms(Duration::from_secs(3)).fetch_wait_ms(Duration::from_micros(1));
    let builder = builder.connect_timeout_ms(700).max_poll_records(records.len()).max_buffered_bytes(3 << 30);
    assert_eq!(Value::from(&file), Value::from("token.txt"));
    let settings = builder.clone().build().unwrap();
    assert_eq!(
        (settings.request_timeout_ms(), settings.fetch_wait_ms(), settings.connect_timeout_ms()),
        (3000, 1, 700)
    );
    assert_eq!((settings.max_poll_records(), settings.max_buffered_bytes()), (7, 3 << 30));
    let error = builder.request_timeout_ms(Duration::MAX).build().unwrap_err();
    assert!(error.message().starts_with("request_timeout_ms=18446744073709551616000 is not accepted"), "{error}");
}

#[test]
fn the_defaults_are_the_documented_ones() {
    let settings = with(&[]).unwrap();
    assert_eq!((settings.heartbeat_interval_ms(), settings.expected_session_timeout_ms()), (3000, 10_000));
    assert_eq!(settings.read_isolation(), "read_committed");
    assert_eq!((settings.commit_mode(), settings.enable_auto_commit()), (None, false));
}

#[test]
fn every_default_in_the_table_is_accepted_by_its_own_row() {
    for row in SETTINGS {
        if let Some(default) = row.default.filter(|default| !default.is_empty()) {
            with(&[(row.name, default.into())]).unwrap_or_else(|error| panic!("{}: {error}", row.name));
        }
        assert!(!row.doc.trim().is_empty() && !row.name.is_empty());
    }
}

#[test]
fn integer_ranges_are_inclusive_and_enforced() {
    for row in SETTINGS {
        let Kind::Integer { min, max } = row.kind else { continue };
        for value in [min, max] {
            if let Err(error) = with(&[(row.name, value.into())]) {
                assert!(!error.to_string().contains("whole number"), "{}={value}: {error}", row.name);
            }
        }
        for beyond in [i128::from(min) - 1, i128::from(max) + 1] {
            let message = refused(&[(row.name, Value::Integer(beyond))]);
            assert!(message.contains(row.name) && message.contains(&format!("from {min} to {max}")), "{message}");
        }
    }
}

#[test]
fn an_exponent_is_accepted_if_the_value_is_exactly_whole() {
    let bytes = |value: Value| with(&[("max_buffered_bytes", value)]).unwrap().max_buffered_bytes();
    assert_eq!(bytes("6.7108864e+07".into()), 67_108_864);
    assert_eq!(bytes(Value::Number(1.8e6)), 1_800_000);
    for text in ["1.8e+06", "18E5", "1.80000000e6", "18000000e-1"] {
        assert_eq!(bytes(text.into()), 1_800_000, "{text}");
    }
    for text in ["1.5e0", "1.00000000000000000001e2", "1e-1", "-1e2", "1e", "e2", "1e30", "1e999", ".+1e3", "1.0.0e2"] {
        assert!(refused(&[("max_poll_records", text.into())]).contains("whole number"), "{text}");
    }
    assert!(refused(&[("max_poll_records", "1.000".into())]).contains("ambiguous"));
    assert!(refused(&[("max_poll_records", Value::Number(1.0))]).contains("=1.0 is not accepted: it must be a whole"));
    assert!(refused(&[("max_poll_records", Value::Number(1000.5))]).contains("whole number"));
}

#[test]
fn misspelled_name_gets_a_suggestion() {
    let message = refused(&[("grup_id", "x".into())]);
    assert!(message.contains("\"grup_id\"") && message.contains("did you mean group_id?"), "{message}");
    for (typed, meant) in [
        ("bootstrap.servers", "brokers"),
        ("session_timeout_ms", "expected_session_timeout_ms"),
        ("tls_ca", "tls_ca_file"),
        ("token", "auth_token"),
        ("sasl", "principal"),
        ("ssl.ca.location", "tls_ca_file"),
        ("ssl_keyfile", "tls_key_file"),
    ] {
        let message = refused(&[(typed, "x".into())]);
        assert!(message.ends_with(&format!("did you mean {meant}?")), "{message}");
    }
    assert!(refused(&[("x", "x".into())]).ends_with("\"x\": the manual lists the settings (docs/settings.md)"));
}

#[test]
fn the_tls_options_of_other_clients_get_the_whole_remedy() {
    let remedy = "Set tls to true, and give the paths of any PEM files as tls_ca_file, tls_cert_file and tls_key_file";
    let object = || Value::Other("an object".to_owned());
    for name in ["ssl", "security.protocol"] {
        let message = refused(&[(name, object())]);
        assert!(message.ends_with(&format!("did you mean tls? {remedy}")), "{message}");
    }
    assert!(refused(&[("tls", object())]).ends_with(remedy));
}

#[test]
fn invalid_value_error_lists_the_accepted_values() {
    for (name, value, must) in [
        ("auto_offset_reset", Value::from("newest"), "one of earliest"),
        ("read_isolation", "dirty".into(), "one of read_committed, read_uncommitted"),
        ("enable_auto_commit", "maybe".into(), "true or false"),
        ("enable_auto_commit", 2u64.into(), "true or false"),
        ("group_id", true.into(), "it must be text"),
        ("topic", vec!["a", "b"].into(), "To read several topics, set topics"),
        ("request_timeout_ms", "5s".into(), "milliseconds, without a unit"),
        ("max_buffered_bytes", "64 MB".into(), "bytes, without a unit"),
        ("max_poll_records", "1,000".into(), "separator is ambiguous"),
        ("mode", "'auto'".into(), "quotes are part of the value"),
        ("brokers", "\"h:1\"".into(), "quotes are part of the value"),
        ("brokers", "${BROKERS}".into(), "not expanded"),
        ("brokers", "['h:1']".into(), "double quotes"),
        ("brokers", "tls://h:1".into(), "set tls"),
        ("group_id", "a b".into(), "' ' at byte 1"),
        ("topic", "message=b".into(), "'=' at byte 7"),
        ("topic", "a*".into(), "pattern"),
        ("group_template", "{group}.{topic}.{foo}".into(), "\"{foo}\" is not a placeholder"),
        ("brokers", "localhost".into(), "not host:port"),
        ("brokers", Value::List(vec![]), "missing"),
        ("max_poll_records", "many".into(), "whole number"),
        ("heartbeat_interval_ms", 5000u64.into(), "more than a third"),
        ("retry_backoff_ms", 5000u64.into(), "retry_backoff_max_ms"),
        ("fetch_wait_ms", 10_000u64.into(), "request_timeout_ms"),
    ] {
        let message = refused(&[(name, value)]);
        assert!(message.contains(name) && message.contains(must), "{name}: {message}");
    }
    assert!(refused(&[("topic", "a".into()), ("topic", "b".into())]).contains("twice"));
}

#[test]
fn a_password_in_a_broker_address_is_rejected_and_redacted() {
    for broker in ["bob:hunter2@broker:9000", "sasl://bob:hunter2@broker:9000", "hunter2@broker:9000"] {
        let error = Settings::builder().set("brokers", broker).unwrap_err().to_string();
        assert!(error.contains("leave out the user and the password") && !error.contains("hunter2"), "{error}");
    }
}

#[test]
fn missing_required_settings_are_reported() {
    let error = Settings::from_values([("group_id", Value::from("g"))]).unwrap_err();
    assert!(error.to_string().contains("brokers ("), "{error}");
    assert!(!error.to_string().contains("topic ("), "{error}");
}

#[test]
fn topic_is_optional_only_with_a_group() {
    let later = Settings::from_values([("brokers", Value::from("h:1")), ("group_id", "g".into())]).unwrap();
    assert_eq!(later.topic(), None);
    let error = Settings::from_values([("brokers", Value::from("h:1"))]).unwrap_err();
    assert_eq!(error.to_string(), "topic is missing: set it, or set group_id and subscribe later");
}

#[test]
fn an_empty_value_is_the_same_as_none() {
    let base = || Settings::builder().brokers("h:1").topic("t");
    for row in SETTINGS.iter().filter(|row| !["brokers", "topic"].contains(&row.name)) {
        for empty in [Value::Unset, "".into(), " \r\n".into()] {
            assert_eq!(base().set(row.name, empty).unwrap().clone().build().unwrap(), base().build().unwrap());
        }
    }
}

#[test]
fn values_are_normalized() {
    let brokers = [" a:1 , [::1]:2,", "a:1 [::1]:2\n", "tcp://a:1/;TCP://[::1]:2", r#"[ "a:1", "tcp://[::1]:2" ]"#];
    for (name, clean, typed) in [
        ("send_token_unencrypted", Value::from(true), vec![1u64.into(), "1".into(), "Yes".into(), " ON\r\n".into()]),
        ("enable_auto_commit", false.into(), vec![0u64.into(), "0".into(), "no".into(), "off".into()]),
        ("auto_offset_reset", "latest".into(), vec!["LATEST".into(), "\u{a0}Latest\n".into()]),
        ("read_isolation", "read_uncommitted".into(), vec!["READ-UNCOMMITTED".into()]),
        ("tls_min_version", "1.3".into(), vec![Value::Number(1.3)]),
        ("wire_version", "2".into(), vec![2u64.into()]),
        ("max_poll_records", 1_000u64.into(), vec![" 1000\n".into(), "1_000".into()]),
        ("group_id", "None".into(), vec!["\tNone\r\n".into()]),
        ("brokers", vec!["a:1", "[::1]:2"].into(), brokers.map(Value::from).into()),
        ("brokers", vec!["a:1", "b:2"].into(), vec![vec![" a:1", "b:2", ""].into(), vec!["a:1,b:2"].into()]),
    ] {
        let expected = with(&[(name, clean)]).unwrap();
        assert_ne!(expected, with(&[]).unwrap());
        typed.into_iter().for_each(|value| assert_eq!(with(&[(name, value)]).unwrap(), expected, "{name}"));
    }
}

#[test]
fn commit_mode_implies_enable_auto_commit_and_may_not_contradict_it() {
    for (mode, is_auto) in [("auto", true), ("manual", false), ("ack", false)] {
        assert_eq!(with(&[("commit_mode", mode.into())]).unwrap().enable_auto_commit(), is_auto);
        assert!(
            refused(&[("commit_mode", mode.into()), ("enable_auto_commit", (!is_auto).into())]).contains("contradicts")
        );
    }
    for (is_auto, mode) in [(true, "auto"), (false, "manual")] {
        assert_eq!(with(&[("enable_auto_commit", is_auto.into())]).unwrap().commit_mode(), Some(mode));
    }
}

/// Invalid values and their error messages. The Python tests use the same table.
const WRONG: [(&str, &str, &str); 6] = [
    ("topic", "a b", "topic is not accepted: "),
    ("topic", "a*", "topic=\"a*\" is not accepted: it is a pattern: use a topic name without wildcards"),
    (
        "heartbeat_interval_ms",
        "0",
        "heartbeat_interval_ms=\"0\" is not accepted: it must be a whole number from 10 to 300000",
    ),
    ("brokers", "nowhere", "brokers has \"nowhere\", which is not host:port: the port is missing"),
    ("mode", "push", "mode=\"push\" is not accepted: it must be one of auto, polling, streaming"),
    ("group_id", "a b", "group_id is not accepted: "),
];

#[test]
fn setters_set_and_from_values_report_the_same_errors() {
    for (name, value, expected) in WRONG {
        let mut set = Settings::builder();
        let by_set = set.set(name, value).map(drop).unwrap_err().to_string();
        let builder = Settings::builder().brokers("h:1").topic("t");
        let by_builder = match name {
            "topic" => builder.topic(value),
            "heartbeat_interval_ms" => builder.heartbeat_interval_ms(value),
            "brokers" => builder.brokers(value),
            "mode" => builder.mode(value),
            _ => builder.group_id(value),
        };
        let by_builder = by_builder.max_poll_records(7).build().unwrap_err().to_string();
        let by_values = refused(&[(name, value.into())]);
        assert!(by_set.starts_with(expected), "{by_set}");
        assert_eq!((&by_builder, &by_values), (&by_set, &by_set));
    }
}

#[test]
fn rejected_value_changes_nothing_and_last_value_wins() {
    let mut builder = Settings::builder().brokers(vec!["h:1", "[::1]:2"]);
    builder.set("topic", "t").unwrap().set("topic", "u").unwrap();
    builder.set("topic", "a b").unwrap_err();
    builder.set("max_poll_records", 0u64).unwrap_err();
    let settings = builder.build().unwrap();
    assert_eq!((settings.topic().map(Topic::as_str), settings.max_poll_records()), (Some("u"), 500));
    assert_eq!(settings.brokers(), ["h:1", "[::1]:2"]);
}

#[test]
fn camel_case_applies_to_names_and_messages() {
    let camel = || Settings::builder().spelled(Spelling::Camel);
    let mut builder = camel();
    builder.set("brokers", "h:1").unwrap().set("topic", "t").unwrap().set("groupId", "g").unwrap();
    builder.set("heartbeatIntervalMs", 5_000u64).unwrap();
    let message = builder.clone().build().unwrap_err().to_string();
    assert!(
        message.starts_with("heartbeatIntervalMs=5000 is more than a third of expectedSessionTimeoutMs=10000"),
        "{message}"
    );
    for (typed, meant) in [("group_id", "groupId"), ("grupId", "groupId"), ("max.poll.records", "maxPollRecords")] {
        let message = camel().set(typed, "x").map(drop).unwrap_err().to_string();
        assert!(message.ends_with(&format!("did you mean {meant}?")), "{message}");
    }
    let message = camel().set("maxPollRecords", 0u64).map(drop).unwrap_err().to_string();
    assert!(message.starts_with("maxPollRecords=0 is not accepted"), "{message}");
}

#[test]
fn no_path_setting_quotes_a_key_or_token() {
    // Any existing file lets the check proceed to the setting under test.
    let existing = concat!(env!("CARGO_MANIFEST_DIR"), "/Cargo.toml");
    let long = "LS0tLS1CRUdJTi/hunter2+".repeat(300);
    let secrets =
        ["hunter2", "MC4CAQAw/hunter2+Q==", "MC4CAQAw\nhunter2\n", "eyJhbGci.hunter2.c2ln", "hunter2\0", &long];
    for row in SETTINGS.iter().filter(|row| row.kind == Kind::Path) {
        let others: &[(&str, &str)] = match row.name {
            "auth_token_file" => &[("principal", "alice")],
            "tls_cert_file" => &[("tls", "true"), ("tls_key_file", existing)],
            "tls_key_file" => &[("tls", "true"), ("tls_cert_file", existing)],
            _ => &[("tls", "true")],
        };
        let refused = |value: Value| {
            let others = others.iter().map(|(name, value)| (*name, Value::from(*value)));
            refused(&Vec::from_iter(others.chain([(row.name, value)])))
        };
        for secret in secrets {
            let message = refused(secret.into());
            assert!(message.starts_with(row.name) && message.contains("not its contents"), "{message}");
            assert!(!message.contains("hunter2"), "{message}");
            assert!(!refused(vec![secret].into()).contains("hunter2"));
        }
        for path in ["missing.pem", "missing.KEY", "src"] {
            let message = refused(path.into());
            let is_shown = row.name != "auth_token_file" || path == "src";
            assert_eq!(message.contains(&format!("{path}\" can't be used")), is_shown, "{message}");
        }
        assert!(refused(Value::Other("an object".to_owned())).contains("it must be the path of a file"));
    }
}

#[cfg(unix)]
#[test]
fn special_files_are_rejected_and_errors_omit_secrets() {
    let refused = |more: &[(&str, &str)]| {
        refused(&more.iter().map(|(name, value)| (*name, Value::from(*value))).collect::<Vec<_>>())
    };
    // Reading /dev/zero would never finish, so it must be rejected by its file type.
    for (name, value) in [("tls_ca_file", "/dev/zero"), ("tls_ca_file", "/"), ("tls_key_file", "/dev/zero")] {
        let both = [("tls", "true"), ("tls_cert_file", "/dev/zero"), (name, value)];
        let given = if name == "tls_key_file" { &both[..] } else { &[both[0], both[2]] };
        assert!(refused(given).ends_with("can't be used: it is not a regular file"), "{}", refused(given));
    }
    let message = refused(&[("principal", "alice"), ("auth_token_file", "/hunter2/+x/Q=")]);
    assert!(
        message.starts_with("auth_token_file in \"/\" can't be used: ") && !message.contains("hunter2"),
        "{message}"
    );
    let message = refused(&[("tls", "true"), ("tls_key_file", "-----BEGIN PRIVATE KEY-----\nhunter2")]);
    assert_eq!(message, "tls_key_file must be the path of a file, not its contents");
    let message = refused(&[("brokers", "a:9000?token=hunter2")]);
    assert!(message.starts_with("brokers has an entry with '?', which is not host:port"), "{message}");
    let message = refused(&[("tls", "true"), ("tls_server_name", "localhost:9000")]);
    assert!(message.ends_with("give the host without a port"), "{message}");
}

#[test]
fn topics_are_a_list_without_repetitions() {
    let texts = ["env=prod,b", " env=prod; b env=prod,", r#"["env=prod", "b"]"#].map(Value::from);
    for value in texts.into_iter().chain([vec!["env=prod", "b", "b"].into()]) {
        let settings = with(&[("topic", Value::Unset), ("topics", value)]).unwrap();
        assert_eq!(settings.topics().unwrap(), ["env=prod", "b"]);
    }
    assert_eq!(with(&[("topics", " ".into())]).unwrap().topics(), None);
}

#[test]
fn the_syntax_of_another_kind_of_list_names_no_topic() {
    for text in ["- a\n- b", "a,b # both", "a #b", "{a,b}", "(a, b)", "${TOPICS}"] {
        let message = refused(&[("topic", Value::Unset), ("topics", text.into())]);
        assert!(message.contains("as in orders,refunds"), "{text}: {message}");
    }
    assert_eq!(with(&[("topic", Value::Unset), ("topics", "-a,b-".into())]).unwrap().topics().unwrap(), ["-a", "b-"]);
}

#[test]
fn topics_that_cannot_be_subscribed_to_are_rejected() {
    assert!(refused(&[("topics", "a,b".into())]).contains("topic=orders and topics=a,b are both given"));
    let long = "x".repeat(255);
    let cases = [
        ("a,b*", vec![], "it is a pattern"),
        ("'a','b'", vec![], "topics is not accepted"),
        ("a", vec![("group_id", Value::Unset)], "topics is given without group_id"),
        ("a,b", vec![("group_protocol", "classic".into())], "set group_template"),
        ("a,b", vec![("group_protocol", "cooperative".into())], "set group_template"),
        ("a", vec![("group_protocol", "multi_topic".into()), ("topic_glob", "a*".into())], "topics and topic_glob"),
        (long.as_str(), vec![("group_template", "{group}.{topic}".into())], "invalid group name"),
    ];
    for (topics, more, expected) in cases {
        let message = refused(&[vec![("topic", Value::Unset), ("topics", topics.into())], more].concat());
        assert!(message.contains(expected), "{topics}: {message}");
    }
}

#[tokio::test]
async fn a_consumer_subscribes_to_the_topics_of_a_file_or_a_variable() {
    let subscription = |builder: SettingsBuilder| {
        crate::Consumer::new(builder.build().unwrap(), crate::Environment::current()).subscription()
    };
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/settings/topics.toml");
    let mut builder = Settings::builder().brokers("127.0.0.1:9000").load_file(file).unwrap();
    assert_eq!(subscription(builder.clone()), ["orders", "refunds"]);
    builder.set_variable("CURSUS_CONSUMER_TOPICS", "a, b").unwrap();
    assert_eq!(subscription(builder), ["a", "b"]);
}
