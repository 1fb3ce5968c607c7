//! Tests of the table of run options, and of the settings that supply them.

use std::collections::BTreeSet;

use super::*;
use crate::settings::{Settings, SettingsBuilder, Spelling, Value};

fn builder() -> SettingsBuilder {
    Settings::builder().brokers("127.0.0.1:9000").topic("orders")
}

fn refused(name: &str, value: &str) -> String {
    let error = builder().set(name, value).expect_err("the setting should be rejected");
    assert_eq!(error.kind(), ErrorKind::InvalidSetting);
    error.to_string()
}

#[test]
fn no_run_option_has_the_name_of_another_setting() {
    let mut names = BTreeSet::new();
    for row in builder().rows() {
        assert!(names.insert(row.name), "{} names two settings: give the run option a setting_name", row.name);
    }
}

#[test]
fn the_documented_defaults_are_the_initial_values() {
    for row in RUN_OPTIONS {
        if let Some(initial) = (row.initial)() {
            let unconditional = row.default.split(", or ").next().unwrap();
            assert_eq!(
                unconditional.replace([' ', '`', ','], ""),
                initial.to_string().replace('"', ""),
                "{}",
                row.name
            );
        }
    }
}

#[test]
fn every_choice_of_an_option_can_be_set() {
    for row in RUN_OPTIONS {
        let OptionKind::Choice(choices) = row.kind else { continue };
        for choice in choices {
            RunOptions::default().set(row.name, OptionValue::Text((*choice).to_owned())).unwrap();
        }
    }
}

#[test]
fn set_rejects_an_unknown_name_and_a_value_of_another_kind() {
    let mut options = RunOptions::default();
    for (name, value, expected) in [
        ("retries", OptionValue::Integer(1), "choose from concurrency, ordering"),
        ("handler_timeout", OptionValue::Integer(1), "handler_timeout=1 is not accepted: it must be a duration"),
        ("max_retries", OptionValue::Integer(1 << 32), "below 2^32"),
    ] {
        let error = options.set(name, value).unwrap_err();
        assert!(error.kind() == ErrorKind::InvalidArgument && error.message().contains(expected), "{error}");
    }
    assert!(options.given.is_empty());
}

#[test]
fn settings_are_parsed_as_people_type_them() {
    let mut builder = builder();
    for (name, text) in [
        ("ordering", " KEY\n"),
        ("handler_timeout_ms", "30_000"),
        ("split_on_failure", "yes"),
        ("concurrency", "4"),
        ("concurrency", ""),
    ] {
        builder.set(name, text).unwrap();
    }
    let expected = RunOptions::default().ordering(Ordering::Key).handler_timeout(Duration::from_secs(30));
    assert_eq!(builder.build().unwrap().run_options, expected.split_on_failure(true).given);
}

#[test]
fn an_invalid_setting_is_named_with_its_value_and_the_remedy() {
    for (name, value, remedy) in [
        ("concurrency", "0", "from 1 to"),
        ("max_pending", "4000001", "from 1 to 4000000"),
        ("handler_timeout_ms", "30s", "Give milliseconds, without a unit"),
        ("max_failure_ratio", "2%", "such as 0.5. Write 2% as 0.02"),
        ("ordering", "keys", "one of partition, key, none"),
        ("dead_letter_topic", "dead.*", "without wildcards"),
    ] {
        let message = refused(name, value);
        assert!(message.starts_with(&format!("{name}={value:?}")) && message.contains(remedy), "{message}");
    }
}

#[test]
fn a_misspelled_or_unitless_name_gets_a_suggestion() {
    for (typed, meant) in [
        ("concurency", "concurrency"),
        ("deadletter_topic", "dead_letter_topic"),
        ("dlq_topic", "dead_letter_topic"),
        ("handler_timeout", "handler_timeout_ms"),
        ("retry_backoff", "handler_retry_backoff_ms"),
        ("max_retry_backoff_ms", "handler_max_retry_backoff_ms"),
    ] {
        let message = refused(typed, "1");
        assert!(message.contains(&format!("did you mean {meant}?")), "{message}");
    }
}

#[test]
fn a_file_and_a_variable_override_run_defaults_in_either_order() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("service.toml");
    std::fs::write(&path, "[cursus_consumer]\nmax_retries = 5").unwrap();
    let load = |builder: SettingsBuilder| {
        let mut builder = builder.load_file(&path).unwrap();
        builder.set_variable("CURSUS_CONSUMER_ORDERING", "none").unwrap();
        builder
    };
    let defaults = RunOptions::default().max_retries(3).ordering(Ordering::Key).concurrency(4);

    for builder in [load(builder().run_defaults(defaults.clone())), load(builder()).run_defaults(defaults)] {
        let options = RunOptions::default().resolve(&builder.build().unwrap()).unwrap();
        assert_eq!(options.given, RunOptions::default().max_retries(5).ordering(Ordering::None).concurrency(4).given);
    }
}

#[test]
fn run_defaults_keep_values_that_a_setting_cannot_express() {
    let defaults = RunOptions::default().retry_backoff(Duration::from_micros(500)).handler_timeout(Duration::MAX);
    let options = RunOptions::default().resolve(&builder().run_defaults(defaults).build().unwrap()).unwrap();
    assert_eq!((options.retry_backoff, options.handler_timeout), (Duration::from_micros(500), None));
}

#[test]
fn a_run_default_out_of_range_fails_the_build() {
    let error = builder().run_defaults(RunOptions::default().concurrency(0)).build().unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidSetting);
    assert_eq!(error.message(), "concurrency=0 is not accepted: it must be 1 or more");
}

#[test]
fn a_rate_may_have_a_fraction_but_must_be_positive() {
    let row = RunOption { is_positive: true, ..RunOption::new::<Option<f64>>("rate", "rate_ms", || None) };
    let parse = |value: Value| row.parse(value, Spelling::Snake);
    assert_eq!(parse("0.5".into()).unwrap(), Some(OptionValue::Number(0.5)));
    assert_eq!(parse(Value::Number(0.25)).unwrap(), Some(OptionValue::Number(0.25)));
    assert_eq!(parse(Value::Integer(20)).unwrap(), Some(OptionValue::Number(20.0)));
    for wrong in ["0", "-1", "nan", "inf", "0,5", "20/s"] {
        assert!(parse(wrong.into()).unwrap_err().message().starts_with("rate="), "{wrong}");
    }
    assert!(parse(Value::Number(f64::INFINITY)).unwrap_err().message().starts_with("rate=inf "));
    for wrong in [0.0, -1.0, f64::NAN] {
        assert!(row.check(&wrong.into(), Spelling::Snake).unwrap_err().message().contains("positive"), "{wrong}");
    }
}
