//! Scratch groups: group names that never commit, so that a read under one starts at the requested offset.

use std::collections::BTreeMap;
use std::sync::Arc;

use cursus_nonpoison::Mutex;
use cursus_wire::{Group, Meaning, Member, command::FindCoordinator, name::MAX_NAME};
use tokio::sync::OnceCell;
use tokio::time::timeout;

use crate::address::Address;
use crate::transport::{ConnectionPool, RequestError};

/// How many names are tried for one leader. A broker may coordinate no group at all.
const MAX_ATTEMPTS: u64 = 32;

/// Returns a scratch group that is unique to this member.
pub(crate) fn scratch_group(group: &Group, member: &Member) -> Group {
    with_suffix(group, &format!("~{member}"))
}

fn with_suffix(group: &Group, suffix: &str) -> Group {
    let end = group.as_str().floor_char_boundary(MAX_NAME.saturating_sub(suffix.len()));
    // The group name and member id are valid names and `~` is allowed, so the combined name is invalid only if the
    // member id has the maximum length. The real group is used then.
    Group::new(format!("{}{suffix}", &group.as_str()[..end])).unwrap_or_else(|_| group.clone())
}

/// For each leader, a scratch group that the leader itself coordinates. With any other name, a Wire v2 leader connects to
/// the group's coordinator for every read, and fails the read while that broker is down.
#[derive(Default)]
pub(crate) struct LocalScratchGroups(Mutex<BTreeMap<Address, Choice>>);

#[derive(Clone)]
struct Choice {
    /// The number of earlier choices. Each tries other names, so that it can also get away from a failed coordinator.
    round: u64,
    group: Arc<OnceCell<Group>>,
}

impl Choice {
    fn new(round: u64) -> Self {
        Self { round, group: Arc::default() }
    }
}

impl LocalScratchGroups {
    fn with_choice<T>(&self, leader: &Address, action: impl FnOnce(&mut Choice) -> T) -> T {
        let mut choices = self.0.lock();
        action(choices.entry(leader.clone()).or_insert_with(|| Choice::new(0)))
    }

    /// Returns the leader's scratch group, and chooses one if necessary. Any name works, so this never fails.
    pub(crate) async fn get(&self, pool: &ConnectionPool, leader: &Address, group: &Group, member: &Member) -> Group {
        let choice = self.with_choice(leader, |choice| choice.clone());
        let name = |attempt| with_suffix(group, &format!("~{member}~{}", choice.round * MAX_ATTEMPTS + attempt));
        let choose = || async {
            for attempt in 0..MAX_ATTEMPTS {
                match pool.call(leader, &FindCoordinator { group: name(attempt) }, None).await {
                    Ok(found) => {
                        if pool.routes().locate_coordinator(found, leader) == *leader {
                            return Ok(name(attempt));
                        }
                    }
                    Err(error) if error.means(&Meaning::Unauthorized) => break,
                    Err(RequestError::Broker(_)) => {}
                    Err(error) => return Err(error),
                }
            }
            Ok(name(0))
        };

        match timeout(pool.hedge_delay(), choice.group.get_or_try_init(choose)).await {
            Ok(Ok(group)) => group.clone(),
            _ => name(0),
        }
    }

    /// Discards a leader's scratch group after a read under it has failed, because its coordinator may have moved.
    pub(crate) fn discard(&self, leader: &Address, group: &Group) {
        self.with_choice(leader, |choice| {
            if choice.group.get() == Some(group) {
                *choice = Choice::new(choice.round + 1);
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_scratch_group_is_a_valid_name_that_differs_from_the_group() {
        let member = Member::new(format!("{}-1", "m".repeat(200))).unwrap();
        for group in ["billing".to_owned(), "g".repeat(255), "ž".repeat(127)] {
            let group = Group::new(group).unwrap();
            let scratch = scratch_group(&group, &member);
            assert_ne!(scratch, group);
            assert!(scratch.as_str().ends_with(member.as_str()));
        }
    }
}
