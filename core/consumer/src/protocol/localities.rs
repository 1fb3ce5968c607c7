//! Recent answers to whether a leader coordinates a group, so that its partitions share one request.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use cursus_wire::Group;
use tokio::sync::OnceCell;
use tokio::time::{Duration, Instant};

use crate::address::Address;

#[derive(Default)]
pub(crate) struct Localities(Mutex<BTreeMap<(Address, Group), Answer>>);

struct Answer {
    asked: Instant,
    is_remote: Arc<OnceCell<Option<bool>>>,
}

impl Localities {
    pub(crate) fn recent(&self, leader: &Address, group: &Group, max_age: Duration) -> Arc<OnceCell<Option<bool>>> {
        let mut answers = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        answers.retain(|_, answer| answer.asked.elapsed() < max_age);
        let new = || Answer { asked: Instant::now(), is_remote: Arc::default() };
        let answer = answers.entry((leader.clone(), group.clone())).or_insert_with(new);
        Arc::clone(&answer.is_remote)
    }
}
