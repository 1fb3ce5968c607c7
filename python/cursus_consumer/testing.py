"""A Cursus cluster inside your tests.

    from cursus_consumer import Consumer
    from cursus_consumer.testing import EmbeddedCluster

    with EmbeddedCluster() as cluster:
        cluster.create_topic("orders", 6)
        cluster.produce("orders", [("customer-1", b"two apples")])
        with Consumer(brokers=cluster.brokers, topic="orders", group_id="billing") as consumer:
            assert consumer.poll(timeout=10.0)[0].value == b"two apples"

The cluster speaks the real protocol on loopback sockets and keeps all data in memory. A test can kill or pause
brokers, move coordinators and leaders, fail, drop, corrupt, delay or hold any command, freeze connections, swap
addresses, and advance the brokers' clock.

Installing this package also registers pytest fixtures:

    @pytest.mark.cursus(realistic=True)  # default: three quick Wire v2 brokers
    def test_my_service(cursus_cluster, cursus_fault):
        cursus_cluster.create_topic("orders", 6)
        ...  # start consuming, then inject the fault
        cursus_fault()

`make_cursus_cluster(**options)` creates additional clusters. `cursus_fault` runs the test once per fault: cut or frozen
connections, a killed or restarted broker, slow replies, an unanswered commit, and expired members. The report of a
failed test includes the brokers' most recent requests.
"""

from dataclasses import dataclass
from typing import final

from cursus_consumer._cluster import ClusterCommands
from cursus_consumer._handler_call import HandlerCall
from cursus_consumer._native import Hold, Transaction, TransactionalWriter
from cursus_consumer.errors import CursusError

__all__ = [
    "EmbeddedCluster",
    "FencedError",
    "Group",
    "HandlerCall",
    "Hold",
    "Request",
    "SubscriptionGroup",
    "SubscriptionMember",
    "Transaction",
    "TransactionalWriter",
]


class FencedError(CursusError):
    """A newer writer has the same transactional id, so this writer can no longer be used."""


@dataclass(frozen=True)
class Group:
    """A consumer group as its coordinator sees it."""

    topic: str
    """The topic that the group reads."""
    generation: int
    """The generation, or 0 before the first member joins."""
    state: str
    """`Stable` if the group has members, otherwise `Dead`."""
    members: dict[str, list[int]]
    """The members' partitions by member id."""


@dataclass(frozen=True)
class SubscriptionMember:
    """A member of a subscription group: see `SubscriptionGroup`."""

    epoch: int
    """The epoch of the last target assignment that the member has reached."""
    state: str
    """`Stable`, `UnrevokedPartitions` or `UnreleasedPartitions`.

    With `UnrevokedPartitions`, this member must still release partitions. With `UnreleasedPartitions`, it waits for
    other members to release partitions.
    """
    assigned: dict[str, list[int]]
    """The member's current partitions, by topic."""
    pending_revocation: dict[str, list[int]]
    """The partitions that the member must still release, by topic."""


@dataclass(frozen=True)
class SubscriptionGroup:
    """A subscription group as its coordinator sees it.

    In this group protocol, which only the embedded cluster supports, the coordinator computes a target assignment and
    moves the members towards it incrementally, as in Kafka's KIP-848.
    """

    epoch: int
    """The group epoch, incremented by each change that affects the assignment."""
    target_epoch: int
    """The group epoch for which the target assignment was computed."""
    members: dict[str, SubscriptionMember]
    """The members by id."""


@dataclass(frozen=True)
class Request:
    """A request that a broker received."""

    broker: int
    """The index of the broker that received the request."""
    connection: int
    """The id of the connection, which is unique within the cluster."""
    command: str
    """The command's name; `BATCH` for a batch of records."""
    text: str
    """The command's text, cut off after 2,000 bytes; empty for a batch."""


@final
class EmbeddedCluster(ClusterCommands):
    """An in-process Cursus cluster that speaks the real protocol and supports fault injection.

    The brokers listen on loopback sockets and keep all data in memory, from construction until `stop` or the end of
    `with`. Brokers are identified by index. An unknown broker, topic or group raises an `InvalidArgumentError` that
    lists the existing ones.

    - `brokers`: the number of brokers. A single one runs standalone and responds differently to a few commands.
    - `session_timeout_ms`: the time without a heartbeat after which a member expires.
    - `expiry_check_ms`: the interval at which coordinators check for expired members.
    - `idle_timeout_ms`: the idle time after which a connection is closed.
    - `port`: the port of the first broker. By default, any free ports are used.
    - `advertised`: the address that individual brokers advertise, by index, as with `advertise`.
    - `cooperative_groups`: enables cooperative groups, which Wire v1 lacks.
    - `strict_cooperative_groups`: added partitions disable a topic's cooperative groups, as on older brokers.
    - `min_in_sync_replicas`: on Wire v2, how many brokers must be running to accept `acks=all`. The default is 2, as
      on real brokers, so a standalone one refuses it unless the topic sets its own to 1.
    - `subscription_groups`: enables subscription groups, which no released broker supports.

    The cluster has the protocol and behaviour of current brokers, Wire v2. `wire_version=1` selects those of older
    ones, which `subscription_groups` and `coordinator_commit_lag_ms` need. `record_version` (2 or 3),
    `request_timeout_ms` and `transaction_timeout_ms` apply to Wire v2 only.

    By default the cluster reacts faster than a real one. `realistic=True` uses the delays of real brokers, which can
    expose bugs that would occur in production. Each delay can also be set individually. The parentheses give its
    default value and its value with `realistic=True`:

    - `leader_election_ms`: until a failed leader is replaced (500; 5,000).
    - `coordinator_commit_lag_ms`: on Wire v1, until an acknowledged commit is visible (0; 100).
    - `rebalance_lag_ms`: until the coordinator sees a join or leave (0; 85).
    - `metadata_lag_ms`: until all brokers know a new topic (0; 100).
    - `follower_lag_ms`: the time by which followers lag the leader's log end (0; 100).
    - `recovery_ms`: the time for which a restarted broker responds as if it had no data (0; 3,000).
    """

    __slots__ = ()

    def group(self, group: str) -> Group | None:
        """Return the coordinator's view of a group, or None if it does not exist."""
        found = self._call("group", group=group)
        return None if found is None else Group(**found)

    def subscription_group(self, group: str) -> SubscriptionGroup | None:
        """Return the coordinator's view of a subscription group, or None if it does not exist."""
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
