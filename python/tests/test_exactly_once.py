"""Kills the exactly-once example, and checks that no result is missing, duplicated or out of order."""

import random
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path

import pytest
from conftest import MakeCluster
from cursus_consumer import Consumer, InvalidArgumentError
from cursus_consumer.testing import EmbeddedCluster, Hold
from support import TIMEOUT, until

pytestmark = pytest.mark.second_tier

EXAMPLE = Path(__file__).parent.parent.parent / "examples" / "exactly_once.py"
COMMANDS = ["INIT_PRODUCER_ID", "BEGIN_TXN", "SEND_OFFSETS_TO_TXN", "TXN_PUBLISH", "END_TXN"]
"""The commands of a transaction, in their order."""

Program = subprocess.Popen[bytes]
Start = Callable[[str], Program]


@pytest.fixture
def processing(make_cluster: MakeCluster) -> EmbeddedCluster:
    """Three brokers with input records. Members expire only when the test expires them."""
    cluster = make_cluster(session_timeout_ms=600_000)
    for topic in ("in", "out"):
        cluster.create_topic(topic, 4)
    return cluster


@pytest.fixture
def start(processing: EmbeddedCluster) -> Iterator[Start]:
    """Start the example under a transactional id, and kill it at the test's end."""
    programs: list[Program] = []

    def make(transactional_id: str) -> Program:
        arguments = [",".join(processing.brokers), "in", "out", "g", transactional_id]
        programs.append(subprocess.Popen([sys.executable, EXAMPLE, *arguments], stdout=subprocess.DEVNULL))
        return programs[-1]

    yield make
    for program in programs:
        kill(program)


def kill(program: Program) -> None:
    program.kill()
    program.wait()


def all_is_processed(cluster: EmbeddedCluster) -> bool:
    return cluster.committed("g", "in") == cluster.end_offsets("in")


def wait_for_commands(cluster: EmbeddedCluster, more: int) -> None:
    """Wait for `more` additional transaction commands, or until all records are processed."""
    cluster.clear_requests()

    def received() -> bool:
        requests = cluster.requests()
        return sum(request.command in COMMANDS for request in requests) >= more or all_is_processed(cluster)

    cluster.wait_for(received, timeout=TIMEOUT)


def wait_for_a_commit(cluster: EmbeddedCluster, before: dict[int, int]) -> None:
    """Wait until the committed offsets differ from `before`, or all records are processed."""
    cluster.wait_for(lambda: cluster.committed("g", "in") != before or all_is_processed(cluster), timeout=TIMEOUT)


def members(cluster: EmbeddedCluster) -> set[str]:
    group = cluster.group("g")
    return set(group.members) if group else set()


def expire_all(cluster: EmbeddedCluster) -> None:
    """Expire all members now, instead of waiting for the session timeout of killed ones."""
    for member in members(cluster):
        with suppress(InvalidArgumentError):  # The member may already have left.
            cluster.expire_member("g", member)


def latest(cluster: EmbeddedCluster, command: str) -> str:
    return next((request.text for request in reversed(cluster.requests()) if request.command == command), "")


def reached(cluster: EmbeddedCluster, command: str, held: Hold) -> Hold:
    """Wait until a command is held. For END_TXN, skip aborts, which a writer also uses to probe for fencing."""
    while True:
        cluster.wait_for(held.is_reached, timeout=TIMEOUT)
        if "result=abort" not in latest(cluster, command):
            return held
        following = cluster.hold(command)
        held.release()
        held = following


def assert_exactly_once(cluster: EmbeddedCluster) -> None:
    """Each input record has exactly one result, and each output partition keeps the order of each input partition."""
    found: dict[int, list[tuple[int, int]]] = {partition: [] for partition in range(4)}
    with Consumer(brokers=cluster.brokers, topic="out", read_isolation="read_committed") as reader:
        reader.assign(dict.fromkeys(found))
        reader.start(timeout=TIMEOUT)
        while any(reader.lag(timeout=TIMEOUT).values()):
            for record in reader.poll(timeout=0.2):
                place = record.value.split()[0].split(b"/")
                found[record.partition].append((int(place[0]), int(place[1])))
    for positions in found.values():
        for partition in range(4):
            offsets = [place[1] for place in positions if place[0] == partition]
            assert offsets == sorted(offsets)
    ends = cluster.end_offsets("in")
    expected = [(partition, offset) for partition, end in ends.items() for offset in range(end)]
    assert sorted(place for positions in found.values() for place in positions) == expected


def test_killed_at_random_moments_it_writes_each_result_once(processing: EmbeddedCluster, start: Start) -> None:
    chance = random.Random(1)
    for _ in range(10):
        processing.fill("in", 150, 20)
        program = start("worker")
        wait_for_commands(processing, chance.randint(1, 200))
        kill(program)
        expire_all(processing)
    start("worker")
    processing.wait_for(lambda: all_is_processed(processing), timeout=TIMEOUT)
    assert_exactly_once(processing)


@pytest.mark.parametrize("command", COMMANDS)
@pytest.mark.parametrize("fate", ["reply lost", "late"])
def test_killed_with_a_command_in_flight_it_writes_each_result_once(
    processing: EmbeddedCluster, start: Start, command: str, fate: str
) -> None:
    processing.fill("in", 200, 20)
    with processing.hold("JOIN_GROUP") as joining:
        program = start("worker")
        # Skip the empty fencing transaction that precedes the join.
        processing.wait_for(joining.is_reached, timeout=TIMEOUT)
        held = processing.hold(command)
    held = reached(processing, command, held)
    kill(program)
    expire_all(processing)
    processing.clear_requests()
    if fate == "reply lost":
        held.release()
        processing.wait_for(lambda: not any(map(processing.connections, range(3))), timeout=TIMEOUT)
        program = start("worker")
    else:
        program = start("worker")
        processing.wait_for(
            lambda: sum(request.command == "TXN_PUBLISH" for request in processing.requests()) > 3, timeout=TIMEOUT
        )
        held.release()

    def finished() -> bool:
        nonlocal program
        # The delayed request may fence the new process.
        if program.poll() is not None:
            expire_all(processing)
            program = start("worker")
        return all_is_processed(processing)

    until(finished, "everything is processed")
    kill(program)
    assert_exactly_once(processing)


def test_lost_requests_are_written_once_without_a_restart(processing: EmbeddedCluster, start: Start) -> None:
    processing.fill("in", 400, 20)
    for command in COMMANDS:
        processing.lose_reply(command, 3)
    program = start("worker")
    processing.wait_for(lambda: all_is_processed(processing), timeout=TIMEOUT)
    assert program.poll() is None
    kill(program)
    assert_exactly_once(processing)


def test_two_members_killed_in_turn_write_each_result_once(processing: EmbeddedCluster, start: Start) -> None:
    chance = random.Random(2)

    def joined(transactional_id: str) -> tuple[Program, str]:
        others = members(processing)
        program = start(transactional_id)
        processing.wait_for(lambda: len(members(processing)) > len(others), timeout=TIMEOUT)
        [name] = members(processing) - others
        return program, name

    older = joined("a")
    for transactional_id in "baba":
        processing.fill("in", 300, 20)
        wait_for_commands(processing, chance.randint(1, 120))
        # The new member takes over some partitions while the other is processing.
        younger = joined(transactional_id)
        processing.fill("in", 300, 20)
        wait_for_commands(processing, chance.randint(1, 120))
        assert older[0].poll() is None and younger[0].poll() is None
        kill(older[0])
        processing.expire_member("g", older[1])
        older = younger
    processing.wait_for(lambda: all_is_processed(processing), timeout=TIMEOUT)
    assert older[0].poll() is None
    # A killed program may have left a transaction open, which hides all later results until it times out.
    processing.advance(120_000)
    assert_exactly_once(processing)


def test_broker_and_process_crashes_write_each_result_once(processing: EmbeddedCluster, start: Start) -> None:
    chance = random.Random(3)
    for _ in range(5):
        program = start("worker")
        processing.fill("in", 300, 20)
        wait_for_commands(processing, chance.randint(1, 150))
        broker = chance.randrange(3)
        processing.kill_broker(broker)
        processing.restart_broker(broker)
        # Let the writer retry a commit that the broker's crash interrupted, while its member still exists.
        wait_for_a_commit(processing, processing.committed("g", "in"))
        assert program.poll() is None
        wait_for_commands(processing, chance.randint(0, 60))
        kill(program)
        expire_all(processing)
    start("worker")
    processing.wait_for(lambda: all_is_processed(processing), timeout=TIMEOUT)
    assert_exactly_once(processing)


@pytest.mark.parametrize("form", ["quoted", "wrapped twice"])
def test_it_continues_if_another_broker_refuses_its_generation_at_the_commit(
    processing: EmbeddedCluster, start: Start, form: str
) -> None:
    processing.move_coordinator("g", 0)
    processing.move_coordinator("txn:worker", 1)
    processing.fill("in", 8, 20)
    with processing.hold("TXN_PUBLISH") as held:
        program = start("worker")
        processing.wait_for(held.is_reached, timeout=TIMEOUT)
        with Consumer(brokers=processing.brokers, topic="in", group_id="g") as other:
            other.start(timeout=TIMEOUT)
        if form == "wrapped twice":
            code = "transaction_offset_prepare_failed"
            reply = rf"ERROR: {code} retryable=true reason=\"ERROR: GEN_MISMATCH current=3\""
            processing.fail_next("END_TXN", 1, f'{code} state=open reason="{reply}"')
        processing.clear_requests()
    until(lambda: all_is_processed(processing) or program.poll() is not None, "everything is processed")
    assert program.poll() is None
    ends = [request.text for request in processing.requests() if request.command == "END_TXN"]
    assert "result=abort" in ends[1], "the refused commit must not be retried"
    assert_exactly_once(processing)
