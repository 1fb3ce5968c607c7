//! Reports a pattern that matches no topic, or that matches topics which the consumer cannot read.

use std::collections::{BTreeMap, BTreeSet};

use cursus_assignment::Pattern;
use cursus_wire::Topic;
use tokio::time::{Duration, Instant};

use crate::context::Context;
use crate::end_outcome::{Event, Reason};
use crate::logging;

/// How long a service's pattern may wait for its first topic before a warning is logged.
const FIRST_TOPIC_GRACE: Duration = Duration::from_secs(10);

pub(super) const NO_MATCH_REMEDY: &str = "A pattern is a regular expression for the whole name, such as \
    \"orders-.*\". Check the pattern and the permissions";

/// Tracks the warnings that the consumer has logged for one pattern.
#[derive(Default)]
pub(super) struct PatternWarnings {
    first_topic: FirstTopic,
    rejected: BTreeSet<String>,
}

#[derive(Default)]
enum FirstTopic {
    #[default]
    NotListed,
    AwaitedSince(Instant),
    FoundOrReported,
}

impl PatternWarnings {
    /// Warns once if a service's pattern has never matched. Returns the delay after which another listing must decide.
    pub(super) fn check_first_topic(&mut self, pattern: &Pattern, has_topics: bool) -> Option<Duration> {
        match self.first_topic {
            _ if has_topics || !self.rejected.is_empty() => self.first_topic = FirstTopic::FoundOrReported,
            FirstTopic::NotListed => {
                self.first_topic = FirstTopic::AwaitedSince(Instant::now());
                return Some(FIRST_TOPIC_GRACE);
            }
            FirstTopic::AwaitedSince(since) if since.elapsed() >= FIRST_TOPIC_GRACE => {
                self.first_topic = FirstTopic::FoundOrReported;
                logging::warn!(
                    target: "cursus_consumer::stalled",
                    "the consumer has nothing to read, because no topic matches {:?} yet. {NO_MATCH_REMEDY}",
                    pattern.as_str()
                );
            }
            FirstTopic::AwaitedSince(_) | FirstTopic::FoundOrReported => {}
        }
        None
    }

    /// Reports the new matching topics whose names are rejected. If they `are_required` by a job, it is incomplete.
    pub(super) fn check_names(&mut self, cx: &Context, pattern: &Pattern, listed: &[String], are_required: bool) {
        let new = listed.iter().filter(|name| pattern.matches(name) && !self.rejected.contains(*name));
        let problems = BTreeMap::from_iter(new.filter_map(|name| Some((name.clone(), problem_with(cx, name)?))));
        let Some(first) = problems.values().next() else { return };

        let explanation = format!(
            "the consumer skips {} of the topics that match {:?}: {first}. Use another name, or a pattern that \
             excludes such topics",
            problems.len(),
            pattern.as_str()
        );
        if are_required {
            cx.delivery.end.report(Event::Skipped(Reason::RejectedTopics(explanation)));
        } else {
            logging::warn!(target: "cursus_consumer::stalled", "{explanation}");
        }
        self.rejected.extend(problems.into_keys());
    }
}

fn problem_with(cx: &Context, name: &str) -> Option<String> {
    match Topic::new(name) {
        Ok(topic) => cx.settings.group_of(&topic).err().map(|error| error.message().to_owned()),
        Err(problem) => Some(problem.to_string()),
    }
}
