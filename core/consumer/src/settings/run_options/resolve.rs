//! Combines the arguments of a run with the run options among the consumer's settings.

use std::time::Duration;

use super::{RUN_OPTIONS, RunOptions};
use crate::batch::MAX_DURATION;
use crate::error::Result;
use crate::logging;
use crate::settings::{OptionValue, Settings};

/// The default of `concurrency` for a program that has chosen an ordering, and so expects concurrent calls.
const CONCURRENCY_WITH_ORDERING: usize = 16;

impl RunOptions {
    /// Returns how many calls a run with these options and settings may make at once, to size a pool for them.
    pub fn effective_concurrency(&self, settings: &Settings) -> usize {
        if self.is_given("concurrency") {
            return self.concurrency;
        }
        if let Some(OptionValue::Integer(count)) = settings.run_options.get("concurrency") {
            return usize::try_from(*count).unwrap_or(usize::MAX);
        }
        let has_ordering = self.is_given("ordering") || settings.run_options.contains_key("ordering");
        if has_ordering { CONCURRENCY_WITH_ORDERING } else { self.concurrency }
    }

    /// Whether the option was set. After [`resolve`](Self::resolve), a setting counts too.
    pub(crate) fn is_given(&self, name: &str) -> bool {
        self.given.contains_key(name)
    }

    /// Checks the range of each option that was set, and takes the others from the settings.
    pub(crate) fn resolve(&self, settings: &Settings) -> Result<Self> {
        let mut options = self.clone();
        for row in RUN_OPTIONS {
            let argument = self.given.get(row.name);
            let setting = settings.run_option(row);
            if let Some(argument) = argument {
                row.check(argument, settings.spelling())?;
            }
            match (argument, setting) {
                (None, Some(setting)) => options.set(row.name, setting.clone())?,
                // An operator must be able to let a burst of bad records through without a release.
                (Some(OptionValue::Duration(argument)), Some(shorter @ OptionValue::Duration(setting)))
                    if row.name == "assume_outage_for" && setting < argument =>
                {
                    options.set(row.name, shorter.clone())?;
                }
                // A job or a redrive turns off the value of its service's environment on purpose, so this needs no warning.
                (Some(OptionValue::Duration(Duration::ZERO)), _) if row.name == "assume_outage_for" => {}
                (Some(argument), Some(setting)) if argument != setting => logging::warn!(
                    target: "cursus_consumer::handlers",
                    "the setting {} ({setting}) has no effect, because the run was started with {} ({argument}): remove \
                     one of them",
                    settings.spelled(row.setting_name),
                    row.argument_name(settings.spelling()),
                ),
                _ => {}
            }
        }
        options.concurrency = self.effective_concurrency(settings);
        // An unlimited timeout overrides a setting, but needs no timer.
        options.handler_timeout = options.handler_timeout.filter(|timeout| *timeout < MAX_DURATION);
        options.assume_outage_for = options.assume_outage_for.filter(|duration| !duration.is_zero());
        Ok(options)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Ordering;

    fn settings() -> Settings {
        let mut builder = Settings::builder().brokers("127.0.0.1:9000").topic("orders");
        for (name, text) in [("concurrency", "4"), ("max_retries", "3"), ("handler_timeout_ms", "1500")] {
            builder.set(name, text).unwrap();
        }
        builder.build().unwrap()
    }

    #[test]
    fn an_argument_overrides_a_setting_even_if_it_is_the_default() {
        let options = RunOptions::default().concurrency(16).resolve(&settings()).unwrap();
        assert_eq!((options.concurrency, options.max_retries, options.ordering), (16, 3, Ordering::Partition));
        assert_eq!(options.handler_timeout, Some(Duration::from_millis(1500)));
    }

    #[test]
    fn calls_are_concurrent_only_if_an_ordering_or_a_concurrency_is_given() {
        let options = RunOptions::default;
        for (options, setting, expected) in [
            (options(), None, 1),
            (options().max_retries(3), Some(("dead_letter_topic", "failed")), 1),
            (options().ordering(Ordering::Partition), None, 16),
            (options(), Some(("ordering", "key")), 16),
            (options().ordering(Ordering::Key), Some(("concurrency", "4")), 4),
            (options().concurrency(1), Some(("ordering", "none")), 1),
        ] {
            let mut builder = Settings::builder().brokers("127.0.0.1:9000").topic("orders");
            if let Some((name, text)) = setting {
                builder.set(name, text).unwrap();
            }
            assert_eq!(options.resolve(&builder.build().unwrap()).unwrap().concurrency, expected, "{setting:?}");
        }
    }

    #[test]
    fn a_setting_can_shorten_an_assumed_outage_but_not_lengthen_it() {
        let mut builder = Settings::builder().brokers("127.0.0.1:9000").topic("orders");
        builder.set("assume_outage_for_ms", "2000").unwrap();
        let settings = builder.build().unwrap();
        for (argument, expected) in [(300, 2), (1, 1)] {
            let options = RunOptions::default().assume_outage_for(Duration::from_secs(argument));
            assert_eq!(options.resolve(&settings).unwrap().assume_outage_for, Some(Duration::from_secs(expected)));
        }
    }

    #[test]
    fn zero_as_the_argument_or_the_setting_turns_assumed_outages_off() {
        for (argument_ms, setting_ms, expected_ms) in [
            (Some(0), "", None),
            (Some(0), "300000", None),
            (None, "0", None),
            (Some(300_000), "0", None),
            (Some(300_000), "1", Some(1)),
        ] {
            let mut builder = Settings::builder().brokers("127.0.0.1:9000").topic("orders");
            builder.set("assume_outage_for_ms", setting_ms).unwrap();
            let mut options = RunOptions::default();
            if let Some(milliseconds) = argument_ms {
                options = options.assume_outage_for(Duration::from_millis(milliseconds));
            }
            let resolved = options.resolve(&builder.build().unwrap()).unwrap();
            let expected = expected_ms.map(Duration::from_millis);
            assert_eq!(resolved.assume_outage_for, expected, "{argument_ms:?} and {setting_ms:?}");
        }
    }

    #[test]
    fn an_unlimited_timeout_turns_off_that_of_the_settings() {
        let options = RunOptions::default().handler_timeout(Duration::MAX).resolve(&settings()).unwrap();
        assert_eq!(options.handler_timeout, None);
    }

    #[test]
    fn an_argument_out_of_range_is_rejected() {
        let options = RunOptions::default;
        for (options, expected) in [
            (options().concurrency(0), "concurrency=0 is not accepted: it must be 1 or more"),
            (options().handler_timeout(Duration::ZERO), "handler_timeout=0 is not accepted: it must be positive"),
            (options().max_pending(4_000_001), "max_pending=4000001 is not accepted: it must be between 1 and 4000000"),
            (options().max_failure_ratio(2.0), "max_failure_ratio=2 is not accepted: it must be between 0 and 1"),
            (options().max_failure_ratio(f64::NAN), "max_failure_ratio=NaN is not accepted"),
        ] {
            let error = options.resolve(&settings()).unwrap_err();
            assert!(error.message().starts_with(expected), "{error}");
        }
    }
}
