//! A model of the v1 coordinator: a new generation on every join, leave and expiry, no rebalance barrier, and no state
//! after a restart.

/// A member's id. The name of member 3 is `m-3`. An id is never given twice.
pub(super) type Id = u8;

/// Partitions as a set of bits. There are two, so that the third member has none.
pub(super) type Partitions = u8;

const PARTITIONS: usize = 2;

/// An action of the machine that has a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Request {
    Locate,
    Join,
    Resume(Id, u64),
    Sync(Id, u64),
    Leave(Id, u64),
    Prepare(Partitions),
    BackOff,
}

impl Request {
    pub(super) fn is_for_coordinator(self) -> bool {
        !matches!(self, Self::Locate | Self::Prepare(_) | Self::BackOff)
    }

    /// Whether the request changes the group, so that its arrival time matters.
    pub(super) fn has_effect(self) -> bool {
        matches!(self, Self::Join | Self::Leave(..))
    }

    /// The member that it names.
    pub(super) fn named(self) -> Option<(Id, u64)> {
        match self {
            Self::Resume(id, generation) | Self::Sync(id, generation) | Self::Leave(id, generation) => {
                Some((id, generation))
            }
            _ => None,
        }
    }
}

/// One member's assignment at one generation of one incarnation of the group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Granted {
    pub(super) id: Id,
    pub(super) incarnation: u8,
    pub(super) generation: u64,
    pub(super) partitions: Partitions,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum ErrorCode {
    Retryable,
    InTransition,
    Mismatch(u64),
    Unknown,
    Fatal,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Reply {
    Done,
    Joined { granted: Granted, resumed: bool },
    Synced(Granted),
    Failed(ErrorCode),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Coordinator {
    pub(super) generation: u64,
    /// The number of restarts. Each restarts the generations.
    pub(super) incarnation: u8,
    pub(super) members: Vec<Id>,
    next_id: Id,
}

impl Coordinator {
    pub(super) fn new() -> Self {
        Self { generation: 0, incarnation: 0, members: Vec::new(), next_id: 0 }
    }

    pub(super) fn join(&mut self) -> Granted {
        let id = self.next_id;
        self.next_id += 1;
        self.members.push(id);
        self.generation += 1;
        self.granted(id)
    }

    pub(super) fn remove(&mut self, id: Id) {
        self.members.retain(|member| *member != id);
        self.generation += 1;
    }

    pub(super) fn restart(&mut self) {
        self.members.clear();
        self.generation = 0;
        self.incarnation += 1;
    }

    pub(super) fn knows(&self, id: Id) -> bool {
        self.members.contains(&id)
    }

    pub(super) fn granted(&self, id: Id) -> Granted {
        let place = self.members.iter().position(|member| *member == id);
        let mine = |partition: &usize| place == Some(partition % self.members.len());
        let partitions = (0..PARTITIONS).filter(mine).fold(0, |set, partition| set | 1 << partition);
        Granted { id, incarnation: self.incarnation, generation: self.generation, partitions }
    }

    /// Checks the member id first, then the generation.
    pub(super) fn verdict(&self, id: Id, generation: u64) -> Result<(), ErrorCode> {
        if !self.knows(id) {
            Err(ErrorCode::Unknown)
        } else if generation != self.generation {
            Err(ErrorCode::Mismatch(self.generation))
        } else {
            Ok(())
        }
    }

    pub(super) fn execute(&mut self, request: Request) -> Reply {
        if let Some((id, generation)) = request.named()
            && let Err(error) = self.verdict(id, generation)
        {
            return Reply::Failed(error);
        }
        match request {
            Request::Join => Reply::Joined { granted: self.join(), resumed: false },
            Request::Resume(id, _) => Reply::Joined { granted: self.granted(id), resumed: true },
            Request::Sync(id, _) => Reply::Synced(self.granted(id)),
            Request::Leave(id, _) => {
                self.remove(id);
                Reply::Done
            }
            Request::Locate | Request::Prepare(_) | Request::BackOff => Reply::Done,
        }
    }
}
