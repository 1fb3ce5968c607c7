//! Generates a plan from a seed.

use cursus_wire::WireVersion;

use super::{Action, COMMANDS, MemberPlan, Plan, SUBSCRIPTION_COMMANDS, Step, Style};
use crate::draw::Draw;

const ERRORS: [&str; 10] = [
    "raft_apply_failed reason=\"node is not the leader\"",
    "cluster_metadata_unavailable",
    "coordinator_not_available",
    "offset_manager_not_available",
    "forward_to_coordinator_failed reason=timeout",
    "leader_not_found",
    "NOT_COORDINATOR",
    "NOT_LEADER",
    "request_cancelled",
    "an_error_that_nobody_has_heard_of reason=none",
];

/// The duration of fault injection.
pub(super) const FAULT_PHASE_MS: u64 = 60_000;

impl Plan {
    /// Generates the plan for a seed.
    pub fn drawn(seed: u64) -> Self {
        let draw = Draw::seeded(seed);
        let brokers = if draw.one_in(5) { 1 } else { draw.between(2, 3) as usize };
        let partitions = draw.between(1, 6) as u32;
        let latest = draw.one_in(8);
        let crowd = if draw.one_in(25) { draw.between(6, 20) } else { draw.between(1, 5) };
        let members: Vec<MemberPlan> = (0..crowd).map(|_| member(&draw)).collect();
        let mut plan = Self {
            seed,
            wire_version: WireVersion::V1,
            brokers,
            partitions,
            commit_lag_ms: if draw.one_in(2) { 0 } else { 100 },
            leader_election_ms: draw.pick(&[100, 500, 5_000]),
            news_lag_ms: draw.pick(&[0, 100]),
            recovery_ms: draw.pick(&[0, 500, 3_000]),
            session_timeout_ms: draw.pick(&[0, 0, 7_000, 30_000]),
            reset: if latest { "latest" } else { "earliest" }.to_owned(),
            subscription: false,
            cooperative: false,
            multi_topic: false,
            rests: draw.one_in(4),
            members,
            steps: Vec::new(),
        };
        plan.steps = steps(&plan, &draw);
        plan
    }

    /// Adds a restart of all brokers, one of which returns early. The topic is never deleted, so no member may miss it.
    #[must_use]
    pub fn with_cluster_restart(mut self) -> Self {
        let draw = Draw::seeded(!self.seed);
        let (at_ms, ms) = (draw.below(FAULT_PHASE_MS), draw.pick(&[8_000, 25_000, 60_000]));
        let broker = draw.below(self.brokers as u64) as usize;
        self.steps.retain(|step| !matches!(step.what, Action::Delete { .. }));
        self.steps.push(Step { at_ms, what: Action::RestartCluster { broker, ms } });
        // All faults end with the last step, so one must follow the restart.
        self.steps.push(Step { at_ms: at_ms + ms, what: Action::Produce { partition: 0, count: 10, size: 0 } });
        self.steps.sort_by_key(|step| step.at_ms);
        self
    }

    /// Converts the plan to a subscription group, redirecting faults to the equivalent commands.
    #[must_use]
    pub fn in_subscription_group(mut self) -> Self {
        self.subscription = true;
        for step in &mut self.steps {
            // A subscription group treats a recreated topic as a new one, and reads it from the start.
            if let Action::Delete { .. } = step.what {
                step.what = Action::Grow;
            }
            let Some(command) = step.what.command_mut() else { continue };
            match command.as_str() {
                "JOIN_GROUP" | "SYNC_GROUP" | "HEARTBEAT" => *command = SUBSCRIPTION_COMMANDS[0].to_owned(),
                "LEAVE_GROUP" => *command = SUBSCRIPTION_COMMANDS[1].to_owned(),
                _ => {}
            }
        }
        self
    }
}

/// The styles, each with a `commit_mode` that it supports. A repeated row is drawn more often.
const APPLICATIONS: [(Style, Option<&str>); 16] = [
    (Style::Commit, Some("manual")),
    (Style::Commit, Some("manual")),
    (Style::Commit, Some("manual")),
    (Style::Commit, None),
    (Style::Commit, None),
    (Style::Commit, None),
    (Style::Polls, Some("auto")),
    (Style::Polls, None),
    (Style::Records, Some("auto")),
    (Style::Records, None),
    (Style::Batches, Some("auto")),
    (Style::Batches, None),
    (Style::Handlers, Some("auto")),
    (Style::Handlers, None),
    (Style::Acks, Some("ack")),
    (Style::Acks, Some("ack")),
];

fn member(draw: &Draw) -> MemberPlan {
    let (style, commit_mode) = draw.pick(&APPLICATIONS);
    let number = |name: &str, value: u64| (name.to_owned(), value.to_string());
    let heartbeat = draw.pick(&[500, 1_000, 3_000]);
    let mut settings = vec![
        ("mode".to_owned(), draw.pick(&["auto", "auto", "polling", "streaming"]).to_owned()),
        number("heartbeat_interval_ms", heartbeat),
        number("auto_commit_interval_ms", draw.pick(&[50, 500, 5_000])),
        number("max_poll_interval_ms", draw.pick(&[3_000, 300_000, 300_000])),
        number("max_poll_records", draw.pick(&[1, 7, 50, 500])),
        number("fetch_batch_size", draw.pick(&[1, 10, 100, 8_192])),
        number("fetch_wait_ms", draw.pick(&[0, 100, 500])),
        number("max_buffered_bytes", draw.pick(&[1, 2_000, 20_000, 67_108_864])),
        number("max_connections_per_broker", draw.between(1, 4)),
        number("max_streams_per_broker", draw.between(1, 8)),
        number("connect_timeout_ms", draw.pick(&[200, 1_000, 5_000])),
        number("request_timeout_ms", draw.pick(&[1_000, 3_000, 10_000])),
        number("retry_backoff_ms", draw.pick(&[10, 50])),
        number("retry_backoff_max_ms", draw.pick(&[200, 2_000])),
        number("metadata_refresh_ms", draw.pick(&[500, 2_000, 10_000])),
    ];
    settings.extend(commit_mode.map(|mode| ("commit_mode".to_owned(), mode.to_owned())));
    MemberPlan { style, settings, work_ms: draw.pick(&[0, 5, 20, 200]) }
}

fn steps(plan: &Plan, draw: &Draw) -> Vec<Step> {
    let mut steps = Vec::new();
    let mut at = |at_ms, what| steps.push(Step { at_ms, what });
    // Some records exist at the start, and the rest arrive during the faults.
    for partition in 0..plan.partitions {
        at(0, Action::Produce { partition, count: draw.below(60), size: 0 });
    }
    let seeks = draw.one_in(3);
    for _ in 0..draw.between(5, 40) {
        let partition = draw.below(plan.partitions.into()) as u32;
        let member = draw.below(plan.members.len() as u64) as usize;
        let what = match draw.below(12) {
            0 => Action::Marker { partition },
            1 => Action::Aborted { partition, count: draw.between(1, 3) },
            2 if seeks => Action::Seek { member, partition, by: draw.between(0, 60) as i64 - 40 },
            3 => Action::Pause { member, partition, ms: draw.below(5_000) },
            4 => Action::Ask { member },
            5 => Action::Start { member },
            6 if draw.one_in(4) => {
                Action::Produce { partition, count: draw.between(1, 4), size: draw.pick(&[20_000, 500_000]) }
            }
            6 if draw.one_in(4) => Action::Grow,
            _ => Action::Produce { partition, count: draw.between(1, 40), size: 0 },
        };
        at(draw.below(FAULT_PHASE_MS), what);
    }
    // Vary the number of faults, because some bugs appear only in quiet runs.
    let most = draw.pick(&[3, 10, 30]);
    let kinds: Vec<u64> = (0..draw.between(1, KINDS)).map(|_| draw.below(KINDS)).collect();
    for _ in 0..draw.between(1, most) {
        at(draw.below(FAULT_PHASE_MS), fault(plan, draw, draw.pick(&kinds)));
    }
    steps.sort_by_key(|step| step.at_ms);
    steps
}

/// The number of fault kinds.
const KINDS: u64 = 31;

fn fault(plan: &Plan, draw: &Draw, kind: u64) -> Action {
    let member = draw.below(plan.members.len() as u64) as usize;
    let broker = draw.below(plan.brokers as u64) as usize;
    let partition = draw.below(plan.partitions.into()) as u32;
    let command = || draw.pick(&COMMANDS).to_owned();
    let times = draw.pick(&[1, 1, 2, 5]);
    // Durations range from unnoticeable, through request timeouts, to longer than a session.
    let ms = draw.pick(&[50, 1_500, 6_000, 25_000]);
    match kind {
        0 | 1 => Action::Start { member },
        2 => Action::Close { member, timeout_ms: draw.pick(&[0, 200, 10_000]) },
        3 => Action::Drop { member },
        4 => Action::Kill { member },
        5 => Action::Isolate { member, ms },
        6 => Action::Unreachable { broker, ms },
        7 => Action::Partition { member, broker, ms },
        8 => Action::OneWay { member, broker, to_broker: draw.one_in(2), ms },
        9 => Action::Reset { broker },
        10 => Action::Slow { by_ms: draw.pick(&[20, 300, 1_500, 5_000]), ms },
        11 | 12 => Action::KillBroker { broker, ms },
        13 => Action::StopBroker { broker, ms },
        14 => Action::PauseBroker { broker, ms },
        15 => Action::DelayBroker { broker, by_ms: draw.pick(&[20, 300, 1_500, 5_000]), ms },
        16 => Action::MoveCoordinator { broker },
        17 => Action::MoveLeader { partition, broker },
        19 if draw.one_in(2) => {
            Action::FailReply { command: "BATCH_COMMIT".to_owned(), times, error: ERRORS[0].to_owned() }
        }
        18 | 19 => Action::Fail { command: command(), times, error: draw.pick(&ERRORS).to_owned() },
        20 => Action::LoseReply { command: command(), times },
        // Only fetch responses are duplicated. Wire v1 has no request ids, so no client could detect a duplicated FETCH_OFFSET
        // response.
        21 => Action::RepeatReply { command: draw.pick(&["CONSUME", "STREAM"]).to_owned(), times },
        22 => Action::Corrupt { command: command(), times },
        23 => Action::Hold { command: command(), ms },
        24 => Action::Expire { nth: member },
        25 => Action::CloseStreams {
            reason: draw.pick(&["timeout", "stopped", "removed", "error", "whatever"]).to_owned(),
        },
        26 => Action::Freeze { broker },
        27 => Action::Retention { partition },
        28 => Action::CloseAll { timeout_ms: draw.pick(&[200, 10_000, 30_000]) },
        29 => Action::Delete { ms },
        _ => match draw.below(2) {
            0 => Action::Swap { one: broker, other: draw.below(plan.brokers as u64) as usize },
            _ => Action::Advance { ms: draw.pick(&[1_000, 30_000]) },
        },
    }
}
