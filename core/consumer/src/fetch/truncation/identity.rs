//! Notices that a topic was recreated or truncated, which replaces its logs and restarts their offsets at 0.
//!
//! Each assignment reads the logs' identity before its first record. Brokers refuse to replace a log while a group of its
//! topic has members, so only a consumer without a group has to ask again: in each metadata interval, and whenever the
//! fingerprints show a change. A run with checkpoints must not write even one record of another log, so it also asks for
//! each connection and, without a group, for each response that has records.

use tokio::time::Instant;

use super::verifier::{Verdict, Verifier};
use crate::log_identity::LogIdentity;
use crate::transport::RequestError;

impl Verifier {
    /// Learns the log's identity if the assignment has not yet. Returns a verdict if the log was replaced during it.
    pub(super) async fn identify(&self) -> Result<Option<Verdict>, RequestError> {
        let is_identified = self.history.lock().is_identified_in(self.state.epoch);
        if !is_identified {
            let identity = self.look_up_identity(self.assigned_at).await?;
            self.history.lock().on_assigned(self.state.epoch, identity);
        } else if self.cx.delivery.checkpoints.are_used() {
            return self.check_identity().await;
        }
        Ok(None)
    }

    /// Returns a verdict if the log has been replaced during the assignment.
    pub(in crate::fetch) async fn check_identity(&self) -> Result<Option<Verdict>, RequestError> {
        let Some(identity) = self.look_up_identity(Instant::now()).await? else { return Ok(None) };
        let mut history = self.history.lock();
        if history.identity.is_some_and(|known| known.is_replaced_by(identity)) {
            return Ok(Some(Verdict::Replaced(identity)));
        }
        history.identity = Some(identity);
        Ok(None)
    }

    /// Only a run with checkpoints fails without an answer. Other consumers assume the known log, because leaders may still
    /// serve records while a cluster has no Raft leader, and no topic can be replaced in that time.
    async fn look_up_identity(&self, time: Instant) -> Result<Option<LogIdentity>, RequestError> {
        match self.identities.after(time).await {
            Err(_) if !self.cx.delivery.checkpoints.are_used() => Ok(self.history.lock().identity),
            result => result,
        }
    }

    /// Whether a recreation of the topic is certain to change the identity.
    pub(in crate::fetch) fn has_topic_id(&self) -> bool {
        self.history.lock().identity.is_some_and(|identity| identity.digest().is_some())
    }

    pub(in crate::fetch) fn has_group(&self) -> bool {
        self.cx.settings.group_id().is_some()
    }
}
