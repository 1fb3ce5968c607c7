"""Group membership metadata and group descriptions."""

from dataclasses import dataclass, field
from typing import Any

from cursus_consumer._json import JsonForm
from cursus_consumer._native import TopicPartition


@dataclass(frozen=True)
class GroupMetadata(JsonForm):
    """A consumer's group membership in one generation, which a transactional offset commit needs."""

    group: str
    """The group id."""
    topic: str
    """The group's topic. Empty for a batch of several topics."""
    member: str
    """The broker-assigned member id."""
    generation: int
    """The group's generation."""
    ownership: str | None = field(default=None, repr=False)
    """The tokens that prove partition ownership to a transaction in a cooperative group. None in other groups."""

    def to_dict(self) -> dict[str, Any]:
        """Return the fields as plain data for `json.dumps`. Like `repr`, this omits the `ownership` tokens."""
        plain = super().to_dict()
        plain.pop("ownership", None)
        return plain


class CooperativeGroupMetadata(GroupMetadata):
    """The class that the pickles of version 0.16.0 name. Unpickling turns it into a `GroupMetadata`."""

    def __setstate__(self, state: dict[str, Any]) -> None:
        state["ownership"] = state.pop("_ownership")
        vars(self).update(state)
        object.__setattr__(self, "__class__", GroupMetadata)


@dataclass(frozen=True)
class GroupMember(JsonForm):
    """A member of a group."""

    member: str
    """The broker-assigned member id."""
    partitions: list[TopicPartition]
    """The member's partitions. It may have none if the group has more members than partitions."""


@dataclass(frozen=True)
class PartitionDescription(JsonForm):
    """A group's progress in one partition."""

    member: str | None
    """The member that owns the partition, if any."""
    committed: int | None
    """The committed offset, if any. The broker does not distinguish a committed offset of 0 from none."""
    lag: int | None
    """The log end offset minus the committed offset. None if the leader does not know the partition.

    If the committed offset is past the log end, for example after a topic was recreated, this is the number of offsets
    by which the log must grow to reach it.
    """


@dataclass(frozen=True)
class GroupDescription(JsonForm):
    """A group's members and its progress in each partition."""

    group: str
    """The group id."""
    topic: str
    """The group's topic. In a multi-topic group, all its topics, separated by commas."""
    state: str
    """`Stable` if the group has members, otherwise `Dead`."""
    generation: int
    """The group's generation."""
    members: list[GroupMember]
    """The group's members."""
    partitions: dict[TopicPartition, PartitionDescription]
    """Every partition of the topics, including unassigned ones."""
