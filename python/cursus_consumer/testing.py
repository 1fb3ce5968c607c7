"""A Cursus cluster inside your tests.

    from cursus_consumer import Consumer
    from cursus_consumer.testing import EmbeddedCluster

    with EmbeddedCluster() as cluster:
        cluster.create_topic("orders", 6)
        cluster.produce("orders", [("customer-1", b"two apples")])
        with Consumer(brokers=cluster.brokers, topic="orders", group_id="billing") as consumer:
            assert consumer.poll(timeout=10.0)[0].value == b"two apples"

It speaks the real protocol on loopback sockets and holds everything in memory. What a client can see is what real
brokers do; beside that a test can kill and pause brokers, move coordinators and leaders, fail, lose, damage, delay or
hold any command, freeze connections, swap addresses, and put the brokers' clock forward.

pytest has it as a fixture once this package is installed:

    @pytest.mark.cursus(wire_version=2, realistic=True)  # default: three quick Wire v1 brokers
    def test_my_service(cursus_cluster, cursus_fault):
        cursus_cluster.create_topic("orders", 6)
        ...  # let it read, and in the middle
        cursus_fault()

`make_cursus_cluster(**options)` is for tests that need several. `cursus_fault` has the test run once with each of
several things that happen to clusters: connections are cut or frozen, a broker dies or restarts, replies are slow, a
commit isn't answered, all members expire. Beside a failure stands what the brokers were asked last.
"""

from dataclasses import dataclass
from typing import final

from cursus_consumer._cluster import ClusterCommands
from cursus_consumer._native import Hold, Transaction, TransactionalWriter
from cursus_consumer.errors import CursusError

__all__ = [
    "EmbeddedCluster",
    "FencedError",
    "Group",
    "Hold",
    "Request",
    "SubscriptionGroup",
    "SubscriptionMember",
    "Transaction",
    "TransactionalWriter",
]


class FencedError(CursusError):
    """Another writer has taken over this one's transactional id: this one is done."""


@dataclass(frozen=True)
class Group:
    """A consumer group as its coordinator sees it."""

    topic: str
    """The topic that the group reads."""
    generation: int
    """The generation; 0 while nobody has joined."""
    state: str
    """`Stable` with members, `Dead` without."""
    members: dict[str, list[int]]
    """The members' partitions by member id."""


@dataclass(frozen=True)
class SubscriptionMember:
    """A member of a subscription group."""

    epoch: int
    """The target that it has reached."""
    state: str
    """`Stable`, `UnrevokedPartitions` or `UnreleasedPartitions`."""
    assigned: dict[str, list[int]]
    """What it may read: partitions by topic."""
    pending_revocation: dict[str, list[int]]
    """What it was told to give up and hasn't yet: partitions by topic."""


@dataclass(frozen=True)
class SubscriptionGroup:
    """A subscription group as its coordinator sees it."""

    epoch: int
    """Raised by each change of what should be assigned."""
    target_epoch: int
    """Of which epoch the target assignment is."""
    members: dict[str, SubscriptionMember]
    """The members by id."""


@dataclass(frozen=True)
class Request:
    """A request that a broker received."""

    broker: int
    """The broker that received it."""
    connection: int
    """The connection it came by; each has a number of its own in the whole cluster."""
    command: str
    """The command's name; `BATCH` for a batch of records."""
    text: str
    """The command's text, cut off after 2,000 bytes; empty for a batch."""


@final
class EmbeddedCluster(ClusterCommands):
    """A Cursus cluster in this process: brokers that speak the real protocol, with faults on command.

    They listen on loopback sockets and hold everything in memory. The cluster runs once it is made, and ends with
    `with` or `stop`. Brokers are named by their index. What doesn't exist is an `InvalidArgumentError` that says what
    does.

    With one broker it is a standalone one, which answers a few commands differently. `session_timeout_ms` is how long a
    member may be silent, `expiry_check_ms` how often silent ones are looked for, `idle_timeout_ms` how long a
    connection may be, and `port` the first broker's port, where free ones won't do. `advertised` has what single
    brokers name instead of where they listen, as with `advertise`. With `subscription_groups` the brokers have these,
    which today's real ones don't.

    `wire_version=2` selects the protocol and behaviour of current brokers; the default is 1, and subscription groups
    require it. `record_version` (2 or 3), `request_timeout_ms` and `transaction_timeout_ms` apply to Wire v2 only.

    A cluster is quicker than a real one unless it is told otherwise. `realistic=True` makes it as slow: what passes
    without it and fails with it would fail in production. Each time that this sets can be given by itself, too:
    `leader_election_ms`, how long nobody replaces a leader that went down (500; 5,000 if realistic),
    `coordinator_commit_lag_ms`, how long a commit may stay unseen (0; 100), `rebalance_lag_ms`, how long a group's
    coordinator doesn't know of who joins or leaves (0; 85), `metadata_lag_ms`, how long most brokers don't know a new
    topic (0; 100), `follower_lag_ms`, how far behind a partition's leader others may be with its end (0; 100), and
    `recovery_ms`, how long a broker that was restarted denies what there is (0; 3,000).
    """

    __slots__ = ()

    def group(self, group: str) -> Group | None:
        """Return a group as its coordinator sees it; None where there is none of that name."""
        found = self._call("group", group=group)
        return None if found is None else Group(**found)

    def subscription_group(self, group: str) -> SubscriptionGroup | None:
        """Return a subscription group as its coordinator sees it; None where there is none of that name."""
        found = self._call("subscription_group", group=group)
        if found is None:
            return None
        members = {member: SubscriptionMember(**view) for member, view in found.pop("members").items()}
        return SubscriptionGroup(members=members, **found)

    def send(self, broker: int, text: str) -> str:
        """Send one command line to a broker over a new plain connection, and return the reply as text."""
        reply: str = self._call("send", broker=broker, text=text)
        return reply

    def requests(self) -> list[Request]:
        """Return the last 10,000 requests that the brokers received, oldest first."""
        return [Request(**request) for request in self._call("requests")]
