//! Hashes equivalent worlds equally, so that the search visits each once.

use std::hash::{DefaultHasher, Hash, Hasher};

use super::member::{ModelMember, id, set};
use super::world::World;
use crate::group::membership::Membership;

/// Members are interchangeable.
impl Hash for World {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        let Self { members, coordinator, delayed, limits } = self;
        let mut members: Vec<_> = members
            .iter()
            .map(|member| {
                let mut hasher = DefaultHasher::new();
                member.hash(&mut hasher);
                hasher.finish()
            })
            .collect();
        members.sort_unstable();
        let mut delayed = delayed.clone();
        delayed.sort_unstable();
        (members, coordinator, delayed, limits).hash(hasher);
    }
}

/// A ticket matters only in whether it is the current one.
impl Hash for ModelMember {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        let Self {
            machine,
            calls,
            heartbeat,
            commit,
            installed,
            target,
            prepared,
            stopping,
            timed_out,
            leave_failed,
            unknown,
            failed,
            closed,
            done,
            left,
        } = self;
        let Membership {
            phase,
            backing_off,
            identity,
            partitions,
            is_assigned,
            stopping: machine_stopping,
            heartbeat_in_flight,
            closing,
            generation_retries,
            stale_responses,
            was_assigned,
            leave_attempts,
            assigner,
            error,
            ticket,
        } = machine;
        (*phase as u8, backing_off, identity.as_ref().map(|(member, generation)| (id(member), *generation)))
            .hash(hasher);
        (set(partitions), is_assigned, machine_stopping, heartbeat_in_flight, closing, was_assigned).hash(hasher);
        // Cap the counters at their limits. Otherwise a growing counter would hide a cycle.
        ((*generation_retries).min(4), (*stale_responses).min(11), (*leave_attempts).min(6)).hash(hasher);
        (*assigner as u8, error.is_some()).hash(hasher);
        let mut calls: Vec<_> = calls.iter().map(|call| (call.ticket == *ticket, call.request, call.reply)).collect();
        calls.sort_unstable();
        (calls, heartbeat, commit, installed, target, prepared, stopping).hash(hasher);
        (timed_out, leave_failed, unknown, failed, closed, done, left).hash(hasher);
    }
}
