//! The errors that a broker returns if it cannot forward a request to another broker.

use super::context::Refused;
use crate::state::{Leaderless, State};

/// Checks that another broker is reachable. If that broker is paused, the error has its index in `awaits`, which makes
/// `Context::execute` wait for it to resume before failing the request.
pub(super) fn reach(state: &State, broker: usize) -> Result<(), Refused> {
    if state.is_running(broker) {
        return Ok(());
    }
    let address = state.raft_address(broker);
    let forward = |problem: &str| format!("failed to forward request to {address}: {problem}");
    if state.is_paused(broker) {
        let text = forward(&format!("failed to read response length: read tcp {address}: i/o timeout"));
        return Err(Refused { text, awaits: Some(broker) });
    }
    Err(forward(&format!("dial tcp {address}: connect: connection refused")).into())
}

/// Checks that Raft can replicate a group, offset or transaction change. Fails with `code` if it cannot.
pub(super) fn check_quorum(state: &State, code: &str) -> Result<(), Refused> {
    if !state.is_cluster() {
        return Ok(());
    }
    let missing = match state.raft_leader() {
        Ok(_) => return Ok(()),
        Err(Leaderless::Vacant) => "leader unknown, cannot process command: no leader available from Raft".into(),
        Err(Leaderless::Away(leader)) => match reach(state, leader) {
            Ok(()) => return Ok(()),
            Err(refused) => refused,
        },
    };
    Err(missing.within(|reason| format!("forward raft apply to leader: {reason}")).because(code))
}

/// Checks that the Raft leader, which executes all topic commands, is reachable.
pub(super) fn check_raft_leader(state: &State) -> Result<(), Refused> {
    if !state.is_cluster() {
        return Ok(());
    }
    match state.raft_leader() {
        Ok(_) => Ok(()),
        Err(Leaderless::Vacant) => Err("no_raft_leader".into()),
        Err(Leaderless::Away(leader)) => reach(state, leader).map_err(|refused| {
            refused.because(&format!("forward_to_leader_failed leader={}", state.raft_address(leader)))
        }),
    }
}
