//! Manual assignment: the application chooses the partitions, and there is no group.

use std::{collections::BTreeMap, sync::Arc};

use cursus_wire::Topic;

use super::interface::{GroupProtocol, Members};
use super::{member::Identity, membership::Input};
use crate::{context::Context, types::TopicPartition};

pub(super) struct Manual(pub(super) Arc<Context>);

impl GroupProtocol for Manual {
    fn identity(&self, _: &Topic) -> Option<Identity> {
        Some(Identity::new(&self.0, None))
    }

    fn assign(&mut self, partitions: &BTreeMap<TopicPartition, Option<u64>>, members: &mut Members) {
        for member in members {
            member.handover.choose(partitions);
            member.handle(Input::Assigned(partitions.keys().map(|name| name.partition).collect()));
        }
    }
}
