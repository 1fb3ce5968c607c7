//! Single paths through the state machine. `exploration` covers every order of events.

use super::*;
use crate::error::ErrorKind;

fn member() -> Member {
    Member::new("m-0001").unwrap()
}

fn assignment(generation: u64, partitions: &[u32], resumed: bool) -> Assignment {
    Assignment { generation, member: member(), partitions: partitions.to_vec(), resumed }
}

/// A member with partitions 0 and 1 at the given generation.
fn stable(generation: u64) -> Membership {
    let mut machine = Membership::new();
    machine.on(Input::Start);
    machine.on(Input::Located);
    machine.on(Input::Joined(assignment(generation, &[0], false)));
    machine.on(Input::Synced(assignment(generation, &[0, 1], false)));
    assert_eq!(machine.on(Input::Prepared), [Action::Confirmed, Action::Install]);
    assert!(machine.may_commit());
    machine
}

#[test]
fn a_fresh_member_locates_joins_syncs_prepares_and_installs() {
    let mut machine = Membership::new();
    assert_eq!(machine.on(Input::Start), [Action::Locate]);
    assert_eq!(machine.on(Input::Located), [Action::Join { resume: None }]);
    let joined = machine.on(Input::Joined(assignment(3, &[0], false)));
    assert_eq!(
        joined,
        [Action::Sync { member: member(), generation: 3 }],
        "a join's assignment may be stale: SYNC_GROUP is authoritative"
    );
    let synced = machine.on(Input::Synced(assignment(3, &[0, 1], false)));
    assert_eq!(synced, [Action::Prepare { partitions: vec![0, 1] }]);
    assert!(!machine.may_commit());
    assert_eq!(machine.on(Input::Prepared), [Action::Confirmed, Action::Install]);
    assert_eq!(machine.on(Input::Start), [], "started once");
}

#[test]
fn a_new_generation_ends_the_assignment_and_waits_for_its_fetchers() {
    let mut machine = stable(1);
    machine.on(Input::HeartbeatDue);
    let actions = machine.on(Input::RequestFailed {
        member: member(),
        generation: 1,
        failure: MembershipFailure::GenerationMismatch { current: 2 },
    });
    assert_eq!(
        actions,
        [Action::LoseAssignment(LossCause::NewGeneration), Action::Sync { member: member(), generation: 2 }]
    );
    assert!(!machine.may_commit());
    assert_eq!(machine.on(Input::Synced(assignment(2, &[1], false))), [], "the old fetchers are still running");
    assert_eq!(machine.on(Input::Stopped), [Action::Prepare { partitions: vec![1] }]);
}

#[test]
fn a_response_for_an_old_generation_is_ignored() {
    let mut machine = stable(5);
    let mismatch = MembershipFailure::GenerationMismatch { current: 5 };
    assert_eq!(machine.on(Input::RequestFailed { member: member(), generation: 4, failure: mismatch }), []);
    assert_eq!(
        machine.on(Input::RequestFailed { member: member(), generation: 4, failure: MembershipFailure::UnknownMember }),
        []
    );
    assert!(machine.may_commit());
}

#[test]
fn a_response_for_an_old_member_id_is_ignored_even_at_the_same_generation() {
    let mut machine = stable(1);
    // The restarted broker has no members, and starts at generation 1 again.
    machine.on(Input::RequestFailed { member: member(), generation: 1, failure: MembershipFailure::UnknownMember });
    let now = Assignment { member: Member::new("m-0002").unwrap(), ..assignment(1, &[0], false) };
    machine.on(Input::Stopped);
    machine.on(Input::Joined(now.clone()));
    machine.on(Input::Synced(now));
    machine.on(Input::Prepared);
    assert_eq!(
        machine.on(Input::RequestFailed { member: member(), generation: 1, failure: MembershipFailure::UnknownMember }),
        []
    );
    assert!(machine.may_commit());
}

#[test]
fn resuming_at_the_same_generation_keeps_the_assignment() {
    let mut machine = stable(2);
    let actions =
        machine.on(Input::RequestFailed { member: member(), generation: 2, failure: MembershipFailure::Retryable });
    assert_eq!(actions, [Action::Join { resume: Some((member(), 2)) }]);
    assert!(!machine.may_commit(), "commits wait until the coordinator has answered");
    assert_eq!(machine.on(Input::Failed(MembershipFailure::Retryable)), [Action::BackOff]);
    assert_eq!(machine.on(Input::Retry), [Action::Join { resume: Some((member(), 2)) }]);
    let resumed = machine.on(Input::Joined(assignment(2, &[0, 1], true)));
    assert_eq!(resumed, [Action::Confirmed, Action::Refresh]);
    assert!(machine.may_commit());
}

#[test]
fn resuming_at_another_generation_ends_the_assignment() {
    let mut machine = stable(2);
    machine.on(Input::RequestFailed { member: member(), generation: 2, failure: MembershipFailure::Retryable });
    let other = machine.on(Input::Joined(assignment(3, &[0, 1], true)));
    assert_eq!(
        other,
        [Action::LoseAssignment(LossCause::NewGeneration), Action::Sync { member: member(), generation: 3 }]
    );
    assert!(!machine.may_commit(), "another member may own these partitions now");
}

#[test]
fn a_failed_heartbeat_does_not_supersede_a_request_in_flight() {
    let mut machine = stable(2);
    let fenced = |failure| Input::RequestFailed { member: member(), generation: 2, failure };
    machine.on(fenced(MembershipFailure::Retryable));
    let before = machine.ticket();
    assert_eq!(machine.on(fenced(MembershipFailure::Retryable)), [], "the member is being resumed already");
    assert_eq!(machine.on(fenced(MembershipFailure::InTransition)), []);
    assert_eq!(machine.ticket(), before, "the pending response stays valid");
}

#[test]
fn a_successful_heartbeat_resets_the_backoff_only_when_stable() {
    let mut machine = stable(2);
    let alive = || Input::Alive { member: member(), generation: 2 };
    assert_eq!(machine.on(alive()), [Action::Confirmed]);
    assert_eq!(machine.on(Input::Alive { member: member(), generation: 1 }), []);
    machine.on(Input::RequestFailed { member: member(), generation: 2, failure: MembershipFailure::Retryable });
    machine.on(Input::Failed(MembershipFailure::Retryable));
    assert_eq!(machine.on(alive()), [], "otherwise the backoff would never grow");
}

#[test]
fn not_owner_at_the_current_generation_ends_the_assignment() {
    let mut machine = stable(5);
    let failure = MembershipFailure::GenerationMismatch { current: 5 };
    let actions = machine.on(Input::RequestFailed { member: member(), generation: 5, failure });
    assert_eq!(
        actions,
        [Action::LoseAssignment(LossCause::NewGeneration), Action::Sync { member: member(), generation: 5 }]
    );
}

#[test]
fn a_failed_resume_syncs_on_a_mismatch_and_joins_again_if_unknown() {
    let mut machine = stable(2);
    machine.on(Input::RequestFailed { member: member(), generation: 2, failure: MembershipFailure::Retryable });
    let late = machine.clone().on(Input::Failed(MembershipFailure::GenerationMismatch { current: 4 }));
    assert_eq!(
        late,
        [Action::LoseAssignment(LossCause::NewGeneration), Action::Sync { member: member(), generation: 4 }]
    );
    let forgotten = machine.on(Input::Failed(MembershipFailure::UnknownMember));
    assert_eq!(
        forgotten,
        [Action::LoseAssignment(LossCause::UnknownMember), Action::Join { resume: None }],
        "as a new member"
    );
    assert_eq!(machine.identity(), None);
}

#[test]
fn rapid_generation_changes_cause_a_backoff_until_an_assignment_is_installed() {
    let mut machine = stable(1);
    let mismatch = |current| MembershipFailure::GenerationMismatch { current };
    machine.on(Input::RequestFailed { member: member(), generation: 1, failure: mismatch(2) });
    for current in 3..5 {
        let again = [Action::Sync { member: member(), generation: current }];
        assert_eq!(machine.on(Input::Failed(mismatch(current))), again, "the first mismatches are retried immediately");
    }
    for current in [5, 7, 9, 11] {
        assert_eq!(machine.on(Input::Failed(mismatch(current))), [Action::BackOff]);
        assert_eq!(machine.on(Input::Retry), [Action::Sync { member: member(), generation: current }]);
        let moved_on = machine.on(Input::Failed(mismatch(current + 1)));
        let again = [Action::Sync { member: member(), generation: current + 1 }];
        assert_eq!(moved_on, again, "a change during the backoff causes no further backoff");
    }
    machine.on(Input::Stopped);
    machine.on(Input::Synced(assignment(12, &[0], false)));
    machine.on(Input::Prepared);
    let calm = machine.on(Input::RequestFailed { member: member(), generation: 12, failure: mismatch(13) });
    assert_eq!(
        calm,
        [Action::LoseAssignment(LossCause::NewGeneration), Action::Sync { member: member(), generation: 13 }]
    );
}

/// One machine per phase, plus one in backoff for each phase that sends a request.
fn in_each_phase() -> Vec<Membership> {
    let mut all = vec![Membership::new()];
    let mut along = |mut machine: Membership, path: Vec<Input>| {
        for input in path {
            machine.on(input);
            let mut paused = machine.clone();
            if paused.on(Input::Failed(MembershipFailure::Retryable)) == [Action::BackOff] {
                all.push(paused);
            }
            all.push(machine.clone());
        }
    };
    let joins = [Input::Start, Input::Located, Input::Joined(assignment(1, &[0], false))];
    along(Membership::new(), joins.clone().into());
    along(Membership::new(), [&joins[..2], &[Input::Close, Input::Joined(assignment(1, &[0], false))]].concat());
    along(Membership::new(), [&joins[..], &[Input::Synced(assignment(1, &[0], false)), Input::Prepared]].concat());
    let fenced = |failure| Input::RequestFailed { member: member(), generation: 1, failure };
    along(stable(1), vec![fenced(MembershipFailure::Retryable), fenced(MembershipFailure::UnknownMember)]);
    let moved_on = fenced(MembershipFailure::GenerationMismatch { current: 2 });
    along(stable(1), vec![moved_on, Input::Synced(assignment(2, &[0], false)), Input::Stopped]);
    along(stable(1), vec![Input::PollTimeout, Input::Left]);
    along(stable(1), vec![Input::PollTimeout, Input::Rejoin]);
    along(stable(1), vec![Input::Close, Input::Left]);
    all
}

#[test]
fn a_response_to_another_kind_of_request_is_ignored() {
    let inputs = [
        Input::Start,
        Input::Assigned(vec![7]),
        Input::Located,
        Input::Joined(assignment(9, &[7], false)),
        Input::Synced(assignment(9, &[7], false)),
        Input::Prepared,
        Input::Failed(MembershipFailure::Retryable),
        Input::Failed(MembershipFailure::UnknownMember),
        Input::Left,
        Input::Retry,
        Input::Rejoin,
    ];
    let mut phases = Vec::new();
    for machine in in_each_phase() {
        let (phase, backing_off) = (machine.phase, machine.backing_off);
        for input in &inputs {
            let waits = match input {
                Input::Start => phase == Phase::New,
                // A classic member ignores manual assignments.
                Input::Assigned(_) => false,
                Input::Located => phase == Phase::Locating && !backing_off,
                Input::Joined(_) => matches!(phase, Phase::Joining | Phase::Resuming) && !backing_off,
                Input::Synced(_) => phase == Phase::Syncing && !backing_off,
                Input::Prepared => phase == Phase::Preparing && !backing_off,
                Input::Left => matches!(phase, Phase::Departing | Phase::Returning | Phase::Leaving),
                Input::Failed(_) => {
                    let asks_nobody =
                        matches!(phase, Phase::New | Phase::Stopping | Phase::Stable | Phase::Away | Phase::Ended);
                    !asks_nobody && !backing_off
                }
                Input::Retry => backing_off,
                _ => matches!(phase, Phase::Departing | Phase::Away),
            };
            let mut after = machine.clone();
            let actions = after.on(input.clone());
            let changed = !actions.is_empty() || format!("{after:?}") != format!("{machine:?}");
            assert_eq!(changed, waits, "{input:?} led to {actions:?} in {machine:?}");
        }
        phases.push(phase as u8);
    }
    phases.sort_unstable();
    phases.dedup();
    assert_eq!(phases, (0..=Phase::Ended as u8).collect::<Vec<_>>(), "every phase is covered");
}

#[test]
fn only_phases_before_the_next_assignment_count_as_rebalancing() {
    for machine in in_each_phase() {
        let comes = matches!(machine.phase, Phase::Resuming | Phase::Syncing | Phase::Stopping | Phase::Preparing);
        assert_eq!(machine.is_rebalancing(), comes, "{machine:?}");
    }
}

#[test]
fn a_response_to_an_older_request_is_dropped() {
    let mut machine = Membership::new();
    machine.on(Input::Start);
    let old = machine.ticket();
    machine.on(Input::Located);
    assert_eq!(machine.on_response(old, Input::Failed(MembershipFailure::UnknownMember)), []);
    assert_eq!(machine.phase(), Phase::Joining);
}

#[test]
fn close_leaves_and_retries_a_generation_mismatch_immediately() {
    let mut machine = stable(1);
    assert_eq!(machine.on(Input::Close), [Action::Leave { member: member(), generation: 1 }]);
    let next_generation = machine.on(Input::Failed(MembershipFailure::GenerationMismatch { current: 2 }));
    assert_eq!(next_generation, [Action::Leave { member: member(), generation: 2 }]);
    assert_eq!(machine.on(Input::Left), [Action::Done { left: true }]);
    assert_eq!(machine.on(Input::HeartbeatDue), []);
}

#[test]
fn close_waits_for_a_join_in_flight_and_then_leaves() {
    let mut machine = Membership::new();
    machine.on(Input::Start);
    machine.on(Input::Located);
    assert_eq!(machine.on(Input::Close), []);
    assert_eq!(
        machine.on(Input::Joined(assignment(1, &[0], false))),
        [Action::Leave { member: member(), generation: 1 }]
    );
    assert_eq!(
        machine.on(Input::Failed(MembershipFailure::Retryable)),
        [Action::BackOff],
        "the request is retried while the cluster is in transition"
    );
    assert_eq!(machine.on(Input::Retry), [Action::Leave { member: member(), generation: 1 }]);
    assert_eq!(machine.on(Input::Failed(MembershipFailure::UnknownMember)), [Action::Done { left: true }]);
}

/// Fails every LEAVE_GROUP, and returns how many the machine sends.
fn leave_attempts(
    machine: &mut Membership,
    began: &[Action],
    mut failure: impl FnMut(u32) -> MembershipFailure,
) -> u32 {
    let mut tries = 0;
    let mut actions = began.to_vec();
    loop {
        match actions.last() {
            Some(Action::Leave { .. }) => {
                tries += 1;
                assert!(tries <= MAX_GENERATION_RETRIES, "the retries are unbounded");
                actions = machine.on(Input::Failed(failure(tries)));
            }
            Some(Action::BackOff) => actions = machine.on(Input::Retry),
            Some(Action::Sync { generation, .. }) => {
                actions = machine.on(Input::Synced(assignment(*generation, &[0], false)));
            }
            _ => return tries,
        }
    }
}

/// The failure of each try.
type Fails = fn(u32) -> MembershipFailure;

fn next_generation(tries: u32) -> MembershipFailure {
    MembershipFailure::GenerationMismatch { current: u64::from(tries) + 1 }
}

#[test]
fn leave_attempts_are_bounded() {
    for (failure, most) in
        [(next_generation as Fails, MAX_GENERATION_RETRIES), (|_| MembershipFailure::Retryable, MAX_LEAVE_ATTEMPTS)]
    {
        let mut machine = stable(1);
        let began = machine.on(Input::Close);
        assert_eq!(leave_attempts(&mut machine, &began, failure), most);
        assert_eq!(machine.phase(), Phase::Ended);
    }
}

#[test]
fn a_member_that_cannot_leave_after_a_poll_timeout_resumes_later() {
    let failures: [(Fails, u32, bool); 3] = [
        (next_generation, MAX_GENERATION_RETRIES, false),
        (|_| MembershipFailure::Retryable, MAX_LEAVE_ATTEMPTS, true),
        (|_| MembershipFailure::InTransition, MAX_LEAVE_ATTEMPTS, true),
    ];
    for (failure, most, may_be_known) in failures {
        let mut machine = stable(1);
        let began = machine.on(Input::PollTimeout);
        assert_eq!(leave_attempts(&mut machine, &began, failure), most);
        let resume = may_be_known.then(|| (member(), 1));
        assert_eq!(
            (machine.phase(), machine.is_member()),
            (Phase::Away, false),
            "the member expires without heartbeats"
        );
        assert_eq!(
            machine.on(Input::Rejoin),
            [Action::Join { resume }],
            "a second member would leave partitions unconsumed"
        );
    }
    let mut machine = stable(1);
    let began = machine.on(Input::PollTimeout);
    assert_eq!(
        leave_attempts(&mut machine, &began, |_| MembershipFailure::UnknownMember),
        1,
        "an unknown member needs no retry"
    );
}

#[test]
fn leaving_a_cluster_in_transition_is_retried_without_limit() {
    let mut machine = stable(1);
    machine.on(Input::Close);
    for _ in 0..100 {
        assert_eq!(machine.on(Input::Failed(MembershipFailure::InTransition)), [Action::BackOff]);
        assert!(matches!(machine.on(Input::Retry)[..], [Action::Leave { .. }]));
    }
    assert_eq!(machine.on(Input::Left), [Action::Done { left: true }]);
}

#[test]
fn a_lower_generation_is_accepted_only_if_it_persists() {
    let mut machine = stable(5);
    let mismatch = |current| MembershipFailure::GenerationMismatch { current };
    let resume = [Action::Join { resume: Some((member(), 5)) }];
    assert_eq!(machine.on(Input::RequestFailed { member: member(), generation: 5, failure: mismatch(1) }), resume);
    assert_eq!(machine.on(Input::Failed(mismatch(1))), [Action::BackOff], "the coordinator is replaying its log");
    assert_eq!(machine.on(Input::Retry), resume);
    let mut recovered = machine.clone();
    recovered.on(Input::Joined(assignment(5, &[0, 1], true)));
    assert!(recovered.may_commit(), "the assignment never ended");
    // A persistent lower generation is accepted.
    for _ in 0..20 {
        let actions = machine.on(Input::Failed(mismatch(1)));
        if actions.iter().any(|action| matches!(action, Action::LoseAssignment(_))) {
            return;
        }
        machine.on(Input::Retry);
    }
    panic!("the lower generation was never accepted");
}

#[test]
fn a_generation_mismatch_without_a_member_id_leads_to_another_join() {
    let mut machine = Membership::new();
    machine.on(Input::Start);
    machine.on(Input::Located);
    assert_eq!(machine.on(Input::Failed(MembershipFailure::GenerationMismatch { current: 7 })), [Action::BackOff]);
    assert_eq!(machine.on(Input::Retry), [Action::Join { resume: None }]);
}

#[test]
fn an_unknown_member_without_an_assignment_backs_off_before_joining() {
    let mut machine = Membership::new();
    machine.on(Input::Start);
    machine.on(Input::Located);
    machine.on(Input::Joined(assignment(1, &[0], false)));
    assert_eq!(
        machine.on(Input::Failed(MembershipFailure::UnknownMember)),
        [Action::BackOff],
        "each join could leave a stale member"
    );
    assert_eq!(machine.on(Input::Retry), [Action::Join { resume: None }]);
}

#[test]
fn a_fatal_response_fails_the_membership() {
    let mut machine = Membership::new();
    machine.on(Input::Start);
    machine.on(Input::Located);
    let error = Error::new(ErrorKind::GroupTopicMismatch, "another topic");
    assert_eq!(machine.on(Input::Failed(MembershipFailure::Fatal(error))), [Action::Fail]);
    assert_eq!(machine.error().unwrap().kind(), ErrorKind::GroupTopicMismatch);
    assert_eq!(machine.on(Input::Close), [Action::Done { left: true }], "there is no answer to wait for");
}

#[test]
fn the_first_of_two_fatal_errors_is_reported() {
    let mut machine = stable(1);
    let fatal = |kind| MembershipFailure::Fatal(Error::new(kind, "not authorized"));
    machine.on(Input::HeartbeatDue);
    assert_eq!(
        machine.on(Input::RequestFailed { member: member(), generation: 1, failure: fatal(ErrorKind::Authorization) }),
        [Action::Fail]
    );
    assert_eq!(
        machine.on(Input::RequestFailed { member: member(), generation: 1, failure: fatal(ErrorKind::Authentication) }),
        []
    );
    assert_eq!(machine.error().unwrap().kind(), ErrorKind::Authorization);
}

#[test]
fn close_waits_for_a_join_even_after_a_fatal_error() {
    let mut machine = stable(1);
    let error = Error::new(ErrorKind::Authorization, "not authorized");
    machine.on(Input::RequestFailed { member: member(), generation: 1, failure: MembershipFailure::Fatal(error) });
    let forgotten =
        machine.on(Input::RequestFailed { member: member(), generation: 1, failure: MembershipFailure::UnknownMember });
    assert_eq!(forgotten, [Action::LoseAssignment(LossCause::UnknownMember), Action::Join { resume: None }]);
    assert_eq!(machine.on(Input::Close), [], "close waits for the join, whose member must leave");
    let joined = machine.on(Input::Joined(assignment(2, &[0], false)));
    assert_eq!(joined, [Action::Leave { member: member(), generation: 2 }]);
}

#[test]
fn a_poll_timeout_leaves_and_the_next_poll_joins_again() {
    let mut machine = stable(3);
    let leave = |generation| Action::Leave { member: member(), generation };
    assert_eq!(machine.on(Input::PollTimeout), [Action::TimeOut, leave(3)]);
    assert!(!machine.may_commit() && !machine.is_member(), "no heartbeat keeps it alive");
    assert_eq!(machine.on(Input::PollTimeout), [], "once");
    machine.on(Input::Stopped);
    assert_eq!(machine.on(Input::Failed(MembershipFailure::GenerationMismatch { current: 4 })), [leave(4)]);
    assert_eq!(machine.on(Input::Left), []);
    assert_eq!((machine.phase(), machine.identity()), (Phase::Away, None));
    assert_eq!(machine.on(Input::Rejoin), [Action::Join { resume: None }], "as a new member");
    machine.on(Input::Joined(assignment(6, &[0], false)));
    machine.on(Input::Synced(assignment(6, &[0], false)));
    assert!(machine.on(Input::Prepared).contains(&Action::Install));
}

#[test]
fn a_poll_during_a_leave_rejoins_after_it() {
    let mut machine = stable(3);
    machine.on(Input::PollTimeout);
    assert_eq!(machine.on(Input::Rejoin), []);
    assert_eq!(machine.on(Input::Left), [Action::Join { resume: None }]);
}

#[test]
fn a_manual_assignment_never_joins_and_installs_the_latest_partitions() {
    let mut machine = Membership::manual(member());
    assert_eq!(machine.on(Input::Start), []);
    assert_eq!(machine.on(Input::Assigned(vec![0])), [Action::Locate]);
    assert_eq!(machine.on(Input::Assigned(vec![1])), [], "the pending step will use them");
    assert_eq!(machine.on(Input::Located), [Action::Prepare { partitions: vec![1] }]);
    let late = machine.ticket();
    assert_eq!(machine.on(Input::Assigned(vec![2])), [Action::Prepare { partitions: vec![2] }]);
    assert_eq!(machine.on_response(late, Input::Prepared), [], "that lookup was superseded");
    assert_eq!(machine.on(Input::Prepared), [Action::Confirmed, Action::Install]);
    assert_eq!(machine.on(Input::HeartbeatDue), []);
    assert_eq!(machine.on(Input::PollTimeout), [], "no other member waits for its partitions");
    assert!(!machine.may_commit());
    assert_eq!(machine.on(Input::Assigned(vec![0, 3])), [Action::ClearAssignment]);
    assert_eq!(machine.on(Input::Assigned(vec![4])), []);
    assert_eq!(machine.on(Input::Stopped), [Action::Prepare { partitions: vec![4] }]);
    assert_eq!(machine.on(Input::Close), [Action::Done { left: true }]);
}

/// An incremental member with partitions 0 and 1.
fn incremental() -> Membership {
    let mut machine = Membership::incremental(member());
    machine.on(Input::Start);
    machine.on(Input::Assigned(vec![0, 1]));
    machine.on(Input::Located);
    machine.on(Input::Prepared);
    assert!(machine.may_commit());
    machine
}

#[test]
fn an_incremental_assignment_adds_to_the_current_one() {
    let mut machine = incremental();
    assert_eq!(machine.on(Input::Assigned(vec![2])), [Action::Prepare { partitions: vec![2] }]);
    assert!(machine.may_commit(), "the current partitions keep running");
    assert_eq!(machine.on(Input::Prepared), [Action::Confirmed, Action::Install]);
}

#[test]
fn an_evicted_member_clears_its_assignment_and_accepts_a_new_one() {
    let mut machine = incremental();
    assert_eq!(machine.on(Input::Evicted), [Action::ClearAssignment]);
    assert!(!machine.may_commit());
    assert_eq!(machine.on(Input::Stopped), [Action::Install], "the empty assignment is installed");
    assert_eq!(machine.on(Input::Assigned(vec![1])), [Action::Prepare { partitions: vec![1] }]);
}

#[test]
fn an_error_from_before_an_eviction_does_not_evict_again() {
    let mut machine = incremental();
    machine.set_generation(5);
    machine.on(Input::Evicted);
    let refused = Input::RequestFailed { member: member(), generation: 5, failure: MembershipFailure::UnknownMember };
    assert_eq!(machine.on(refused), []);
}

#[test]
fn an_eviction_supersedes_the_start_offset_lookup() {
    let mut machine = incremental();
    machine.on(Input::Assigned(vec![2]));
    let asked = machine.ticket();
    machine.on(Input::Evicted);
    assert_eq!(machine.on_response(asked, Input::Prepared), []);
    machine.on(Input::Stopped);
    assert_eq!(machine.on_response(asked, Input::Prepared), []);
}

#[test]
fn an_incremental_member_revalidates_on_a_mismatch_and_loses_all_if_unknown() {
    let mut machine = incremental();
    let fenced = |failure| Input::RequestFailed { member: member(), generation: 0, failure };
    assert_eq!(machine.on(fenced(MembershipFailure::GenerationMismatch { current: 4 })), [Action::Revalidate]);
    assert!(machine.may_commit(), "the protocol decides which partitions are lost");
    assert_eq!(machine.on(fenced(MembershipFailure::UnknownMember)), [Action::LoseAll]);
}
