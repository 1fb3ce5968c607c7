//! Checks that members join only when necessary. A redundant join leaves a stale member, whose partitions stall until it expires.

use std::collections::BTreeSet;
use std::sync::Arc;

use cursus_consumer::{Consumer, State};
use cursus_wire::reply::Assignment;
use cursus_wire::{BrokerError, Meaning, TextReply};

use super::ownership::membership;
use super::{Oracle, OracleState};

impl Oracle {
    /// The ids of the live members. One without an id is named after its host.
    pub(crate) fn identities(&self) -> BTreeSet<String> {
        let facts = self.facts();
        let living = facts.members.iter().filter_map(|(host, watched)| Some((host, watched.consumer.upgrade()?)));
        let living = living.filter(|(_, consumer)| !matches!(consumer.state(), State::Closing | State::Closed));
        let called = |(host, consumer): (&usize, Arc<Consumer>)| {
            membership(&consumer).map_or_else(|error| format!("host {host}: {error}"), |metadata| metadata.member)
        };
        living.map(called).collect()
    }

    /// Records a poll timeout. The member has left, if its coordinator was reachable.
    pub(crate) fn poll_timed_out(&self, host: usize) {
        self.facts().gone(host);
    }

    /// How many requests to join or resume have been sent.
    pub(crate) fn joins(&self) -> u64 {
        self.facts().joins
    }
}

impl OracleState {
    /// Checks a request to join as a new member.
    pub(super) fn joins_as_new(&mut self, host: usize) {
        self.check("a current member does not join again");
        if let Some(member) = self.members.get(&host).and_then(|watched| watched.member.clone()) {
            self.fail(format_args!("host {host} joins again while it is still member {member}"));
        }
        if self.wires.joining(host).next().is_some() {
            self.fail(format_args!("host {host} joins while its join on another connection is in flight"));
        }
    }

    /// Records a join response.
    pub(super) fn joined(&mut self, host: usize, answer: &[u8]) {
        let Some(Ok(joined)) = std::str::from_utf8(answer).ok().map(Assignment::from_text) else { return };
        // The broker's four-digit suffix may repeat an earlier member's id.
        self.wires.begin(joined.member.as_str());
        if let Some(watched) = self.members.get_mut(&host) {
            watched.member = Some(joined.member.to_string());
        }
    }

    /// Checks whether a response ends the membership. An unknown group does not: only a recovering broker reports that.
    pub(super) fn is_told(&mut self, host: usize, is_heartbeat: bool, answer: &[u8]) {
        let Some(Ok(error)) = std::str::from_utf8(answer).ok().and_then(BrokerError::parse) else { return };
        if error.meaning() == Meaning::MemberNotFound || is_heartbeat && error.code == "cooperative_fenced" {
            self.gone(host);
        }
    }

    /// Records that a member was removed or has tried to leave.
    pub(super) fn gone(&mut self, host: usize) {
        if let Some(watched) = self.members.get_mut(&host) {
            watched.member = None;
        }
    }
}
