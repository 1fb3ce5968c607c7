//! The topics that a run writes to, and what makes one unsuitable.

use std::borrow::Cow;

use cursus_wire::reply::Metadata;
use cursus_wire::{BrokerError, ErrorClass, Topic, WireVersion};

use crate::error::{Error, ErrorKind};
use crate::settings::Settings;

/// The code with which the writer itself refuses a topic, for the `reason` that it gives. No broker sends it.
pub(super) const UNSUITABLE: &str = "unsuitable_topic";

/// A standalone broker refuses `acks=all` for lack of replicas, and an idempotent topic or broker refuses `acks=1`.
pub(super) const NO_ACKS_LEFT: &str = "its writes are idempotent, so they need more in-sync replicas than a standalone \
                                       broker has: set min_in_sync_replicas=1 on the topic, with ALTER_TOPIC_CONFIG";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    DeadLetters,
    Outputs,
}

impl Role {
    /// The run option that names such a topic.
    pub(crate) fn option(self, settings: &Settings) -> Cow<'static, str> {
        settings.spelled(match self {
            Self::DeadLetters => "dead_letter_topic",
            Self::Outputs => "output_topic",
        })
    }
}

#[derive(Debug, Clone)]
pub(crate) struct Destination {
    pub(crate) topic: Topic,
    pub(crate) role: Role,
    /// Whether the run has `exactly_once`, and this is one of its output topics.
    pub(crate) is_deduplicated: bool,
}

/// The properties of a destination that the check at a run's start has found.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TopicFacts {
    pub(crate) partitions: u32,
    pub(crate) is_in_cluster: bool,
    pub(crate) version: WireVersion,
}

/// In a cluster, leader epochs start at 1. The replication factor says nothing, because a standalone broker has one too.
pub(super) fn is_standalone(metadata: &Metadata) -> bool {
    metadata.epochs.iter().all(|epoch| *epoch == 0)
}

/// Whether a standalone broker would refuse `acks=all` for this topic.
pub(super) fn lacks_replicas(metadata: &Metadata) -> bool {
    is_standalone(metadata) && metadata.min_in_sync_replicas > Some(1)
}

impl Destination {
    /// The error for a consumer that would read what it writes.
    pub(crate) fn loop_error(&self, settings: &Settings) -> Error {
        let records = if self.role == Role::DeadLetters { "failed records" } else { "outputs" };
        let message = format!(
            "{}={:?} is a topic that this consumer's subscription includes, so {records} would circle forever: choose \
             another topic, or narrow the subscription",
            self.role.option(settings),
            self.topic.as_str()
        );
        Error::new(ErrorKind::InvalidArgument, message)
    }

    /// Returns the error that every write would get, or that the writer gives itself because writes would do harm.
    pub(super) fn check(&self, metadata: &Metadata, settings: &Settings) -> Result<(), BrokerError> {
        self.check_policy(&metadata.auth_policy, settings)?;
        if self.is_deduplicated && lacks_replicas(metadata) {
            let problem = format!(
                "{} needs acks=all, which a standalone broker refuses for this topic. Run: cursusctl --broker {} \
                 ALTER_TOPIC_CONFIG topic={} min_in_sync_replicas=1",
                settings.spelled("exactly_once"),
                settings.brokers()[0],
                self.topic
            );
            return Err(BrokerError::new(UNSUITABLE).with("reason", problem));
        }
        let problem = match self.role {
            Role::DeadLetters if metadata.is_compacted => {
                "it is compacted, so only the last letter of each key would be kept: choose a topic with \
                 cleanup_policy=delete"
            }
            Role::DeadLetters if metadata.is_event_sourced => {
                "it has event_sourcing=true, so letters would break its index of aggregate versions: choose a topic \
                 without that flag"
            }
            Role::Outputs if metadata.is_event_sourced => {
                "it has event_sourcing=true, so outputs would break its index of aggregate versions: choose a topic \
                 without that flag"
            }
            _ if metadata.is_idempotent && lacks_replicas(metadata) => NO_ACKS_LEFT,
            _ => return Ok(()),
        };
        Err(BrokerError::new(UNSUITABLE).with("reason", problem))
    }

    /// A broker without authentication does not give this error for `CheckPublish`.
    fn check_policy(&self, auth_policy: &str, settings: &Settings) -> Result<(), BrokerError> {
        // No access list admits a client without a principal, not even `*`.
        let is_anonymous = settings.login().is_none();
        let is_refused = auth_policy == "deny_write" || (auth_policy == "acl" && is_anonymous);
        if !is_refused {
            return Ok(());
        }
        let mut error = BrokerError::new("NOT_AUTHORIZED_FOR_TOPIC").with("operation", "write");
        error = error.with("topic", self.topic.as_str()).with("auth_policy", auth_policy);
        error.class = Some(ErrorClass::Authorization);
        error.retryable = Some(false);
        Err(error)
    }
}
