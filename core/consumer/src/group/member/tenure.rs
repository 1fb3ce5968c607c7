//! Withdraws a member's unsent commits when its member id or generation changes.

use tokio_util::sync::CancellationToken;

use crate::{group::membership::Membership, offsets::MemberGeneration};

/// The time in which a member keeps its id and generation.
#[derive(Default)]
pub(super) struct Tenure {
    holder: Option<MemberGeneration>,
    /// Cancelling it withdraws the commits that have not been sent.
    ended: CancellationToken,
}

impl Tenure {
    /// Returns the token for the commits of this tenure.
    pub(super) fn token(&self) -> CancellationToken {
        self.ended.clone()
    }

    /// Begins a new tenure if the state machine's member id or generation has changed.
    pub(super) fn follow(&mut self, machine: &Membership) {
        let holder =
            machine.tenure().map(|(member, generation)| MemberGeneration { member: member.clone(), generation });
        if holder != self.holder {
            self.holder = holder;
            self.withdraw_commits();
        }
    }

    /// Cancels the current token, and gives later commits a new one.
    pub(super) fn withdraw_commits(&mut self) {
        self.ended.cancel();
        self.ended = CancellationToken::new();
    }
}
