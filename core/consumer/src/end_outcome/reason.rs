//! The reasons why a job is incomplete, each with its remedy.

use cursus_wire::Topic;

use crate::logging;
use crate::settings::Spelling;
use crate::sightings::Subject;
use crate::types::{TopicPartition, listed};

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Reason {
    /// The application stopped or closed the consumer before the end.
    Stopped,
    Failed(String),
    /// A topic that was subscribed to by name does not exist.
    MissingTopic(Topic),
    /// A pattern has given up on topics that may be missing only because of a restart.
    DeniedInRestart(Subject),
    /// A pattern matches topics whose names the consumer rejects. The text has the first name and the remedy.
    RejectedTopics(String),
    OutOfReach {
        partition: TopicPartition,
        position: u64,
        end: u64,
        obstacle: Obstacle,
    },
    /// This many offsets were skipped, as the statistic `lost_records` counts them.
    LostRecords(u64),
    /// A rebalance has moved a partition forward again, after a seek back.
    InterruptedReplay(TopicPartition),
    /// A log was truncated, and no record shows where.
    UnlocatedLoss(TopicPartition),
    /// The log whose end the job had looked up no longer exists.
    ReplacedLog(TopicPartition),
    /// The application has chosen a position beyond the end of the log.
    PastEnd {
        partition: TopicPartition,
        position: u64,
        end: u64,
    },
    /// The group does not assign these partitions.
    Unassigned {
        partitions: Vec<TopicPartition>,
        cure: String,
    },
    FlushFailed,
    FlushTimedOut,
    FlushRebalanced,
    FlushClosed,
    Rewound,
    CommitFailed(Vec<TopicPartition>),
    /// Records stayed uncommitted after an `ack` or a commit had failed with this message.
    Refused(String),
    LateCommit,
}

/// The broker condition that keeps a partition from reaching its end offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Obstacle {
    Watermark,
    ShortLog,
    Denied,
}

impl Obstacle {
    fn describe(self) -> &'static str {
        match self {
            Self::Watermark => {
                "its high watermark stays below the last records. A write that the brokers refused can leave such \
                 records, and so can a hung replica"
            }
            Self::ShortLog => "its log has become shorter",
            Self::Denied => "the brokers keep reporting it as unknown",
        }
    }
}

impl Reason {
    pub(super) fn log(&self, spelling: Spelling) {
        let message = self.describe(spelling);
        match self {
            // The application knows of these already, so they appear only if it has configured logging.
            Self::Stopped | Self::Failed(_) => logging::warn!(target: "cursus_consumer::reading", "{message}"),
            _ => logging::warn!(target: "cursus_consumer::stalled", "{message}"),
        }
    }

    fn describe(&self, spelling: Spelling) -> String {
        let incomplete = |explanation: &str| format!("the job is incomplete, because {explanation}");
        match self {
            Self::Stopped => incomplete("it was stopped or closed before its end. Run it again to read the rest"),
            Self::Failed(error) => incomplete(&format!("an error has closed it: {error}. Fix that, and run it again")),
            Self::MissingTopic(topic) => format!(
                "the job ends without topic {topic}, because the brokers report it as missing. Check its name and the \
                 brokers, and run the job again"
            ),
            Self::DeniedInRestart(subject) => incomplete(&format!(
                "brokers that may still be recovering from a restart report {subject} as missing. Check the brokers, \
                 and run it again"
            )),
            Self::RejectedTopics(explanation) => incomplete(explanation),
            Self::OutOfReach { partition, position, end, obstacle } => format!(
                "the job ends {partition} at offset {position} instead of {end}, because {}. Check the brokers, and \
                 run it again",
                obstacle.describe()
            ),
            Self::LostRecords(count) => incomplete(&format!(
                "{count} of its offsets were deleted before it read them, probably by retention. Have their producer \
                 send them again, and raise the topic's retention or run the job more often"
            )),
            Self::InterruptedReplay(partition) => incomplete(&interrupted_replay(partition, spelling)),
            Self::ReplacedLog(partition) => incomplete(&format!(
                "the log of {partition} was replaced while the job read it. Run the job again to read the new log"
            )),
            Self::PastEnd { partition, position, end } => incomplete(&format!(
                "its position {position} in {partition} is past the log end {end}. If that offset was stored before \
                 the topic was recreated, delete it"
            )),
            Self::UnlocatedLoss(partition) => incomplete(&format!(
                "the log of {partition} was truncated, and the job may not have gone back far enough. Replay that \
                 partition from its beginning"
            )),
            Self::Unassigned { partitions, cure } => format!(
                "the job ends without {}, because its group assigns only the partitions that the topic had \
                 before. To consume them, {cure}",
                listed(partitions)
            ),
            Self::FlushFailed => incomplete(
                "its last revocation callback failed, which may have had records to write. Fix that error, and run \
                 the job again",
            ),
            Self::FlushTimedOut => incomplete(&format!(
                "the application did not finish its last records or callbacks in time. Uncommitted records will be \
                 redelivered; raise {} or the timeout of your stop to avoid that",
                spelling.spell("max_poll_interval_ms")
            )),
            Self::FlushRebalanced => incomplete(
                "a rebalance interrupted the flush of its last records. Run it again to receive the uncommitted ones",
            ),
            Self::FlushClosed => incomplete(
                "it was closed during the flush of its last records. Acknowledge or commit them before you close it",
            ),
            Self::Rewound => incomplete(
                "records were put back, as by a nack or a seek, after it had delivered its last one. Run it again to \
                 receive those that were not committed",
            ),
            Self::CommitFailed(partitions) => incomplete(&format!(
                "its last commit of {} was not confirmed. Check the brokers, and run it again",
                listed(partitions)
            )),
            Self::Refused(error) => {
                incomplete(&format!("it has left records uncommitted after a call to finish them had failed: {error}"))
            }
            Self::LateCommit => {
                incomplete(&format!("a commit or an acknowledgement came after its loop. {}", sink_remedy(spelling)))
            }
        }
    }
}

/// Says that a rebalance has undone a seek to before the committed offset, and how to repeat that seek.
pub(crate) fn interrupted_replay(partition: &TopicPartition, spelling: Spelling) -> String {
    let callback = if spelling == Spelling::Camel { "an 'assigned' listener" } else { "on_assigned" };
    format!(
        "a rebalance has interrupted the replay of {partition}, which would continue at its committed offset. Seek in \
         {callback}, or replay without a group"
    )
}

/// Tells an application that collects records how to commit the last ones.
pub(crate) fn sink_remedy(spelling: Spelling) -> &'static str {
    match spelling {
        Spelling::Snake => {
            "To write records in chunks, either ack each batch of batches(max_records, max_wait), or set commit_mode \
             to manual, and flush and commit your buffer in on_revoked too"
        }
        Spelling::Camel => {
            "To write records in chunks, either ack each batch of batches({ maxRecords, maxWaitMs }), or set commitMode \
             to manual, and flush and commit your buffer in a 'revoked' listener too"
        }
    }
}
