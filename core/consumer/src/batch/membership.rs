//! The group memberships that a batch was read under, and whether one transaction can commit its offsets.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use cursus_wire::{GroupMetadata, Topic, WireVersion};

use super::Slice;
use crate::error::{Error, ErrorKind, Result};

#[derive(Clone, Default)]
pub(crate) enum Membership {
    /// The records were read without a group, or the application has collected them.
    #[default]
    None,
    OneTopic(Arc<GroupMetadata>),
    SeveralTopics(Arc<TopicMembers>),
}

pub(crate) struct TopicMembers {
    /// One entry for each topic of the batch, sorted by topic.
    members: Vec<Arc<GroupMetadata>>,
    /// Computed on demand, because few programs ask for it, and every poll would pay.
    joint: OnceLock<GroupMetadata>,
}

impl Membership {
    /// `members` must be sorted by topic.
    pub(super) fn new(mut members: Vec<Arc<GroupMetadata>>) -> Self {
        if members.len() > 1 {
            return Self::SeveralTopics(Arc::new(TopicMembers { members, joint: OnceLock::new() }));
        }
        members.pop().map_or(Self::None, Self::OneTopic)
    }

    /// Looks up the membership of each topic that the slices have.
    pub(crate) fn of_slices(slices: &[Slice], mut member_of: impl FnMut(&Topic) -> Option<Arc<GroupMetadata>>) -> Self {
        let Some(first) = slices.first().map(|slice| &slice.partition.topic) else { return Self::None };
        // The usual batch has one topic, and needs no allocation.
        if slices.iter().all(|slice| slice.partition.topic == *first) {
            return member_of(first).map_or(Self::None, Self::OneTopic);
        }
        let topics: BTreeSet<_> = slices.iter().map(|slice| &slice.partition.topic).collect();
        let members: Option<Vec<_>> = topics.into_iter().map(member_of).collect();
        members.map_or(Self::None, Self::new)
    }

    /// Returns the membership of a part of the batch.
    pub(super) fn narrowed(&self, slices: &[Slice]) -> Self {
        match self {
            Self::SeveralTopics(_) => Self::of_slices(slices, |topic| self.of_topic(topic).cloned()),
            Self::None | Self::OneTopic(_) => self.clone(),
        }
    }

    pub(super) fn members(&self) -> &[Arc<GroupMetadata>] {
        match self {
            Self::None => &[],
            Self::OneTopic(member) => std::slice::from_ref(member),
            Self::SeveralTopics(several) => &several.members,
        }
    }

    pub(super) fn of_topic(&self, topic: &Topic) -> Option<&Arc<GroupMetadata>> {
        let members = self.members();
        let index = members.binary_search_by(|member| member.topic.as_str().cmp(topic.as_str())).ok()?;
        Some(&members[index])
    }

    /// Returns the metadata with which one transaction commits the offsets of the batch, whose records are `slices`.
    pub(super) fn metadata(&self, slices: &[Slice]) -> Result<Option<&GroupMetadata>> {
        let Self::SeveralTopics(several) = self else { return Ok(self.members().first().map(Arc::as_ref)) };
        if let Some(joint) = several.joint.get() {
            return Ok(Some(joint));
        }
        let Some(first) = slices.first() else { return Ok(None) };
        let members: Vec<_> = several.members.iter().map(Arc::as_ref).collect();
        let joint = joint_metadata(&members, first.frame.batch.layout())?;
        Ok(Some(several.joint.get_or_init(|| joint)))
    }
}

/// Combines the group metadata of a batch's topics. The result has no topic.
///
/// # Errors
///
/// [`ErrorKind::InvalidState`] if one transaction cannot commit the offsets of those topics. A broker requires the same
/// group, member and generation for all of them, and on Wire v1 also the same topic.
pub fn joint_metadata(members: &[&GroupMetadata], version: WireVersion) -> Result<GroupMetadata> {
    let refusal = |reason: &str| {
        let topics: Vec<_> = members.iter().map(|member| member.topic.as_str()).collect();
        let message = format!(
            "one transaction cannot commit this batch of the topics {}, because {reason}: split the batch by \
             partition, and commit each part in its own transaction, with that part's group metadata",
            topics.join(", ")
        );
        Error::new(ErrorKind::InvalidState, message)
    };
    let Some(first) = members.first() else { return Err(refusal("it has no group")) };
    if members.iter().any(|other| other.group != first.group) {
        return Err(refusal("each topic has its own group"));
    }
    if version == WireVersion::V1 {
        return Err(refusal("a transaction on Wire v1 takes the offsets of one topic"));
    }
    if members.iter().any(|other| other.member != first.member || other.generation != first.generation) {
        return Err(refusal("they were read in different generations"));
    }
    // There are no ownership tokens to combine, because a cooperative group reads one topic.
    Ok(GroupMetadata { topic: String::new(), ..GroupMetadata::clone(first) })
}
