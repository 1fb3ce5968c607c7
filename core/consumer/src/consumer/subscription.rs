//! Topic and pattern subscriptions.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use cursus_assignment::{InvalidPattern, Pattern};
use cursus_wire::{InvalidName, Topic};

use super::Consumer;
use crate::engine::Message;
use crate::error::{Error, ErrorKind, Result};
use crate::settings::{Settings, cut};
use crate::types::State;

impl Consumer {
    /// Replaces the subscription with these topics. It can be called at any time.
    ///
    /// After it returns, no record of a removed topic is delivered, and the remaining topics continue uninterrupted.
    /// Records of a removed topic can be committed until the rebalance listener has handled the revocation, for at most
    /// `revocation_timeout_ms`. Acknowledged records are committed automatically.
    ///
    /// A multi-topic group accepts only its registered topics. A classic or cooperative group reads one topic: the one
    /// in the settings, or else the first one subscribed to. To read several topics with such groups, set
    /// `group_template`, which gives each topic its own group. Without it, the first poll fails with
    /// [`ErrorKind::GroupTopicMismatch`].
    ///
    /// The setting `topics` acts as a call of this method before the start. In Python, it may be a set or a
    /// dictionary's keys. Setting `topic` too is an error, even if the two come from different places.
    ///
    /// # Effects on each topic
    ///
    /// | Topic | Effect |
    /// | --- | --- |
    /// | Dropped from the subscription | Stops without an error |
    /// | Retained | Keeps its positions and pauses |
    /// | Added | Resumes at its committed offsets |
    /// | Created, and matched by the pattern | Is found within `metadata_refresh_ms`, unless a job has already read its initial topics. With `latest`, a warning counts the skipped records |
    /// | Deleted, and matched by the pattern | Is dropped once it [counts as missing](Self#missing-topics) |
    /// | Missing | Delays startup until it counts as missing, logs a warning, and is read when it appears |
    /// | Missing, in a single-topic group without a template | Closes the consumer with [`ErrorKind::UnknownTopic`] |
    ///
    /// With several topics:
    ///
    /// - The state is `rebalancing` while any topic rebalances. The other topics keep delivering.
    /// - The consumer's `group_metadata` is unavailable. That of a batch fails unless one transaction can cover the
    ///   batch.
    ///
    /// With a template, `describe_group` needs exactly one topic, and `require_existing_group` applies to each topic's
    /// group.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::InvalidState`] without a group, or if `group_template` is unset and already known to be required;
    /// [`ErrorKind::InvalidArgument`] for an invalid topic name, or a topic that the current run writes to;
    /// [`ErrorKind::Closed`].
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(consumer: cursus_consumer::Consumer) -> cursus_consumer::Result<()> {
    /// consumer.subscribe(["orders"])?;
    /// # Ok(()) }
    /// ```
    pub fn subscribe<T: AsRef<str>>(&self, topics: impl IntoIterator<Item = T>) -> Result<()> {
        let settings = self.check_can_subscribe()?;
        let invalid = |problem: InvalidName| Error::new(ErrorKind::InvalidArgument, problem.to_string());
        let topics = topics.into_iter().map(|topic| Topic::new(topic).map_err(invalid));
        let topics: BTreeSet<Topic> = topics.collect::<Result<_>>()?;
        if let Some(pattern) = topics.iter().find(|topic| topic.is_pattern()) {
            let other = settings.spelled("subscribe_pattern");
            let message = format!("topic {:?} contains a wildcard: use {other} for patterns", pattern.as_str());
            return Err(Error::new(ErrorKind::InvalidArgument, message));
        }

        self.check_destinations(|topic| topics.contains(topic))?;
        self.0.shared.check_subscription(Some(&topics))?;
        for topic in &topics {
            settings.group_of(topic)?;
        }

        self.0.shared.delivery.subscription.set(&topics);
        self.subscribed()
    }

    /// Replaces the subscription with all topics whose whole name matches `pattern`. Otherwise like
    /// [`subscribe`](Self::subscribe).
    ///
    /// The pattern uses the syntax of the [`regex`](https://docs.rs/regex) crate, which has no look-around or
    /// backreferences. It never matches names that start with `__`; subscribe to those by name. New topics are
    /// discovered every `metadata_refresh_ms`. A deleted topic is removed once every reachable broker has reported it
    /// as unknown for `topic_missing_timeout_ms`.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::InvalidArgument`] for an invalid pattern; otherwise as for `subscribe`.
    pub fn subscribe_pattern(&self, pattern: &str) -> Result<()> {
        self.check_can_subscribe()?;
        let invalid = |error: InvalidPattern| {
            let error = InvalidPattern { pattern: cut(&error.pattern), ..error };
            Error::new(ErrorKind::InvalidArgument, error.to_string())
        };
        let pattern = Pattern::new(pattern).map_err(invalid)?;
        self.check_destinations(|topic| pattern.matches(topic.as_str()))?;
        self.0.shared.check_subscription(None)?;

        self.0.shared.delivery.subscription.set_pattern(pattern);
        self.subscribed()
    }

    /// Returns the names of the subscribed topics. With a pattern, these are the current matches.
    pub fn subscription(&self) -> Vec<String> {
        self.topics().iter().map(ToString::to_string).collect()
    }

    /// Like [`subscription`](Self::subscription), but returns [`Topic`] values.
    pub fn topics(&self) -> Vec<Topic> {
        self.0.shared.delivery.subscription.topics().into_iter().collect()
    }

    fn subscribed(&self) -> Result<()> {
        self.0.has_source.store(true, Ordering::Relaxed);
        self.0.shared.set_subscribed();
        self.send(Message::Subscribed)
    }

    fn check_destinations(&self, is_included: impl Fn(&Topic) -> bool) -> Result<()> {
        let destinations = self.0.shared.delivery.handlers.destinations();
        match destinations.iter().find(|destination| is_included(&destination.topic)) {
            Some(destination) => Err(destination.loop_error(self.settings())),
            None => Ok(()),
        }
    }

    fn check_can_subscribe(&self) -> Result<&Settings> {
        self.check_group("subscribing to topics")?;
        if matches!(self.state(), State::Closing | State::Closed) { Err(self.ended()) } else { Ok(self.settings()) }
    }
}
