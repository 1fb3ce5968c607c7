//! Hashes model states so that the search visits equivalent states only once.
//!
//! Epochs, heartbeat sequence numbers and tenures grow without bound, but only their order matters, so they are hashed
//! by rank.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};

use super::reader::{Exchange, Reader};
use super::world::{World, name};
use crate::current::{Epoch, Held};
use crate::group::Heartbeat;

/// All epochs in a state, sorted. The first is 0, which means no epoch.
struct Epochs(Vec<Epoch>);

impl Epochs {
    fn rank(&self, epoch: Epoch) -> usize {
        self.0.partition_point(|known| *known < epoch)
    }

    fn held(&self, held: &Held) -> Vec<(u64, usize)> {
        held.iter().map(|(partition, epoch)| (partition.topic.0, self.rank(*epoch))).collect()
    }
}

impl World {
    fn epochs(&self) -> Epochs {
        let mut epochs = BTreeSet::from([0, self.group.epoch(), self.group.target_epoch()]);
        for member in self.group.members().values() {
            epochs.extend([member.current().epoch, member.confirmed_epoch()]);
            epochs.extend(member.current().assigned.values().chain(member.current().pending_revocation.values()));
        }
        for reader in &self.readers {
            epochs.insert(reader.subscriber.epoch());
            match &reader.exchange {
                Some(Exchange::Request(heartbeat)) => epochs.insert(heartbeat.epoch),
                Some(Exchange::Answer { answer: Ok(answer), .. }) => epochs.insert(answer.epoch),
                _ => false,
            };
        }
        epochs.extend(self.late.iter().map(|(_, heartbeat)| heartbeat.epoch));
        epochs.extend(self.commits.iter().map(|commit| commit.epoch));
        epochs.extend(self.assignments.iter().map(|task| task.epoch));
        epochs.extend(self.tenures.values().map(|(_, epoch)| *epoch));
        Epochs(epochs.into_iter().collect())
    }

    /// Hashes a member's client state, coordinator state and in-flight messages.
    fn member(&self, at: usize, epochs: &Epochs) -> u64 {
        let mut hasher = DefaultHasher::new();
        let Reader { subscriber, exchange, tenures, expired, closed } = &self.readers[at];
        let known = self.group.members().get(&*name(at));
        let last = known.map_or(0, |member| member.sequence);
        let heartbeat = |heartbeat: &Heartbeat| {
            let Heartbeat { epoch, sequence, subscription, owned } = heartbeat.clone();
            (epochs.rank(epoch), sequence.saturating_sub(last), subscription, owned)
        };
        let is_now = |(partition, tenure): (&crate::Partition, &u32)| {
            (*partition, self.tenures.get(partition).is_some_and(|(now, _)| now == tenure))
        };

        (subscriber.subscription(), epochs.rank(subscriber.epoch())).hash(&mut hasher);
        (subscriber.reading(), subscriber.revoking(), expired, closed).hash(&mut hasher);
        tenures.iter().map(is_now).collect::<Vec<_>>().hash(&mut hasher);
        match exchange {
            None => 0.hash(&mut hasher),
            Some(Exchange::Request(request)) => heartbeat(request).hash(&mut hasher),
            Some(Exchange::Answer { answer, tenures, .. }) => {
                let answer = answer.as_ref().map(|answer| (epochs.rank(answer.epoch), &answer.assigned));
                (answer, tenures.iter().map(is_now).collect::<Vec<_>>()).hash(&mut hasher);
            }
        }
        if let Some(member) = known {
            let current = member.current();
            (epochs.rank(current.epoch), current.state, epochs.rank(member.confirmed_epoch())).hash(&mut hasher);
            (epochs.held(&current.assigned), epochs.held(&current.pending_revocation)).hash(&mut hasher);
            (member.subscription(), self.group.is_consistent(member)).hash(&mut hasher);
            self.group.target().get(&*name(at)).hash(&mut hasher);
        }
        for task in &self.assignments {
            task.assignable.members.get(&*name(at)).hash(&mut hasher);
        }
        let mut late: Vec<_> =
            self.late.iter().filter(|(member, _)| *member == at).map(|(_, late)| heartbeat(late)).collect();
        late.sort_unstable_by_key(|(epoch, is_new, _, owned)| (*epoch, *is_new, owned.clone()));
        late.hash(&mut hasher);
        let commits = self.commits.iter().filter(|commit| commit.member == at);
        let mut commits: Vec<_> =
            commits.map(|commit| (epochs.rank(commit.epoch), is_now((&commit.partition, &commit.tenure)))).collect();
        commits.sort_unstable();
        commits.hash(&mut hasher);
        hasher.finish()
    }
}

/// Members are symmetric: states that differ only by a permutation of members hash equally.
impl Hash for World {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        let epochs = self.epochs();
        let mut members: Vec<_> = (0..self.readers.len()).map(|at| self.member(at, &epochs)).collect();
        members.sort_unstable();
        members.hash(hasher);
        let begun: Vec<_> = self.assignments.iter().map(|task| epochs.rank(task.epoch)).collect();
        (epochs.rank(self.group.epoch()), epochs.rank(self.group.target_epoch()), begun).hash(hasher);
        let tenures: Vec<_> = self.tenures.iter().map(|(at, (_, since))| (*at, epochs.rank(*since))).collect();
        (tenures, &self.resolution, &self.topics, self.budget, self.group.common()).hash(hasher);
    }
}
