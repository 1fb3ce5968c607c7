//! Adapts a drawn plan to a cooperative or multi-topic group.

use super::{Action, Plan, Step, seeds::FAULT_PHASE_MS};
use crate::draw::Draw;

impl Plan {
    /// Converts a Wire v1 plan to a cooperative group on Wire v2.
    #[must_use]
    pub fn in_cooperative_group(self) -> Self {
        let mut plan = Self { cooperative: true, ..self.on_wire_v2().with_handovers() };
        for command in
            plan.steps.iter_mut().filter_map(|step| step.what.command_mut()).filter(|name| *name == "SYNC_GROUP")
        {
            "HEARTBEAT".clone_into(command);
        }
        plan
    }

    /// Converts a Wire v1 plan to a group of two topics on Wire v2.
    #[must_use]
    pub fn in_multi_topic_group(self) -> Self {
        let mut plan =
            Self { multi_topic: true, partitions: self.partitions.max(2), ..self.on_wire_v2().with_handovers() };
        if plan.seed.is_multiple_of(7) {
            let what = Action::LoseReply { command: "REGISTER_GROUP".to_owned(), times: 1 };
            plan.steps.insert(0, Step { at_ms: 0, what });
        }
        plan
    }

    /// Adds member restarts under load, some of which coincide with a coordinator failover or a lost reply.
    fn with_handovers(mut self) -> Self {
        let draw = Draw::seeded(self.seed.rotate_left(32) ^ 0xc0de);
        for _ in 0..draw.between(1, 3) {
            let (stop, member) = (draw.below(FAULT_PHASE_MS - 10_000), draw.below(self.members.len() as u64) as usize);
            let start = stop + draw.between(1_000, 8_000);
            let mut at = |at_ms, what| self.steps.push(Step { at_ms, what });
            at(
                stop,
                if draw.one_in(3) { Action::Kill { member } } else { Action::Close { member, timeout_ms: 10_000 } },
            );
            at(start, Action::Start { member });
            (0..self.partitions).for_each(|partition| at(start, Action::Produce { partition, count: 20, size: 0 }));
            let command = draw.pick(&["JOIN_GROUP", "HEARTBEAT", "BATCH_COMMIT", "LEAVE_GROUP"]).to_owned();
            match draw.below(3) {
                0 => at(start + draw.below(1_000), Action::KillCoordinator { ms: draw.pick(&[50, 6_000]) }),
                1 => at(start, Action::LoseReply { command, times: draw.pick(&[1, 3]) }),
                _ => {}
            }
        }
        self.steps.sort_by_key(|step| step.at_ms);
        self
    }
}
