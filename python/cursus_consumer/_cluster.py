"""The embedded cluster's commands. Generated from the core's tables by `make generate`. Do not edit."""

from os import PathLike

from cursus_consumer._native import EmbeddedCluster


class ClusterCommands(EmbeddedCluster):
    """Methods for the cluster's control commands."""

    __slots__ = ()

    def is_running(self, broker: int) -> bool:
        """Whether a broker exists and is running, paused or not."""
        result: bool = self._call("is_running", broker=broker)
        return result

    def is_paused(self, broker: int) -> bool:
        """Whether a broker is paused."""
        result: bool = self._call("is_paused", broker=broker)
        return result

    def remote_offset_lookups(self) -> int:
        """How often a Wire v2 leader has asked another broker for a committed offset."""
        result: int = self._call("remote_offset_lookups")
        return result

    def connections(self, broker: int) -> int:
        """How many connections a broker has."""
        result: int = self._call("connections", broker=broker)
        return result

    def stop_broker(self, broker: int) -> None:
        """Stops a broker as SIGTERM does: requests in progress finish first."""
        self._call("stop_broker", broker=broker)

    def kill_broker(self, broker: int) -> None:
        """Kills a broker: connections are cut, replies in flight are lost."""
        self._call("kill_broker", broker=broker)

    def restart_broker(self, broker: int) -> None:
        """Restarts a broker on its previous port."""
        self._call("restart_broker", broker=broker)

    def pause_broker(self, broker: int) -> None:
        """Pauses a broker as SIGSTOP does: connecting succeeds, but the broker does no work."""
        self._call("pause_broker", broker=broker)

    def resume_broker(self, broker: int) -> None:
        """Resumes a paused broker."""
        self._call("resume_broker", broker=broker)

    def cut_off_broker(self, broker: int) -> None:
        """Cuts a broker of a Wire v2 cluster off from its peers, but not from clients, until it restarts."""
        self._call("cut_off_broker", broker=broker)

    def advance(self, by_ms: int) -> None:
        """Advances the brokers' clock.

        Member expiry and leader elections are complete when it returns.
        """
        self._call("advance", by_ms=by_ms)

    def delay(self, delay_ms: int, broker: int | None = None) -> None:
        """Delays every reply of one broker, or of all, keeping their order.

        A delay of 0 turns this off.
        """
        self._call("delay", delay_ms=delay_ms, broker=broker)

    def pace_streams(self, interval_ms: int) -> None:
        """Makes streams wait after each frame of records; real brokers wait up to 100 ms.

        0 turns this off.
        """
        self._call("pace_streams", interval_ms=interval_ms)

    def cut_connections(self, broker: int | None = None) -> None:
        """Cuts all connections of one broker, or of all, at once; new ones are accepted."""
        self._call("cut_connections", broker=broker)

    def use_tls(self, folder: str | PathLike[str], certificate: str | None = None, clients: str | None = None) -> None:
        """Requires TLS on new connections, and writes `ca.pem`, `client.pem` and `client.key` to the folder."""
        self._call("use_tls", folder=folder, certificate=certificate, clients=clients)

    def set_user(self, principal: str, token: str, permissions: str | None = None) -> None:
        """Turns on authentication, and adds a principal or replaces its token."""
        self._call("set_user", principal=principal, token=token, permissions=permissions)

    def remove_user(self, principal: str) -> None:
        """Removes a principal.

        Its further requests are rejected.
        """
        self._call("remove_user", principal=principal)

    def restrict_topic(self, topic: str, readers: str, writers: str) -> None:
        """Sets the comma-separated readers and writers of a topic; `*` is any authenticated principal."""
        self._call("restrict_topic", topic=topic, readers=readers, writers=writers)

    def use_compression(self, compression: str) -> None:
        """Requires requests to be compressed with `none`, `gzip`, `snappy` or `lz4`.

        No effect on Wire v2.
        """
        self._call("use_compression", compression=compression)

    def close_streams(self, reason: str) -> None:
        """Ends all open streams with this reason, such as `timeout`, `stopped` or `error`."""
        self._call("close_streams", reason=reason)

    def freeze_connections(self, broker: int | None = None) -> None:
        """Leaves the existing connections of one broker, or of all, open but unresponsive; new ones work."""
        self._call("freeze_connections", broker=broker)

    def advertise(self, broker: int, address: str | None = None) -> None:
        """Sets a broker's advertised `host:port`, or resets it to the listen address."""
        self._call("advertise", broker=broker, address=address)

    def swap_addresses(self, a: int, b: int) -> None:
        """Swaps the listen addresses of two brokers and cuts their connections."""
        self._call("swap_addresses", a=a, b=b)

    def create_topic(self, name: str, partitions: int) -> None:
        """Creates a topic, or adds partitions to an existing one."""
        self._call("create_topic", name=name, partitions=partitions)

    def delete_topic(self, name: str) -> None:
        """Deletes a topic with its records.

        Its groups are kept on Wire v1 and deleted on Wire v2.
        """
        self._call("delete_topic", name=name)

    def truncate_topic(self, name: str) -> None:
        """Empties a topic and deletes its groups.

        Offsets restart at 0.
        """
        self._call("truncate_topic", name=name)

    def produce_record(self, topic: str, partition: int, value: str, fields: str) -> int:
        """Appends a record with the key and optional fields in `fields`, a JSON object as text.

        Returns the end offset.
        """
        result: int = self._call("produce_record", topic=topic, partition=partition, value=value, fields=fields)
        return result

    def append_marker(self, topic: str, partition: int) -> int:
        """Appends a transaction's control record, which `read_committed` consumers skip.

        Returns the end offset.
        """
        result: int = self._call("append_marker", topic=topic, partition=partition)
        return result

    def fill(self, topic: str, count: int, value_size: int) -> None:
        """Appends `count` records of `value_size` bytes, round-robin over the partitions, with keys from `0` up."""
        self._call("fill", topic=topic, count=count, value_size=value_size)

    def delete_records(self, topic: str, partition: int, earliest: int) -> None:
        """Deletes the records of a partition below `earliest`, as retention does."""
        self._call("delete_records", topic=topic, partition=partition, earliest=earliest)

    def compact(self, topic: str, partition: int) -> None:
        """Removes each of a partition's records whose key a later record has, as compaction does."""
        self._call("compact", topic=topic, partition=partition)

    def damage_binary_records(self, topic: str, partition: int) -> None:
        """Replaces each byte of a partition's records that is not UTF-8 with U+FFFD, as real followers do."""
        self._call("damage_binary_records", topic=topic, partition=partition)

    def hold_watermark(self, topic: str, partition: int, offset: int) -> None:
        """Keeps a partition's high watermark from passing `offset`, until another call raises that."""
        self._call("hold_watermark", topic=topic, partition=partition, offset=offset)

    def lose_tail(self, topic: str, partition: int, end: int) -> None:
        """Removes a partition's records from offset `end` on and cuts all connections, as a crash does."""
        self._call("lose_tail", topic=topic, partition=partition, end=end)

    def end_offsets(self, topic: str) -> dict[int, int]:
        """The end offset of each partition; empty if the topic does not exist."""
        result: dict[str, int] = self._call("end_offsets", topic=topic)
        return {int(partition): offset for partition, offset in result.items()}

    def move_leader(self, topic: str, partition: int, broker: int) -> None:
        """Makes another broker a partition's leader and increments the leader epoch."""
        self._call("move_leader", topic=topic, partition=partition, broker=broker)

    def leader(self, topic: str, partition: int) -> int:
        """The broker that leads a partition, running or not."""
        result: int = self._call("leader", topic=topic, partition=partition)
        return result

    def move_coordinator(self, group: str, broker: int) -> None:
        """Makes another broker a group's coordinator."""
        self._call("move_coordinator", group=group, broker=broker)

    def coordinator(self, group: str) -> int:
        """The broker that coordinates a group, running or not."""
        result: int = self._call("coordinator", group=group)
        return result

    def expire_member(self, group: str, member: str) -> None:
        """Expires a member now, as if its session had ended."""
        self._call("expire_member", group=group, member=member)

    def fail_membership_write(self, group: str, outcome: str | None = None) -> None:
        """Fails the write of a cooperative group's next membership change.

        `outcome` says whether the change is `lost` or `stored` despite the error.
        """
        self._call("fail_membership_write", group=group, outcome=outcome)

    def committed(self, group: str, topic: str) -> dict[int, int]:
        """A group's committed offsets in a topic, by partition."""
        result: dict[str, int] = self._call("committed", group=group, topic=topic)
        return {int(partition): offset for partition, offset in result.items()}

    def fail_next(self, command: str, times: int, error: str) -> None:
        """Answers the next `times` requests of a command with this error, without executing them."""
        self._call("fail_next", command=command, times=times, error=error)

    def fail_reply(self, command: str, times: int, error: str) -> None:
        """Executes the next `times` requests of a command, but answers with this error."""
        self._call("fail_reply", command=command, times=times, error=error)

    def lose_reply(self, command: str, times: int = 1) -> None:
        """Executes the next `times` requests of a command and cuts the connection instead of replying."""
        self._call("lose_reply", command=command, times=times)

    def corrupt_next(self, command: str, times: int = 1) -> None:
        """Executes the next `times` requests of a command and corrupts the replies."""
        self._call("corrupt_next", command=command, times=times)

    def repeat_reply(self, command: str, times: int = 1) -> None:
        """Executes the next `times` requests of a command and sends each reply twice."""
        self._call("repeat_reply", command=command, times=times)

    def clear_faults(self) -> None:
        """Cancels all injected request and write faults that are still pending.

        Does not undo `hold`.
        """
        self._call("clear_faults")

    def clear_requests(self) -> None:
        """Clears the request log."""
        self._call("clear_requests")
