//! Compares actual and expected values, and waits for them to match.

use std::time::Duration;

use cursus_consumer::{Consumer, Error, TopicPartition};
use serde_json::Value;
use tokio::time::{Instant, timeout};

use crate::format::{Check, Failure};
use crate::world::World;

/// The numbers of partitions, in order.
pub(crate) fn numbers(partitions: &[TopicPartition]) -> Vec<u32> {
    let mut numbers: Vec<u32> = partitions.iter().map(|partition| partition.partition).collect();
    numbers.sort_unstable();
    numbers
}

/// Repeats a check on a consumer until it passes or times out.
pub(crate) async fn becomes(
    consumer: &Consumer,
    within: Duration,
    mut look: impl FnMut() -> Result<(), String>,
) -> Result<(), String> {
    let deadline = Instant::now() + within;
    loop {
        let changed = consumer.driver().changed();
        match look() {
            Err(problem) if Instant::now() >= deadline => return Err(problem),
            // Also recheck periodically, because not every statistics change sends a notification.
            Err(_) => drop(timeout(Duration::from_millis(10), changed).await),
            Ok(()) => return Ok(()),
        }
    }
}

impl World {
    /// Repeats a check on the cluster until it passes or times out.
    pub(crate) async fn cluster_becomes(
        &self,
        within: Duration,
        mut look: impl FnMut(&Self) -> Result<(), String>,
    ) -> Result<(), String> {
        let mut last = Ok(());
        let right = self.cluster.wait_for("the step's condition", |_| {
            last = look(self);
            last.is_ok()
        });
        let _ = timeout(within, right).await;
        last
    }

    /// Checks a result against the expected error, or against success if none is expected.
    pub(crate) fn outcome(&self, result: Result<(), &Error>, expected: Option<&Failure>) -> Result<(), String> {
        let (error, expected) = match (result, expected) {
            (Ok(()), None) => return Ok(()),
            (Err(error), None) => return Err(format!("it failed with {error:?}")),
            (Ok(()), Some(expected)) => return Err(format!("expected {}, but the call succeeded", expected.code)),
            (Err(error), Some(expected)) => (error, expected),
        };
        if error.kind().row().name != expected.code {
            return Err(format!("expected {}, but got {error:?}", expected.code));
        }
        let lists = [("stale", &expected.stale, error.stale()), ("owned", &expected.owned, error.still_owned())];
        for (what, expected, found) in lists {
            let found = numbers(found);
            if expected.as_ref().is_some_and(|expected| *expected != found) {
                return Err(format!("the {what} partitions are {found:?}: {error:?}"));
            }
        }
        let mut words = expected.says.iter().map(|word| self.filled_in(word));
        match words.find(|word| !error.message().contains(word)) {
            Some(word) => Err(format!("the error lacks {word:?}: {error:?}")),
            None => Ok(()),
        }
    }

    /// Applies a check to a value.
    pub(crate) fn check(&self, what: &str, found: &Value, check: &Check) -> Result<(), String> {
        let remembered = |name: &str| {
            let value = self.remembered.lock().get(name).cloned();
            value.ok_or_else(|| format!("nothing was remembered as {name:?}"))
        };
        let number = found.as_f64();
        #[expect(clippy::cast_precision_loss, reason = "values in cases are small")]
        let right = match check {
            Check::Equal(value) => found == value,
            Check::AtLeast(least) => number.is_some_and(|number| number >= *least as f64),
            Check::AtMost(most) => number.is_some_and(|number| number <= *most as f64),
            Check::Present(present) => found.is_null() != *present,
            Check::Says(word) => found.as_str().is_some_and(|text| text.contains(word)),
            Check::SameAs(name) => *found == remembered(name)?,
            Check::DiffersFrom(name) => *found != remembered(name)?,
        };
        if right { Ok(()) } else { Err(format!("{what} is {found}, and should be {check:?}")) }
    }
}

/// Checks two values for equality.
pub(crate) fn equal(what: &str, found: &Value, expected: &Value) -> Result<(), String> {
    if found == expected { Ok(()) } else { Err(format!("{what} is {found}, and should be {expected}")) }
}
